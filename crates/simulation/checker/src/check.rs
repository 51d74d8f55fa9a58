//! Runs cases and checks their invariants: `bruit lab check`.

mod deadlines;
mod events;
mod excuses;
mod history;
mod kv_model;
pub mod marks;
mod members;
pub(crate) mod purge_log;
mod purge_model;
mod run;
mod sums;
pub(crate) mod timing;
mod verdict;
mod violation;
mod watch;

use crate::case::Case;
use crate::{shrink, swarm};
use bruit_sim::runner;
pub(crate) use run::Run;
use std::any::Any;
use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

pub use timing::Overrun;
pub use verdict::Verdict;
pub use violation::{DESCRIPTIONS, Invariant, Violation};

/// The parameters of a check run.
#[derive(Clone, Debug)]
pub struct Options {
    /// The number of cases.
    pub seeds: u64,
    /// The seed of the first case. The others use consecutive seeds.
    pub first_seed: u64,
    /// The number of cases to run in parallel.
    pub threads: usize,
    /// The maximum number of candidates to try when shrinking a failure. A timing miss of at most
    /// twice its bound is not shrunk, because it calls for no fix.
    pub effort: u32,
}

/// A case that failed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The seed that generated the original case.
    pub seed: u64,
    /// The violation in the shrunk case.
    pub violation: Violation,
    /// The violation in the original case. Shrinking can change the size of a timing miss.
    pub original: Violation,
    /// The shrunk case. Save its [`text`](Case::text) to replay it.
    pub case: Case,
}

/// The results of a check run.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The number of cases that were run.
    pub cases: u64,
    /// The total virtual time of all cases.
    pub virtual_time: Duration,
    /// The cases with a safety failure or a timing miss, after shrinking.
    pub failures: Vec<Failure>,
    /// The median and the maximum time from the end of the faults until all views converged.
    pub agreed_after: (Duration, Duration),
    /// For each of the coverage [`marks`], the number of cases that hit it.
    pub marks: BTreeMap<&'static str, u64>,
    /// For each excuse that was needed, the number of cases that needed it.
    pub excused: BTreeMap<&'static str, u64>,
}

impl Report {
    /// Returns the coverage marks that no case hit. The list is empty if the run was too short to
    /// require full coverage.
    pub fn missed(&self) -> Vec<&'static str> {
        if self.cases < marks::MIN_CASES {
            return Vec::new();
        }
        self.marks.iter().filter(|mark| *mark.1 == 0).map(|mark| *mark.0).collect()
    }
}

/// Runs a case and checks its invariants. A panic is reported as a violation.
pub fn verify(case: &Case) -> Verdict {
    let result =
        with_mutant(case, || catch_unwind(AssertUnwindSafe(|| Run::new(case).run_to_end())));
    result.unwrap_or_else(|panic| Verdict::panicked(panic_message(&*panic)))
}

pub(crate) fn panic_message(panic: &dyn Any) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    text.or_else(|| panic.downcast_ref::<&str>().map(ToString::to_string)).unwrap_or_default()
}

/// Calls `run` with the mutant of `case` enabled, if it has one.
pub(crate) fn with_mutant<T>(case: &Case, run: impl FnOnce() -> T) -> T {
    enable_mutant(&case.mutant);
    let result = run();
    enable_mutant("");
    result
}

/// Also accepts a former name, which saved cases may contain.
#[cfg(feature = "mutants")]
fn enable_mutant(name: &str) {
    let name = match name {
        "told counts as covered" => "sent copy counts as delivered",
        "skipped Lamport times not counted" => "evicted events not counted",
        "events of a lagging clock not counted" => "forgotten events not counted",
        name => name,
    };
    let mutant = crate::mutants::ALL.iter().find(|m| m.name == name);
    bruit_proto::plant(mutant.map_or("", |m| m.name));
}

#[cfg(not(feature = "mutants"))]
fn enable_mutant(_: &str) {}

/// Generates and checks random cases. Calls `progress` after each.
pub fn run(options: &Options, mut progress: impl FnMut(u64, &Verdict)) -> Report {
    run_generated(swarm::generate, options, &mut progress)
}

/// Generates and checks random cases with partial membership. Calls `progress` after each.
pub fn run_partial(options: &Options, mut progress: impl FnMut(u64, &Verdict)) -> Report {
    let report = run_generated(swarm::generate_partial, options, &mut progress);
    // Most coverage marks are in code that partial membership does not use.
    Report { marks: BTreeMap::new(), ..report }
}

/// Generates and checks random cases with a hash ring and without the key-value store. Calls
/// `progress` after each.
pub fn run_ring(options: &Options, mut progress: impl FnMut(u64, &Verdict)) -> Report {
    Report { marks: BTreeMap::new(), ..run_generated(swarm::generate_ring, options, &mut progress) }
}

fn run_generated(
    generate: fn(u64) -> Case,
    options: &Options,
    progress: &mut dyn FnMut(u64, &Verdict),
) -> Report {
    let seeds = options.first_seed..options.first_seed.saturating_add(options.seeds);
    let verdicts = runner::each(
        seeds,
        options.threads,
        |seed| verify(&generate(seed)),
        |seed, verdict| {
            progress(seed, verdict);
            true
        },
    );
    let mut convergence_times: Vec<Duration> =
        verdicts.iter().filter_map(|v| v.1.converged_after).collect();
    convergence_times.sort_unstable();
    let failed: Vec<_> =
        verdicts.iter().filter_map(|(seed, v)| Some((*seed, v.violation.clone()?))).collect();
    let shrink_failure = |seed: u64, original: Violation| {
        let is_small_miss = original.overrun.is_some_and(|overrun| overrun.ratio() <= 2.0);
        let effort = if is_small_miss { 0 } else { options.effort };
        let (case, violation) = shrink::smallest(generate(seed), original.clone(), effort);
        Failure { seed, violation, original, case }
    };
    let hits =
        |mark| verdicts.iter().filter(|(_, verdict)| verdict.marks.contains(mark)).count() as u64;
    let mut excused = BTreeMap::new();
    for excuse in verdicts.iter().flat_map(|(_, verdict)| &verdict.excused) {
        *excused.entry(*excuse).or_default() += 1;
    }
    Report {
        excused,
        cases: verdicts.len() as u64,
        virtual_time: verdicts.iter().map(|v| v.1.passed).sum(),
        failures: failed
            .into_iter()
            .map(|(seed, violation)| shrink_failure(seed, violation))
            .collect(),
        agreed_after: (
            median(&convergence_times),
            convergence_times.last().copied().unwrap_or_default(),
        ),
        marks: marks::names().map(|mark| (mark, hits(mark))).collect(),
    }
}

fn median(sorted: &[Duration]) -> Duration {
    sorted.get(sorted.len() / 2).copied().unwrap_or_default()
}
