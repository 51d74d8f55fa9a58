//! The messages of the protocol. `wire.rs` defines their encoding.

use crate::id::{EventId, Stamp};
use crate::user_event::UserEvent;
use crate::want_list::WantList;
use bruit_proto::PeerId;
use std::sync::Arc;

/// A message of the [`Events`](crate::Events) protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// A copy of an event, sent in a datagram or in a repair session.
    Event {
        /// The age of the event when this copy was sent, in milliseconds.
        age: u32,
        /// The number of hops from the origin to the receiver, saturating at 255.
        hop: u8,
        /// The event.
        event: Arc<UserEvent>,
    },
    /// The digest of the sender's window, piggybacked on every packet that has space for it.
    Digest {
        /// The digest.
        digest: u32,
    },
    /// A request for a ring neighbour's digest. The sender's digest is piggybacked on the same
    /// packet.
    DigestRequest,
    /// The response to [`DigestRequest`](Message::DigestRequest). The requested digest is
    /// piggybacked on the same packet.
    DigestReply,
    /// The first message of a repair session.
    Hello(Hello),
    /// The response to [`Hello`](Message::Hello). It is followed by the recent events that the
    /// initiator lacks.
    Reply(Reply),
    /// The older events that the initiator lacks. After this message, the initiator sends only
    /// events.
    Want(WantList),
    /// Refuses a repair session because too many are active.
    Busy,
    /// A coverage report for the sender's subtree.
    Report(Report),
    /// The response to a [`Report`](Message::Report).
    ReportReply {
        /// The event that the report was about.
        id: EventId,
        /// The sequence number of the report, which counts from 1.
        seq: u32,
        /// Whether the report was accepted, and if not, why.
        answer: Answer,
    },
    /// A request to send an event whose serial was skipped.
    EventRequest {
        /// The missing event.
        id: EventId,
    },
    /// A request for the path by which an event reached the receiver.
    TraceRequest {
        /// The event to trace.
        id: EventId,
    },
    /// The response to [`TraceRequest`](Message::TraceRequest).
    TraceReply {
        /// The traced event.
        id: EventId,
        /// How the event reached the sender, or `None` if the sender does not store it.
        trace: Option<Trace>,
    },
}

/// A coverage report: the nodes that have delivered an event and that the receiver has not
/// acknowledged yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The event that the report is about.
    pub id: EventId,
    /// The sender's distance from the origin, in hops.
    pub hop: u8,
    /// The sender's sequence number for this report.
    pub seq: u32,
    /// The nodes that have delivered the event.
    pub have: Have,
}

/// The nodes that have delivered an event, in one of three encodings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Have {
    /// The number of nodes.
    Count(u32),
    /// The ids of the nodes.
    Ids(Vec<PeerId>),
    /// A bitmap over the member list, sorted by id.
    Bits {
        /// The digest of the sender's member list. The receiver can decode the bitmap only if its
        /// own list matches.
        view: u32,
        /// One bit per member, least significant bit first.
        bits: Vec<u8>,
    },
}

/// The receiver's response to a coverage [`Report`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The report was accepted and will be forwarded towards the origin.
    Taken,
    /// The receiver is no closer to the origin than the sender, or cannot track the report. The
    /// sender must try another node.
    NotMine,
    /// The member lists differ. The sender must use ids instead of a bitmap.
    OtherView,
    /// The origin has stopped tracking the event.
    Over,
}

/// The last hop of an event's path to a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Trace {
    /// The peer that sent the event to the node, or `None` at the origin.
    pub via: Option<PeerId>,
    /// The number of hops from the origin.
    pub hop: u8,
    /// The time since the node received the event, in milliseconds.
    pub held: u32,
}

/// The first message of a repair session.
///
/// Differences are usually among the recent events, so those are listed individually and the rest
/// are covered by one digest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The sender's Lamport clock.
    pub clock: u64,
    /// The floor of the sender's window. The sender discards events at or below this stamp.
    pub floor: Option<Stamp>,
    /// The salt of all fingerprints in this session.
    pub salt: u32,
    /// The Lamport time at which the recent events start.
    pub since: u64,
    /// The fingerprints of the sender's recent events, newest first.
    pub recent: Vec<u32>,
    /// Whether the sender's window exceeds [`Config::MAX_WINDOW`](crate::Config::MAX_WINDOW), which
    /// allows the responder to list all its older events.
    pub has_large_window: bool,
    /// The digest of the sender's older events.
    pub older: u32,
}

/// The response to a [`Hello`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The sender's Lamport clock.
    pub clock: u64,
    /// The floor of the sender's window. The sender discards events at or below this stamp.
    pub floor: Option<Stamp>,
    /// The recent events that the sender lacks.
    pub want: WantList,
    /// The fingerprints of the sender's older events, if their digest differs from the initiator's.
    pub rest: Option<Vec<u32>>,
}
