//! The interface between a system's client and the code that compares views.

use crate::view::View;
use std::net::SocketAddr;
use std::time::Duration;

/// The largest message that is read, which is memberlist's own limit for a push/pull.
pub const MAX_MESSAGE: usize = 20 << 20;
/// The largest size of a message after decompression.
pub const MAX_INFLATED: usize = 40 << 20;
/// The largest number of members in a view.
pub const MAX_MEMBERS: usize = 10_000;

/// A client for one cluster.
pub trait Source {
    /// The state that is kept for one node between requests.
    type Session: Session;

    /// The time from the start of one request to a node to the start of the next.
    const INTERVAL: Duration;

    /// Prepares to ask the node at `node`, without connecting to it.
    fn session(&self, node: SocketAddr) -> Self::Session;
}

/// Asks one node for its view. Dropping it closes its connections.
pub trait Session: Send + 'static {
    /// Sends one request and returns the node's complete view. It returns within a few seconds, and
    /// may be called again after an error.
    fn poll(&mut self) -> impl Future<Output = Result<View, PollError>> + Send;
}

/// The reason why a node gave no view. The text names the cause and the remedy, but not the node.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PollError {
    /// The connection failed, or the node did not answer.
    #[error("{0}")]
    Unreachable(String),
    /// The node rejected our key or certificate. It logs an error each time, so it must not be
    /// asked again.
    #[error("{0}")]
    Denied(String),
    /// The answer is malformed, exceeds a limit, or belongs to another protocol.
    #[error("{0}")]
    Protocol(String),
}
