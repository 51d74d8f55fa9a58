//! Test helpers: fully connected clusters that broadcast numbers.

#![allow(dead_code)]

#[path = "../../../../rumor/tests/rumor/common/numbers.rs"]
mod numbers;

use bruit_data_structures::Set;
use bruit_plumtree::{Config, Counters, Plumtree};
use bruit_proto::Duration;
use bruit_proto::harness::{Harness, Links};
use std::sync::Arc;

pub(crate) use numbers::{Number, Numbers};

pub(crate) type Node = Plumtree<Numbers>;
pub(crate) type Message = bruit_plumtree::Message<Number, Number>;

pub(crate) fn node(config: &Config) -> Node {
    Plumtree::new(Arc::new(config.clone()), Numbers::default()).expect("valid settings")
}

pub(crate) struct Cluster {
    pub(crate) net: Harness<Node>,
    pub(crate) n: u32,
}

impl Cluster {
    pub(crate) fn new(n: u32, seed: u64) -> Cluster {
        Cluster { net: Harness::new(n, seed, Links::default(), |_| node(&Config::default())), n }
    }

    /// Publishes `number` on node `site`, then runs the cluster for `then`.
    pub(crate) fn publish(&mut self, site: u32, number: u64, then: Duration) {
        assert!(self.net.turn(site, |node, cx| node.publish(cx, Number(number))));
        self.net.run(then);
    }

    pub(crate) fn lacking(&self, number: u64) -> Vec<u32> {
        (1..=self.n)
            .filter(|site| self.net.is_up(*site) && !self.net.site(*site).set().has(Number(number)))
            .collect()
    }

    pub(crate) fn sum(&self, of: fn(Counters) -> u64) -> u64 {
        (1..=self.n).map(|site| of(self.net.site(site).counters())).sum()
    }
}
