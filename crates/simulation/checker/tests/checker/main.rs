//! Integration tests of `bruit-checker`.

mod case;
mod check;
mod copies;
#[path = "../../../../bruit/tests/bruit/effort.rs"]
mod effort;
mod fleets;
mod lifecycle;
mod mutants;
mod regressions;
mod shrink;
mod swarm;
mod timing_misses;
