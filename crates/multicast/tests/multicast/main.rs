//! Integration tests of `bruit-multicast`.

mod common;
mod laws;
mod mail;
mod tree;
