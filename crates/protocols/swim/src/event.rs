//! The timers, notifications and errors of the protocol.

use crate::MAX_PINGS;
use bruit_proto::{BadRecord, Change, CloseReason, Duration, PeerId};

/// SWIM's timers. Timers that are due at the same time fire in declaration order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// The next gossip round is due.
    Gossip,
    /// A direct ping has timed out, so indirect pings are due, or later its last repetition.
    Indirect,
    /// The next protocol period begins.
    Probe,
    /// A ping relayed for another member has timed out, so a nack is due, or the parallel probes
    /// after a mass failure are due for their next step.
    Relay,
    /// A suspicion is due for a last call or has expired, or the confirmation of a refused
    /// connection is due for its next step.
    Suspicion,
    /// A connection attempt is slow, or a failed join is due for a retry.
    Join,
    /// Queued joiners are due to be served or broadcast.
    Admission,
    /// The holder of a claimed name has not answered a check.
    Claim,
    /// A newly joined node is due to compare its view with another random member.
    Settle,
    /// A graceful leave is due to be sent again or has timed out.
    Leave,
    /// A ping requested with [`ping`](crate::Swim::ping) has timed out.
    Ping,
}

/// A notification from SWIM to the enclosing stack or driver.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A member joined, failed, left or changed its record. [`Peers`](bruit_proto::Peers) already
    /// reflects the change.
    Peer {
        /// The member that changed.
        peer: PeerId,
        /// The kind of change.
        change: Change,
    },
    /// A member became suspect, after a local probe or an update from a peer.
    Suspected {
        /// The suspected member.
        peer: PeerId,
        /// The first accuser.
        by: PeerId,
    },
    /// A suspected member refuted the suspicion.
    Refuted {
        /// The member that is alive again.
        peer: PeerId,
    },
    /// A join succeeded: the first full sync is complete.
    Joined {
        /// The contact through which the node joined.
        contact: PeerId,
    },
    /// A contact was unreachable or timed out. It is retried as long as the node has no live peers.
    JoinFailed {
        /// The contact that failed.
        contact: PeerId,
        /// The reason for the failure.
        why: CloseReason,
    },
    /// A ping requested with [`ping`](crate::Swim::ping) was answered or timed out.
    Pinged {
        /// The pinged member.
        peer: PeerId,
        /// The sequence number that [`ping`](crate::Swim::ping) returned.
        seq: u32,
        /// The round-trip time, or `None` if no ack arrived within one period.
        rtt: Option<Duration>,
    },
    /// The local node lost a name conflict with another process. Stop it, or restart it under
    /// another name.
    NameTaken,
    /// The graceful leave was acknowledged or timed out. The process may exit.
    Gone,
    /// The node became isolated (`true`) because no peer has answered for several periods, or is no
    /// longer isolated (`false`).
    Isolated(bool),
}

/// The error of a rejected call. The call had no effect.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// No member has the given name.
    #[error("member {0:?} not found; list the members to see their names")]
    Unknown(String),
    /// The local node has left or is leaving.
    #[error("this node has left or is leaving the cluster; restart it to make changes")]
    Leaving,
    /// [`MAX_PINGS`] pings are already in flight.
    #[error("too many pings in flight (limit {MAX_PINGS}); wait for some to complete")]
    Busy,
    /// The new record is invalid or exceeds a size limit.
    #[error("{0}")]
    Record(BadRecord),
}
