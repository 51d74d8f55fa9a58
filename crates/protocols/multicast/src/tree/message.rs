use super::stream::{Key, Report};
use bruit_proto::{Malformed, PeerId, Reader, Wire, put_bytes, put_varint, varint_size};

/// The timers of [`Tree`](crate::Tree).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Sends the next burst.
    Pace,
    /// Sends acknowledgements and polls unresponsive neighbours.
    Beat,
    /// Sends the next repair request, repair or session message.
    Delay,
    /// Retries a join that no parent has accepted.
    Join,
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
    /// An item: the stream, the sequence number, the hop count and the item itself.
    Data(Key, u64, u8, Item),
    /// A retransmitted item, with the same fields as `Data` followed by the number of further hops
    /// to forward it.
    Repair(Key, u64, u8, Item, u8),
    /// A session message: the stream, its highest sequence number, the origin's announcement round
    /// and the hop count.
    Session(Key, u64, u32, u8),
    /// The items that the sender has of a stream, and whether this is a reply to another report.
    Report(Key, Report, bool),
    /// A repair request: the stream, the missing sequence number, the hop count and the number of
    /// further hops to forward it.
    Nak(Key, u64, u8, u8),
    /// A request to become the receiver's child.
    Join,
    /// Accepts the receiver as a child and lists its ancestors, nearest first.
    Welcome(Vec<PeerId>),
    /// Refuses a join because the sender has reached its fan-out, and redirects the receiver to
    /// this peer.
    Full(PeerId),
    /// Notifies the receiver that it is neither the sender's parent nor its child.
    Part,
}

/// The maximum length of an ancestor list, far more than the depth of any tree with a fan-out of at
/// least two.
pub(crate) const MAX_PATH: usize = 64;
/// The maximum length of a bitmap in bytes, which covers the largest window.
pub(crate) const MAX_BITMAP: usize = 1 << 7;

const DATA: u8 = 0;
const REPAIR: u8 = 1;
const SESSION: u8 = 2;
const REPORT: u8 = 3;
const ANSWER: u8 = 4;
const NAK: u8 = 5;
const JOIN: u8 = 6;
const WELCOME: u8 = 7;
const FULL: u8 = 8;
const PART: u8 = 9;

fn head(out: &mut Vec<u8>, tag: u8, key: &Key, seq: u64) {
    out.push(tag);
    out.extend(key.origin.0.to_be_bytes());
    out.extend(key.life.to_be_bytes());
    put_varint(out, seq);
}

fn key(input: &mut Reader<'_>) -> Result<Key, Malformed> {
    Ok(Key { origin: PeerId(input.u64()?), life: input.u32()? })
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
            Message::Data(key, seq, hop, item) => {
                head(out, DATA, key, *seq);
                out.push(*hop);
                item.encode(out);
            }
            Message::Repair(key, seq, hop, item, left) => {
                head(out, REPAIR, key, *seq);
                out.extend([*hop, *left]);
                item.encode(out);
            }
            Message::Session(key, highest, round, hop) => {
                head(out, SESSION, key, *highest);
                out.extend(round.to_be_bytes());
                out.push(*hop);
            }
            Message::Report(key, report, is_reply) => {
                head(out, if *is_reply { ANSWER } else { REPORT }, key, report.next);
                put_bytes(out, &report.have);
            }
            Message::Nak(key, seq, hops, left) => {
                head(out, NAK, key, *seq);
                out.extend([*hops, *left]);
            }
            Message::Join => out.push(JOIN),
            Message::Welcome(path) => {
                out.extend([WELCOME, path.len() as u8]);
                for peer in path.iter() {
                    out.extend(peer.0.to_be_bytes());
                }
            }
            Message::Full(peer) => {
                out.push(FULL);
                out.extend(peer.0.to_be_bytes());
            }
            Message::Part => out.push(PART),
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match input.u8()? {
            DATA => Message::Data(key(input)?, seq(input)?, input.u8()?, Item::decode(input)?),
            REPAIR => {
                let key = key(input)?;
                let seq = seq(input)?;
                let [hop, left] = input.array()?;
                Message::Repair(key, seq, hop, Item::decode(input)?, left)
            }
            SESSION => Message::Session(key(input)?, seq(input)?, input.u32()?, input.u8()?),
            tag @ (REPORT | ANSWER) => {
                let key = key(input)?;
                let next = seq(input)?;
                let have = input.bytes(MAX_BITMAP)?.to_vec();
                if have.last() == Some(&0) || u64::MAX - next <= have.len() as u64 * 8 {
                    return Err(Malformed("invalid sequence bitmap"));
                }
                Message::Report(key, Report { next, have }, tag == ANSWER)
            }
            NAK => {
                let key = key(input)?;
                let seq = seq(input)?;
                let [hops, left] = input.array()?;
                Message::Nak(key, seq, hops, left)
            }
            JOIN => Message::Join,
            WELCOME => {
                let len = usize::from(input.u8()?);
                if len > MAX_PATH {
                    return Err(Malformed("multicast tree too deep"));
                }
                let path = input.take(len * 8)?.chunks_exact(8);
                Message::Welcome(
                    path.map(|id| PeerId(u64::from_be_bytes(id.try_into().expect("eight bytes"))))
                        .collect(),
                )
            }
            FULL => Message::Full(PeerId(input.u64()?)),
            PART => Message::Part,
            _ => return Err(Malformed::UNKNOWN),
        })
    }

    fn size(&self) -> usize {
        let head = |seq: &u64| 1 + 12 + varint_size(*seq);
        match self {
            Message::Data(_, seq, _, item) => head(seq) + 1 + item.size(),
            Message::Repair(_, seq, _, item, _) => head(seq) + 2 + item.size(),
            Message::Session(_, highest, ..) => head(highest) + 5,
            Message::Report(_, report, _) => {
                head(&report.next) + varint_size(report.have.len() as u64) + report.have.len()
            }
            Message::Nak(_, seq, ..) => head(seq) + 2,
            Message::Join | Message::Part => 1,
            Message::Welcome(path) => 2 + 8 * path.len(),
            Message::Full(_) => 9,
        }
    }
}
