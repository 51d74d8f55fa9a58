//! A simulated cluster whose nodes record everything that their application sees of queries.

use crate::cluster::world::{self, Hosts};
use crate::cluster::{MS, SECOND};
use bruit_proto::{Duration, PeerId, Peers, StreamId};
use bruit_sim::World;
use bruit_stacks::Stack;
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

pub(super) struct Cluster {
    pub(super) world: World<Stack>,
    log: Receiver<(u32, Seen)>,
}

impl Cluster {
    /// Forms a cluster of `n` encrypted nodes. Those in `legacy` do not run queries.
    pub(super) fn new(n: u32, seed: u64, legacy: &'static [u32]) -> Cluster {
        let (sender, log) = channel();
        let mut world = Hosts::encrypted(n, seed).build(move |process| {
            let stack = process.full().with_mailbox(Box::new(Inbox));
            let recorder = Recorder { node: process.index, log: sender.clone() };
            if legacy.contains(&process.index) {
                stack
            } else {
                stack.with_queries(Box::new(recorder))
            }
        });
        for i in 0..n {
            world::start(&mut world, i);
        }
        let has_formed =
            |world: &mut World<Stack>| (0..n).all(|i| world.protocol(i).swim().len() >= n - 1);
        world::until(&mut world, 100 * MS, 60 * SECOND, has_formed).expect("the cluster forms");
        Cluster { world, log }
    }

    /// Starts a new process on host `i`, which joins through another running node.
    pub(super) fn start(&mut self, i: u32) {
        self.world.kill(i);
        world::start(&mut self.world, i);
    }

    /// Advances virtual time, and returns what the applications have seen since the last call.
    pub(super) fn run(&mut self, span: Duration) -> Vec<(u32, Seen)> {
        self.world.run(span);
        self.world.take_events();
        self.log.try_iter().collect()
    }

    pub(super) fn ask(&mut self, i: u32, mut query: Query) -> Started {
        let stack = self.world.protocol(i);
        // A node that is not in contact with its cluster asks only members that the query names.
        if stack.check_cluster().is_err() {
            for member in stack.swim().members().filter(|member| member.is_live()) {
                query = query.member(member.record.name());
            }
        }
        self.world.command(i, |stack, cx| stack.query(cx, query)).unwrap().unwrap()
    }

    /// Runs until a query has finished. Returns its replies in order of name, and the time that
    /// this took.
    pub(super) fn finish(&mut self) -> (Vec<Reply>, Duration) {
        let (start, mut replies) = (self.world.now(), Vec::<Reply>::new());
        loop {
            assert!(
                self.world.now() - start < Duration::from_secs(600),
                "the query does not finish"
            );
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
