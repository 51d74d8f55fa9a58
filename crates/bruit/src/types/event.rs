//! The [`Event`] type that subscribers receive.

use bruit_node::Mismatch;
use bruit_proto::{CloseReason, PeerId};
use bruit_stacks::events::{Delivered, EventId, Trace};
use bruit_stacks::history::{Entry, EntryId};
use bruit_stacks::swim::Member;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// A change in the cluster, as observed by the local node. [`Node::events`](crate::Node::events)
/// subscribes to these.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize), serde(rename_all = "snake_case"))]
pub enum Event {
    /// A member joined or recovered.
    Up(Member),
    /// A member failed a probe and is suspected. It can still refute the suspicion.
    Suspect {
        /// The suspected member.
        member: Member,
        /// The member that first reported the suspicion.
        by: PeerId,
    },
    /// A suspected member refuted the suspicion and is alive.
    Refuted(Member),
    /// A member was declared dead.
    Down(Member),
    /// A member left the cluster gracefully or was removed by an operator. Under partial
    /// membership, this is also emitted when a member stops being a neighbour.
    ///
    /// A member that only gives up its ring slots stays in the cluster, and does not cause this
    /// event. Its ring status becomes `RingStatus::Left`.
    Left(Member),
    /// A member's tags or addresses changed.
    Changed(Member),
    /// A user event addressed to this node, to a group that includes it, or to all members was
    /// delivered.
    ///
    /// The events of one sender are delivered in the order in which it sent them, unless one is
    /// missing for more than three seconds. [`Builder::mark_events`](crate::Builder::mark_events)
    /// tells those apart.
    Delivered(Delivered),
    /// A user event was delivered after a later one of its sender. Only with
    /// [`Builder::mark_events`](crate::Builder::mark_events).
    Late(Delivered),
    /// This node has fetched a user event that it does not deliver, because an earlier process has
    /// done so or the event was sent before the node joined. A program that records the ids that it
    /// has processed finds those that it has not among these. Only with
    /// [`Builder::mark_events`](crate::Builder::mark_events).
    Replayed {
        /// The event.
        event: Delivered,
        /// The time since it was sent.
        age: Duration,
    },
    /// This many events were sent while this node was a member, and peers no longer had them when
    /// it could have received them. The count includes events addressed to other members only.
    ///
    /// The node was down or cut off for too long, and these events will never arrive. Rebuild any
    /// state that depends on them, as after [`Lagged`](Event::Lagged): a cache drops all its
    /// entries. The example `invalidation` shows this.
    Missed(u64),
    /// This node stopped gossiping the event, and will send it again only to a peer that turns out
    /// to lack it. In epidemic terms, the node went from infective to removed.
    Quiet(EventId),
    /// More members have confirmed delivery of an event that
    /// [`Node::event_wait`](crate::Node::event_wait) is waiting for.
    Covered(EventId),
    /// A member responded to a trace request from [`Node::event_tree`](crate::Node::event_tree).
    Traced {
        /// The member that responded.
        peer: PeerId,
        /// The traced event.
        id: EventId,
        /// How the event reached the member, or `None` if the member does not have it.
        trace: Option<Trace>,
    },
    /// This node joined the cluster through a contact.
    Joined {
        /// The contact's id. [`Node::contact`](crate::Node::contact) returns its address.
        contact: PeerId,
    },
    /// A join through a contact failed. The contact is retried for as long as this node has no
    /// peers.
    JoinFailed {
        /// The contact's id. [`Node::contact`](crate::Node::contact) returns its address.
        contact: PeerId,
        /// The reason for the failure.
        why: CloseReason,
    },
    /// A remote node is reachable but incompatible, for example because its key or label differs.
    /// Both nodes emit this, at most once a minute per address.
    Mismatch {
        /// The remote node's address. For an incoming connection, the port is the connection's
        /// source port.
        address: SocketAddr,
        /// The kind of incompatibility.
        why: Mismatch,
    },
    /// A ping from [`Node::ping`](crate::Node::ping) was answered or timed out.
    Pinged {
        /// The pinged member.
        peer: PeerId,
        /// The sequence number of the ping.
        seq: u32,
        /// The round-trip time, or `None` if no reply arrived within a probe period.
        rtt: Option<Duration>,
    },
    /// A seed's name could not be resolved. The lookup will be retried.
    SeedUnresolved {
        /// The configured seed.
        seed: Arc<str>,
        /// The resolver's error message.
        why: Arc<str>,
    },
    /// Another process has the same node name and won the conflict, so this node stops. Start it
    /// again once that process has ended, or under another name.
    NameTaken,
    /// This node's graceful leave was acknowledged or timed out.
    Gone,
    /// This node lost contact with all peers (`true`), or regained contact (`false`).
    Isolated(bool),
    /// An operator action on this or another node was added to the history. A local entry is
    /// already on disk.
    Recorded(Arc<Entry>),
    /// A local history entry could not be written to disk and was discarded.
    NotRecorded(EntryId),
    /// The newest local history entry was replicated to another node, so it survives the loss of
    /// this one.
    HandedOn(EntryId),
    /// This many history entries from other nodes could not be written to disk. They stay in memory
    /// and the write is retried.
    Unsaved(usize),
    /// A key of endpoint state was set: either one of a node's own keys or a shared key.
    #[cfg(feature = "state")]
    State {
        /// The node that wrote the value.
        node: PeerId,
        /// The key that changed.
        key: bruit_stacks::state::Key,
        /// The new value.
        value: Arc<str>,
    },
    /// A key of endpoint state no longer has a value: it was removed, or its node restarted, was
    /// pruned or has expired.
    #[cfg(feature = "state")]
    StateRemoved {
        /// The node that owned or wrote the key.
        node: PeerId,
        /// The removed key.
        key: bruit_stacks::state::Key,
    },
    /// The ring has been unhealthy for five seconds, or has recovered.
    Ring(bruit_stacks::ring::control::Health),
    /// This many events were dropped because the subscriber fell behind. Read
    /// [`Node::members`](crate::Node::members) again to resynchronise.
    ///
    /// The dropped events may include user events, which are not delivered again. Handle that like
    /// [`Missed`](Event::Missed).
    Lagged(u64),
}
