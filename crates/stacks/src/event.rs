//! The events that a stack emits.

use bruit_events::{self as events, Delivered, EventId};
use bruit_history as history;
use bruit_proto::{Change, CloseReason, Duration, PeerId};
use bruit_state as state;
use bruit_swim as swim;

/// An event of a [`Stack`](crate::Stack).
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A member joined, left, failed or changed.
    Member {
        /// The member.
        peer: PeerId,
        /// The kind of change.
        change: Change,
    },
    /// A member is suspected of having failed. It may still refute the suspicion.
    Suspected {
        /// The suspected member.
        peer: PeerId,
        /// The member that first raised the suspicion.
        by: PeerId,
    },
    /// A suspected member refuted the suspicion.
    Refuted {
        /// The member.
        peer: PeerId,
    },
    /// A join succeeded.
    Joined {
        /// The contact through which the node joined.
        contact: PeerId,
    },
    /// A join through one contact failed.
    JoinFailed {
        /// The contact that was tried.
        contact: PeerId,
        /// The cause of the failure.
        why: CloseReason,
    },
    /// A ping sent with [`Stack::ping`](crate::Stack::ping) was answered or timed out.
    Pinged {
        /// The member that was pinged.
        peer: PeerId,
        /// The sequence number that [`Stack::ping`](crate::Stack::ping) returned.
        seq: u32,
        /// The round-trip time, or `None` if the ping timed out.
        rtt: Option<Duration>,
    },
    /// Another process claimed this node's name first. The caller must stop this node.
    NameTaken,
    /// The graceful leave has reached the cluster or has timed out. The process may exit.
    Gone,
    /// The node lost contact with all members (`true`), or regained contact (`false`).
    Isolated(bool),
    /// A user event was delivered to this node.
    Delivered(Delivered),
    /// This node stopped disseminating an event.
    Quiet(EventId),
    /// More members have acknowledged an event that this node is waiting on.
    Covered(EventId),
    /// A member responded to a request for how it received an event.
    Traced {
        /// The responding member.
        peer: PeerId,
        /// The event.
        id: EventId,
        /// How the event reached the member, or `None` if the member does not hold it.
        trace: Option<events::Trace>,
    },
    /// An event of the history.
    History(history::Event),
    /// An event of endpoint state.
    State(state::Event),
}

impl From<swim::Event> for Event {
    fn from(event: swim::Event) -> Event {
        match event {
            swim::Event::Peer { peer, change } => Event::Member { peer, change },
            swim::Event::Suspected { peer, by } => Event::Suspected { peer, by },
            swim::Event::Refuted { peer } => Event::Refuted { peer },
            swim::Event::Joined { contact } => Event::Joined { contact },
            swim::Event::JoinFailed { contact, why } => Event::JoinFailed { contact, why },
            swim::Event::Pinged { peer, seq, rtt } => Event::Pinged { peer, seq, rtt },
            swim::Event::NameTaken => Event::NameTaken,
            swim::Event::Gone => Event::Gone,
            swim::Event::Isolated(is) => Event::Isolated(is),
        }
    }
}

impl From<events::Event> for Event {
    fn from(event: events::Event) -> Event {
        match event {
            events::Event::Delivered(delivered) => Event::Delivered(delivered),
            events::Event::Quiet(id) => Event::Quiet(id),
            events::Event::Covered(id) => Event::Covered(id),
            events::Event::Traced { peer, id, trace } => Event::Traced { peer, id, trace },
        }
    }
}
