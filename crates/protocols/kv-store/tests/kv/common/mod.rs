//! A simulated cluster of replicas, with helpers to read and write.

use bruit_kv::{Accepted, Ack, Config, Event, Expected, Kv, Mutation, Refused, Version};
use bruit_proto::harness::{Harness, Links};
use bruit_proto::{Change, Duration, PeerId, Protocol, Restored};
use std::sync::Arc;

pub(crate) fn millis(n: u64) -> Duration {
    Duration::from_millis(n)
}

pub(crate) fn put(key: &str, value: &str) -> Mutation {
    Mutation { key: key.into(), value: Some(value.into()), ttl: None, only_if: None }
}

pub(crate) fn del(key: &str) -> Mutation {
    Mutation { value: None, ..put(key, "") }
}

pub(crate) struct Cluster {
    pub(crate) h: Harness<Kv>,
    n: u32,
    config: Arc<Config>,
}

impl Cluster {
    /// Creates a cluster whose nodes have completed their handshakes and share an empty database.
    pub(crate) fn new(n: u32, seed: u64, loss_ppm: u32) -> Cluster {
        let mut cluster = Cluster::starting(n, seed, loss_ppm, Config::default());
        assert!(cluster.until_converged(millis(20_000)).is_some());
        cluster
    }

    pub(crate) fn starting(n: u32, seed: u64, loss_ppm: u32, config: Config) -> Cluster {
        let config = Arc::new(config);
        let links = Links { loss_ppm, ..Links::default() };
        let h = Harness::new(n, seed, links, |id| {
            Kv::new(id, Arc::clone(&config), Restored::default()).unwrap()
        })
        .without_trace_hash();
        let mut cluster = Cluster { h, n, config };
        for i in 1..=n {
            cluster.introduce_peers(i);
        }
        cluster
    }

    /// Reports each peer of a site that has just started, as membership does in an agent.
    fn introduce_peers(&mut self, i: u32) {
        self.h.turn(i, |kv, cx| {
            for at in 0..cx.peers.len() {
                kv.on_peer(cx, cx.peers.get(at), Change::Up);
            }
        });
    }

    /// Runs until all live nodes are readable, hold the same data and are replicas of each other.
    pub(crate) fn until_converged(&mut self, timeout: Duration) -> Option<Duration> {
        let n = self.n;
        self.h.run_until(timeout, |h| {
            let up = || (1..=n).filter(|i| h.is_up(*i)).map(|i| h.site(i));
            let first = up().next().map(|kv| (kv.id(), kv.table().checksum()));
            up().all(|kv| {
                kv.state().is_readable()
                    && Some((kv.id(), kv.table().checksum())) == first
                    && kv.replicas().len() + 1 >= up().count()
            })
        })
    }

    pub(crate) fn write(&mut self, i: u32, mutations: &[Mutation]) -> Result<Accepted, Refused> {
        self.h.turn(i, |kv, cx| kv.write(cx, mutations, None))
    }

    pub(crate) fn put(&mut self, i: u32, key: &str, value: &str) -> Version {
        self.write(i, &[put(key, value)]).unwrap().stamp
    }

    /// Reads a key at site `i`.
    pub(crate) fn get(&self, i: u32, key: &str) -> Option<String> {
        let row = self.h.site(i).get(key).unwrap()?;
        Some(String::from_utf8(row.value().to_vec()).unwrap())
    }

    /// Restarts site `i` from its disk.
    pub(crate) fn restart(&mut self, i: u32) {
        self.restart_with(i, Restored::new(self.h.disk(i).clone()));
    }

    pub(crate) fn restart_with(&mut self, i: u32, restored: Restored) {
        self.h.kill(i);
        let kv = Kv::new(PeerId(i.into()), Arc::clone(&self.config), restored).unwrap();
        self.h.restart(i, kv);
        self.introduce_peers(i);
    }

    /// Makes a write that waits for `nodes` acknowledgements, and returns its outcome.
    pub(crate) fn write_with_acks(
        &mut self,
        i: u32,
        mutation: Mutation,
        nodes: u32,
    ) -> Option<Event> {
        let ack = Some(Ack { nodes, within: millis(2000) });
        self.h.events(i);
        let id = self.h.turn(i, |kv, cx| kv.write(cx, &[mutation], ack)).unwrap().id;
        (0..2500).find_map(|_| {
            self.h.run(millis(1));
            self.h
                .events(i)
                .into_iter()
                .find(|event| matches!(event, Event::Written { id: of, .. } if *of == id))
        })
    }
}

pub(crate) fn only_if(mutation: Mutation, expected: Expected) -> Mutation {
    Mutation { only_if: Some(expected), ..mutation }
}
