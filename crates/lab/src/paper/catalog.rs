//! Every paper, a row each.

use super::{
    Paper, averaging, beat_demers, beat_lifeguard, cassandra_round, cassandra_wiki, demers, demers_antientropy, demers_spatial,
    gupta_2001, hyparview, lifeguard, mp1, multicast, phi, plumtree, pushes_uiuc, reconcile, ring, rounds, scuttlebutt,
    serf_convergence, swim_detection, swim_false_positives, swim_infection,
};
use Takes::{Nothing, Quick, Rounds, Rules};
use std::time::Duration;

/// A paper that can be run again.
#[derive(Debug)]
pub struct Entry {
    /// As `bruit lab paper` calls it.
    pub name: &'static str,
    /// What it shows.
    pub about: &'static str,
    /// Which options it heeds.
    pub takes: Takes,
    /// Runs it.
    pub run: fn(&Run<'_>) -> Paper,
}

/// Which options of a [`Run`] a paper heeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Takes {
    /// None.
    Nothing,
    /// `quick`.
    Quick,
    /// `rounds`.
    Rounds,
    /// `quick` and `rules`.
    Rules,
}

/// How a paper is run.
pub struct Run<'a> {
    /// Smaller, with bounds as much wider as its error.
    pub quick: bool,
    /// Rounds of each cluster.
    pub rounds: u32,
    /// Other rules than the paper's.
    pub rules: demers::Rules,
    /// Runs side by side.
    pub threads: usize,
    /// Processor time of the calling thread.
    pub cpu: fn() -> Duration,
    /// Hears how many runs are done, of how many.
    pub progress: &'a dyn Fn(u64, u64),
}

impl Run<'_> {
    fn or<T>(&self, full: T, quick: T) -> T {
        if self.quick { quick } else { full }
    }

    /// What is called after each of so many runs.
    fn counting(&self, runs: u64) -> impl FnMut() {
        (self.progress)(0, runs);
        let mut done = 1..;
        move || (self.progress)(done.next().unwrap_or(runs), runs)
    }
}

