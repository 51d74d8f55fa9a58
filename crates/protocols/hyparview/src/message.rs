use crate::descriptor::PeerDescriptor;
use bruit_proto::{Malformed, Notation, PeerId, Reader, Wire};

/// A [`HyParView`](crate::HyParView) protocol message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Asks a contact to accept the sender as a neighbour and to start random walks for it.
    Join(PeerDescriptor),
    /// A random walk for a joiner, with the number of hops remaining.
    ForwardJoin(PeerDescriptor, u8),
    /// Asks the receiver to add the sender to its active view.
    Neighbour {
        /// The sender.
        card: PeerDescriptor,
        /// Whether the receiver should evict a neighbour if its view is full.
        priority: Priority,
        /// The node with a free slot that an evicted neighbour is referred to. `None` means the
        /// sender.
        room: Option<PeerDescriptor>,
    },
    /// Accepts a request, with the sender's descriptor and other nodes to try. The sender
    /// establishes the link only when the requester sends another message.
    Accept(PeerDescriptor, Vec<PeerDescriptor>),
    /// Refuses a request because the view is full, with other nodes to try.
    Refuse(Vec<PeerDescriptor>),
    /// Removes the link, optionally referring the receiver to a node with a free slot.
    Disconnect(Option<PeerDescriptor>),
    /// A liveness probe.
    Ping(Mark),
    /// The reply to a ping.
    Ack(Mark),
    /// The sender's census epoch and the lowest node hashes that it has seen.
    Census(u32, Vec<u32>),
    /// A shuffle on its random walk: the descriptors, the initiator's first, and the number of hops
    /// remaining.
    Shuffle(Vec<PeerDescriptor>, u8),
    /// The descriptors that the last node of a shuffle returns to the initiator.
    ShuffleReply(Vec<PeerDescriptor>),
}

/// The priority of a neighbour request: "the request may take two values, depending on the number
/// of nodes present in the active view".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Priority {
    /// The sender has other neighbours.
    Low,
    /// The sender has no neighbours, or is swapping a link, for example to bridge two islands.
    High,
}

/// The sender's status, carried by every ping and ack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// The sender's census epoch.
    pub epoch: u32,
    /// The digest of the sender's census. It converges to the same value on all nodes of an island.
    pub digest: u32,
    /// The size of the sender's active view.
    pub links: u8,
    /// Whether the sender's census has been unchanged for ten ticks.
    pub settled: bool,
    /// Whether the receiver is in the sender's active view.
    pub linked: bool,
}

/// The maximum number of descriptors in a message: the sender's and 15 others.
pub(crate) const MAX_DESCRIPTORS: usize = 16;
/// The maximum bytes of descriptors in a message. With 100 bytes of headers they fit the smallest
/// packet of 1,280 bytes.
pub(crate) const MAX_DESCRIPTOR_BYTES: usize = 1_100;

const JOIN: u8 = 96;
const FORWARD_JOIN: u8 = 97;
const NEIGHBOUR: u8 = 98;
const ANSWER: u8 = 99;
const DISCONNECT: u8 = 100;
const PING: u8 = 101;
const CENSUS: u8 = 102;
const SHUFFLE: u8 = 103;

const LINKS: u8 = 0x1F;
const SETTLED: u8 = 1 << 5;
const LINKED: u8 = 1 << 6;
const ACK: u8 = 1 << 7;

fn put_descriptors(out: &mut Vec<u8>, descriptors: &[PeerDescriptor]) {
    out.push(descriptors.len() as u8);
    for descriptor in descriptors.iter() {
        descriptor.encode(out);
    }
}

fn read_descriptors(input: &mut Reader<'_>) -> Result<Vec<PeerDescriptor>, Malformed> {
    let n = usize::from(input.u8()?);
    if n > MAX_DESCRIPTORS {
        return Err(Malformed("too many peer descriptors"));
    }
    (0..n).map(|_| PeerDescriptor::decode(input)).collect()
}

fn read_optional(input: &mut Reader<'_>) -> Result<Option<PeerDescriptor>, Malformed> {
    let mut descriptors = read_descriptors(input)?;
    if descriptors.len() > 1 {
        Err(Malformed("more than one suggested neighbour"))
    } else {
        Ok(descriptors.pop())
    }
}

fn put_mark(out: &mut Vec<u8>, mark: &Mark, ack: u8) {
    let flags = [(mark.settled, SETTLED), (mark.linked, LINKED)]
        .iter()
        .filter(|flag| flag.0)
        .fold(ack, |all, flag| all | flag.1);
    out.extend([PING, flags | mark.links.min(LINKS)]);
    out.extend(mark.epoch.to_be_bytes());
    out.extend(mark.digest.to_be_bytes());
}

