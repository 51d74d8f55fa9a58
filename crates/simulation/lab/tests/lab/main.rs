//! Integration tests of `bruit-lab`.
//!
//! Every test of the crate belongs here. Unit tests would make the compiler build the library a
//! second time, so it sets `test = false`, and a test in `src/` would not run.

mod antientropy;
mod article;
mod bench;
mod bytes;
mod compare;
mod crossover;
#[path = "../../../../bruit/tests/bruit/effort.rs"]
mod effort;
mod epidemics;
mod experiment;
mod horizon;
mod miss;
mod multicast;
mod overlay;
mod paper;
mod plot;
mod recording;
mod root_crash;
mod rounds;
mod solo;
mod sweep;
mod timed;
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
