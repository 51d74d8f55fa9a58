//! Integration tests of `bruit-plumtree`.

mod common;
mod conformance;
mod tree;