/// A tag byte followed by the fields. A list of [`PeerDescriptor`]s is prefixed with its length.
impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Join(descriptor) => {
                out.push(JOIN);
                descriptor.encode(out);
            }
            Message::ForwardJoin(descriptor, hops_left) => {
                out.extend([FORWARD_JOIN, *hops_left]);
                descriptor.encode(out);
            }
            Message::Neighbour { card: descriptor, priority, room } => {
                out.extend([NEIGHBOUR, u8::from(*priority == Priority::High)]);
                descriptor.encode(out);
                put_descriptors(out, room.as_slice());
            }
            Message::Accept(descriptor, others) => {
                out.extend([ANSWER, 1]);
                descriptor.encode(out);
                put_descriptors(out, others);
            }
            Message::Refuse(others) => {
                out.extend([ANSWER, 0]);
                put_descriptors(out, others);
            }
            Message::Disconnect(room) => {
                out.push(DISCONNECT);
                put_descriptors(out, room.as_slice());
            }
            Message::Ping(mark) => put_mark(out, mark, 0),
            Message::Ack(mark) => put_mark(out, mark, ACK),
            Message::Census(epoch, lowest) => {
                out.push(CENSUS);
                out.extend(epoch.to_be_bytes());
                out.push(lowest.len() as u8);
                for hash in lowest.iter() {
                    out.extend(hash.to_be_bytes());
                }
            }
            Message::Shuffle(descriptors, hops_left) => {
                out.extend([SHUFFLE, *hops_left]);
                put_descriptors(out, descriptors);
            }
            Message::ShuffleReply(descriptors) => {
                out.extend([SHUFFLE, 0]);
                put_descriptors(out, descriptors);
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Message, Malformed> {
        Ok(match input.u8()? {
            JOIN => Message::Join(PeerDescriptor::decode(input)?),
            FORWARD_JOIN => {
                let hops_left = input.u8()?;
                Message::ForwardJoin(PeerDescriptor::decode(input)?, hops_left)
            }
            NEIGHBOUR => {
                let priority = match input.u8()? {
                    0 => Priority::Low,
                    1 => Priority::High,
                    _ => return Err(Malformed("unknown priority")),
                };
                Message::Neighbour {
                    card: PeerDescriptor::decode(input)?,
                    priority,
                    room: read_optional(input)?,
                }
            }
            ANSWER => match input.u8()? {
                0 => Message::Refuse(read_descriptors(input)?),
                1 => Message::Accept(PeerDescriptor::decode(input)?, read_descriptors(input)?),
                _ => return Err(Malformed("invalid boolean")),
            },
            DISCONNECT => Message::Disconnect(read_optional(input)?),
            PING => {
                let flags = input.u8()?;
                let settled = flags & SETTLED != 0;
                let linked = flags & LINKED != 0;
                let mark = Mark {
                    epoch: input.u32()?,
                    digest: input.u32()?,
                    links: flags & LINKS,
                    settled,
                    linked,
                };
                if flags & ACK != 0 { Message::Ack(mark) } else { Message::Ping(mark) }
            }
            CENSUS => {
                let epoch = input.u32()?;
                let n = usize::from(input.u8()?);
                if n > crate::census::MAX_HASHES {
                    return Err(Malformed("too many hashes"));
                }
                let lowest = (0..n).map(|_| input.u32()).collect::<Result<Vec<u32>, _>>()?;
                if !lowest.is_sorted_by(|a, b| a < b) {
                    return Err(Malformed("hashes out of order"));
                }
                Message::Census(epoch, lowest)
            }
            SHUFFLE => match (input.u8()?, read_descriptors(input)?) {
                (0, descriptors) => Message::ShuffleReply(descriptors),
                (_, descriptors) if descriptors.is_empty() => {
                    return Err(Malformed("empty shuffle"));
                }
                (hops_left, descriptors) => Message::Shuffle(descriptors, hops_left),
            },
            _ => return Err(Malformed::UNKNOWN),
        })
    }
}

impl Notation for Message {
    fn kind(&self) -> &'static str {
        match self {
            Message::Join(_) => "hyparview.join",
            Message::ForwardJoin(..) => "hyparview.forward-join",
            Message::Neighbour { .. } => "hyparview.neighbour",
            Message::Accept(..) => "hyparview.accept",
            Message::Refuse(_) => "hyparview.refuse",
            Message::Disconnect(_) => "hyparview.disconnect",
            Message::Ping(_) => "hyparview.ping",
            Message::Ack(_) => "hyparview.ack",
            Message::Census(..) => "hyparview.census",
            Message::Shuffle(..) | Message::ShuffleReply(_) => "hyparview.shuffle",
        }
    }

    fn note(&self, name: &dyn Fn(PeerId) -> String) -> String {
        match self {
            Message::Join(descriptor) => format!("join {}", name(descriptor.id())),
            Message::ForwardJoin(descriptor, hops_left) => {
                format!("forward-join {}, {hops_left} hops left", name(descriptor.id()))
            }
            Message::Neighbour { priority, .. } => {
                format!("neighbour? {priority:?} priority").to_lowercase()
            }
            Message::Accept(..) => "neighbour".into(),
            Message::Refuse(others) => format!("no neighbour, {} others", others.len()),
            Message::Disconnect(Some(room)) => format!("disconnect, ask {}", name(room.id())),
            Message::Disconnect(None) => "disconnect".into(),
            Message::Ping(mark) => format!("ping, {} links", mark.links),
            Message::Ack(mark) => format!("ack, {} links", mark.links),
            Message::Census(epoch, lowest) => format!("census {epoch}, {} hashes", lowest.len()),
            Message::Shuffle(descriptors, hops_left) => {
                format!("shuffle of {} nodes, {hops_left} hops left", descriptors.len())
            }
            Message::ShuffleReply(descriptors) => {
                format!("shuffle reply of {} nodes", descriptors.len())
            }
        }
    }
}
