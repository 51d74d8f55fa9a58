//! Common claims from articles on gossip, each checked by an experiment: `bruit lab article`.
//!
//! Each claim is measured on bruit's own protocols and checked against a bound that is derived or
//! cited next to it. No bound is taken from these measurements. To add a claim, define a [`Claim`]
//! constant and list it in [`CLAIMS`].

mod aggregate;
mod antientropy;
mod crossover;
mod events;
mod mail;
mod miss;
mod multicast;
mod optimum;
mod overlay;
mod ring;
mod rumor;
mod swim;
mod topology;
mod tree;

use crate::paper::{Runner, Seeds, Verdict};
use serde::Serialize;

/// All claims, grouped by topic.
pub const CLAIMS: &[Claim] = &[
    mail::LOAD,
    mail::KNOWN,
    mail::LOSES,
    antientropy::RESIDUE,
    antientropy::ENDLESS,
    antientropy::GROWS,
    antientropy::STALE,
    rumor::ROUNDS,
    rumor::BOUNDED,
    rumor::RESIDUE,
    miss::MISS,
    rumor::ENDS,
    antientropy::CHEAPER,
    crossover::CROSSOVER,
    mail::CRASH,
    tree::LATENCY,
    tree::CUT,
    tree::CONTROL,
    multicast::ORIGIN,
    multicast::INNER,
    multicast::LOAD,
    swim::DETECTION,
    swim::LOAD,
    optimum::OPTIMUM,
    topology::SUBNETS,
    events::ALL,
    events::GROUP,
    aggregate::CONVERGES,
    aggregate::LOSS,
    aggregate::SUM,
    aggregate::TREE,
    overlay::FEW,
    overlay::FAILURES,
    overlay::TREE,
    ring::AGREE,
];

/// The options for measuring a claim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Effort {
    /// Whether to use fewer runs and smaller clusters, which take seconds in a debug build. Bounds
    /// widen with the larger errors.
    pub quick: bool,
    /// The number of runs to execute in parallel. It does not affect the results.
    pub threads: usize,
    /// The seeds of the runs.
    pub seeds: Seeds,
}

impl Effort {
    /// Returns the seed for an experiment that consists of one run.
    fn seed(self) -> u64 {
        self.seeds.get(1)
    }

    fn runner(self) -> Runner<'static> {
        Runner::new(self.threads, self.seeds)
    }

    /// Returns `quick` in quick mode and `full` otherwise.
    fn quick_or_full<N>(self, quick: N, full: N) -> N {
        if self.quick { quick } else { full }
    }
}

/// A claim and the experiment that checks it.
#[derive(Clone, Copy, Debug)]
pub struct Claim {
    /// The name that selects it in `bruit lab article`.
    pub name: &'static str,
    /// The topic.
    pub about: &'static str,
    /// The statement to check.
    pub claim: &'static str,
    /// The full command line that demonstrates the claim.
    pub command: &'static str,
    /// The experiment, which returns one verdict per measured result.
    pub measure: fn(Effort) -> Vec<Verdict>,
}

/// A claim with its measured results.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Row {
    /// The name of the claim.
    pub row: &'static str,
    /// The topic.
    pub about: &'static str,
    /// The statement that was checked.
    pub claim: &'static str,
    /// The full command line that demonstrates the claim.
    pub command: &'static str,
    /// The results, each with its bounds.
    pub verdicts: Vec<Verdict>,
    /// Whether there is at least one verdict and all verdicts hold.
    pub ok: bool,
}

impl Claim {
    /// Runs the experiment for this claim.
    pub fn run(&self, effort: Effort) -> Row {
        let Claim { name, about, claim, command, measure } = *self;
        let verdicts = measure(effort);
        let ok = !verdicts.is_empty() && verdicts.iter().all(|verdict| verdict.ok);
        Row { row: name, about, claim, command, verdicts, ok }
    }
}
