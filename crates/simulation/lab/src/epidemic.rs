//! Spreads one rumor among N nodes in synchronous cycles and measures the metrics used in the
//! literature.

use crate::paper::Runner;
use bruit_data_structures::Set;
use bruit_rumor::{Config, Exchange, Invalid, Rumor, Stop};
use bruit_sim::cycles::{CYCLE, Complete, Cycles, Overlay};
use std::sync::Arc;

/// A set with a single possible item: it records whether a node has the rumor.
#[derive(Clone, Copy, Debug, Default)]
pub struct One(bool);

impl Set for One {
    type Id = ();
    type Item = ();

    fn id((): &()) {}
    fn has(&self, (): ()) -> bool {
        self.0
    }
    fn get(&self, (): ()) -> Option<()> {
        self.0.then_some(())
    }
    fn insert(&mut self, (): ()) -> bool {
        !std::mem::replace(&mut self.0, true)
    }
}

/// The metrics of one rumor.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Metrics {
    /// Residue: the fraction of nodes that the rumor never reached.
    pub residue: f64,
    /// Traffic: the payloads sent per node, including duplicates.
    pub traffic: f64,
    /// The mean number of cycles until first arrival, over the nodes reached.
    pub average: f64,
    /// The mean delay in cycles with every useful transmission counted, including a second one to
    /// the same node in the same cycle.
    pub average_useful: f64,
    /// The number of cycles until the last node was reached.
    pub last: f64,
    /// The messages of any kind per node.
    pub messages: f64,
}

/// A simulation of one spreading rumor.
pub struct Epidemic<O: Overlay = Complete> {
    cycles: Cycles<Rumor<One>, O>,
    informed: u64,
    infective: u64,
    useful: u64,
    arrival_time_sum: u64,
    useful_time_sum: u64,
    last: u64,
}

impl<O: Overlay> Epidemic<O> {
    /// Starts a rumor at a node chosen by `seed`. `config.every` is replaced by the length of a
    /// simulator cycle.
    ///
    /// # Errors
    /// Fails if `config` is invalid.
    pub fn new(config: &Config, overlay: O, seed: u64) -> Result<Self, Invalid> {
        config.check()?;
        let config = Arc::new(Config { every: CYCLE, ..config.clone() });
        let origin = (seed % u64::from(overlay.len())) as u32;
        let node =
            |_| Rumor::new(Arc::clone(&config), One::default()).expect("config was validated");
        let mut cycles = Cycles::new(seed, overlay, node);
        if config.connections.is_some() {
            cycles.shuffle();
        }
        cycles.command(origin, |rumor, cx| rumor.start(cx, ()));
        Ok(Epidemic {
            cycles,
            informed: 1,
            infective: 1,
            useful: 0,
            arrival_time_sum: 0,
            useful_time_sum: 0,
            last: 0,
        })
    }

    /// Returns the underlying simulator.
    pub fn cycles(&mut self) -> &mut Cycles<Rumor<One>, O> {
        &mut self.cycles
    }

    /// Returns the number of nodes that have the rumor.
    pub fn informed(&self) -> u64 {
        self.informed
    }

    /// Returns whether no node is infective any more.
    pub fn is_over(&self) -> bool {
        self.infective == 0
    }

    /// Runs one cycle.
    pub fn step(&mut self) {
        self.cycles.step();
        let now = self.cycles.cycle();
        let mut informed = 0;
        let mut infective = 0;
        let mut useful = 0;
        for rumor in self.cycles.protocols() {
            informed += u64::from(rumor.set().has(()));
            infective += u64::from(!rumor.is_quiet());
            useful += rumor.counters().news;
        }
        self.arrival_time_sum += (informed - self.informed) * now;
        self.useful_time_sum += (useful - self.useful) * now;
        if informed > self.informed {
            self.last = now;
        }
        self.informed = informed;
        self.infective = infective;
        self.useful = useful;
    }

    /// Runs until no node is infective.
    pub fn finish(&mut self) {
        while !self.is_over() {
            self.step();
        }
    }

    /// Returns the metrics so far.
    pub fn metrics(&self) -> Metrics {
        let n = self.cycles.protocols().count() as f64;
        let sent: u64 = self.cycles.protocols().map(|rumor| rumor.counters().told).sum();
        let reached = (self.informed - 1).max(1) as f64;
        Metrics {
            residue: 1.0 - self.informed as f64 / n,
            traffic: sent as f64 / n,
            average: self.arrival_time_sum as f64 / reached,
            average_useful: self.useful_time_sum as f64 / reached,
            last: self.last as f64,
            messages: self.cycles.delivered() as f64 / n,
        }
    }
}

/// Spreads one rumor among `n` nodes with full membership until no node is infective.
///
/// # Errors
/// Fails if `config` is invalid.
pub fn simulate(config: &Config, n: u32, seed: u64) -> Result<Metrics, Invalid> {
    let mut epidemic = Epidemic::new(config, Complete(n), seed)?;
    epidemic.finish();
    Ok(epidemic.metrics())
}

/// Runs [`simulate`] with each of `runs` seeds. `config` must be valid.
pub(crate) fn sample(config: &Config, n: u32, runs: u64, runner: &Runner<'_>) -> Vec<Metrics> {
    runner.seeded(runs, |seed| simulate(config, n, seed).expect("valid config"))
}

/// Returns the rules of a rumor that stays hot, because no run reaches its counter limit.
pub(crate) fn endless(exchange: Exchange) -> Config {
    Config { exchange, stop: Stop::Counter { feedback: true, k: 1000 }, ..Config::default() }
}
