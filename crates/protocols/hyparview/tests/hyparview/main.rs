//! Integration tests of `bruit-hyparview`.

mod address;
mod common;
mod conformance;
mod latency;
mod paper;
mod views;
