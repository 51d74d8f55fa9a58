//! The time until all members of a cluster of encrypted agents have answered a query.

use bruit_cluster::{Cluster, Process};
use bruit_proto::Peers;
use bruit_sim::Links;
use bruit_stacks::query::{Answer, Listener, Outcome, Query, QueryId, Reply, Request};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// The timeout of each query.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// The time limit for the cluster to form.
const JOIN_TIMEOUT: Duration = Duration::from_secs(300);
const STEP: Duration = Duration::from_millis(10);

/// Answers each query with its payload, and passes on the replies to the node's own queries.
struct Echo(Sender<Reply>);

impl Listener for Echo {
    fn on_request(&mut self, request: Request) -> Option<Outcome> {
        Some(Answer::ok(request.payload).into())
    }

    fn on_reply(&mut self, _: QueryId, reply: Reply) {
        _ = self.0.send(reply);
    }

    fn on_finished(&mut self, _: QueryId) {}
}

/// A simulated cluster in which every node answers queries at once.
pub struct Responders {
    cluster: Cluster,
    replies: Receiver<Reply>,
}

impl Responders {
    /// Forms a cluster of `nodes` on lossless links. Returns `None` if it does not form.
    pub fn new(nodes: u32, seed: u64) -> Option<Responders> {
        let (sender, replies) = channel();
        let agent = move |process: Process| {
            process.agent(|parts| parts.queries = Some(Box::new(Echo(sender.clone()))))
        };
        let mut cluster = Cluster::builder(nodes).seed(seed).nodes(agent).build();
        cluster.settle(0..nodes);
        let has_formed = |cluster: &mut Cluster| {
            (0..nodes).all(|i| cluster.is_ready(i) && cluster.protocol(i).swim().len() == nodes - 1)
        };
        cluster.poll(STEP, JOIN_TIMEOUT, has_formed)?;
        Some(Responders { cluster, replies })
    }

    /// Asks all nodes, with a payload and answers of `bytes`, while the links lose `loss_ppm` of
    /// all datagrams and segments. Returns the time until the last answer, or `None` if a node did
    /// not answer.
    ///
    /// # Panics
    /// Panics if `bytes` exceeds the limit of a payload.
    pub fn ask(&mut self, bytes: usize, loss_ppm: u32) -> Option<Duration> {
        self.cluster.set_links(Links { loss_ppm, ..Links::default() });
        let query = Query::new("echo").payload(vec![0; bytes]).timeout(TIMEOUT);
        let started = self
            .cluster
            .command(0, |stack, cx| stack.query(cx, query))?
            .expect("the query is valid");
        let mut replies = Vec::new();
        while replies.len() < started.addressed.len() {
            self.cluster.run(STEP);
            self.cluster.take_events();
            replies.extend(self.replies.try_iter());
        }
        let answered = replies.iter().filter(|reply| reply.outcome.is_ok()).count();
        if answered != self.cluster.len() as usize {
            return None;
        }
        replies.iter().map(|reply| reply.elapsed).max()
    }
}
