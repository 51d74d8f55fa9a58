//! Integration tests of `bruit-hyparview`.

mod address;
mod common;
mod laws;
mod paper;
mod views;
