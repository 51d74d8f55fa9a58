//! The messages that are encoded as older ones, with a flag, a position or a
//! [reserved](bruit_proto::reserved) value that gives them another meaning.

use crate::delta::Delta;
use crate::digest::Digest;
use crate::exchange::MAX_ID;
use crate::heart_beat::HeartBeat;
use crate::message::{Ack, Ack2, Message, Sums, Syn};
use bruit_proto::PeerId;
use bruit_proto::reserved::STATE_COPY_CHECKSUM;

/// A message of the [tree](crate::tree). It is encoded as an ACK with the shadow flag, which has no
/// other use without heartbeats, and which earlier releases ignore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TreeMessage {
    /// Asks a node with a lower id to be the sender's parent.
    LinkRequest,
    /// Accepts a child. Only the order of the two ids distinguishes it from a request.
    LinkAccepted,
    /// Reports that the sender has no link to the receiver.
    NotLinked,
    /// Updates to apply and forward. There is at least one.
    Batch { deltas: Vec<Delta> },
}

impl TreeMessage {
    pub(crate) fn encode(self) -> Message {
        let empty = Ack { shadow: true, ..Ack::default() };
        Message::Ack(match self {
            TreeMessage::LinkRequest | TreeMessage::LinkAccepted => empty,
            TreeMessage::NotLinked => Ack { more: true, ..empty },
            TreeMessage::Batch { deltas } => Ack { deltas, ..empty },
        })
    }

    /// Decodes an ACK that the node `me` has received. Returns an ordinary ACK as the error.
    pub(crate) fn decode(ack: Ack, sender: Option<PeerId>, me: PeerId) -> Result<Self, Ack> {
        if !ack.shadow {
            Err(ack)
        } else if ack.more {
            Ok(TreeMessage::NotLinked)
        } else if !ack.deltas.is_empty() {
            Ok(TreeMessage::Batch { deltas: ack.deltas })
        } else if sender.is_some_and(|sender| sender > me) {
            Ok(TreeMessage::LinkRequest)
        } else {
            Ok(TreeMessage::LinkAccepted)
        }
    }
}

/// The receiver's place in an [exchange over a stream](crate::catch_up), on which the meaning of a
/// message depends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    Initiator { awaits_syn: bool },
    Responder,
}

/// A received message of an [exchange over a stream](crate::catch_up).
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum StreamMessage {
    /// Starts an exchange with the checksum of all ids from `cursor` on. The checksum is `None` if
    /// the sender has covered other ranges, which counts as a mismatch.
    Compare { cursor: PeerId, checksum: Option<u32> },
    /// The responder's first digests from the cursor on.
    Syn(Syn),
    /// The initiator's response to the SYN.
    Ack(Ack),
    /// The state that the initiator has requested.
    Ack2(Ack2),
    /// Ends the stream. It is encoded as an empty ACK2 in place of a SYN or a checksum.
    End,
}

impl StreamMessage {
    pub(crate) fn encode_compare(cursor: PeerId, checksum: u32) -> Message {
        Message::Sums(Sums { from: cursor, parts: vec![(MAX_ID, checksum)] })
    }

    pub(crate) fn encode_end() -> Message {
        Message::Ack2(Ack2::default())
    }

    /// Returns `None` if the message is never sent to a node in this role.
    pub(crate) fn decode(message: Message, role: Role) -> Option<Self> {
        Some(match (role, message) {
            (Role::Responder, Message::Sums(sums)) => {
                let checksum = match sums.parts[..] {
                    [(MAX_ID, checksum)] => Some(checksum),
                    _ => None,
                };
                StreamMessage::Compare { cursor: sums.from, checksum }
            }
            (Role::Responder, Message::Ack(ack)) => StreamMessage::Ack(ack),
            (Role::Responder, Message::Ack2(_)) => StreamMessage::End,
            (Role::Initiator { .. }, Message::Syn(syn)) => StreamMessage::Syn(syn),
            (Role::Initiator { awaits_syn }, Message::Ack2(ack2)) => {
                if awaits_syn && ack2.deltas.is_empty() {
                    StreamMessage::End
                } else {
                    StreamMessage::Ack2(ack2)
                }
            }
            _ => return None,
        })
    }
}

