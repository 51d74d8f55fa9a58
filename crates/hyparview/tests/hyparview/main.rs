//! Integration tests of `bruit-hyparview`.

mod common;
mod laws;
mod paper;
mod views;
