//! Routes incoming queries to their handlers, and replies to the callers that wait for them.

use super::{InvalidQuery, Outcome, Query, QueryError, QueryId, Replies, Reply};
use crate::runtime::handle::CommandSender;
use crate::types::error::Stopped;
use bruit_proto::Context;
use bruit_stacks::Stack;
use bruit_stacks::query::{Listener, Request, check_name};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::mpsc;

/// Passes a query to a handler. Returns the outcome if it is known at once.
pub(crate) type Deliver = Box<dyn FnMut(Request) -> Option<Outcome> + Send>;

/// Identifies a handler. Older handlers have lower ids.
pub(crate) type HandlerId = u64;

pub(crate) struct Router {
    is_partial: bool,
    /// `None` once the node has stopped.
    routes: Mutex<Option<Routes>>,
}

#[derive(Default)]
struct Routes {
    last_handler: HandlerId,
    handlers: BTreeMap<HandlerId, (Vec<String>, Deliver)>,
    callers: BTreeMap<QueryId, mpsc::Sender<Reply>>,
    /// The unanswered queries that their askers have cancelled.
    cancelled: BTreeSet<QueryId>,
}

impl Router {
    /// Creates a router, and the listener that connects the protocol stack to it.
    pub(super) fn new(is_partial: bool) -> (Arc<Router>, Box<dyn Listener>) {
        let router = Arc::new(Router { is_partial, routes: Mutex::new(Some(Routes::default())) });
        (Arc::clone(&router), Box::new(StackListener(router)))
    }

    fn routes(&self) -> MutexGuard<'_, Option<Routes>> {
        self.routes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn register(
        &self,
        names: Vec<String>,
        deliver: Deliver,
    ) -> Result<HandlerId, QueryError> {
        if self.is_partial {
            return Err(InvalidQuery::PartialMembership.into());
        }
        names.iter().try_for_each(|name| check_name(name))?;
        let mut routes = self.routes();
        let routes = routes.as_mut().ok_or(Stopped)?;
        routes.last_handler += 1;
        routes.handlers.insert(routes.last_handler, (names, deliver));
        Ok(routes.last_handler)
    }

    pub(super) fn unregister(&self, handler: HandlerId) {
        if let Some(routes) = &mut *self.routes() {
            routes.handlers.remove(&handler);
        }
    }

    pub(super) fn is_cancelled(&self, id: QueryId) -> bool {
        self.routes().as_ref().is_some_and(|routes| routes.cancelled.contains(&id))
    }

    pub(crate) fn answer(
        &self,
        stack: &mut Stack,
        cx: &mut Context<'_, Stack>,
        id: QueryId,
        outcome: Outcome,
    ) {
        if let Some(routes) = &mut *self.routes() {
            routes.cancelled.remove(&id);
        }
        stack.answer_query(cx, id, outcome);
    }

    /// Starts a query. The channel has room for all of its replies, so a slow caller loses none.
    pub(crate) fn ask(
        &self,
        stack: &mut Stack,
        cx: &mut Context<'_, Stack>,
        query: Query,
        commands: Option<CommandSender<Stack>>,
    ) -> Result<Replies, InvalidQuery> {
        let started = stack.query(cx, query).expect("each node runs queries")?;
        let (sender, replies) = mpsc::channel(started.addressed.len());
        if let Some(routes) = &mut *self.routes() {
            routes.callers.insert(started.id, sender);
        }
        Ok(Replies { started, replies, commands })
    }
}

impl fmt::Debug for Router {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Router").finish_non_exhaustive()
    }
}

/// Owned by the protocol stack. Ends all handlers and replies when the node stops.
struct StackListener(Arc<Router>);

impl Listener for StackListener {
    fn on_request(&mut self, request: Request) -> Option<Outcome> {
        let mut routes = self.0.routes();
        let handlers = routes.iter_mut().flat_map(|routes| routes.handlers.values_mut());
        let matching =
            handlers.filter(|(names, _)| names.is_empty() || names.contains(&request.name));
        match matching.min_by_key(|(names, _)| names.is_empty()) {
            Some((_, deliver)) => deliver(request),
            None => Some(Outcome::NoHandler),
        }
    }

    fn on_cancel(&mut self, id: QueryId) {
        if let Some(routes) = &mut *self.0.routes() {
            routes.cancelled.insert(id);
        }
    }

    fn on_reply(&mut self, id: QueryId, reply: Reply) {
        if let Some(caller) = self.0.routes().as_ref().and_then(|routes| routes.callers.get(&id)) {
            _ = caller.try_send(reply);
        }
    }

    fn on_finished(&mut self, id: QueryId) {
        if let Some(routes) = &mut *self.0.routes() {
            routes.callers.remove(&id);
        }
    }
}

impl Drop for StackListener {
    fn drop(&mut self) {
        *self.0.routes() = None;
    }
}