/// A request that is encoded as a false claim about the sender's table. It needs no decoder,
/// because the ordinary reaction of every release to that claim fulfils it.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Request {
    /// Asks for a SYN with the receiver's digest of `owner`. It is encoded as a checksum that does
    /// not match, of the range that contains only that node.
    CopyCheck { owner: PeerId },
    /// Asks `owner` to replace this generation with a new one. It is encoded as a digest with a
    /// version that the owner has not reached.
    Renewal { owner: PeerId, generation: u64 },
}

impl Request {
    pub(crate) fn encode(self) -> Message {
        match self {
            Request::CopyCheck { owner } => {
                Message::Sums(Sums { from: owner, parts: vec![(owner, STATE_COPY_CHECKSUM)] })
            }
            Request::Renewal { owner, generation } => {
                let digest = Digest { node: owner, generation, version: HeartBeat::MAX_VERSION };
                Message::Syn(Syn { from: owner, to: owner, digests: vec![digest] })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wiki::node;
    use bruit_proto::Time;

    const ME: PeerId = PeerId(5);

    fn deltas() -> Vec<Delta> {
        let state = node(1, &[(1, 1_900_000_000, 5)]);
        vec![state.table.delta(PeerId(1), 0, Time::ZERO).expect("the node is known")]
    }

    #[test]
    fn tree_messages_are_shadow_acks() {
        let shadow = |deltas, more| Ack { wants: Vec::new(), deltas, more, shadow: true };
        for (message, sender, ack) in [
            (TreeMessage::LinkRequest, 6, shadow(Vec::new(), false)),
            (TreeMessage::LinkAccepted, 4, shadow(Vec::new(), false)),
            (TreeMessage::NotLinked, 6, shadow(Vec::new(), true)),
            (TreeMessage::Batch { deltas: deltas() }, 6, shadow(deltas(), false)),
        ] {
            let sender = Some(PeerId(sender));
            let ordinary = Ack { shadow: false, ..ack.clone() };
            assert_eq!(message.clone().encode(), Message::Ack(ack.clone()));
            assert_eq!(TreeMessage::decode(ack, sender, ME), Ok(message));
            assert_eq!(TreeMessage::decode(ordinary.clone(), sender, ME), Err(ordinary));
        }
    }

    #[test]
    fn comparison_is_one_range_up_to_the_highest_id() {
        let sums = |last| Message::Sums(Sums { from: ME, parts: vec![(PeerId(last), 7)] });
        let compare = |checksum| Some(StreamMessage::Compare { cursor: ME, checksum });
        let highest = 0x7fff_ffff_ffff_ffff;
        assert_eq!(StreamMessage::encode_compare(ME, 7), sums(highest));
        assert_eq!(StreamMessage::decode(sums(highest), Role::Responder), compare(Some(7)));
        assert_eq!(StreamMessage::decode(sums(9), Role::Responder), compare(None));
        assert_eq!(
            StreamMessage::decode(sums(highest), Role::Initiator { awaits_syn: true }),
            None
        );
    }

    #[test]
    fn empty_ack2_ends_a_stream_unless_it_answers_an_ack() {
        let empty = Ack2 { deltas: Vec::new(), more: false };
        assert_eq!(StreamMessage::encode_end(), Message::Ack2(empty.clone()));
        let decode = |role| StreamMessage::decode(StreamMessage::encode_end(), role);
        assert_eq!(decode(Role::Responder), Some(StreamMessage::End));
        assert_eq!(decode(Role::Initiator { awaits_syn: true }), Some(StreamMessage::End));
        assert_eq!(decode(Role::Initiator { awaits_syn: false }), Some(StreamMessage::Ack2(empty)));
    }

    #[test]
    fn requests_are_claims_about_one_node() {
        let sums = Sums { from: ME, parts: vec![(ME, 1)] };
        assert_eq!(Request::CopyCheck { owner: ME }.encode(), Message::Sums(sums));
        let digests = vec![Digest { node: ME, generation: 9, version: 1 << 48 }];
        let syn = Syn { from: ME, to: ME, digests };
        assert_eq!(Request::Renewal { owner: ME, generation: 9 }.encode(), Message::Syn(syn));
    }
}
