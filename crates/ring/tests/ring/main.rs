//! Integration tests of `bruit-ring`.

mod agreement;
mod control;
mod rule;
mod vectors;
