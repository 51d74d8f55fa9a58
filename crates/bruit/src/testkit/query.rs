//! Queries on simulated nodes.

use super::SimNode;
use crate::features::query::router::Router;
use crate::features::query::{
    Answer, InvalidQuery, Outcome, Query, QueryError, QueryId, Replies, Reply,
};
use crate::types::error::Stopped;
use bruit_stacks::query::Request;
use std::sync::Arc;
use std::time::Duration;

/// A query that a simulated node must answer. It mirrors
/// [`IncomingQuery`](crate::query::IncomingQuery).
#[derive(Clone, Debug)]
pub struct SimQuery(Request);

impl SimQuery {
    /// Returns the id of the query, for [`SimNode::answer_query`].
    pub fn id(&self) -> QueryId {
        self.0.id
    }

    /// Returns the name of the query.
    pub fn name(&self) -> &str {
        &self.0.name
    }

    /// Returns the payload.
    pub fn payload(&self) -> &[u8] {
        &self.0.payload
    }

    /// Returns the name of the asking node.
    pub fn from(&self) -> &str {
        &self.0.from
    }

    /// Returns a number that increases with each query of the asking node.
    pub fn ltime(&self) -> u64 {
        self.0.id.ltime()
    }
}

/// These methods panic if the cluster was created by
/// [`Cluster::with_protocol`](super::Cluster::with_protocol) and has no features.
impl SimNode<'_> {
    /// Starts a query, as [`Node::query`](crate::Node::query) does. Read its replies with
    /// [`next_reply`](SimNode::next_reply) or [`Replies::try_next`]. Dropping them does not cancel
    /// the query; [`cancel_query`](SimNode::cancel_query) does.
    ///
    /// # Errors
    /// Fails like [`Node::query`](crate::Node::query).
    pub fn query(&mut self, query: Query) -> Result<Replies, QueryError> {
        let router = self.query_router();
        let ask =
            |node: &mut Self, query| node.command(|stack, cx| router.ask(stack, cx, query, None));
        match ask(self, query.clone())? {
            Err(InvalidQuery::NoCluster) if self.wait_for_cluster(query.time_limit()).is_ok() => {
                Ok(ask(self, query)??)
            }
            result => Ok(result?),
        }
    }

    /// Advances virtual time until the next reply. Returns `None` after the last one, or if the
    /// asking node has crashed.
    pub fn next_reply(&mut self, replies: &mut Replies) -> Option<Reply> {
        let mut reply = None;
        self.wait_until(Duration::MAX, |_| {
            reply = replies.try_next();
            reply.is_some() || replies.is_finished()
        });
        reply
    }

    /// Skips the members to which a query of this node has not been sent.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node was killed.
    pub fn cancel_query(&mut self, id: QueryId) -> Result<(), Stopped> {
        self.command(|stack, cx| stack.cancel_query(cx, id))
    }

    /// Sends a query to one member and waits for its answer, as
    /// [`Node::request`](crate::Node::request) does.
    ///
    /// # Errors
    /// Fails like [`Node::request`](crate::Node::request).
    pub fn request(
        &mut self,
        member: &str,
        name: &str,
        payload: impl Into<Vec<u8>>,
        timeout: Duration,
    ) -> Result<Answer, QueryError> {
        let mut replies = self.query(
            Query::new(name).member(member).payload(payload).timeout(timeout).without_grace(),
        )?;
        Replies::answer_of(self.next_reply(&mut replies))
    }

    /// Registers a handler until the node crashes, with the rules of
    /// [`Node::handle_queries`](crate::Node::handle_queries).
    ///
    /// `handler` is called when a query arrives. If it returns `None`, answer later with
    /// [`answer_query`](SimNode::answer_query).
    ///
    /// # Errors
    /// Fails like [`Node::handle_queries`](crate::Node::handle_queries).
    pub fn handle_queries(
        &mut self,
        names: impl IntoIterator<Item = impl Into<String>>,
        mut handler: impl FnMut(SimQuery) -> Option<Answer> + Send + 'static,
    ) -> Result<(), QueryError> {
        let deliver = move |request| handler(SimQuery(request)).map(Outcome::from);
        self.query_router()
            .register(names.into_iter().map(Into::into).collect(), Box::new(deliver))
            .map(drop)
    }

    /// Answers a query that a handler of this node has received.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node was killed.
    pub fn answer_query(&mut self, id: QueryId, answer: Answer) -> Result<(), Stopped> {
        let router = self.query_router();
        self.command(|stack, cx| router.answer(stack, cx, id, answer.into()))
    }

    fn query_router(&self) -> Arc<Router> {
        self.process().extensions.get().cloned().expect("the cluster was created by `Cluster::new`")
    }
}
