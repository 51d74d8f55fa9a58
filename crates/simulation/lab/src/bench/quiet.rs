//! Measures the speed of the simulator with an idle cluster of SWIM-only nodes that share one view.

use crate::members;
use bruit_sim::Solo;
use bruit_swim::{Config, Profile, Swim};
use std::time::Duration;

/// An idle SWIM cluster.
pub struct Cluster(Solo<Swim>);

impl Cluster {
    /// Creates `n` nodes with converged membership.
    pub fn new(n: u32, seed: u64) -> Cluster {
        Cluster(members::solo(n, seed, Config::of(Profile::Lan)))
    }

    /// Advances virtual time by `span`. Returns the number of received messages and timer wake-ups
    /// in that time.
    pub fn run(&mut self, span: Duration) -> u64 {
        let before = self.0.events();
        self.0.run(span);
        self.0.events() - before
    }

    /// Returns the number of suspicions so far, summed over all nodes. It is zero in a healthy
    /// cluster.
    pub fn suspicions(&self) -> u64 {
        self.0.protocols().map(|swim| swim.counters().suspicions).sum()
    }
}
