//! Queries: run a named request on selected members, and collect one outcome from each.
//!
//! No feature or builder option is needed. A member registers a [`Handler`] with
//! [`Node::handle_queries`]. Any member can then ask many of them with [`Node::query`], or one with
//! [`Node::request`].
//!
//! ```
//! use bruit::Node;
//! use bruit::query::{Answer, Query};
//! use std::time::Duration;
//!
//! # #[tokio::main(flavor = "current_thread")]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let builder = Node::bind("127.0.0.1:0").name("web-1").tag("role", "web");
//! let (web, handler) = builder.start_with(|node| node.handle_queries(["deploy"])).await?;
//! let mut handler = handler?;
//! tokio::spawn(async move {
//!     while let Some(query) = handler.next().await {
//!         let output = [b"deployed ", query.payload()].concat();
//!         query.answer(Answer::ok(output));
//!     }
//! });
//!
//! let admin = Node::bind("127.0.0.1:0").name("admin").start().await?;
//! admin.join([web.local_addr().to_string()]).await?;
//! let deploy = Query::new("deploy").payload("v2").tag("role=web").parallel(2).stop_on_failure();
//! let mut replies = admin.query(deploy).await?;
//! while let Some(reply) = replies.next().await {
//!     println!("{}: {}", reply.node, reply.outcome);
//! }
//!
//! let answer = admin.request("web-1", "deploy", "v3", Duration::from_secs(10)).await?;
//! assert_eq!(answer.output, b"deployed v3");
//! # Ok(()) }
//! ```
//!
//! # Guarantees
//!
//! * A query runs at most once on a member, even if messages are lost or either side restarts.
//! * It never starts after its deadline. This needs no synchronised clocks.
//! * Each addressed member gets exactly one [`Outcome`], unless the asking node stops first.

mod handler;
pub(super) mod metrics;
pub(crate) mod router;

pub use bruit_stacks::query::{
    ANSWER_GRACE, Answer, Cause, Counters, DEFAULT_TIMEOUT, InvalidQuery, MAX_NAME, MAX_PAYLOAD,
    MAX_QUERIES, MAX_REASON, MAX_TIMEOUT, Outcome, Query, QueryId, RESTART_GRACE, Reply,
};
pub use handler::{Handler, IncomingQuery};

use crate::features::{Feature, Plan, Prepared};
use crate::node::Node;
use crate::node::extension::{Extension, Extensions};
use crate::runtime::driver::Local;
use crate::runtime::handle::CommandSender;
use crate::runtime::task::ControlMessage;
use crate::types::error::{CallError, Stopped};
use bruit_stacks::parts::Parts;
use bruit_stacks::query::Started;
use bruit_stacks::{Membership, Stack};
use futures_core::Stream;
use router::Router;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc;

/// The error of a query, a request or the registration of a handler.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum QueryError {
    /// The query or the handler was refused. Nothing was sent.
    #[error(transparent)]
    Invalid(#[from] InvalidQuery),
    /// A [request](Node::request) had this outcome, which is not [`Outcome::Ok`].
    #[error("request did not succeed: {0}")]
    Unsuccessful(Outcome),
    /// The handler of a [request](Node::request) succeeded, but its output exceeded
    /// [`MAX_PAYLOAD`]. This is the start of it.
    #[error(
        "the answer was cut off at {} bytes; answer with at most {MAX_PAYLOAD}",
        .0.output.len()
    )]
    Truncated(Answer),
    /// The node has stopped.
    #[error(transparent)]
    Stopped(#[from] Stopped),
}

/// A [`Stream`] of the replies to a query, one for each addressed member, returned by
/// [`Node::query`].
#[must_use = "dropping the replies cancels the query on the members that have not started it"]
pub struct Replies {
    started: Started,
    replies: mpsc::Receiver<Reply>,
    /// `None` on a simulated node.
    commands: Option<CommandSender<Stack>>,
}

impl Replies {
    /// Returns the id of the query.
    pub fn id(&self) -> QueryId {
        self.started.id
    }

    /// Returns the names of the addressed members, in order. They were alive or suspect when the
    /// query was made.
    pub fn addressed(&self) -> &[String] {
        &self.started.addressed
    }

    /// Returns the names of the members that match the query but have failed, in order. They get no
    /// reply.
    pub fn down(&self) -> &[String] {
        &self.started.down
    }

    /// Waits for the next reply. Returns `None` after the last one, or early if the node has
    /// stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe: nothing is lost.
    pub async fn next(&mut self) -> Option<Reply> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    /// Returns the next reply without waiting, or `None` if none is queued.
    pub fn try_next(&mut self) -> Option<Reply> {
        self.replies.try_recv().ok()
    }

    /// Returns whether no further reply will be returned.
    pub fn is_finished(&self) -> bool {
        self.replies.is_closed() && self.replies.is_empty()
    }

    pub(crate) fn answer_of(reply: Option<Reply>) -> Result<Answer, QueryError> {
        match reply.ok_or(Stopped)?.outcome {
            Outcome::Ok(answer) if answer.truncated => Err(QueryError::Truncated(answer)),
            Outcome::Ok(answer) => Ok(answer),
            outcome => Err(QueryError::Unsuccessful(outcome)),
        }
    }
}

