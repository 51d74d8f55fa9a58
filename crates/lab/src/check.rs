//! Runs cases and watches what must hold of them: `bruit lab check`.

mod data;
mod events;
mod history;
pub mod marks;
mod members;
mod run;
mod sums;
mod timely;
mod verdict;
mod violation;
mod watch;

use crate::case::Case;
use crate::{shrink, swarm};
use bruit_sim::runner;
pub(crate) use run::Run;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

pub use verdict::Verdict;
pub use violation::{Invariant, Violation};

/// What to check.
#[derive(Clone, Debug)]
pub struct Options {
    /// How many cases.
    pub seeds: u64,
    /// The first one's seed; the others follow.
    pub first_seed: u64,
    /// Cases to run side by side.
    pub threads: usize,
    /// Cases to try while a failure is made small.
    pub effort: u32,
}

/// A case that failed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// What the seed drew.
    pub seed: u64,
    /// What did not hold, in the small case.
    pub violation: Violation,
    /// The small case: its [`text`](Case::text) is the file to replay.
    pub case: Case,
}

/// What came of it.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// Cases that were run.
    pub cases: u64,
    /// Virtual time that they took together.
    pub virtual_time: Duration,
    /// Those that failed, made small.
    pub failures: Vec<Failure>,
    /// How long after the end of faults all views were equal: the middle case and the last.
    pub agreed_after: (Duration, Duration),
    /// In how many cases each of the [`marks`] was hit.
    pub marks: BTreeMap<&'static str, u64>,
}

impl Report {
    /// The marks that a run of this length should have hit and did not.
    pub fn missed(&self) -> Vec<&'static str> {
        let missed = self.marks.iter().filter(|_| self.cases >= marks::LONG).filter(|mark| *mark.1 == 0);
        missed.map(|mark| *mark.0).collect()
    }
}

/// Lives through a case. A panic in it is a violation like any other.
pub fn verify(case: &Case) -> Verdict {
    plant(&case.mutant);
    let lived = catch_unwind(AssertUnwindSafe(|| Run::new(case).live_to_the_end()));
    plant("");
    lived.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        let what = text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string)).unwrap_or_default();
        Verdict::panicked(what)
    })
}

#[cfg(feature = "mutants")]
fn plant(name: &str) {
    let known = crate::mutants::ALL.iter().find(|m| m.name == name);
    bruit_proto::plant(known.map_or("", |m| m.name));
}

#[cfg(not(feature = "mutants"))]
fn plant(_: &str) {}

/// Runs a swarm of cases; `progress` hears of each as it ends.
pub fn run(options: &Options, mut progress: impl FnMut(u64, &Verdict)) -> Report {
    run_drawn(swarm::draw, options, &mut progress)
}

/// The same of nodes that know their neighbours alone.
pub fn run_partial(options: &Options, mut progress: impl FnMut(u64, &Verdict)) -> Report {
    let report = run_drawn(swarm::draw_partial, options, &mut progress);
    // Most paths are of what such nodes do not have.
    Report { marks: BTreeMap::new(), ..report }
}

/// The same of nodes that share the ring, and have no database.
pub fn run_ring(options: &Options, mut progress: impl FnMut(u64, &Verdict)) -> Report {
    Report { marks: BTreeMap::new(), ..run_drawn(swarm::draw_ring, options, &mut progress) }
}

fn run_drawn(draw: fn(u64) -> Case, options: &Options, progress: &mut dyn FnMut(u64, &Verdict)) -> Report {
    let seeds = options.first_seed..options.first_seed.saturating_add(options.seeds);
    let verdicts = runner::each(
        seeds,
        options.threads,
        |seed| verify(&draw(seed)),
        |seed, verdict| {
            progress(seed, verdict);
            true
        },
    );
    let mut agreed: Vec<Duration> = verdicts.iter().filter_map(|v| v.1.agreed_after).collect();
    agreed.sort_unstable();
    let failed: Vec<_> = verdicts.iter().filter_map(|(seed, v)| Some((*seed, v.violation.clone()?))).collect();
    let small = |seed: u64, violation| {
        let (case, violation) = shrink::smallest(draw(seed), violation, options.effort);
        Failure { seed, violation, case }
    };
    let hits = |mark| verdicts.iter().filter(|(_, verdict)| verdict.marks.contains(mark)).count() as u64;
    Report {
        cases: verdicts.len() as u64,
        virtual_time: verdicts.iter().map(|v| v.1.passed).sum(),
        failures: failed.into_iter().map(|(seed, violation)| small(seed, violation)).collect(),
        agreed_after: (middle(&agreed), agreed.last().copied().unwrap_or_default()),
        marks: marks::names().map(|mark| (mark, hits(mark))).collect(),
    }
}

fn middle(sorted: &[Duration]) -> Duration {
    sorted.get(sorted.len() / 2).copied().unwrap_or_default()
}
