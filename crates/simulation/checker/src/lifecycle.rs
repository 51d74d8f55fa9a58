//! The lifecycle campaign: nodes with the stack of an agent start, stop and return in enumerated
//! scenarios, or in the seeded life of a [`fleet`], while clients use them.
//! `bruit lab check --lifecycle` checks the invariants N1 to N6.
//!
//! The nodes join and leave by themselves. The campaign plays only DNS, the disks, the network, the
//! clients and the operator, and judges each answer by what it knows of the run.

mod at_rest;
mod clients;
mod excuses;
pub mod fleet;
mod hosts;
mod leave;
#[cfg(feature = "mutants")]
pub mod mutants;
mod operator;
mod purges;
mod run;
mod scenario;
mod script;
mod space;
mod truth;
mod writes;

use crate::check::{Invariant, Violation, panic_message};
use bruit_sim::runner;
use run::{Run, Step};
use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::str::FromStr;
use std::time::Duration;

pub use excuses::Excuse;
pub use scenario::{Block, Fault, Founder, Return, Scenario, SeedList, Stop, Storage};
pub use space::{all_with_two_founders, covering};

/// The scenarios to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Selection {
    /// Every choice of values for any two factors, with two founders and with three.
    Pairs,
    /// [All combinations](all_with_two_founders) with two founders, and every choice of values for
    /// any four factors with three.
    All,
    /// One scenario.
    One(Scenario),
}

impl Selection {
    /// Returns the selected scenarios.
    pub fn scenarios(&self) -> Vec<Scenario> {
        match self {
            Selection::Pairs => [covering(2, 2), covering(3, 2)].concat(),
            Selection::All => [all_with_two_founders(), covering(3, 4)].concat(),
            Selection::One(scenario) => vec![scenario.clone()],
        }
    }
}

impl FromStr for Selection {
    type Err = String;

    fn from_str(text: &str) -> Result<Selection, String> {
        match text {
            "pairs" => Ok(Selection::Pairs),
            "all" => Ok(Selection::All),
            _ if text.contains('=') => text.parse().map(Selection::One),
            _ => Err("expected pairs, all, or a scenario such as \
                      seeds=first,n0=kill:wiped:1,n1=runs"
                .into()),
        }
    }
}

/// The result of one scenario or fleet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verdict {
    /// The safety failure that ended the run, or else its largest timing miss.
    pub violation: Option<Violation>,
    /// The remaining timing misses, at most one for each invariant.
    pub other_misses: Vec<Violation>,
    /// The length of the run.
    pub virtual_time: Duration,
    /// The excuses that some answer needed.
    pub excuses: BTreeSet<Excuse>,
    /// What happened, and when. Only [`replay`] records it.
    pub timeline: Vec<(Duration, String)>,
}

impl Verdict {
    /// Returns all violations, with the most serious one last.
    pub fn violations(&self) -> impl Iterator<Item = &Violation> {
        self.other_misses.iter().chain(&self.violation)
    }
}

/// A scenario that failed.
#[derive(Clone, Debug)]
pub struct Failure {
    /// The scenario.
    pub scenario: Scenario,
    /// Its safety failure, or else its largest timing miss.
    pub violation: Violation,
}

/// The results of many scenarios.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The number of scenarios that were run.
    pub scenarios: u64,
    /// Their total virtual time.
    pub virtual_time: Duration,
    /// The number of scenarios that needed each excuse.
    pub excused: BTreeMap<Excuse, u64>,
    /// The scenarios that failed, in the given order.
    pub failures: Vec<Failure>,
}

/// Runs a scenario and checks its invariants. `seed` determines the timing and all randomness.
pub fn verify(scenario: &Scenario, seed: u64) -> Verdict {
    finish(&mut Run::of_scenario(scenario, seed), |run| run.play(scenario))
}

/// Runs a scenario like [`verify`], and records its timeline.
pub fn replay(scenario: &Scenario, seed: u64) -> Verdict {
    finish(&mut Run::of_scenario(scenario, seed).with_timeline(), |run| run.play(scenario))
}

fn finish(run: &mut Run, play: impl FnOnce(&mut Run) -> Step) -> Verdict {
    let failure = match catch_unwind(AssertUnwindSafe(|| play(run))) {
        Ok(outcome) => outcome.err(),
        Err(panic) => Some(Violation {
            at: run.now(),
            invariant: Invariant::P1,
            node: None,
            message: panic_message(&*panic),
            overrun: None,
        }),
    };
    let (violation, other_misses) = run.misses.conclude(failure);
    Verdict {
        violation,
        other_misses,
        virtual_time: run.now(),
        excuses: run.excuses.take(),
        timeline: run.timeline.take().unwrap_or_default(),
    }
}

/// Verifies the scenarios on `threads` threads. Calls `progress` after each.
pub fn run(
    scenarios: &[Scenario],
    seed: u64,
    threads: usize,
    mut progress: impl FnMut(),
) -> Report {
    let verify = |index| verify(&scenarios[index as usize], seed);
    let verdicts = runner::each(0..scenarios.len() as u64, threads, verify, |_, _| {
        progress();
        true
    });
    let mut report = Report::default();
    for (scenario, (_, verdict)) in scenarios.iter().zip(verdicts) {
        report.scenarios += 1;
        report.virtual_time += verdict.virtual_time;
        for excuse in verdict.excuses {
            *report.excused.entry(excuse).or_default() += 1;
        }
        report.failures.extend(
            verdict.violation.map(|violation| Failure { scenario: scenario.clone(), violation }),
        );
    }
    report
}
