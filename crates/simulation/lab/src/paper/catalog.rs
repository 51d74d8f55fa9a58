//! The table of all reproductions.

use super::{
    Paper, Runner, Seeds, averaging, beat_demers, beat_lifeguard, cassandra_round, cassandra_wiki,
    demers, demers_antientropy, demers_spatial, gupta_2001, hyparview, lifeguard, mp1, multicast,
    phi, plumtree, pushes_uiuc, reconcile, ring, rounds, scuttlebutt, serf_convergence,
    swim_detection, swim_false_positives, swim_infection,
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
#[rustfmt::skip]
pub static PAPERS: &[Entry] = &[
    entry("cassandra-wiki", Nothing,
          "The example exchange from Cassandra's architecture wiki",
          |_| cassandra_wiki::paper()),
    entry("cassandra-round", Rounds,
          "Peer selection in a Cassandra gossip round: a live peer, an unreachable peer, a seed",
          |run| cassandra_round::paper(run.rounds, run.seeds)),
    entry("phi", Nothing,
          "Phi accrual failure detection: time to conviction, and mistake rate against detection time",
          |run| phi::paper(run.seeds)),
    entry("scuttlebutt", Quick, "Scuttlebutt under overload: staleness for each ordering of updates", |run| {
        let (each, tolerance) = run.full_or_quick((scuttlebutt::RUNS, scuttlebutt::TOLERANCE), (1, 0.25));
        scuttlebutt::paper(each, tolerance, &run.runner())
    }),
    entry("demers-1", Rules, "Rumor mongering, table 1 of 1987: push, feedback, counter", |run| table(demers::Table::One, run)),
    entry("demers-2", Rules, "Rumor mongering, table 2 of 1987: push, blind, coin", |run| table(demers::Table::Two, run)),
    entry("demers-3", Rules, "Rumor mongering, table 3 of 1987: pull, feedback, counter", |run| table(demers::Table::Three, run)),
    entry("demers-antientropy", Quick,
          "Anti-entropy: how fast push, pull and push-pull reach the last sites, against the recurrences of 1987", |run| {
        let count = run.full_or_quick(demers_antientropy::RUNS, demers_antientropy::RUNS / 10);
        demers_antientropy::paper(count, &run.runner())
    }),
    entry("reconcile", Quick,
          "Bytes and round trips per anti-entropy method, when two nodes differ in 1, 100 or 10,000 of a million items",
          |run| reconcile::paper(run.full_or_quick(reconcile::Size::FULL, reconcile::Size::QUICK), &run.runner())),
    entry("rounds", Quick, "Rounds until a rumor reaches all nodes by push, pull and push-pull, against the formulas", |run| {
        let (sizes, runs) = run.full_or_quick((&[10, 12, 14, 16, 18, 20][..], rounds::RUNS), (&[10, 12, 14], 12));
        rounds::paper(sizes, runs, &run.runner())
    }),
    entry("multicast", Quick,
          "Direct mail, ACK and NAK trees, and gossip with 10 to 100,000 nodes: load, latency and the effect of failures",
          |run| multicast::paper(&run.full_or_quick(multicast::Runs::full(), multicast::Runs::quick()), &run.runner())),
    entry("demers-spatial", Quick,
          "Partner selection by distance: traffic per link on a line, and load on the routers between subnets",
          |run| demers_spatial::paper(run.full_or_quick(demers_spatial::SITES, demers_spatial::SITES / 4), &run.runner())),
    entry("averaging", Quick,
          "Gossip averaging: variance reduction for each pair selection strategy, and the effect of loss on the sum",
          |run| averaging::paper(run.full_or_quick(averaging::Size::FULL, averaging::Size::QUICK), &run.runner())),
    entry("hyparview", Quick,
          "HyParView and Cyclon: broadcast reliability after 50 to 95 % of the nodes fail at once",
          |run| hyparview::paper(run.full_or_quick(hyparview::Size::FULL, hyparview::Size::QUICK), &run.runner())),
    entry("plumtree", Quick,
          "Plumtree over HyParView: payloads per broadcast, hops and latency to the last node",
          |run| plumtree::paper(run.full_or_quick(plumtree::NODES, plumtree::NODES / 10), &run.runner())),
    entry("ring", Quick,
          "Consistent hashing schemes compared: load balance, keys moved when a node joins or leaves, lookup time",
          |run| ring::paper(run.full_or_quick(ring::Size::FULL, ring::Size::QUICK), &run.cpu, &run.runner())),
    entry("pushes-uiuc", Quick,
          "The CS 425 formula y = (n+1) - n^-(cb-2) for c ln n rounds of b pushes, and the effect of 50 % loss",
          |run| pushes_uiuc::paper(run.full_or_quick(pushes_uiuc::RUNS, 40), &run.runner())),
    entry("swim-detection", Quick,
          "SWIM: time to detect a crash, and message load",
          |run| swim_detection::paper(run.full_or_quick(swim_detection::RUNS, 40), &run.runner())),
    entry("swim-false-positives", Quick,
          "SWIM: how often packet loss makes a probe of a healthy member fail",
          |run| swim_false_positives::paper(run.full_or_quick(swim_false_positives::TOLERANCE, 0.1), &run.runner())),
    entry("gupta-2001", Quick, "SWIM's message load relative to the lower bound for any failure detector", |run| {
        let (sizes, probes) = run.full_or_quick((&gupta_2001::SIZES[..], gupta_2001::PROBES), (&gupta_2001::SIZES[..2], 60_000));
        gupta_2001::paper(sizes, probes, &run.runner())
    }),
    entry("swim-infection", Quick,
          "SWIM: dissemination of updates piggybacked on pings and acks",
          |run| swim_infection::paper(run.full_or_quick(swim_infection::RUNS, 25), &run.runner())),
    entry("lifeguard", Quick,
          "Lifeguard: false positives from slow members, per component, and crash detection time",
          |run| lifeguard::paper(&run.full_or_quick(lifeguard::Size::FULL, lifeguard::Size::QUICK), &run.runner())),
    entry("serf-convergence", Quick, "Serf's convergence formula against simulated broadcasts", |run| {
        let (sizes, runs) =
            run.full_or_quick((&serf_convergence::SIZES[..], serf_convergence::RUNS), (&serf_convergence::SIZES[..3], 5));
        serf_convergence::paper(sizes, runs, &run.runner())
    }),
    entry("mp1", Quick,
          "The log of a well-known gossip visualization (five of ten nodes fail) against bruit's timeline",
          |run| mp1::paper(run.full_or_quick(mp1::RUNS, 20), &run.runner())),
    entry("beat-demers", Quick,
          "Rumor mongering that improves on the tables of 1987",
          |run| beat_demers::paper(run.full_or_quick(beat_demers::RUNS, 100), &run.runner())),
    entry("beat-lifeguard", Quick,
          "Failure detection that improves on Lifeguard, with the same slow members",
          |run| beat_lifeguard::paper(&run.full_or_quick(lifeguard::Size::FULL, lifeguard::Size::QUICK), &run.runner())),
];

const fn entry(
    name: &'static str,
    takes: Takes,
    about: &'static str,
    run: fn(&Run<'_>) -> Paper,
) -> Entry {
    Entry { name, about, takes, run }
}

fn table(table: demers::Table, run: &Run<'_>) -> Paper {
    let share = run.full_or_quick(1.0, 0.05);
    demers::paper(table, run.rules, share, &run.runner())
}
