//! Integration tests of `bruit-multicast`.

mod common;
mod conformance;
mod mail;
mod tree;
