//! The answering side of queries.

use super::router::{HandlerId, Router};
use super::{Answer, Outcome, QueryError, QueryId, run_detached};
use crate::node::Node;
use crate::runtime::clock::Clock;
use crate::runtime::handle::CommandSender;
use crate::runtime::platform::Platform;
use bruit_stacks::Stack;
use bruit_stacks::query::Request;
use futures_core::Stream;
use std::fmt;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::sync::mpsc;

/// The number of unread queries that a handler holds. With payloads of the maximum size they take
/// 8 MiB.
const QUEUE_CAPACITY: usize = 256;

/// A [`Stream`] of the queries that this node must answer, returned by [`Node::handle_queries`].
///
/// While it holds 256 unread queries, further ones get the outcome [`Outcome::Busy`]. Dropping it
/// fails the unread ones.
#[must_use = "the handler is unregistered when it is dropped"]
pub struct Handler {
    id: HandlerId,
    router: Arc<Router>,
    requests: mpsc::Receiver<Request>,
    commands: CommandSender<Stack>,
    clock: Arc<Clock>,
    platform: Arc<dyn Platform>,
}

impl Handler {
    pub(super) fn register(node: &Node, names: Vec<String>) -> Result<Handler, QueryError> {
        let router = Arc::clone(node.query_router());
        let (sender, requests) = mpsc::channel(QUEUE_CAPACITY);
        let id = router.register(
            names,
            Box::new(move |request| sender.try_send(request).err().map(|_| Outcome::Busy)),
        )?;
        Ok(Handler {
            id,
            router,
            requests,
            commands: node.handle().commands().clone(),
            clock: Arc::clone(node.handle().clock()),
            platform: Arc::clone(node.handle().platform()),
        })
    }

    /// Waits for the next query. Returns `None` once the node has stopped.
    ///
    /// A query that expired or was cancelled while it was queued is
    /// [refused](IncomingQuery::refuse) instead of returned.
    ///
    /// # Cancel safety
    /// This method is cancel safe: nothing is lost.
    pub async fn next(&mut self) -> Option<IncomingQuery> {
        poll_fn(|cx| Pin::new(&mut *self).poll_next(cx)).await
    }

    fn incoming(&self, request: Request) -> IncomingQuery {
        IncomingQuery {
            request,
            clock: Arc::clone(&self.clock),
            platform: Arc::clone(&self.platform),
            router: Arc::clone(&self.router),
            commands: Some(self.commands.clone()),
        }
    }
}

impl Stream for Handler {
    type Item = IncomingQuery;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<IncomingQuery>> {
        while let Some(request) = ready!(self.requests.poll_recv(cx)) {
            let query = self.incoming(request);
            if !query.remaining().is_zero() && !query.is_cancelled() {
                return Poll::Ready(Some(query));
            }
            query.refuse();
        }
        Poll::Ready(None)
    }
}

impl Drop for Handler {
    fn drop(&mut self) {
        self.router.unregister(self.id);
        while let Ok(request) = self.requests.try_recv() {
            self.incoming(request)
                .answer(Answer::error("the handler stopped before it read the query"));
        }
    }
}

impl fmt::Debug for Handler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Handler").field("queued", &self.requests.len()).finish_non_exhaustive()
    }
}

/// A query that this node must answer. Dropping it without an answer fails it.
#[must_use = "the query fails if it is dropped without an answer"]
pub struct IncomingQuery {
    request: Request,
    clock: Arc<Clock>,
    platform: Arc<dyn Platform>,
    router: Arc<Router>,
    /// `None` once the query is answered.
    commands: Option<CommandSender<Stack>>,
}

impl IncomingQuery {
    /// Returns the id of the query, which is the same on all members.
    pub fn id(&self) -> QueryId {
        self.request.id
    }

    /// Returns the name of the query.
    pub fn name(&self) -> &str {
        &self.request.name
    }

    /// Returns the payload.
    pub fn payload(&self) -> &[u8] {
        &self.request.payload
    }

    /// Returns the name of the asking node.
    pub fn from(&self) -> &str {
        &self.request.from
    }

    /// Returns a number that increases with each query of the asking node.
    pub fn ltime(&self) -> u64 {
        self.request.id.ltime()
    }

    /// Returns the time after which work on the query must not start. The asking node waits
    /// [`ANSWER_GRACE`](super::ANSWER_GRACE) longer, so that a handler can report that it ran out
    /// of time.
    pub fn deadline(&self) -> std::time::Instant {
        self.clock.instant_with(self.request.deadline.monotonic, self.clock.suspended()).into_std()
    }

    /// Returns the time until the deadline, or zero if it has passed. Time during which the machine
    /// was suspended counts.
    pub fn remaining(&self) -> Duration {
        self.request.deadline.remaining(self.clock.now(), self.platform.wall_clock())
    }

    /// Returns whether the asking node has cancelled the query. [Refuse](IncomingQuery::refuse) it
    /// then, unless it has started.
    pub fn is_cancelled(&self) -> bool {
        self.router.is_cancelled(self.id())
    }

    /// Sends the answer in the background, and retries until the asking node has it or has stopped
    /// waiting. Output beyond [`MAX_PAYLOAD`](super::MAX_PAYLOAD) is cut, and the answer is marked
    /// as truncated.
    pub fn answer(mut self, answer: Answer) {
        self.finish(answer.into());
    }

    /// Reports that the query was not run and will not be, with the outcome [`Outcome::Busy`].
    pub fn refuse(mut self) {
        self.finish(Outcome::Busy);
    }

    fn finish(&mut self, outcome: Outcome) {
        if let Some(commands) = self.commands.take() {
            let id = self.id();
            let router = Arc::clone(&self.router);
            run_detached(&commands, move |stack, cx| router.answer(stack, cx, id, outcome));
        }
    }
}

impl Drop for IncomingQuery {
    fn drop(&mut self) {
        if self.commands.is_some() {
            self.finish(Answer::error("the handler dropped the query without an answer").into());
        }
    }
}

impl fmt::Debug for IncomingQuery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IncomingQuery")
            .field("id", &self.id())
            .field("name", &self.name())
            .finish_non_exhaustive()
    }
}
