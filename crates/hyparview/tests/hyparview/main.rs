//! Integration tests of `bruit-hyparview`.

mod address;
mod common;
mod conformance;
mod paper;
mod views;
