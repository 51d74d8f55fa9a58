use super::stream::{Key, Report};
use bruit_proto::{Malformed, PeerId, Reader, Wire, put_bytes, put_varint, varint_size};

/// The timers of [`Tree`](crate::Tree).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Sends the next burst.
    Pace,
    /// The interval of ACK repair has passed.
    Ack,
    /// The earliest deadline of NAK repair has passed.
    Nak,
    /// No parent has accepted a join in time.
    JoinTimeout,
}

/// The events that [`Tree`](crate::Tree) emits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<Item> {
    /// An item was received for the first time.
    News {
        /// The item.
        item: Item,
        /// The peer that sent the item, or `None` if its id is unknown.
        via: Option<PeerId>,
        /// The hop count, starting at 1. The value 255 means at least 255, or unknown.
        hop: u8,
    },
}

/// The messages of the [`Tree`](crate::Tree) protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message<Item> {
    /// The first transmission of an item.
    Data {
        /// The item's stream.
        key: Key,
        /// The item's sequence number.
        seq: u64,
        /// The receiver's distance from the origin, in hops.
        hop: u8,
        /// The item.
        item: Item,
    },
    /// A retransmission of an item.
    Repair {
        /// The item's stream.
        key: Key,
        /// The item's sequence number.
        seq: u64,
        /// The sender's distance from the origin, in hops, plus one.
        hop: u8,
        /// The item.
        item: Item,
        /// The number of further hops to relay the repair.
        hops_left: u8,
    },
    /// Announces the end of a stream, which reveals a lost last item to NAK repair.
    Session {
        /// The stream.
        key: Key,
        /// Its highest sequence number.
        highest: u64,
        /// The number of session messages that the origin has sent.
        round: u32,
        /// The receiver's distance from the origin, in hops.
        hop: u8,
    },
    /// Asks a silent neighbour for an [`Ack`](Message::Ack). It has no tag of its own, and is
    /// encoded as a [`Session`](Message::Session) of round 0 and hop 1.
    Poll {
        /// The stream.
        key: Key,
        /// Its highest sequence number.
        highest: u64,
    },
    /// Acknowledges the items that the sender has of a stream.
    Ack {
        /// The stream.
        key: Key,
        /// The sender's items.
        received: Report,
        /// Whether this answers another ACK, and so must not be answered by one.
        is_reply: bool,
    },
    /// Requests a missing item.
    Nak {
        /// The item's stream.
        key: Key,
        /// The item's sequence number.
        seq: u64,
        /// The receiver's distance from the requester, in hops.
        hop: u8,
        /// The number of further hops to relay the request.
        hops_left: u8,
    },
    /// A request to become the receiver's child.
    Join,
    /// Accepts the receiver as a child.
    Welcome {
        /// The receiver's ancestors, nearest first.
        ancestors: Vec<PeerId>,
    },
    /// Refuses a join because the sender has reached its fan-out.
    Redirect {
        /// The child that the receiver should ask instead.
        to: PeerId,
    },
    /// Notifies the receiver that it is neither the sender's parent nor its child.
    Detach,
}

/// The maximum length of an ancestor list, far more than the depth of any tree with a fan-out of at
/// least two.
pub(crate) const MAX_PATH: usize = 64;
/// The maximum length of a bitmap in bytes, which covers the largest window.
pub(crate) const MAX_BITMAP: usize = 1 << 7;

const DATA: u8 = 0;
const REPAIR: u8 = 1;
const SESSION: u8 = 2;
const ACK: u8 = 3;
const ACK_REPLY: u8 = 4;
const NAK: u8 = 5;
const JOIN: u8 = 6;
const WELCOME: u8 = 7;
const REDIRECT: u8 = 8;
const DETACH: u8 = 9;

/// The round and the hop count that make a session message a poll.
pub(super) const POLL_ROUND: u32 = 0;
pub(super) const POLL_HOP: u8 = 1;

impl<Item> Message<Item> {
    /// Returns a session message as its receiver decodes it. That of an origin before its first
    /// round is a poll.
    pub(super) fn session(key: Key, highest: u64, round: u32, hop: u8) -> Self {
        match (round, hop) {
            (POLL_ROUND, POLL_HOP) => Message::Poll { key, highest },
            _ => Message::Session { key, highest, round, hop },
        }
    }
}

fn head(out: &mut Vec<u8>, tag: u8, key: &Key, seq: u64) {
    out.push(tag);
    out.extend(key.origin.0.to_be_bytes());
    out.extend(key.generation.to_be_bytes());
    put_varint(out, seq);
}

