//! Integration tests of `bruit-plumtree`.

mod common;
mod laws;
mod tree;
