//! The messages of the protocol. `wire.rs` defines their encoding.

use crate::id::EventId;
use crate::legacy::LegacyMessage;
use crate::table::Step;
use crate::user_event::UserEvent;
use bruit_proto::PeerId;
use std::sync::Arc;

/// A message of the [`Events`](crate::Events) protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// A copy of an event, sent in a datagram or in a repair session.
    Event {
        /// The age of the event when this copy was sent, in milliseconds.
        age: u32,
        /// The number of hops from the origin to the receiver, saturating at 255. It starts at 255
        /// if the origin has read the event from its disk, so that a wall clock has given its age.
        hop: u8,
        /// The event.
        event: Arc<UserEvent>,
    },
    /// The digest of the sender's events, piggybacked on every packet that has space for it.
    Digest {
        /// The digest, of 24 bits.
        digest: u32,
        /// Whether the sender has no starting point yet.
        is_joining: bool,
    },
    /// A request for a ring neighbour's digest. The sender's digest is piggybacked on the same
    /// packet.
    DigestRequest,
    /// The response to [`DigestRequest`](Message::DigestRequest). The requested digest is
    /// piggybacked on the same packet.
    DigestReply,
    /// A step of a repair session.
    Sync(Step),
    /// A digest or a step for a peer of release 0.8.0.
    Legacy(LegacyMessage),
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
