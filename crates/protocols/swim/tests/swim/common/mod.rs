//! A test cluster of SWIM nodes. Sites are numbered from 1. Peer ids are hashes of names, so they
//! are passed to the harness.

#![allow(dead_code)]

use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, PeerId, Record, Restored, Tags};
use bruit_swim::{Config, Profile, Status, Swim};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(crate) fn secs(n: u64) -> Duration {
    Duration::from_secs(n)
}

pub(crate) struct Cluster {
    pub(crate) h: Harness<Swim>,
    names: Vec<String>,
    config: Arc<Config>,
    generation: u64,
}

impl Cluster {
    pub(crate) fn new(n: u32, seed: u64) -> Cluster {
        Cluster::lossy(n, seed, 0)
    }

    pub(crate) fn lossy(n: u32, seed: u64, loss_ppm: u32) -> Cluster {
        Cluster::linked(n, seed, Links { loss_ppm, ..Links::default() })
    }

    pub(crate) fn linked(n: u32, seed: u64, links: Links) -> Cluster {
        Cluster::build(
            (1..=n).map(|i| format!("n{i}")).collect(),
            seed,
            links,
            Config::of(Profile::Lan),
        )
    }

    pub(crate) fn of(n: u32, seed: u64, config: Config) -> Cluster {
        Cluster::build((1..=n).map(|i| format!("n{i}")).collect(), seed, Links::default(), config)
    }

    fn build(names: Vec<String>, seed: u64, links: Links, config: Config) -> Cluster {
        let config = Arc::new(config);
        let ids = names.iter().map(|n| PeerId::named(n)).collect();
        let mut site = 0;
        let make = |_| {
            site += 1;
            Swim::new(config.clone(), record(&names, site, 1))
        };
        let h = Harness::with_ids(ids, seed, links, make).without_trace_hash();
        Cluster { h, names, config, generation: 1 }
    }

    pub(crate) fn joined(n: u32, seed: u64) -> Cluster {
        let mut c = Cluster::new(n, seed);
        c.join_all();
        c.until(secs(10), Cluster::agree).expect("all nodes join");
        for i in 1..=n {
            c.h.events(i);
        }
        c
    }

    pub(crate) fn join_all(&mut self) {
        (2..=self.names.len() as u32).for_each(|i| self.join(i));
    }

    /// Joins site `i` through site 1.
    pub(crate) fn join(&mut self, i: u32) {
        self.h.turn(i, |s, cx| s.join(cx, &[PeerId::contact(1)]));
    }

    /// Restarts site `i` with persistence enabled, from the current contents of its disk.
    pub(crate) fn restart_from_disk(&mut self, i: u32) {
        self.restart_with(i, self.h.disk(i).clone());
    }

    pub(crate) fn restart_with(&mut self, i: u32, disk: BTreeMap<Vec<u8>, Vec<u8>>) {
        self.generation += 1;
        let restored = Restored::new(disk);
        let swim =
            Swim::new(self.config.clone(), record(&self.names, u64::from(i), self.generation))
                .with_persistence(&restored);
        self.h.restart(i, swim);
    }

    pub(crate) fn restart(&mut self, i: u32) {
        self.generation += 1;
        let swim =
            Swim::new(self.config.clone(), record(&self.names, u64::from(i), self.generation));
        self.h.restart(i, swim);
    }

    pub(crate) fn id(&self, i: u32) -> PeerId {
        PeerId::named(&self.names[i as usize - 1])
    }

    pub(crate) fn sees(&self, observer: u32, subject: u32) -> Option<Status> {
        self.h.site(observer).member(self.id(subject)).map(|m| m.status)
    }

    fn up(&self) -> impl Iterator<Item = u32> {
        (1..=self.names.len() as u32).filter(|i| self.h.is_up(*i))
    }

    /// Returns whether all other running nodes that are not leaving list `subject` with `status`.
    pub(crate) fn all_see(&self, subject: u32, status: Status) -> bool {
        self.up()
            .filter(|i| *i != subject && !self.h.site(*i).is_leaving())
            .all(|i| self.sees(i, subject) == Some(status))
    }

    /// Returns whether all running nodes list exactly the running nodes as live and have the same
    /// digest.
    pub(crate) fn agree(&self) -> bool {
        let n = self.up().count();
        let live = |i: u32| self.h.site(i).members().filter(|m| m.is_live()).count();
        let first = self.up().next().map(|i| self.h.site(i).digest());
        self.up().all(|i| live(i) == n && Some(self.h.site(i).digest()) == first)
    }

    pub(crate) fn until(
        &mut self,
        span: Duration,
        done: impl Fn(&Cluster) -> bool,
    ) -> Option<Duration> {
        let start = self.h.now();
        let end = start + span;
        while self.h.now() < end {
            if done(self) {
                return Some(self.h.now().since(start));
            }
            self.h.run(Duration::from_millis(5));
        }
        done(self).then_some(span)
    }
}

fn record(names: &[String], site: u64, generation: u64) -> Arc<Record> {
    let at = format!("10.0.0.{site}:7946").parse().unwrap();
    let session = site * 1000 + generation;
    Arc::new(Record::new(&names[site as usize - 1], session, vec![at], Tags::default()).unwrap())
}
