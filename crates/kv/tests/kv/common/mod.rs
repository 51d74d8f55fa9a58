//! Nodes that share a database, and what a user does to it.

use bruit_kv::{Accepted, Ack, Config, Event, Expected, Kv, Order, Refused, Stamp};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Duration, PeerId, Restored};
use std::sync::Arc;

pub(crate) fn millis(n: u64) -> Duration {
    Duration::from_millis(n)
}

pub(crate) fn put(key: &str, value: &str) -> Order {
    Order { key: key.into(), value: Some(value.into()), ttl: None, only_if: None }
}

pub(crate) fn del(key: &str) -> Order {
    Order { value: None, ..put(key, "") }
}

pub(crate) struct Cluster {
    pub(crate) h: Harness<Kv>,
    n: u32,
    config: Arc<Config>,
}

impl Cluster {
    /// They have met, and the database is empty.
    pub(crate) fn new(n: u32, seed: u64, loss_ppm: u32) -> Cluster {
        let mut cluster = Cluster::starting(n, seed, loss_ppm, Config::default());
        assert!(cluster.until_whole(millis(20_000)).is_some());
        cluster
    }

    pub(crate) fn starting(n: u32, seed: u64, loss_ppm: u32, config: Config) -> Cluster {
        let config = Arc::new(config);
        let links = Links { loss_ppm, ..Links::default() };
        let h = Harness::new(n, seed, links, |id| Kv::new(id, Arc::clone(&config), Restored::default()).unwrap());
        Cluster { h, n, config }
    }

    /// Until all that run have the whole database, the same, and know each other.
    pub(crate) fn until_whole(&mut self, most: Duration) -> Option<Duration> {
        let n = self.n;
        self.h.run_until(most, |h| {
            let up = || (1..=n).filter(|i| h.is_up(*i)).map(|i| h.site(i));
            let first = up().next().map(|kv| (kv.id(), kv.base().sum()));
            up().all(|kv| {
                kv.stage() == bruit_kv::Stage::Whole
                    && Some((kv.id(), kv.base().sum())) == first
                    && kv.friends().len() + 1 >= up().count()
            })
        })
    }

    pub(crate) fn write(&mut self, i: u32, orders: &[Order]) -> Result<Accepted, Refused> {
        self.h.turn(i, |kv, cx| kv.write(cx, orders, None))
    }

    pub(crate) fn put(&mut self, i: u32, key: &str, value: &str) -> Stamp {
        self.write(i, &[put(key, value)]).unwrap().stamp
    }

    /// What a node says that a key has.
    pub(crate) fn get(&self, i: u32, key: &str) -> Option<String> {
        let row = self.h.site(i).get(key).unwrap()?;
        Some(String::from_utf8(row.value().to_vec()).unwrap())
    }

    /// A new process at a site, with what the old one left on its disk.
    pub(crate) fn restart(&mut self, i: u32) {
        self.restart_with(i, Restored::new(self.h.disk(i).clone()));
    }

    pub(crate) fn restart_with(&mut self, i: u32, restored: Restored) {
        self.h.kill(i);
        let kv = Kv::new(PeerId(i.into()), Arc::clone(&self.config), restored).unwrap();
        self.h.restart(i, kv);
    }

    /// What became of a write that was to be safe at so many nodes.
    pub(crate) fn write_safely(&mut self, i: u32, order: Order, nodes: u32) -> Option<Event> {
        let ack = Some(Ack { nodes, within: millis(2000) });
        self.h.events(i);
        let id = self.h.turn(i, |kv, cx| kv.write(cx, &[order], ack)).unwrap().id;
        (0..2500).find_map(|_| {
            self.h.run(millis(1));
            self.h.events(i).into_iter().find(|event| matches!(event, Event::Written { id: of, .. } if *of == id))
        })
    }
}

pub(crate) fn only_if(order: Order, expected: Expected) -> Order {
    Order { only_if: Some(expected), ..order }
}
