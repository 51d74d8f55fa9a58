//! The purpose of each protocol's messages, by which an animation distinguishes packets.

use bruit_multicast::{mail, tree};
use serde::Serialize;

/// The purpose of a message. A packet with several messages has the kind that is listed first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum PacketKind {
    /// A copy of the item, or a contribution to an average.
    Update,
    /// A report of a missing item, or a refusal.
    Nak,
    /// A request for items or for a link.
    Request,
    /// A request to ping a third node.
    PingRequest,
    /// A liveness probe.
    Ping,
    /// The first message of an exchange of endpoint state.
    Syn,
    /// The last message of an exchange of endpoint state.
    Ack2,
    /// An acknowledgement, feedback on a rumor, or the reply to a SYN.
    Ack,
    /// A summary of what the sender has, such as a checksum or a sequence number.
    Digest,
    /// Any other message, and every packet of a full-stack node.
    #[default]
    Other,
}

impl PacketKind {
    pub(super) fn of_rumor<I, T>(message: &bruit_rumor::Message<I, T>) -> Self {
        use bruit_rumor::Message::{Accept, Busy, Call, Feedback, Known, Offer, Pull, Rumor, Want};
        match message {
            Rumor { .. } => Self::Update,
            Pull | Want(_) | Call => Self::Request,
            Feedback { .. } | Known { .. } | Accept => Self::Ack,
            Offer { .. } => Self::Digest,
            Busy => Self::Nak,
        }
    }

    pub(super) fn of_mail<I, T>(message: &mail::Message<I, T>) -> Self {
        match message {
            mail::Message::Item { .. } => Self::Update,
            mail::Message::Ack(_) => Self::Ack,
        }
    }

    pub(super) fn of_tree(message: &tree::Message<()>) -> Self {
        use tree::Message::{Ack, Data, Nak, Poll, Repair, Session};
        match message {
            Data { .. } | Repair { .. } => Self::Update,
            Ack { .. } => Self::Ack,
            Nak { .. } => Self::Nak,
            Session { .. } | Poll { .. } => Self::Digest,
            _ => Self::Other,
        }
    }

    pub(super) fn of_anti_entropy<K, T>(message: &bruit_antientropy::Message<K, T>) -> Self {
        use bruit_antientropy::Message as M;
        match message {
            M::Item(_) | M::Items(_) | M::Piece { .. } => Self::Update,
            M::ItemRequest { .. }
            | M::ListRequest { .. }
            | M::CellsRequest { .. }
            | M::KeysRequest { .. }
            | M::Busy
            | M::TransferRequest { .. } => Self::Request,
            M::List { .. }
            | M::Checksum { .. }
            | M::OlderChecksum { .. }
            | M::ChildChecksums { .. }
            | M::Sketch { .. }
            | M::Cells { .. } => Self::Digest,
            M::ListAck { .. } => Self::Ack,
            _ => Self::Other,
        }
    }
}
