//! The table of all reproductions.

use super::{
    Paper, Runner, Seeds, aggregates, averaging, beat_demers, beat_lifeguard, cassandra_round,
    cassandra_wiki, demers, demers_antientropy, demers_spatial, gupta_2001, hyparview, key_owners,
    lifeguard, mp1, multicast, phi, plumtree, pushes_uiuc, reconcile, ring, rounds, scuttlebutt,
    serf_convergence, swim_detection, swim_false_positives, swim_infection,
};
use Takes::{Nothing, Quick, Rounds, Rules};
use std::time::Duration;

/// A published result that can be reproduced.
#[derive(Debug)]
pub struct Entry {
    /// The name that selects it in `bruit lab paper`.
    pub name: &'static str,
    /// A one-line description.
    pub about: &'static str,
    /// The options that it accepts.
    pub takes: Takes,
    /// Runs the reproduction.
    pub run: fn(&Run<'_>) -> Paper,
}

/// The options of a [`Run`] that a reproduction uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Takes {
    /// No options.
    Nothing,
    /// Only [`Run::quick`].
    Quick,
    /// Only [`Run::rounds`].
    Rounds,
    /// [`Run::quick`] and [`Run::rules`].
    Rules,
}

/// The options for running a reproduction.
pub struct Run<'a> {
    /// Whether to run a smaller experiment, with bounds widened in proportion to its error.
    pub quick: bool,
    /// The number of gossip rounds per scenario.
    pub rounds: u32,
    /// Overrides of the paper's rumor mongering rules.
    pub rules: demers::Rules,
    /// The number of runs to execute in parallel.
    pub threads: usize,
    /// The seeds of the runs.
    pub seeds: Seeds,
    /// Returns the CPU time of the calling thread.
    pub cpu: fn() -> Duration,
    /// Called with the number of completed runs and the total number of runs.
    pub progress: &'a dyn Fn(u64, u64),
}

impl Run<'_> {
    fn full_or_quick<T>(&self, full: T, quick: T) -> T {
        if self.quick { quick } else { full }
    }

    fn runner(&self) -> Runner<'_> {
        Runner::new(self.threads, self.seeds).with_progress(self.progress)
    }
}

