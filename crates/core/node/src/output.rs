use bruit_proto::{Batch, Flush, Receipt, StreamId};
use std::net::SocketAddr;

/// An action for the driver to execute. Outputs must be executed in order.
///
/// Every stream for which a connection was requested or accepted ends with exactly one `Drop`, even
/// if the connection failed. The driver releases the stream's resources then.
#[derive(Debug)]
pub enum Output<E> {
    /// Send this datagram.
    Packet {
        /// The destination: a node, or [`Settings::group`](crate::Settings::group).
        to: SocketAddr,
        /// The payload, at most [`Settings::packet`](crate::Settings::packet) bytes.
        bytes: Vec<u8>,
    },
    /// Open a connection, then call `stream_opened` or `stream_failed`.
    Dial {
        /// The stream that the connection is for.
        stream: StreamId,
        /// The address to connect to.
        to: SocketAddr,
    },
    /// Write bytes to the stream's connection, then call `stream_sent`.
    Write {
        /// The stream to write to.
        stream: StreamId,
        /// The bytes to write. Never empty.
        bytes: Vec<u8>,
    },
    /// Half-close the connection after all pending writes. The node continues to read.
    Shut {
        /// The stream to half-close.
        stream: StreamId,
    },
    /// Drop the connection immediately; the stream id is no longer valid. If the stream ended
    /// cleanly, all writes have been accepted and the half-close has been requested before this.
    Drop {
        /// The stream to drop.
        stream: StreamId,
    },
    /// Persist a batch, then call `stored`.
    Persist {
        /// The identifier to pass to [`stored`](crate::Node::stored).
        receipt: Receipt,
        /// The changes, which must be written atomically.
        batch: Batch,
        /// When they must become durable.
        flush: Flush,
    },
    /// Write this key to the disk, without syncing, before passing any later `Event` to the user.
    WriteAhead(Vec<u8>),
    /// Deliver an event to the user.
    Event(E),
}

/// The cause of a deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wake<T> {
    /// A timer of the protocol.
    Timer(T),
    /// The deadline of a stream.
    Stream(StreamId),
}
