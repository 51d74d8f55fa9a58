//! The format of links: streams that carry datagrams where UDP is blocked.

use crate::packer::MAX_PACKET;
use bruit_proto::{Malformed, Reader, Tags, Wire, put_bytes};
use std::borrow::Cow;

const OPEN: u8 = 106;
const PACKET: u8 = 107;

/// How a node's packets travel. Streams use TCP in any case.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Transport {
    /// As UDP datagrams, except to members that have chosen TCP.
    #[default]
    Udp,
    /// On kept TCP connections, both from and to this node.
    Tcp,
}

impl Transport {
    /// The key of the tag by which a node announces [`Transport::Tcp`].
    pub const TAG: &str = "bruit.transport";

    /// Returns the transport that a member with these tags has chosen.
    pub fn of(tags: &Tags) -> Transport {
        if tags.get(Self::TAG) == Some("tcp") { Transport::Tcp } else { Transport::Udp }
    }

    /// Returns `tags`, changed so that they announce this transport.
    pub fn announce(self, tags: &Tags) -> Tags {
        let own = (self == Transport::Tcp).then_some((Self::TAG, "tcp"));
        tags.iter().filter(|(key, _)| *key != Self::TAG).chain(own).collect()
    }
}

/// A message on a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LinkMessage<'a> {
    /// The first message in each direction.
    Open {
        /// The session in the sender's record.
        session: u64,
    },
    /// A finished datagram.
    Packet(Cow<'a, [u8]>),
}

impl Wire for LinkMessage<'_> {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            LinkMessage::Open { session } => {
                out.push(OPEN);
                out.extend_from_slice(&session.to_be_bytes());
            }
            LinkMessage::Packet(bytes) => {
                out.push(PACKET);
                put_bytes(out, bytes);
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        match input.u8()? {
            OPEN => Ok(LinkMessage::Open { session: input.u64()? }),
            PACKET => Ok(LinkMessage::Packet(input.bytes(MAX_PACKET)?.to_vec().into())),
            _ => Err(Malformed::UNKNOWN),
        }
    }
}
