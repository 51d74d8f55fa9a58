use crate::peer::PeerId;

/// Identifies a stream. Ids are local to a node and never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, Hash)]
pub struct StreamId(pub u64);

/// The kind of a stream, which determines the meaning of its deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    /// A request and its response. The deadline covers the entire exchange, including connecting.
    Ask,
    /// A bulk transfer on a dedicated connection. The deadline is an idle timeout.
    Bulk,
}

/// The reason why a stream closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum CloseReason {
    /// Both sides closed the stream normally.
    Done,
    /// The deadline passed.
    Late,
    /// The connection was refused.
    Refused,
    /// The connection broke, or there was no route to the peer.
    Reset,
}

/// A change in a stream's state. Every call of [`open`](crate::Context::open) results in exactly
/// one `Closed`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamEvent {
    /// The connection is established. Only the side that opened the stream receives this event, and
    /// that side writes first.
    Opened,
    /// The stream has closed, and its id is no longer valid.
    Closed(CloseReason),
}

/// The bulk data that has moved on a stream, in bytes. Frames that fit in one TCP segment are not
/// counted, because they also pass a path with a wrong MTU.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Moved {
    /// The input, including the parts of a frame that is not complete yet.
    pub received: u64,
    /// The output that the connection has accepted beyond what its buffers can hold.
    pub drained: u64,
}

/// The destination of the messages offered during [`fill`](crate::Protocol::fill).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outlet {
    /// A datagram that is about to be sent to this peer.
    Packet(PeerId),
    /// A stream that has send credit.
    Stream(StreamId),
}

/// The return path of a received message. To a protocol it is opaque, except for the stream it may
/// refer to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Path {
    route: u64,
    stream: Option<StreamId>,
    group: bool,
    /// [`PeerId::NONE`] unless the message came from the address of a contact.
    contact: PeerId,
}

impl Path {
    /// Creates a path, for use by nodes and harnesses. The meaning of `route` is up to the caller.
    pub const fn new(route: u64, stream: Option<StreamId>) -> Path {
        Path { route, stream, group: false, contact: PeerId::NONE }
    }

    /// Marks the path as that of an IP multicast datagram, which other nodes on the link also
    /// received.
    #[must_use]
    pub const fn by_group(self) -> Path {
        Path { group: true, ..self }
    }

    /// Returns whether the message arrived by IP multicast. A reply still goes to the sender only.
    pub const fn is_group(self) -> bool {
        self.group
    }

    /// Marks the path as that of a datagram from the address of `contact`.
    #[must_use]
    pub const fn via_contact(self, contact: PeerId) -> Path {
        Path { contact, ..self }
    }

    /// Returns the contact from whose address a datagram came, if that is known. A contact answers
    /// under its real id, and a host with several addresses may answer from another one.
    pub fn contact(self) -> Option<PeerId> {
        (self.contact != PeerId::NONE).then_some(self.contact)
    }

    /// Returns the `route` that was passed to [`new`](Path::new).
    pub const fn route(self) -> u64 {
        self.route
    }

    /// Returns the stream on which the message arrived, or `None` for a datagram.
    pub const fn stream(self) -> Option<StreamId> {
        self.stream
    }
}

/// The sender and return path of a received message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The sender's id. It is authenticated only if packets are encrypted.
    pub peer: Option<PeerId>,
    /// The path for replies.
    pub path: Path,
}
