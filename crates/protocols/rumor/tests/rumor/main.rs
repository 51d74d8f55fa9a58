//! Integration tests of `bruit-rumor`.

mod common;
mod conformance;
mod epidemic;
