//! Integration tests of `bruit-multicast`.

mod common;
mod conformance;
#[path = "../../../../bruit/tests/bruit/effort.rs"]
mod effort;
mod mail;
mod tree;
