//! Integration tests of `bruit-state`.

mod common;
mod conformance;
mod departed;
mod figures;
mod golden_traces;
mod heartbeats;
mod members;
mod mutants;
mod remove;
mod swarm;
mod wiki;
