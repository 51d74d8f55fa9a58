//! A simulated cluster whose nodes record everything that their application sees of queries.

use bruit_node::{EncryptionConfig, KeyRing, Mode, Node, Settings};
use bruit_proto::{Duration, NoPeers, PeerId, Peers, Record, StreamId, Tags, mix};
use bruit_sim::{Links, ProcessStart, World, name};
use bruit_stacks::beside::Mailbox;
use bruit_stacks::query::{Answer, Listener, Outcome, Query, QueryId, Reply, Request, Started};
use bruit_stacks::unicast::{DirectMessage, Undelivered};
use bruit_stacks::{CoreConfig, Full, history};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, Sender, channel};

/// The resolution of all measured times.
pub(super) const STEP: Duration = Duration::from_millis(2);
/// Every node answers a query of this name at once, with its payload. The test answers the others.
pub(super) const ECHO: &str = "echo";

#[derive(Debug)]
pub(super) enum Seen {
    Request(Request),
    Reply(QueryId, Reply),
    Finished(QueryId),
}

struct Recorder {
    node: u32,
    log: Sender<(u32, Seen)>,
}

impl Recorder {
    fn record(&self, seen: Seen) {
        self.log.send((self.node, seen)).unwrap();
    }
}

impl Listener for Recorder {
    fn on_request(&mut self, request: Request) -> Option<Outcome> {
        let outcome = (request.name == ECHO).then(|| Answer::ok(request.payload.clone()).into());
        self.record(Seen::Request(request));
        outcome
    }
    fn on_reply(&mut self, id: QueryId, reply: Reply) {
        self.record(Seen::Reply(id, reply));
    }
    fn on_finished(&mut self, id: QueryId) {
        self.record(Seen::Finished(id));
    }
}

/// An application that listens on all ports, and expects messages only on port 0.
struct Inbox;

impl Mailbox for Inbox {
    fn take(&mut self, _: PeerId, message: DirectMessage) -> bool {
        assert_eq!(message.port, 0, "the application received a message of a query");
        true
    }
    fn done(&mut self, _: StreamId, _: Result<(), Undelivered>) {}
}

fn node(birth: &ProcessStart<'_>, recorder: Option<Recorder>) -> Node<Full> {
    let (seed, counter) = (birth.seed, AtomicU64::new(0));
    let record = Arc::new(Record::new(&name(birth.node), seed, vec![birth.address], Tags::default()).unwrap());
    let mut full = Full::full(seed, CoreConfig::default(), history::Config::default(), record.clone(), &birth.disk.restored());
    full = full.with_mailbox(Box::new(Inbox));
    if let Some(recorder) = recorder {
        full = full.with_queries(Box::new(recorder));
    }
    let fresh = Arc::new(move || mix(seed ^ mix(1 + counter.fetch_add(1, Ordering::Relaxed))));
    let encryption = EncryptionConfig { mode: Mode::Require, keys: KeyRing::generate([7; 32]), session: seed, fresh };
    Node::new(Settings::new(record.id(), seed).encryption(encryption), full, Box::new(NoPeers))
}

pub(super) struct Cluster {
    pub(super) world: World<Full>,
    log: Receiver<(u32, Seen)>,
}

impl Cluster {
    /// Forms a cluster of `n` encrypted nodes. Those in `legacy` do not run queries.
    pub(super) fn new(n: u32, seed: u64, legacy: &'static [u32]) -> Cluster {
        let (sender, log) = channel();
        let make = move |birth: ProcessStart<'_>| {
            node(&birth, (!legacy.contains(&birth.node)).then(|| Recorder { node: birth.node, log: sender.clone() }))
        };
        let mut cluster = Cluster { world: World::new(n, seed, Links::default(), make), log };
        (0..n).for_each(|i| cluster.start(i));
        while (0..n).any(|i| cluster.world.protocol(i).swim().len() < n - 1) {
            assert!(cluster.world.now() < Duration::from_secs(60), "the cluster does not form");
            cluster.run(Duration::from_millis(100));
        }
        cluster
    }

    /// Starts a new process on host `i`, which joins through another running node.
    pub(super) fn start(&mut self, i: u32) {
        self.world.kill(i);
        self.world.start(i);
        if let Some(seed) = (0..self.world.len()).find(|seed| *seed != i && self.world.is_up(*seed)) {
            let contact = self.world.contact(i, seed);
            self.world.command(i, |full, cx| full.join(cx, &[contact]));
        }
    }

    /// Advances virtual time, and returns what the applications have seen since the last call.
    pub(super) fn run(&mut self, span: Duration) -> Vec<(u32, Seen)> {
        self.world.run(span);
        self.world.take_events();
        self.log.try_iter().collect()
    }

    pub(super) fn ask(&mut self, i: u32, mut query: Query) -> Started {
        let full = self.world.protocol(i);
        // A node that is not in contact with its cluster asks only members that the query names.
        if full.check_cluster().is_err() {
            for member in full.swim().members().filter(|member| member.is_live()) {
                query = query.member(member.record.name());
            }
        }
        self.world.command(i, |full, cx| full.query(cx, query)).unwrap().unwrap()
    }

    /// Runs until a query has finished. Returns its replies in order of name, and the time that this took.
    pub(super) fn finish(&mut self) -> (Vec<Reply>, Duration) {
        let (start, mut replies) = (self.world.now(), Vec::<Reply>::new());
        loop {
            assert!(self.world.now() - start < Duration::from_secs(600), "the query does not finish");
            for (_, seen) in self.run(STEP) {
                match seen {
                    Seen::Request(_) => {}
                    Seen::Reply(_, reply) => replies.push(reply),
                    Seen::Finished(_) => {
                        replies.sort_by(|a, b| a.node.cmp(&b.node));
                        return (replies, self.world.now() - start);
                    }
                }
            }
        }
    }
}
