//! How fast the lab is: quiet SWIM nodes that share one view, and nothing else.

use crate::members;
use bruit_sim::Solo;
use bruit_swim::{Config, Message, Profile, Swim};
use std::time::Duration;

/// A quiet cluster, made but not run.
pub struct Cluster(Solo<Swim>);

impl Cluster {
    /// `n` nodes that know each other.
    pub fn new(n: u32, seed: u64) -> Cluster {
        Cluster(members::solo(n, seed, Config::of(Profile::Lan)))
    }

    /// From now on `tap` hears every message that reaches a node: from which, to which, what.
    pub fn tap(&mut self, tap: impl FnMut(u32, u32, &Message) + 'static) {
        self.0.tap(tap);
    }

    /// Lets virtual time pass; messages heard and wake-ups meanwhile.
    pub fn run(&mut self, span: Duration) -> u64 {
        let before = self.0.events();
        self.0.run(span);
        self.0.events() - before
    }

    /// Members suspected so far, over all views; zero unless something is wrong.
    pub fn suspicions(&self) -> u64 {
        self.0.protocols().map(|swim| swim.counters().suspicions).sum()
    }
}
