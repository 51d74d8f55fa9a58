//! A test cluster of HyParView nodes, with measurements of the overlay.

#![allow(dead_code)]

use bruit_hyparview::{Config, HyParView, PeerDescriptor};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, PeerId, Peers, Record, Tags};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) fn record(site: u32) -> Arc<Record> {
    let at = format!("10.0.{}.{}:7946", site / 250, site % 250 + 1).parse().unwrap();
    Arc::new(Record::new(&format!("n{site}"), site.into(), vec![at], Tags::default()).unwrap())
}

pub(crate) fn id(site: u32) -> PeerId {
    record(site).id()
}

pub(crate) fn descriptor(site: u32) -> PeerDescriptor {
    PeerDescriptor::of(&record(site))
}

pub(crate) struct Cluster {
    pub(crate) net: Harness<HyParView>,
    pub(crate) n: u32,
}

impl Cluster {
    /// Creates `n` nodes that have not joined.
    pub(crate) fn new(n: u32, seed: u64, config: Config, loss_ppm: u32) -> Cluster {
        Cluster::with_links(n, seed, config, Links { loss_ppm, ..Links::default() })
    }

    pub(crate) fn with_links(n: u32, seed: u64, config: Config, links: Links) -> Cluster {
        let config = Arc::new(config);
        let mut site = 0;
        let make = |_| {
            site += 1;
            HyParView::new(config.clone(), record(site)).expect("the settings are valid")
        };
        Cluster {
            net: Harness::with_ids((1..=n).map(id).collect(), seed, links, make)
                .without_trace_hash(),
            n,
        }
    }

    /// Creates `n` nodes, joins them through the first at intervals of `interval`, and runs them
    /// for a minute.
    pub(crate) fn joined(n: u32, seed: u64, interval: Duration) -> Cluster {
        let mut cluster = Cluster::new(n, seed, Config::default(), 0);
        for site in 2..=n {
            cluster.join(site, 1);
            cluster.net.run(interval);
        }
        cluster.run(60);
        cluster
    }

    pub(crate) fn join(&mut self, site: u32, contact: u32) {
        self.net.turn(site, |node, cx| node.join(cx, &[PeerId::contact(contact.into())]));
    }

    pub(crate) fn run(&mut self, seconds: u64) {
        self.net.run(Duration::from_secs(seconds));
    }

    pub(crate) fn up(&self) -> impl Iterator<Item = u32> {
        (1..=self.n).filter(|site| self.net.is_up(*site))
    }

    pub(crate) fn neighbours(&self, site: u32) -> Vec<PeerId> {
        self.net.site(site).neighbours().map(PeerDescriptor::id).collect()
    }

    /// Returns the sizes of the connected components of the running nodes, in ascending order.
    pub(crate) fn islands(&self) -> Vec<usize> {
        let mut left: BTreeSet<u32> = self.up().collect();
        let mut islands = Vec::new();
        while let Some(first) = left.pop_first() {
            let (mut size, mut open) = (1, vec![first]);
            while let Some(site) = open.pop() {
                let near = self.neighbours(site);
                let next: Vec<u32> =
                    left.iter().copied().filter(|other| near.contains(&id(*other))).collect();
                next.iter().for_each(|other| _ = left.remove(other));
                size += next.len();
                open.extend(next);
            }
            islands.push(size);
        }
        islands.sort_unstable();
        islands
    }

    /// Returns the number of links that are in only one of the two active views.
    pub(crate) fn one_sided(&self) -> usize {
        let knows = |a: u32, b: u32| self.net.site(a).contains(id(b));
        let pairs = self.up().flat_map(|a| self.up().map(move |b| (a, b)));
        pairs.filter(|(a, b)| knows(*a, *b) && !knows(*b, *a)).count()
    }

    /// Returns the mean size of the active views.
    pub(crate) fn degree(&self) -> f64 {
        let (sum, n) =
            self.up().fold((0, 0), |(sum, n), site| (sum + self.net.site(site).len(), n + 1));
        f64::from(sum) / f64::from(n)
    }

    /// Returns the total number of neighbours that the running nodes have ever added.
    pub(crate) fn linked(&self) -> u64 {
        self.up().map(|site| self.net.site(site).counters().linked).sum()
    }
}
