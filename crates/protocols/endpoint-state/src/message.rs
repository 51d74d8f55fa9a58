use crate::{Delta, Digest, HeartBeat};
use bruit_proto::PeerId;

/// A message of [`State`](crate::State). Messages are sent as datagrams, except by
/// [`State::catch_up`](crate::State::catch_up).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// A checksum of the sender's digests, piggybacked on any packet that has room. With
    /// heartbeats, it covers only the nodes that the next SYN omits.
    Checksum {
        /// The low 48 bits of the checksum.
        sum: u64,
    },
    /// Checksums of id ranges, which locate a difference.
    RangeChecksums(RangeChecksums),
    /// The first message of an exchange.
    Syn(Syn),
    /// The response to a SYN.
    Ack(Ack),
    /// The last message of an exchange, with the requested state.
    Ack2(Ack2),
    /// An update that is pushed ahead of the exchange.
    Push(Delta),
    /// Asks the receiver to confirm that it is running.
    Echo {
        /// The generation in which the sender knows the receiver.
        generation: u64,
    },
    /// The reply to [`Echo`](Message::Echo).
    EchoReply {
        /// The generation of the request.
        generation: u64,
    },
    /// Asks for a SYN with the receiver's digest of one node.
    DigestRequest {
        /// The node whose digest is requested.
        node: PeerId,
    },
    /// Asks a node to start a new generation, which replaces a stale copy of its state.
    RenewalRequest {
        /// The receiver.
        node: PeerId,
        /// The generation of the stale copy.
        generation: u64,
    },
    /// Requests a link of the spanning tree if it comes from a higher id, and accepts one if it
    /// comes from a lower id. With heartbeats there is no tree, and it is the reply of a seed that
    /// is in its own shadow round.
    Signal,
    /// Reports that the sender has no link to the receiver in the spanning tree.
    NotLinked,
    /// Updates to apply, and to forward along the spanning tree.
    Batch {
        /// The updates. There is at least one.
        deltas: Vec<Delta>,
    },
}

/// The sender's digests for the node ids from `first` to `last`. A node in that range that is not
/// listed is unknown to the sender.
///
/// A list that exceeds a packet is split into several SYNs, each of which starts its own exchange.
#[doc(alias = "GossipDigestSyn")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Syn {
    /// The lowest id of the range.
    pub first: PeerId,
    /// The highest id of the range.
    pub last: PeerId,
    /// The digests, sorted by node id.
    pub digests: Vec<Digest>,
}

impl Syn {
    /// Returns the SYN of a sender that lacks `node`. The ACK has the receiver's whole copy.
    pub(crate) fn lacking(node: PeerId) -> Syn {
        Syn { first: node, last: node, digests: Vec::new() }
    }

    /// Returns a SYN that is ahead of every version of a generation. Its owner can only supersede
    /// that with a new generation.
    pub(crate) fn ahead_of(node: PeerId, generation: u64) -> Syn {
        let digest = Digest { node, generation, version: HeartBeat::MAX_VERSION };
        Syn { first: node, last: node, digests: vec![digest] }
    }

    pub(crate) fn digest_of(&self, node: PeerId) -> Option<Digest> {
        let at = self.digests.binary_search_by_key(&node, |digest| digest.node).ok()?;
        Some(self.digests[at])
    }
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
/// starts at `first`, and each further one starts after the end of its predecessor.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeChecksums {
    /// The lowest id of the first range.
    pub first: PeerId,
    /// The last id of each range, and the checksum of the sender's digests in it.
    pub parts: Vec<(PeerId, u32)>,
}

impl RangeChecksums {
    /// The maximum number of ranges in a message. With 8, three packets of 106 bytes locate a
    /// difference among 1,000 nodes.
    pub const PARTS: usize = 8;
}