/// All reproductions, in the order of `bruit lab paper --list`.
pub static PAPERS: &[Entry] = &[
    Entry {
        name: "cassandra-wiki",
        takes: Nothing,
        about: "The example exchange from Cassandra's architecture wiki",
        run: |_| cassandra_wiki::paper(),
    },
    Entry {
        name: "cassandra-round",
        takes: Rounds,
        about: "Peer selection in a Cassandra gossip round: a live peer, an unreachable peer, a \
                seed",
        run: |run| cassandra_round::paper(run.rounds, run.seeds),
    },
    Entry {
        name: "phi",
        takes: Nothing,
        about: "Phi accrual failure detection: time to conviction, and mistake rate against \
                detection time",
        run: |run| phi::paper(run.seeds),
    },
    Entry {
        name: "scuttlebutt",
        takes: Quick,
        about: "Scuttlebutt under overload: staleness for each ordering of updates",
        run: |run| {
            let (each, tolerance) =
                run.full_or_quick((scuttlebutt::RUNS, scuttlebutt::TOLERANCE), (1, 0.25));
            scuttlebutt::paper(each, tolerance, &run.runner())
        },
    },
    Entry {
        name: "demers-1",
        takes: Rules,
        about: "Rumor mongering, table 1 of 1987: push, feedback, counter",
        run: |run| table(demers::Table::One, run),
    },
    Entry {
        name: "demers-2",
        takes: Rules,
        about: "Rumor mongering, table 2 of 1987: push, blind, coin",
        run: |run| table(demers::Table::Two, run),
    },
    Entry {
        name: "demers-3",
        takes: Rules,
        about: "Rumor mongering, table 3 of 1987: pull, feedback, counter",
        run: |run| table(demers::Table::Three, run),
    },
    Entry {
        name: "demers-antientropy",
        takes: Quick,
        about: "Anti-entropy: how fast push, pull and push-pull reach the last sites, against the \
                recurrences of 1987",
        run: |run| {
            let count = run.full_or_quick(demers_antientropy::RUNS, demers_antientropy::RUNS / 10);
            demers_antientropy::paper(count, &run.runner())
        },
    },
    Entry {
        name: "reconcile",
        takes: Quick,
        about: "Bytes and round trips per anti-entropy method, when two nodes differ in 1, 100 or \
                10,000 of a million items",
        run: |run| {
            reconcile::paper(
                run.full_or_quick(reconcile::Size::FULL, reconcile::Size::QUICK),
                &run.runner(),
            )
        },
    },
    Entry {
        name: "rounds",
        takes: Quick,
        about: "Rounds until a rumor reaches all nodes by push, pull and push-pull, against the \
                formulas",
        run: |run| {
            let (sizes, runs) = run
                .full_or_quick((&[10, 12, 14, 16, 18, 20][..], rounds::RUNS), (&[10, 12, 14], 12));
            rounds::paper(sizes, runs, &run.runner())
        },
    },
    Entry {
        name: "multicast",
        takes: Quick,
        about: "Direct mail, ACK and NAK trees, and gossip with 10 to 100,000 nodes: load, latency \
                and the effect of failures",
        run: |run| {
            multicast::paper(
                &run.full_or_quick(multicast::Runs::full(), multicast::Runs::quick()),
                &run.runner(),
            )
        },
    },
    Entry {
        name: "demers-spatial",
        takes: Quick,
        about: "Partner selection by distance: traffic per link on a line, and load on the routers \
                between subnets",
        run: |run| {
            demers_spatial::paper(
                run.full_or_quick(demers_spatial::SITES, demers_spatial::SITES / 4),
                &run.runner(),
            )
        },
    },
    Entry {
        name: "aggregates",
        takes: Nothing,
        about: "A worked example: the nodes' estimates of an average, a sum and a maximum, cycle \
                by cycle",
        run: |run| aggregates::paper(run.seeds),
    },
    Entry {
        name: "averaging",
        takes: Quick,
        about: "Gossip averaging: variance reduction for each pair selection strategy, and the \
                effect of loss on the sum",
        run: |run| {
            averaging::paper(
                run.full_or_quick(averaging::Size::FULL, averaging::Size::QUICK),
                &run.runner(),
            )
        },
    },
    Entry {
        name: "hyparview",
        takes: Quick,
        about: "HyParView and Cyclon: broadcast reliability after 50 to 95 % of the nodes fail at \
                once",
        run: |run| {
            hyparview::paper(
                run.full_or_quick(hyparview::Size::FULL, hyparview::Size::QUICK),
                &run.runner(),
            )
        },
    },
    Entry {
        name: "plumtree",
        takes: Quick,
        about: "Plumtree over HyParView: payloads per broadcast, hops and latency to the last node",
        run: |run| {
            plumtree::paper(run.full_or_quick(plumtree::NODES, plumtree::NODES / 10), &run.runner())
        },
    },
    Entry {
        name: "key-owners",
        takes: Nothing,
        about: "A worked example of consistent hashing: keys and their owners, before and after a \
                crash",
        run: |run| key_owners::paper(run.seeds),
    },
    Entry {
        name: "ring",
        takes: Quick,
        about: "Consistent hashing schemes compared: load balance, keys moved when a node joins or \
                leaves, lookup time",
        run: |run| {
            ring::paper(
                run.full_or_quick(ring::Size::FULL, ring::Size::QUICK),
                &run.cpu,
                &run.runner(),
            )
        },
    },
    Entry {
        name: "pushes-uiuc",
        takes: Quick,
        about: "The CS 425 formula y = (n+1) - n^-(cb-2) for c ln n rounds of b pushes, and the \
                effect of 50 % loss",
        run: |run| pushes_uiuc::paper(run.full_or_quick(pushes_uiuc::RUNS, 40), &run.runner()),
    },
    Entry {
        name: "swim-detection",
        takes: Quick,
        about: "SWIM: time to detect a crash, and message load",
        run: |run| {
            swim_detection::paper(run.full_or_quick(swim_detection::RUNS, 40), &run.runner())
        },
    },
    Entry {
        name: "swim-false-positives",
        takes: Quick,
        about: "SWIM: how often packet loss makes a probe of a healthy member fail",
        run: |run| {
            swim_false_positives::paper(
                run.full_or_quick(swim_false_positives::TOLERANCE, 0.1),
                &run.runner(),
            )
        },
    },
    Entry {
        name: "gupta-2001",
        takes: Quick,
        about: "SWIM's message load relative to the lower bound for any failure detector",
        run: |run| {
            let (sizes, probes) = run.full_or_quick(
                (&gupta_2001::SIZES[..], gupta_2001::PROBES),
                (&gupta_2001::SIZES[..2], 60_000),
            );
            gupta_2001::paper(sizes, probes, &run.runner())
        },
    },
    Entry {
        name: "swim-infection",
        takes: Quick,
        about: "SWIM: dissemination of updates piggybacked on pings and acks",
        run: |run| {
            swim_infection::paper(run.full_or_quick(swim_infection::RUNS, 25), &run.runner())
        },
    },
    Entry {
        name: "lifeguard",
        takes: Quick,
        about: "Lifeguard: false positives from slow members, per component, and crash detection \
                time",
        run: |run| {
            lifeguard::paper(
                &run.full_or_quick(lifeguard::Size::FULL, lifeguard::Size::QUICK),
                &run.runner(),
            )
        },
    },
    Entry {
        name: "serf-convergence",
        takes: Quick,
        about: "Serf's convergence formula against simulated broadcasts",
        run: |run| {
            let (sizes, runs) = run.full_or_quick(
                (&serf_convergence::SIZES[..], serf_convergence::RUNS),
                (&serf_convergence::SIZES[..3], 5),
            );
            serf_convergence::paper(sizes, runs, &run.runner())
        },
    },
    Entry {
        name: "mp1",
        takes: Quick,
        about: "The log of a well-known gossip visualization (five of ten nodes fail) against \
                bruit's timeline",
        run: |run| mp1::paper(run.full_or_quick(mp1::RUNS, 20), &run.runner()),
    },
    Entry {
        name: "beat-demers",
        takes: Quick,
        about: "Rumor mongering that improves on the tables of 1987",
        run: |run| beat_demers::paper(run.full_or_quick(beat_demers::RUNS, 100), &run.runner()),
    },
    Entry {
        name: "beat-lifeguard",
        takes: Quick,
        about: "Failure detection that improves on Lifeguard, with the same slow members",
        run: |run| {
            beat_lifeguard::paper(
                &run.full_or_quick(lifeguard::Size::FULL, lifeguard::Size::QUICK),
                &run.runner(),
            )
        },
    },
];

fn table(table: demers::Table, run: &Run<'_>) -> Paper {
    let share = run.full_or_quick(1.0, 0.05);
    demers::paper(table, run.rules, share, &run.runner())
}
