//! Integration tests of `bruit-state`.

mod common;
mod conformance;
mod departed;
#[path = "../../../../bruit/tests/bruit/effort.rs"]
mod effort;
mod figures;
mod golden_traces;
mod heartbeats;
mod members;
mod mutants;
mod remove;
mod swarm;
mod wiki;
