//! Integration tests of `bruit-events`.

mod behaviour;
mod common;
mod coverage;
mod infection;
mod keep;
mod laws;
mod losses;
mod repair;
mod spread;
mod steady;
