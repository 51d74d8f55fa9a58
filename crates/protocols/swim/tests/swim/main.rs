//! Integration tests of `bruit-swim`.

mod cluster;
mod common;
mod conformance;
#[path = "../../../../bruit/tests/bruit/effort.rs"]
mod effort;
mod healing;
mod isolation;
mod join;
mod leave;
mod mass_failure;
mod missing;
mod papers;
mod persistence;
mod pings;
mod reachability;
mod refusals;
mod round_trips;
mod simulated;
mod suspicion_log;
mod synced_deaths;