impl Stream for Replies {
    type Item = Reply;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Reply>> {
        self.get_mut().replies.poll_recv(cx)
    }
}

impl Drop for Replies {
    fn drop(&mut self) {
        if let Some(commands) = &self.commands
            && !self.replies.is_closed()
        {
            let id = self.id();
            run_detached(commands, move |stack, cx| stack.cancel_query(cx, id));
        }
    }
}

impl fmt::Debug for Replies {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Replies").field("id", &self.id()).finish_non_exhaustive()
    }
}

/// Runs `f` in the node's task without waiting for it.
fn run_detached(
    commands: &CommandSender<Stack>,
    f: impl FnOnce(&mut Stack, &mut bruit_proto::Context<'_, Stack>) + Send + 'static,
) {
    commands
        .send_detached(ControlMessage::Command(Box::new(move |node, now| node.command(now, f))));
}

impl Node {
    /// Starts a [query](crate::query) on the live members that it selects, which may include this
    /// node.
    ///
    /// # Errors
    /// Returns [`QueryError::Invalid`] if the query exceeds a limit or matches no live member, or
    /// if the node has partial membership. A node that is not in contact with its cluster waits for
    /// it, and fails with [`InvalidQuery::NoCluster`] at the query's timeout.
    ///
    /// # Cancel safety
    /// The query may have started. It is then cancelled, as if its [`Replies`] were dropped.
    pub async fn query(&self, query: Query) -> Result<Replies, QueryError> {
        if self.lifecycle().wait.is_none() {
            return self.start_query(query).await;
        }
        match self.start_query(query.clone()).await {
            Err(QueryError::Invalid(InvalidQuery::NoCluster)) => {
                match self.time_left_with_cluster(query.time_limit()).await {
                    Ok(left) => self.start_query(query.timeout(left)).await,
                    Err(CallError::Stopped(stopped)) => Err(stopped.into()),
                    Err(_) => Err(InvalidQuery::NoCluster.into()),
                }
            }
            result => result,
        }
    }

    async fn start_query(&self, query: Query) -> Result<Replies, QueryError> {
        let router = Arc::clone(self.query_router());
        let commands = self.handle().commands().clone();
        Ok(self
            .handle()
            .command(move |stack, cx| router.ask(stack, cx, query, Some(commands)))
            .await??)
    }

    /// Sends a query to the member with exactly this name, which may be this node, and waits at
    /// most `timeout` for its answer. Requests to one member share a connection.
    ///
    /// A node keeps up to 64 such connections and accepts 256. Beyond that, each message opens its
    /// own.
    ///
    /// # Errors
    /// Returns [`QueryError::Unsuccessful`] with any outcome other than success, and
    /// [`QueryError::Truncated`] if the answer is too large. Otherwise fails like [`Node::query`].
    ///
    /// # Cancel safety
    /// The member may or may not run the query.
    pub async fn request(
        &self,
        member: &str,
        name: &str,
        payload: impl Into<Vec<u8>>,
        timeout: Duration,
    ) -> Result<Answer, QueryError> {
        let mut replies = self
            .query(
                Query::new(name).member(member).payload(payload).timeout(timeout).without_grace(),
            )
            .await?;
        Replies::answer_of(replies.next().await)
    }

    /// Registers a handler for the queries with these names, or for all queries if there are none.
    /// Dropping it unregisters it.
    ///
    /// Each query goes to one handler: one that lists its name rather than one for all queries, and
    /// the oldest among equals.
    ///
    /// # Errors
    /// Returns [`QueryError::Invalid`] if a name is invalid or the node has partial membership, or
    /// [`QueryError::Stopped`].
    pub fn handle_queries(
        &self,
        names: impl IntoIterator<Item = impl Into<String>>,
    ) -> Result<Handler, QueryError> {
        Handler::register(self, names.into_iter().map(Into::into).collect())
    }

    /// Returns the counters of the queries that this node has asked and received.
    ///
    /// # Errors
    /// Returns [`Stopped`] if the node has stopped.
    ///
    /// # Cancel safety
    /// This method is cancel safe.
    pub async fn query_counters(&self) -> Result<Counters, Stopped> {
        self.handle().inspect(|stack| stack.query_counters()).await
    }

    fn query_router(&self) -> &Arc<Router> {
        self.extension().expect("each node has a query router")
    }
}

impl Extension for Arc<Router> {}

struct Setup {
    is_partial: bool,
}

pub(super) fn prepare(plan: &Plan<'_>) -> Prepared {
    Ok(Some(Box::new(Setup { is_partial: plan.membership == Membership::Partial })))
}

impl Feature for Setup {
    fn install(&mut self, parts: &mut Parts, _: &Local, extensions: &mut Extensions) {
        let (router, listener) = Router::new(self.is_partial);
        extensions.add(router);
        parts.queries = Some(listener);
    }
}
