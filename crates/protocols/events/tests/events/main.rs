//! Integration tests of `bruit-events`.

mod behaviour;
mod common;
mod conformance;
mod coverage;
#[path = "../../../../bruit/tests/bruit/effort.rs"]
mod effort;
mod faults;
mod infection;
mod legacy;
mod load;
mod losses;
mod order;
mod persistence;
mod repair;
mod spread;
