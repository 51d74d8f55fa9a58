//! Integration tests of `bruit-ring`.

mod agreement;
mod assignment;
mod control;
mod vectors;
