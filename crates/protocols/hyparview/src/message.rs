use crate::descriptor::PeerDescriptor;
use bruit_proto::{Malformed, Notation, PeerId, Reader, Wire};

/// A [`HyParView`](crate::HyParView) protocol message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// Asks a contact to accept the sender as a neighbour and to start random walks for it.
    Join(PeerDescriptor),
    /// A random walk that finds a neighbour for a new node.
    ForwardJoin {
        /// The new node.
        joiner: PeerDescriptor,
        /// The number of hops remaining.
        hops_left: u8,
    },
    /// Asks the receiver to add the sender to its active view.
    Neighbour {
        /// The sender.
        sender: PeerDescriptor,
        /// Whether the receiver should evict a neighbour if its view is full.
        priority: Priority,
        /// The node with a free slot that an evicted neighbour is referred to. `None` means the
        /// sender.
        referral: Option<PeerDescriptor>,
    },
    /// Accepts a request. The sender establishes the link only when the requester sends another
    /// message.
    Accept {
        /// The sender.
        sender: PeerDescriptor,
        /// Other nodes to try.
        alternatives: Vec<PeerDescriptor>,
    },
    /// Refuses a request because the view is full.
    Refuse {
        /// Other nodes to try.
        alternatives: Vec<PeerDescriptor>,
    },
    /// Removes the link.
    Disconnect {
        /// A node with a free slot, which the receiver should ask next.
        referral: Option<PeerDescriptor>,
    },
    /// A liveness probe.
    Ping(Status),
    /// The reply to a ping.
    Ack(Status),
    /// The sender's sketch of all nodes.
    Census {
        /// The sender's census epoch.
        epoch: u32,
        /// The lowest node hashes that the sender has seen, in ascending order.
        lowest: Vec<u32>,
    },
    /// A random walk that exchanges entries of the passive views.
    Shuffle {
        /// The initiator, followed by a sample of its views. Never empty.
        descriptors: Vec<PeerDescriptor>,
        /// The number of hops remaining, including the one to the receiver. At least 1.
        hops_left: u8,
    },
    /// The reply of a shuffle's last node to the initiator.
    ShuffleReply {
        /// The sender, followed by a sample of its passive view.
        descriptors: Vec<PeerDescriptor>,
    },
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
pub struct Status {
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

fn put_status(out: &mut Vec<u8>, status: &Status, ack: u8) {
    let flags = [(status.settled, SETTLED), (status.linked, LINKED)]
        .iter()
        .filter(|flag| flag.0)
        .fold(ack, |all, flag| all | flag.1);
    out.extend([PING, flags | status.links.min(LINKS)]);
    out.extend(status.epoch.to_be_bytes());
    out.extend(status.digest.to_be_bytes());
}

/// A tag byte followed by the fields. A list of [`PeerDescriptor`]s is prefixed with its length.
impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Join(descriptor) => {
                out.push(JOIN);
                descriptor.encode(out);
            }
            Message::ForwardJoin { joiner: descriptor, hops_left } => {
                out.extend([FORWARD_JOIN, *hops_left]);
                descriptor.encode(out);
            }
            Message::Neighbour { sender, priority, referral } => {
                out.extend([NEIGHBOUR, u8::from(*priority == Priority::High)]);
                sender.encode(out);
                put_descriptors(out, referral.as_slice());
            }
            Message::Accept { sender: descriptor, alternatives } => {
                out.extend([ANSWER, 1]);
                descriptor.encode(out);
                put_descriptors(out, alternatives);
            }
            Message::Refuse { alternatives } => {
                out.extend([ANSWER, 0]);
                put_descriptors(out, alternatives);
            }
            Message::Disconnect { referral } => {
                out.push(DISCONNECT);
                put_descriptors(out, referral.as_slice());
            }
            Message::Ping(status) => put_status(out, status, 0),
            Message::Ack(status) => put_status(out, status, ACK),
            Message::Census { epoch, lowest } => {
                out.push(CENSUS);
                out.extend(epoch.to_be_bytes());
                out.push(lowest.len() as u8);
                for hash in lowest.iter() {
                    out.extend(hash.to_be_bytes());
                }
            }
            Message::Shuffle { descriptors, hops_left } => {
                out.extend([SHUFFLE, *hops_left]);
                put_descriptors(out, descriptors);
            }
            Message::ShuffleReply { descriptors } => {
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
                Message::ForwardJoin { joiner: PeerDescriptor::decode(input)?, hops_left }
            }
            NEIGHBOUR => {
                let priority = match input.u8()? {
                    0 => Priority::Low,
                    1 => Priority::High,
                    _ => return Err(Malformed("unknown priority")),
                };
                Message::Neighbour {
                    sender: PeerDescriptor::decode(input)?,
                    priority,
                    referral: read_optional(input)?,
                }
            }
            ANSWER => match input.u8()? {
                0 => Message::Refuse { alternatives: read_descriptors(input)? },
                1 => Message::Accept {
                    sender: PeerDescriptor::decode(input)?,
                    alternatives: read_descriptors(input)?,
                },
                _ => return Err(Malformed("invalid boolean")),
            },
            DISCONNECT => Message::Disconnect { referral: read_optional(input)? },
            PING => {
                let flags = input.u8()?;
                let settled = flags & SETTLED != 0;
                let linked = flags & LINKED != 0;
                let status = Status {
                    epoch: input.u32()?,
                    digest: input.u32()?,
                    links: flags & LINKS,
                    settled,
                    linked,
                };
                if flags & ACK != 0 { Message::Ack(status) } else { Message::Ping(status) }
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
                Message::Census { epoch, lowest }
            }
            SHUFFLE => match (input.u8()?, read_descriptors(input)?) {
                (0, descriptors) => Message::ShuffleReply { descriptors },
                (_, descriptors) if descriptors.is_empty() => {
                    return Err(Malformed("empty shuffle"));
                }
                (hops_left, descriptors) => Message::Shuffle { descriptors, hops_left },
            },
            _ => return Err(Malformed::UNKNOWN),
        })
    }
}

