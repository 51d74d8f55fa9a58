//! Integration tests of `bruit-state`.

mod common;
mod departed;
mod figures;
mod heartbeats;
mod laws;
mod members;
mod mutants;
mod remove;
mod stories;
mod swarm;
mod wiki;
