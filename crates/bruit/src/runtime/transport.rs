//! The interface between a node's task and its sockets.

use crate::runtime::platform::BoxFuture;
use crate::types::error::StartError;
use bruit_node::RouteCheck;
use std::io::Result;
use std::net::SocketAddr;
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite};

/// One of a node's datagram sockets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SocketKind {
    Unicast,
    Multicast,
}

/// An established connection.
pub(crate) struct Stream {
    pub(crate) reader: Box<dyn AsyncRead + Send + Unpin>,
    pub(crate) writer: Box<dyn StreamWriter>,
}

/// The write half of a connection.
pub(crate) trait StreamWriter: AsyncWrite + Send + Unpin {
    /// Announces that a shutdown follows the next write, so that the two can share a packet.
    fn expect_shutdown(&self) {}
}

/// Datagrams and connections on one port. Addresses are in the form that member records use.
pub(crate) trait Transport: Send + Sync {
    /// Returns the bound address.
    fn local(&self) -> SocketAddr;

    /// Joins a multicast group on the link of the bound address. Returns the address to send to.
    fn join(&mut self, group: SocketAddr) -> std::result::Result<SocketAddr, StartError>;

    /// Returns the test for a route, unless every address has one.
    fn route_check(&self) -> Option<RouteCheck> {
        None
    }

    /// Ready once [`send`](Transport::send) can succeed.
    fn poll_writable(&self, cx: &mut Context<'_>) -> Poll<()>;

    /// Sends a datagram without waiting.
    fn send(&mut self, bytes: &[u8], to: SocketAddr) -> Result<usize>;

    /// Ready when a datagram may have arrived.
    fn poll_readable(&mut self, cx: &mut Context<'_>, kind: SocketKind) -> Poll<()>;

    /// Returns the length and the source of the next datagram, or fails with `WouldBlock`.
    fn receive(&mut self, kind: SocketKind, buffer: &mut [u8]) -> Result<(usize, SocketAddr)>;

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<Result<(Stream, SocketAddr)>>;

    fn connect(&self, to: SocketAddr) -> BoxFuture<Result<Stream>>;

    /// Makes the host answer or ignore attempts to connect. A host that answers them looks paused
    /// rather than cut off.
    fn set_listening(&mut self, is_listening: bool);
}