fn key(input: &mut Reader<'_>) -> Result<Key, Malformed> {
    Ok(Key { origin: PeerId(input.u64()?), generation: input.u32()? })
}

/// Decodes a sequence number. `u64::MAX` is invalid, so that every sequence number has a successor.
fn seq(input: &mut Reader<'_>) -> Result<u64, Malformed> {
    match input.varint()? {
        0 | u64::MAX => Err(Malformed("invalid sequence number")),
        seq => Ok(seq),
    }
}

impl<Item: Wire> Wire for Message<Item> {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Data { key, seq, hop, item } => {
                head(out, DATA, key, *seq);
                out.push(*hop);
                item.encode(out);
            }
            Message::Repair { key, seq, hop, item, hops_left } => {
                head(out, REPAIR, key, *seq);
                out.extend([*hop, *hops_left]);
                item.encode(out);
            }
            Message::Session { key, highest, round, hop } => {
                head(out, SESSION, key, *highest);
                out.extend(round.to_be_bytes());
                out.push(*hop);
            }
            Message::Poll { key, highest } => {
                head(out, SESSION, key, *highest);
                out.extend(POLL_ROUND.to_be_bytes());
                out.push(POLL_HOP);
            }
            Message::Ack { key, received, is_reply } => {
                head(out, if *is_reply { ACK_REPLY } else { ACK }, key, received.next);
                put_bytes(out, &received.have);
            }
            Message::Nak { key, seq, hop, hops_left } => {
                head(out, NAK, key, *seq);
                out.extend([*hop, *hops_left]);
            }
            Message::Join => out.push(JOIN),
            Message::Welcome { ancestors } => {
                out.extend([WELCOME, ancestors.len() as u8]);
                for peer in ancestors.iter() {
                    out.extend(peer.0.to_be_bytes());
                }
            }
            Message::Redirect { to: peer } => {
                out.push(REDIRECT);
                out.extend(peer.0.to_be_bytes());
            }
            Message::Detach => out.push(DETACH),
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match input.u8()? {
            DATA => Message::Data {
                key: key(input)?,
                seq: seq(input)?,
                hop: input.u8()?,
                item: Item::decode(input)?,
            },
            REPAIR => {
                let key = key(input)?;
                let seq = seq(input)?;
                let [hop, hops_left] = input.array()?;
                Message::Repair { key, seq, hop, item: Item::decode(input)?, hops_left }
            }
            SESSION => Message::session(key(input)?, seq(input)?, input.u32()?, input.u8()?),
            tag @ (ACK | ACK_REPLY) => {
                let key = key(input)?;
                let next = seq(input)?;
                let have = input.bytes(MAX_BITMAP)?.to_vec();
                if have.last() == Some(&0) || u64::MAX - next <= have.len() as u64 * 8 {
                    return Err(Malformed("invalid sequence bitmap"));
                }
                Message::Ack { key, received: Report { next, have }, is_reply: tag == ACK_REPLY }
            }
            NAK => {
                let key = key(input)?;
                let seq = seq(input)?;
                let [hop, hops_left] = input.array()?;
                Message::Nak { key, seq, hop, hops_left }
            }
            JOIN => Message::Join,
            WELCOME => {
                let len = usize::from(input.u8()?);
                if len > MAX_PATH {
                    return Err(Malformed("multicast tree too deep"));
                }
                let ancestors = input.take(len * 8)?.chunks_exact(8);
                Message::Welcome {
                    ancestors: ancestors
                        .map(|id| PeerId(u64::from_be_bytes(id.try_into().expect("eight bytes"))))
                        .collect(),
                }
            }
            REDIRECT => Message::Redirect { to: PeerId(input.u64()?) },
            DETACH => Message::Detach,
            _ => return Err(Malformed::UNKNOWN),
        })
    }

    fn size(&self) -> usize {
        let head = |seq: &u64| 1 + 12 + varint_size(*seq);
        match self {
            Message::Data { seq, item, .. } => head(seq) + 1 + item.size(),
            Message::Repair { seq, item, .. } => head(seq) + 2 + item.size(),
            Message::Session { highest, .. } | Message::Poll { highest, .. } => head(highest) + 5,
            Message::Ack { received, .. } => {
                head(&received.next) + varint_size(received.have.len() as u64) + received.have.len()
            }
            Message::Nak { seq, .. } => head(seq) + 2,
            Message::Join | Message::Detach => 1,
            Message::Welcome { ancestors } => 2 + 8 * ancestors.len(),
            Message::Redirect { .. } => 9,
        }
    }
}
