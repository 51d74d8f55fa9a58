//! Mutation testing of the lifecycle's invariants: each injected bug must violate the invariant
//! that it is listed with.

use super::{fleet, verify};
use crate::check::Invariant::{self, N1, N2, N3, N4, N5, N6};
use crate::check::Violation;
use bruit_sim::runner;

/// A mutant must be caught in its scenario with one of this many seeds.
const MAX_RUNS: u64 = 50;
/// The same for fleets, of which only some have the episode in which a mutant shows.
const MAX_FLEETS: u64 = 500;

/// A bug that can be injected into a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mutant {
    /// The name that the protocol code passes to [`bruit_proto::mutant`].
    pub name: &'static str,
    /// The invariant that must catch it.
    pub invariant: Invariant,
    /// The identifier of a scenario in which it shows, or [`fleet::NAME`].
    pub scenario: &'static str,
}

const fn mutant(invariant: Invariant, name: &'static str, scenario: &'static str) -> Mutant {
    Mutant { name, invariant, scenario }
}

/// The mutants that need the second part of a fleet's life.
const PURGE_MUTANTS: [&str; 7] = [
    "follower keeps what a purge removed",
    "late item passes the horizon",
    "write below the horizon",
    "follower drops recent entries",
    "forked purge is forgotten",
    "protected replica drops its keys",
    "empty agent takes a side",
];

/// All mutants. Their names appear in JSON output, so they must not change.
pub const ALL: &[Mutant] = &[
    mutant(N1, "new node does not listen for its cluster", "seeds=none,n0=leave:wiped:1,n1=runs"),
    mutant(
        N1,
        "younger database overwrites the established one",
        "seeds=first,n0=kill:wiped:1,n1=kill:kept:2",
    ),
    mutant(
        N2,
        "unconfirmed peer vouches for the cluster",
        "seeds=all,n0=kill:wiped:1,n1=kill:wiped:1,n2=runs,cut=n2",
    ),
    mutant(
        N2,
        "yielding replica serves during its copy",
        "seeds=first,n0=kill:wiped:1,n1=kill:kept:2",
    ),
    mutant(N2, "no catch-up over TCP", "seeds=all,n0=runs,n1=runs,n2=runs,udp=n2"),
    mutant(
        N2,
        "verdict of a cut-off node spreads as a death",
        "seeds=all,n0=runs,n1=runs,n2=runs,cut=n2",
    ),
    mutant(
        N3,
        "returning nodes wait for the seed",
        "seeds=first,n0=leave:never,n1=kill:kept:1,n2=kill:kept:1",
    ),
    mutant(N4, "ready before peers have its services", "seeds=all,n0=runs,n1=runs,n2=leave:kept:1"),
    mutant(
        N4,
        "ready although features refuse requests",
        "seeds=none,n0=kill:kept:1,n1=kill:never",
    ),
    mutant(N5, "force-leave does not end the wait", "seeds=all,n0=kill:kept:1,n1=kill:never"),
    mutant(N6, "failed handover reported as success", "seeds=all,n0=runs,n1=leave:never,cut=n1"),
    mutant(N6, "disk hands over to memory", "seeds=all,n0=leave:never,n1=kill:none:1"),
    mutant(N3, "newcomer is never a witness", fleet::NAME),
    mutant(N2, "time ends the wait for missing members", fleet::NAME),
    mutant(N1, "joiner with a stray database is ready", fleet::NAME),
    mutant(N6, "last copy leaves while a replica lacks its data", fleet::NAME),
    mutant(N6, "leave ignores an event that reached nobody", fleet::NAME),
    mutant(N2, "suspend is not downtime", fleet::NAME),
    mutant(N2, "survivors probe one member at a time", fleet::NAME),
    mutant(N2, "manual node founds a cluster", fleet::NAME),
    mutant(N2, "seed agrees to every init", fleet::NAME),
    mutant(N2, "input of another cluster is accepted", fleet::NAME),
    mutant(N4, "restarted replicas vouch for each other", fleet::NAME),
    mutant(N4, "streams of a stuck peer count as busy", fleet::NAME),
    mutant(N1, PURGE_MUTANTS[0], fleet::NAME),
    mutant(N1, PURGE_MUTANTS[1], fleet::NAME),
    mutant(N1, PURGE_MUTANTS[2], fleet::NAME),
    mutant(N1, PURGE_MUTANTS[3], fleet::NAME),
    mutant(N1, PURGE_MUTANTS[4], fleet::NAME),
    mutant(N1, PURGE_MUTANTS[5], fleet::NAME),
    mutant(N1, PURGE_MUTANTS[6], fleet::NAME),
];

/// The result of testing one mutant.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The mutant.
    pub mutant: Mutant,
    /// The number of seeds that were tried.
    pub runs: u64,
    /// The violation that caught the mutant, or `None` if it survived.
    pub caught: Option<Violation>,
}

/// Tests each mutant with the seeds from `first_seed` on, and returns the outcomes in the order of
/// [`ALL`]. Calls `progress` after each mutant.
pub fn run(first_seed: u64, threads: usize, mut progress: impl FnMut()) -> Vec<Outcome> {
    let test = |index| test(ALL[index as usize], first_seed);
    let outcomes = runner::each(0..ALL.len() as u64, threads, test, |_, _| {
        progress();
        true
    });
    outcomes.into_iter().map(|(_, outcome)| outcome).collect()
}

/// Tests one mutant with the seeds from `first_seed` on.
pub fn test(mutant: Mutant, first_seed: u64) -> Outcome {
    let verify = |seed| match mutant.scenario {
        fleet::NAME if PURGE_MUTANTS.contains(&mutant.name) => fleet::verify(seed),
        fleet::NAME => fleet::verify_without_purges(seed),
        scenario => verify(&scenario.parse().expect("the identifier is valid"), seed),
    };
    let max_runs = if mutant.scenario == fleet::NAME { MAX_FLEETS } else { MAX_RUNS };
    for run in 0..max_runs {
        let seed = first_seed.wrapping_add(run);
        bruit_proto::plant(mutant.name);
        let caught = verify(seed).violations().find(|it| it.invariant == mutant.invariant).cloned();
        bruit_proto::plant("");
        // A run that also fails without the mutant does not count as catching it.
        if caught.is_some() && verify(seed).violation.is_none() {
            return Outcome { mutant, runs: run + 1, caught };
        }
    }
    Outcome { mutant, runs: max_runs, caught: None }
}
