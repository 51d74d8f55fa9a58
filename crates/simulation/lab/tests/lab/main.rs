//! Integration tests of `bruit-lab`.
//!
//! Every test of the crate belongs here. Unit tests would make the compiler build the library a
//! second time, so it sets `test = false`, and a test in `src/` would not run.

mod antientropy;
mod article;
mod bench;
mod bytes;
mod case;
mod check;
mod compare;
mod copies;
mod crossover;
#[path = "../../../../bruit/tests/bruit/effort.rs"]
mod effort;
mod encryption;
mod epidemics;
mod experiment;
mod fleets;
mod group;
mod horizon;
mod identity;
mod lifecycle;
mod miss;
mod multicast;
mod mutants;
mod overlay;
mod overload;
mod paper;
mod plot;
mod recording;
mod regressions;
mod root_crash;
mod rounds;
mod shrink;
mod solo;
mod swarm;
mod sweep;
mod timed;
mod timing_misses;
mod topology;

use bruit_lab::paper::{Paper, Runner, Seeds};

/// Returns a runner with the seeds of the documented results.
fn runner(threads: usize) -> Runner<'static> {
    Runner::new(threads, Seeds::default())
}

#[track_caller]
fn assert_holds(paper: &Paper) {
    assert!(paper.holds(), "{paper:#?}");
}
