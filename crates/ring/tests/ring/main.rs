//! Integration tests of `bruit-ring`.

mod agreement;
mod rule;
mod vectors;
