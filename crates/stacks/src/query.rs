//! The types of queries. [`Parts::queries`](crate::parts::Parts::queries) adds them to a stack.

pub use bruit_query::{
    ANSWER_GRACE, Answer, Cause, Counters, DEFAULT_TIMEOUT, Deadline, InvalidQuery, MAX_NAME,
    MAX_PAYLOAD, MAX_QUERIES, MAX_REASON, MAX_TIMEOUT, Outcome, Query, QueryId, RESTART_GRACE,
    Reply, Request, Started, check_name,
};

/// The application's side of queries. Its methods are called during the node's turn.
pub trait Listener: Send {
    /// Handles a query for this node. Returns the outcome, or `None` to report it later with
    /// [`Stack::answer_query`](crate::Stack::answer_query).
    fn on_request(&mut self, request: Request) -> Option<Outcome>;
    /// Called when the asker cancels a query that has not been answered. It should be refused
    /// unless it has started.
    fn on_cancel(&mut self, _id: QueryId) {}
    /// Handles a member's outcome for a query of this node.
    fn on_reply(&mut self, id: QueryId, reply: Reply);
    /// Called after the last reply to a query of this node.
    fn on_finished(&mut self, id: QueryId);
}
