//! A test cluster of `History` nodes with simulated disks.

#![allow(dead_code, unreachable_pub)]

#[path = "../../../../events/tests/events/common/story.rs"]
pub mod story;

use bruit_history::{Config, Counters, Entry, EntryId, Event, History, Operation, Refused};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, PeerId, Restored};
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct Cluster {
    pub net: Harness<History>,
    pub n: u32,
    config: Config,
    session: u64,
}

impl Cluster {
    /// Creates `n` nodes that retain `limit` entries, with `loss` percent packet loss.
    pub fn new(n: u32, seed: u64, loss: u32, limit: usize) -> Cluster {
        Cluster::with(n, seed, loss, Config { limit, ..Config::default() })
    }

    pub fn with(n: u32, seed: u64, loss: u32, config: Config) -> Cluster {
        let links = Links { loss_ppm: loss * 10_000, ..Links::default() };
        let net = Harness::new(n, seed, links, |me| {
            History::new(me, me.0, config.clone(), &Restored::default())
        });
        Cluster { net, n, config, session: 1_000 }
    }

    /// Creates a cluster, and runs it past the startup period in which nodes refuse entries.
    pub fn settled(n: u32, seed: u64, loss: u32, limit: usize) -> Cluster {
        let mut cluster = Cluster::new(n, seed, loss, limit);
        cluster.run(5);
        cluster
    }

    /// Advances virtual time by this many seconds.
    pub fn run(&mut self, seconds: u64) {
        self.net.run(Duration::from_secs(seconds));
    }

    pub fn try_append(
        &mut self,
        i: u32,
        operation: Operation,
        node: &str,
    ) -> Result<EntryId, Refused> {
        self.net.turn(i, |history, cx| history.append(cx, operation, node, "ops"))
    }

    pub fn append(&mut self, i: u32, node: &str) -> EntryId {
        self.try_append(i, Operation::Join, node).expect("the entry is accepted")
    }

    /// Appends `count` entries on node `i`, as fast as its disk allows.
    pub fn append_many(&mut self, i: u32, count: usize) {
        for k in 0..count {
            self.append(i, &format!("node-{k}"));
            if k % 32 == 31 {
                self.net.run(Duration::from_millis(2));
            }
        }
        self.net.run(Duration::from_millis(2));
    }

    /// Partitions the first `k` nodes from the others.
    pub fn partition(&mut self, k: u32) {
        for a in 1..=k {
            for b in k + 1..=self.n {
                self.net.cut(a, b);
                self.net.cut(b, a);
            }
        }
    }

    /// Restarts node `i` from the contents of its disk.
    pub fn restart(&mut self, i: u32) {
        self.restart_with(i, self.net.disk(i).clone());
    }

    pub fn restart_with(&mut self, i: u32, disk: BTreeMap<Vec<u8>, Vec<u8>>) {
        self.session += 1;
        let history = History::new(
            PeerId(u64::from(i)),
            self.session,
            self.config.clone(),
            &Restored::new(disk),
        );
        self.net.restart(i, history);
    }

    pub fn entries(&self, i: u32) -> Vec<Arc<Entry>> {
        self.net.site(i).log().iter().cloned().collect()
    }

    pub fn ids(&self, i: u32) -> Vec<EntryId> {
        self.entries(i).iter().map(|entry| entry.id).collect()
    }

    /// Returns whether all nodes have the same entries, checkpoint and digest.
    pub fn all_equal(&self) -> bool {
        let state = |i| {
            let log = self.net.site(i).log();
            (self.entries(i), log.checkpoint(), log.digest())
        };
        (2..=self.n).all(|i| state(i) == state(1))
    }

    /// Runs until all histories are equal. Returns the elapsed time, or `None` on timeout.
    pub fn until_equal(&mut self, timeout: Duration) -> Option<Duration> {
        let n = self.n;
        let digest = |net: &Harness<History>, i| net.site(i).log().digest();
        let took =
            self.net.run_until(timeout, |net| (2..=n).all(|i| digest(net, i) == digest(net, 1)))?;
        assert!(self.all_equal(), "the digests match but the histories differ");
        Some(took)
    }

    pub fn sum(&self, counter: impl Fn(Counters) -> u64) -> u64 {
        (1..=self.n).map(|i| counter(self.net.site(i).counters())).sum()
    }

    /// Returns the local entries that node `i` has reported as stored and as lost since the last
    /// call.
    pub fn outcomes(&mut self, i: u32) -> (Vec<EntryId>, Vec<EntryId>) {
        let (mut stored, mut lost) = (Vec::new(), Vec::new());
        for event in self.net.events(i) {
            match event {
                Event::Stored(id) => stored.push(id),
                Event::Lost(id) => lost.push(id),
                Event::Shared(_) | Event::Learned(_) | Event::Unsaved(_) => {}
            }
        }
        (stored, lost)
    }
}
