//! Integration tests of `bruit-history`.

mod behaviour;
mod common;
mod conformance;
mod folding;
