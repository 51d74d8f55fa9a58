//! Integration tests of `bruit-hyparview`.

mod address;
mod common;
mod conformance;
#[path = "../../../../bruit/tests/bruit/effort.rs"]
mod effort;
mod latency;
mod paper;
mod views;
