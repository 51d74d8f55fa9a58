//! Simulated nodes with counters.

use bruit_cluster::{Cluster, Process, SECOND, id};
use bruit_proto::{Duration, PeerId, Wall};
use bruit_stacks::Stack;
use bruit_stacks::counters::{
    Config, CounterId, Counters, Error, Limit, Problem, Stats, Tally, Usage,
};
use std::ops::{Deref, DerefMut};

/// A limit that refuses nothing, in a window that outlasts a test.
pub(super) const UNLIMITED: Limit = Limit::fixed(u64::MAX, SECOND.saturating_mul(3600));

/// A step of the clock renews the node's encryption session. After this time, its peers know.
pub(super) const NEW_SESSION: Duration = SECOND.saturating_mul(5);

pub(super) struct Gateways(Cluster);

/// Builds a library node with only counters.
pub(super) fn gateway(process: &Process, config: Config) -> Stack {
    process.library(|parts| {
        parts.state = Some(Default::default());
        let tally = Tally::new(config, process.session);
        parts.counters = Some(Counters::new(PeerId::named(&process.name), tally));
    })
}

pub(super) fn counter(key: u32) -> CounterId {
    CounterId::new("api", &key.to_be_bytes())
}

impl Gateways {
    pub(super) fn of(cluster: Cluster) -> Gateways {
        Gateways(cluster)
    }

    pub(super) fn builder(n: u32, seed: u64) -> bruit_cluster::Builder {
        Cluster::builder(n).seed(seed).nodes(|process| gateway(&process, Config::default()))
    }

    pub(super) fn settled(n: u32, seed: u64) -> Gateways {
        Gateways(Gateways::builder(n, seed).settled())
    }

    /// Returns the root of the tree, which relays for all others.
    pub(super) fn root(&self) -> u32 {
        (0..self.len()).min_by_key(|i| id(*i)).expect("a node")
    }

    pub(super) fn tally<T>(&mut self, i: u32, f: impl FnOnce(&mut Tally, Wall) -> T) -> T {
        let result = self.command(i, |stack, cx| {
            let wall = cx.wall;
            stack.in_counters(cx, |counters, cx| counters.with_tally(cx, |tally| f(tally, wall)))
        });
        result.expect("the node runs counters")
    }

    pub(super) fn take(&mut self, i: u32, key: u32, limit: Limit) -> Result<Usage, Error> {
        self.tally(i, |tally, wall| tally.take(counter(key), 1, limit, wall))
    }

    #[track_caller]
    pub(super) fn add(&mut self, i: u32, key: u32) {
        assert!(self.take(i, key, UNLIMITED).expect("the node is synced").allowed);
    }

    /// Returns what [`add`](Gateways::add) has counted, as far as node `i` knows.
    #[track_caller]
    pub(super) fn count(&mut self, i: u32, key: u32) -> u64 {
        self.tally(i, |tally, wall| tally.get(counter(key), UNLIMITED, wall)).unwrap().used
    }

    pub(super) fn stats(&mut self, i: u32) -> Stats {
        self.tally(i, |tally, _| tally.stats())
    }

    pub(super) fn problem(&mut self, i: u32) -> Option<Problem> {
        self.tally(i, |tally, wall| tally.problem(wall))
    }

    /// Starts node `i` with all hosts as its seeds.
    pub(super) fn rejoin(&mut self, i: u32) {
        let hosts = 0..self.len();
        self.start_with(i, hosts);
    }
}

impl Deref for Gateways {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.0
    }
}

impl DerefMut for Gateways {
    fn deref_mut(&mut self) -> &mut Cluster {
        &mut self.0
    }
}
