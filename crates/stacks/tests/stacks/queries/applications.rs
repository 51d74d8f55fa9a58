//! A simulated cluster whose nodes record everything that their application sees of queries.

use bruit_cluster::{Cluster, Process, SECOND};
use bruit_proto::{Duration, PeerId, Peers, StreamId};
use bruit_stacks::query::{Answer, Listener, Outcome, Query, QueryId, Reply, Request, Started};
use bruit_stacks::stack::Mailbox;
use bruit_stacks::unicast::{DirectMessage, Undelivered};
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

/// A cluster of library nodes, and the log of their applications.
pub(super) struct Applications {
    pub(super) cluster: Cluster,
    log: Receiver<(u32, Seen)>,
}

impl Applications {
    /// Forms a cluster of `n` nodes. Those in `without_queries` do not run queries.
    pub(super) fn new(n: u32, seed: u64, without_queries: &'static [u32]) -> Applications {
        let (sender, log) = channel();
        let node = move |process: Process| {
            process.library(|parts| {
                parts.mailbox = Some(Box::new(Inbox));
                if !without_queries.contains(&process.host) {
                    let recorder = Recorder { node: process.host, log: sender.clone() };
                    parts.queries = Some(Box::new(recorder));
                }
            })
        };
        let mut cluster = Cluster::builder(n).seed(seed).nodes(node).build();
        cluster.start_all(0..n, 0);
        cluster.until(0..n, 20 * SECOND, |cluster, i| {
            cluster.is_ready(i) && cluster.protocol(i).swim().len() == n - 1
        });
        Applications { cluster, log }
    }

    /// Starts a new process on host `i`, whose seed is another running node.
    pub(super) fn start(&mut self, i: u32) {
        self.cluster.kill(i);
        let seed = (0..self.cluster.len()).find(|seed| self.cluster.is_up(*seed));
        self.cluster.start_with(i, seed);
    }

    /// Advances virtual time, and returns what the applications have seen since the last call.
    pub(super) fn run(&mut self, span: Duration) -> Vec<(u32, Seen)> {
        self.cluster.run(span);
        self.cluster.take_events();
        self.log.try_iter().collect()
    }

    pub(super) fn ask(&mut self, i: u32, mut query: Query) -> Started {
        let stack = self.cluster.protocol(i);
        // A node that is not in contact with its cluster asks only members that the query names.
        if stack.check_cluster().is_err() {
            for member in stack.swim().members().filter(|member| member.is_live()) {
                query = query.member(member.record.name());
            }
        }
        self.cluster.command(i, |stack, cx| stack.query(cx, query)).unwrap().unwrap()
    }

    /// Runs until a query has finished. Returns its replies in order of name, and the time that
    /// this took.
    pub(super) fn finish(&mut self) -> (Vec<Reply>, Duration) {
        let (start, mut replies) = (self.cluster.now(), Vec::<Reply>::new());
        loop {
            assert!(
                self.cluster.now() - start < Duration::from_secs(600),
                "the query does not finish"
            );
            for (_, seen) in self.run(STEP) {
                match seen {
                    Seen::Request(_) => {}
                    Seen::Reply(_, reply) => replies.push(reply),
                    Seen::Finished(_) => {
                        replies.sort_by(|a, b| a.node.cmp(&b.node));
                        return (replies, self.cluster.now() - start);
                    }
                }
            }
        }
    }
}
