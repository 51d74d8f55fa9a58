//! The messages whose meaning depends on their sender, on their channel or on the receiver's state,
//! so that decoding alone cannot tell it.

use crate::{Ack, Ack2, MAX_ID, Message, RangeChecksums};
use bruit_proto::PeerId;

/// What a [`Message`] means to the node that receives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    /// The checksum of the dormant nodes that the sender's next SYN omits.
    OmittedChecksum { sum: u64 },
    /// The reply of a seed that is in its own shadow round, and has no state yet.
    Starting,
    /// Asks a node with a lower id to be the sender's parent in the tree.
    LinkRequest,
    /// Accepts a child.
    LinkAccepted,
    /// Starts an exchange on a stream, with the checksum of all ids from
    /// `cursor` on.
    Compare { cursor: PeerId, checksum: u32 },
    /// Ends a stream.
    End,
    /// A message that needs no translation.
    Plain(Message),
}

impl Meaning {
    pub(crate) fn encode(self) -> Message {
        match self {
            Meaning::OmittedChecksum { sum } => Message::Checksum { sum },
            Meaning::Starting | Meaning::LinkRequest | Meaning::LinkAccepted => Message::Signal,
            Meaning::Compare { cursor, checksum } => {
                let parts = vec![(MAX_ID, checksum)];
                Message::RangeChecksums(RangeChecksums { first: cursor, parts })
            }
            Meaning::End => Message::Ack2(Ack2::default()),
            Meaning::Plain(message) => message,
        }
    }

    /// Interprets a message on a stream. `awaits_ack2` is set if the receiver has just sent an ACK.
    pub(crate) fn on_stream(message: Message, awaits_ack2: bool) -> Meaning {
        match message {
            Message::RangeChecksums(ref sums) => match sums.parts[..] {
                [(MAX_ID, checksum)] => Meaning::Compare { cursor: sums.first, checksum },
                _ => Meaning::Plain(message),
            },
            Message::Ack2(ack2) if ack2.deltas.is_empty() && !awaits_ack2 => Meaning::End,
            message => Meaning::Plain(message),
        }
    }

    pub(crate) fn in_shadow(message: Message) -> Meaning {
        match message {
            Message::Signal | Message::NotLinked | Message::Batch { .. } => Meaning::Starting,
            message => Meaning::with_heartbeats(message),
        }
    }

    pub(crate) fn with_heartbeats(message: Message) -> Meaning {
        match message {
            Message::Checksum { sum } => Meaning::OmittedChecksum { sum },
            message => Meaning::outside_tree(message),
        }
    }

    pub(crate) fn in_tree(message: Message, sender: PeerId, me: PeerId) -> Meaning {
        match message {
            Message::Signal if sender > me => Meaning::LinkRequest,
            Message::Signal => Meaning::LinkAccepted,
            message => Meaning::Plain(message),
        }
    }

    /// A node outside the tree reads the tree's messages as ACKs.
    pub(crate) fn outside_tree(message: Message) -> Meaning {
        Meaning::Plain(match message {
            Message::Signal | Message::NotLinked => Message::Ack(Ack::default()),
            Message::Batch { deltas } => Message::Ack(Ack { deltas, ..Ack::default() }),
            message => message,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(interpret: impl Fn(Message) -> Meaning, meaning: Meaning) {
        assert_eq!(interpret(meaning.clone().encode()), meaning);
    }

    #[test]
    fn order_of_the_ids_tells_a_link_request_from_an_acceptance() {
        let from = |sender| move |message| Meaning::in_tree(message, PeerId(sender), PeerId(5));
        check(from(6), Meaning::LinkRequest);
        check(from(4), Meaning::LinkAccepted);
        check(from(4), Meaning::Plain(Message::Checksum { sum: 7 }));
    }

    #[test]
    fn heartbeats_give_signals_and_checksums_other_meanings() {
        check(Meaning::in_shadow, Meaning::Starting);
        check(Meaning::in_shadow, Meaning::OmittedChecksum { sum: 7 });
    }
}
