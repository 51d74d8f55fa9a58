//! Integration tests of `bruit-events`.

mod behaviour;
mod common;
mod conformance;
mod coverage;
mod infection;
mod load;
mod losses;
mod order;
mod persistence;
mod repair;
mod spread;
