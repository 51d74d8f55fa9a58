//! Integration tests of `bruit-antientropy`.

mod behaviour;
mod certificates;
mod common;
mod conformance;
mod pace;
mod parts;
mod streams;