/// In the order of `bruit lab paper --list`.
#[rustfmt::skip]
pub static PAPERS: &[Entry] = &[
    entry("cassandra-wiki", Nothing,
          "The exchange that Cassandra's architecture wiki walks through",
          |_| cassandra_wiki::paper()),
    entry("cassandra-round", Rounds,
          "Whom a round of Cassandra's talks to: a live peer, an unreachable one, a seed",
          |run| cassandra_round::paper(run.rounds)),
    entry("phi", Nothing,
          "Accrual failure detection: how long a silence lasts until it convicts, mistakes beside detection time",
          |_| phi::paper()),
    entry("scuttlebutt", Quick, "Scuttlebutt under overload: how stale values grow, by whose news goes first", |run| {
        let (each, within) = run.or((scuttlebutt::RUNS, scuttlebutt::WITHIN), (1, 0.25));
        scuttlebutt::paper(each, within, run.threads, &mut run.counting(scuttlebutt::runs(each)))
    }),
    entry("demers-1", Rules, "Rumor mongering, table 1 of 1987: push, feedback, counter", |run| table(demers::Table::One, run)),
    entry("demers-2", Rules, "Rumor mongering, table 2 of 1987: push, blind, coin", |run| table(demers::Table::Two, run)),
    entry("demers-3", Rules, "Rumor mongering, table 3 of 1987: pull, feedback, counter", |run| table(demers::Table::Three, run)),
    entry("demers-antientropy", Quick,
          "Anti-entropy: how fast the last few are found, by push, pull and both, beside the recurrences of 1987", |run| {
        let count = run.or(demers_antientropy::RUNS, demers_antientropy::RUNS / 10);
        demers_antientropy::paper(count, run.threads, &mut run.counting(demers_antientropy::runs(count)))
    }),
    entry("reconcile", Quick,
          "Two nodes that differ in 1, 100, 10,000 of a million items: bytes and round trips of each method of anti-entropy", |run| {
        let size = run.or(reconcile::Size::FULL, reconcile::Size::QUICK);
        reconcile::paper(size, run.threads, &mut run.counting(reconcile::RUNS))
    }),
    entry("rounds", Quick, "Rounds until all know a rumor, by push, pull and both, beside the formulas", |run| {
        let (sizes, runs) = run.or((&[10, 12, 14, 16, 18, 20][..], rounds::RUNS), (&[10, 12, 14], 12));
        rounds::paper(sizes, runs, run.threads, &mut run.counting(rounds::runs(sizes, runs)))
    }),
    entry("multicast", Quick,
          "Direct mail, trees with ACK and NAK repair, and gossip, from 10 to 100,000 nodes: load, time, and what failures cut off", |run| {
        let runs = run.or(multicast::Runs::full(), multicast::Runs::quick());
        multicast::paper(&runs, run.threads, &mut run.counting(runs.count()))
    }),
    entry("demers-spatial", Quick,
          "Partners chosen by distance: how traffic per link grows on a line, and what routers between subnets carry", |run| {
        let sites = run.or(demers_spatial::SITES, demers_spatial::SITES / 4);
        demers_spatial::paper(sites, run.threads, &mut run.counting(demers_spatial::runs()))
    }),
    entry("averaging", Quick,
          "Gossip averaging: the variance that a cycle leaves, by who exchanges with whom, and what loss does to the sum", |run| {
        let size = run.or(averaging::Size::FULL, averaging::Size::QUICK);
        averaging::paper(size, &mut run.counting(averaging::RUNS))
    }),
    entry("hyparview", Quick, "HyParView and Cyclon: how many nodes an item reaches after 50 to 95 % have failed at once", |run| {
        let size = run.or(hyparview::Size::FULL, hyparview::Size::QUICK);
        hyparview::paper(size, run.threads, &mut run.counting(hyparview::RUNS))
    }),
    entry("plumtree", Quick, "Plumtree over HyParView: payloads for an item, hops and time to the last node", |run| {
        let nodes = run.or(plumtree::NODES, plumtree::NODES / 10);
        plumtree::paper(nodes, run.threads, &mut run.counting(plumtree::RUNS))
    }),
    entry("ring", Quick,
          "Hash rings side by side: how even they are, how many keys move when a node comes or goes, what a lookup takes", |run| {
        let size = run.or(ring::Size::FULL, ring::Size::QUICK);
        ring::paper(size, run.threads, &run.cpu, &mut run.counting(size.runs()))
    }),
    entry("pushes-uiuc", Quick,
          "The lecture's y = (n+1) - n^-(cb-2) after c ln n rounds of b pushes, and half of all lost", |run| {
        let runs = run.or(pushes_uiuc::RUNS, 40);
        pushes_uiuc::paper(runs, run.threads, &mut run.counting(pushes_uiuc::runs(runs)))
    }),
    entry("swim-detection", Quick, "SWIM: how soon a crash is met, at what load", |run| {
        let runs = run.or(swim_detection::RUNS, 40);
        swim_detection::paper(runs, run.threads, &mut run.counting(2 * runs))
    }),
    entry("swim-false-positives", Quick, "SWIM: how often a probe convicts a healthy member because packets were lost", |run| {
        let within = run.or(swim_false_positives::WITHIN, 0.1);
        swim_false_positives::paper(within, run.threads, &mut run.counting(swim_false_positives::runs(within)))
    }),
    entry("gupta-2001", Quick, "What SWIM sends over the least that any failure detector must", |run| {
        let (sizes, probes) = run.or((&gupta_2001::SIZES[..], gupta_2001::PROBES), (&gupta_2001::SIZES[..2], 60_000));
        gupta_2001::paper(sizes, probes, run.threads, &mut run.counting(gupta_2001::runs(sizes)))
    }),
    entry("swim-infection", Quick, "SWIM: how news spreads that rides on pings and acks", |run| {
        let runs = run.or(swim_infection::RUNS, 25);
        swim_infection::paper(runs, run.threads, &mut run.counting(swim_infection::runs(runs)))
    }),
    entry("lifeguard", Quick, "Lifeguard: whom slow members accuse, by its parts, and how soon a crash is known", |run| {
        let size = run.or(lifeguard::Size::FULL, lifeguard::Size::QUICK);
        lifeguard::paper(&size, run.threads, &mut run.counting(size.runs()))
    }),
    entry("serf-convergence", Quick, "Serf's convergence formula, beside runs of the broadcast that it is about", |run| {
        let (sizes, runs) =
            run.or((&serf_convergence::SIZES[..], serf_convergence::RUNS), (&serf_convergence::SIZES[..3], 5));
        serf_convergence::paper(sizes, runs, run.threads, &mut run.counting(serf_convergence::runs(sizes, runs)))
    }),
    entry("mp1", Quick, "The log of a well-known visualization: ten nodes, of which five fail; ours as a time line", |run| {
        let runs = run.or(mp1::RUNS, 20);
        mp1::paper(runs, run.threads, &mut run.counting(runs))
    }),
    entry("beat-demers", Quick, "Rumor mongering better than its tables of 1987", |run| {
        let runs = run.or(beat_demers::RUNS, 100);
        beat_demers::paper(runs, run.threads, &mut run.counting(2 * runs))
    }),
    entry("beat-lifeguard", Quick, "Failure detection better than Lifeguard's, on the same slow members", |run| {
        let size = run.or(lifeguard::Size::FULL, lifeguard::Size::QUICK);
        beat_lifeguard::paper(&size, run.threads, &mut run.counting(beat_lifeguard::runs(&size)))
    }),
];

const fn entry(name: &'static str, takes: Takes, about: &'static str, run: fn(&Run<'_>) -> Paper) -> Entry {
    Entry { name, about, takes, run }
}

fn table(table: demers::Table, run: &Run<'_>) -> Paper {
    let share = run.or(1.0, 0.05);
    demers::paper(table, run.rules, share, run.threads, &mut run.counting(demers::runs(table, share)))
}