impl Notation for Message {
    fn kind(&self) -> &'static str {
        match self {
            Message::Join(_) => "hyparview.join",
            Message::ForwardJoin { .. } => "hyparview.forward-join",
            Message::Neighbour { .. } => "hyparview.neighbour",
            Message::Accept { .. } => "hyparview.accept",
            Message::Refuse { .. } => "hyparview.refuse",
            Message::Disconnect { .. } => "hyparview.disconnect",
            Message::Ping(_) => "hyparview.ping",
            Message::Ack(_) => "hyparview.ack",
            Message::Census { .. } => "hyparview.census",
            Message::Shuffle { .. } => "hyparview.shuffle",
            Message::ShuffleReply { .. } => "hyparview.shuffle-reply",
        }
    }

    fn note(&self, name: &dyn Fn(PeerId) -> String) -> String {
        match self {
            Message::Join(descriptor) => format!("join {}", name(descriptor.id())),
            Message::ForwardJoin { joiner: descriptor, hops_left } => {
                format!("forward-join {}, {hops_left} hops left", name(descriptor.id()))
            }
            Message::Neighbour { priority, .. } => {
                format!("neighbour? {priority:?} priority").to_lowercase()
            }
            Message::Accept { .. } => "neighbour".into(),
            Message::Refuse { alternatives } => {
                format!("no neighbour, {} others", alternatives.len())
            }
            Message::Disconnect { referral: Some(referral) } => {
                format!("disconnect, ask {}", name(referral.id()))
            }
            Message::Disconnect { referral: None } => "disconnect".into(),
            Message::Ping(status) => format!("ping, {} links", status.links),
            Message::Ack(status) => format!("ack, {} links", status.links),
            Message::Census { epoch, lowest } => format!("census {epoch}, {} hashes", lowest.len()),
            Message::Shuffle { descriptors, hops_left } => {
                format!("shuffle of {} nodes, {hops_left} hops left", descriptors.len())
            }
            Message::ShuffleReply { descriptors } => {
                format!("shuffle reply of {} nodes", descriptors.len())
            }
        }
    }
}
