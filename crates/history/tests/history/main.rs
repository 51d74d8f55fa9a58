//! Integration tests of `bruit-history`.

mod behaviour;
mod common;
mod folding;
mod laws;
