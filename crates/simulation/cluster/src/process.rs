//! Assembles the stack of a simulated node, with the same [`Parts`] as the library does.

use crate::clients::{Acknowledgement, Written};
use bruit_proto::{PeerId, Record, Restored, StreamId, Tags, Time};
use bruit_sim::{ProcessStart, name};
use bruit_stacks::parts::{AggregatePart, KvPart, Parts, ServicesPart};
use bruit_stacks::query::{Listener, Outcome, QueryId, Reply, Request};
use bruit_stacks::stack::Mailbox;
use bruit_stacks::unicast::{DirectMessage, Undelivered};
use bruit_stacks::{CoreConfig, Membership, Stack, kv, lifecycle};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};

/// The identity, settings and stored state of a node that is about to start.
pub struct Process {
    /// The number of its host.
    pub host: u32,
    /// Its name, which is that of the host by default.
    pub name: String,
    /// Its address.
    pub address: SocketAddr,
    /// Its tags.
    pub tags: Tags,
    /// The number that identifies the process, and seeds its random streams.
    pub session: u64,
    /// The settings of membership and events.
    pub config: CoreConfig,
    /// The membership mode.
    pub membership: Membership,
    /// What it knows about its cluster.
    pub lifecycle: lifecycle::Config,
    /// The settings of its replica, if it has one.
    pub kv: kv::Config,
    /// What earlier processes have stored on the host.
    pub restored: Restored,
    acknowledgements: Sender<Written>,
}

impl Process {
    /// Returns a process with default settings, no seeds and an empty disk, for a driver other than
    /// a [`Cluster`](crate::Cluster).
    pub fn new(host: u32, name: String, address: SocketAddr, session: u64) -> Process {
        Process {
            host,
            name,
            address,
            tags: Tags::default(),
            session,
            config: CoreConfig::default(),
            membership: Membership::Full,
            lifecycle: lifecycle::Config::default(),
            kv: kv::Config::default(),
            restored: Restored::default(),
            acknowledgements: channel().0,
        }
    }

    /// Returns the process of a host, with the lifecycle of a node that binds a fixed port.
    pub(crate) fn starting(
        start: &ProcessStart<'_>,
        has_seeds: bool,
        acknowledgements: Sender<Written>,
    ) -> Process {
        let mut process = Process {
            restored: start.disk.restored(),
            acknowledgements,
            ..Process::new(start.node, name(start.node), start.address, start.seed)
        };
        process.lifecycle.has_seeds = has_seeds;
        process.lifecycle.may_be_seed = true;
        process.lifecycle.records_join = has_seeds && process.restored.is_empty();
        process
    }

    /// Builds the stack of an agent, after `adjust` has replaced or omitted some of its parts. The
    /// ring is off by default, and partial membership excludes all replicated data.
    pub fn agent(&self, adjust: impl FnOnce(&mut Parts)) -> Stack {
        self.library(|parts| {
            parts.marks_events = true;
            parts.mailbox = Some(Box::new(NoHandlers));
            parts.queries = Some(Box::new(NoHandlers));
            parts.aggregate = Some(AggregatePart::new(&self.record(), Arc::default()));
            if self.membership != Membership::Partial {
                parts.state = Some(Arc::default());
                parts.services = Some(ServicesPart::new(Vec::new()));
                parts.kv = Some(self.replica());
            }
            adjust(parts);
        })
    }

    /// Builds the stack of a library node, which runs only the optional parts that `add` enables.
    pub fn library(&self, add: impl FnOnce(&mut Parts)) -> Stack {
        let mut parts = Parts::default();
        parts.lifecycle = self.lifecycle;
        add(&mut parts);
        let history = self.config.history();
        Stack::new(self.session, self.config.clone(), history, self.record(), &self.restored)
            .with_membership(self.membership, Arc::default())
            .with_parts(parts, &self.restored)
    }

    /// Returns the node's key-value store, restored from its disk.
    pub fn replica(&self) -> KvPart {
        let me = PeerId::named(&self.name);
        let rows = Stack::take_kv(&mut self.restored.clone());
        let mut part = KvPart::restore(me, self.kv.clone(), self.lifecycle.has_seeds, rows);
        let host = self.host;
        let sender = self.acknowledgements.clone();
        part.watcher = Box::new(move |event| {
            if let kv::Event::Written { id, safe, done, .. } = event {
                let outcome =
                    Acknowledgement { disks: safe.disks, memories: safe.memories, is_done: done };
                _ = sender.send((host, id, outcome));
            }
        });
        part
    }

    /// Returns the node's aggregation, with one gauge.
    ///
    /// # Panics
    /// Panics if the gauge is invalid.
    pub fn gauge(&self, name: &str, value: f64) -> AggregatePart {
        let mut part = AggregatePart::new(&self.record(), Arc::default());
        part.protocol.set(Time::ZERO, name, value).expect("the gauge is valid");
        part
    }

    /// Returns the node's member record.
    ///
    /// # Panics
    /// Panics if the name or the tags exceed their limits.
    pub fn record(&self) -> Arc<Record> {
        let record = Record::new(&self.name, self.session, vec![self.address], self.tags.clone());
        Arc::new(record.expect("the record is within the size limits"))
    }
}

/// An application that handles neither direct messages nor queries.
struct NoHandlers;

impl Mailbox for NoHandlers {
    fn take(&mut self, _: PeerId, _: DirectMessage) -> bool {
        false
    }

    fn done(&mut self, _: StreamId, _: Result<(), Undelivered>) {}
}

impl Listener for NoHandlers {
    fn on_request(&mut self, _: Request) -> Option<Outcome> {
        Some(Outcome::NoHandler)
    }

    fn on_reply(&mut self, _: QueryId, _: Reply) {}

    fn on_finished(&mut self, _: QueryId) {}
}
