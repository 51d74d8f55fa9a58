//! Integration tests of `bruit-lab`.
//!
//! A test that runs a simulation belongs here. As a unit test it would make the compiler generate and optimise that
//! simulation a second time, which takes as long as building the library.

mod antientropy;
mod article;
mod bench;
mod check;
mod compare;
mod crossover;
mod encryption;
mod epidemics;
mod experiment;
mod group;
mod miss;
mod multicast;
mod mutants;
mod overload;
mod paper;
mod rounds;
mod shrink;
mod solo;
mod sweep;
mod timed;
