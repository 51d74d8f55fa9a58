use crate::delta::Delta;
use crate::digest::Digest;
use bruit_proto::PeerId;

/// A message of [`State`](crate::State). Messages are sent as datagrams, except by
/// [`State::catch_up`](crate::State::catch_up).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// A 48-bit checksum of the sender's digests, piggybacked on any packet that has room.
    Sum(u64),
    /// Checksums of id ranges, which locate a difference.
    Sums(Sums),
    /// The first message of an exchange.
    Syn(Syn),
    /// The response to a SYN.
    Ack(Ack),
    /// The last message of an exchange, with the requested state.
    Ack2(Ack2),
    /// An update that is pushed ahead of the exchange.
    News(Delta),
    /// A request to confirm that the receiver is running in this generation.
    Echo(u64),
    /// The reply to [`Echo`](Message::Echo).
    Echoed(u64),
}

/// The sender's digests for the node ids from `from` to `to`. A node in that range that is not
/// listed is unknown to the sender.
///
/// A list that exceeds a packet is split into several SYNs, each of which starts its own exchange.
/// An empty SYN whose range is the sender's id requests the receiver's copy of the sender's state,
/// as in the shadow round.
#[doc(alias = "GossipDigestSyn")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Syn {
    /// The lowest id of the range.
    pub from: PeerId,
    /// The highest id of the range.
    pub to: PeerId,
    /// The digests, sorted by node id.
    pub digests: Vec<Digest>,
}

/// The response to a [`Syn`]: requests for the state that the responder lacks, and the state that
/// the initiator lacks.
#[doc(alias = "GossipDigestAck")]
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Ack {
    /// Requests for everything above these digests.
    pub wants: Vec<Digest>,
    /// The state that the initiator lacks.
    pub deltas: Vec<Delta>,
    /// Whether more state is available than fitted into the message.
    pub more: bool,
    /// Whether the responder is in its own shadow round, and so has no state to offer. Without
    /// heartbeats there is no shadow round, and the flag marks the messages of the tree that
    /// [`State::advertise`](crate::State::advertise) uses.
    pub shadow: bool,
}

/// The response to an [`Ack`].
#[doc(alias = "GossipDigestAck2")]
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Ack2 {
    /// The requested state.
    pub deltas: Vec<Delta>,
    /// Whether more state is available than fitted into the message.
    pub more: bool,
}

/// Checksums of adjacent id ranges (Meyer 2023, "Range-based set reconciliation"). The first range
/// starts at `from`, and each further one starts after the end of its predecessor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sums {
    /// The lowest id of the first range.
    pub from: PeerId,
    /// The last id of each range, and the checksum of the sender's digests in it.
    pub parts: Vec<(PeerId, u32)>,
}

impl Sums {
    /// The maximum number of ranges in a message. With 8, three packets of 106 bytes locate a
    /// difference among 1,000 nodes.
    pub const PARTS: usize = 8;
}
