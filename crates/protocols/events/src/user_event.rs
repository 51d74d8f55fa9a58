//! User events as they are transmitted and delivered, and the errors of publishing one.

use crate::id::{EventId, Stamp};
use bruit_data_structures::Filter;
use bruit_proto::{Duration, Malformed, PeerId, Reader, Wire, put_bytes, varint_size};
use std::fmt;
use std::sync::Arc;

/// An event as it is stored and transmitted. It is immutable, and shared by all of its copies
/// within a process.
#[derive(Clone, PartialEq, Eq)]
pub struct UserEvent {
    /// The event's id and Lamport time.
    pub stamp: Stamp,
    /// Selects the nodes that deliver the event. All nodes relay it regardless.
    pub filter: Filter,
    /// Whether the origin tracks which nodes have delivered the event.
    pub wait: Wait,
    /// The application-defined name.
    pub name: Arc<str>,
    /// The application-defined payload.
    pub payload: Arc<[u8]>,
}

/// Whether the origin of an event waits for coverage reports, and which kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Wait {
    /// Coverage is not tracked.
    #[default]
    No,
    /// Reports identify the nodes. Used in clusters of up to 2,000 nodes.
    Named,
    /// Reports only count the nodes. Used in clusters of more than 2,000 nodes.
    Counted,
}

impl Wait {
    fn flag(self) -> u8 {
        match self {
            Wait::No => 0,
            Wait::Named => 0x10,
            Wait::Counted => 0x20,
        }
    }

    fn from_flag(flag: u8) -> Result<Wait, Malformed> {
        let known =
            [Wait::No, Wait::Named, Wait::Counted].into_iter().find(|wait| wait.flag() == flag);
        known.ok_or(Malformed("unknown acknowledgement mode of an event"))
    }
}

impl UserEvent {
    /// Maximum length of a name, in bytes of UTF-8.
    pub const MAX_NAME: usize = 128;
    /// Upper limit of the configurable payload size, in bytes.
    ///
    /// [`MAX_SIZE`](UserEvent::MAX_SIZE) applies as well. With the longest name and filter, an
    /// event would take 900 + 128 + 128 bytes, plus 37 for stamp, age and lengths, or 1,193 in
    /// total.
    pub const MAX_PAYLOAD: usize = 900;
    /// Maximum encoded size of an event, in bytes. This leaves 100 bytes of a 1,200-byte packet for
    /// the envelope, the digest and the message that the event is piggybacked on.
    pub const MAX_SIZE: usize = 1_100;

    /// Returns the encoded size in bytes.
    pub fn size(&self) -> usize {
        let bytes = |n: usize| varint_size(n as u64) + n;
        self.stamp.size() + self.filter.size() + bytes(self.name.len()) + bytes(self.payload.len())
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.stamp.encode(out);
        self.filter.encode(self.wait.flag(), out);
        put_bytes(out, self.name.as_bytes());
        put_bytes(out, &self.payload);
    }

    pub(crate) fn decode(input: &mut Reader<'_>) -> Result<UserEvent, Malformed> {
        let stamp = Stamp::decode(input)?;
        let (filter, flag) = Filter::decode(input)?;
        let wait = Wait::from_flag(flag)?;
        let name = input.text(UserEvent::MAX_NAME)?.into();
        let payload = input.bytes(UserEvent::MAX_PAYLOAD)?.into();
        let event = UserEvent { stamp, filter, wait, name, payload };
        if event.size() > UserEvent::MAX_SIZE {
            return Err(Malformed("event larger than a packet"));
        }
        Ok(event)
    }
}

impl fmt::Debug for UserEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {:?} {} B", self.stamp, self.name, self.payload.len())?;
        if self.wait != Wait::No {
            write!(f, " {:?}", self.wait)?;
        }
        self.filter.node_glob().map_or(Ok(()), |glob| write!(f, " {glob}"))?;
        self.filter.terms().try_for_each(|(key, glob)| write!(f, " {key}={glob}"))
    }
}

/// An event that is delivered to the application.
#[derive(Clone, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Delivered {
    /// The event's id.
    pub id: EventId,
    /// The node that published the event.
    pub origin: PeerId,
    /// The event's Lamport time. It is greater than that of every event that the origin had
    /// received before.
    pub ltime: u64,
    /// The application-defined name.
    pub name: Arc<str>,
    /// The application-defined payload.
    pub payload: Arc<[u8]>,
    /// The peer that sent the event to the local node, or `None` at the origin.
    pub via: Option<PeerId>,
    /// The number of hops from the origin, saturating at 255.
    pub hop: u8,
    /// The time from its publication until its delivery. It does not include the time on the wire.
    #[cfg_attr(feature = "serde", serde(default))]
    pub age: Duration,
}

/// The error returned when an event cannot be published. Nothing was sent.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The name is empty or longer than [`UserEvent::MAX_NAME`]. Contains its length in bytes.
    #[error(
        "invalid event name of {0} bytes: must be 1 to {max} bytes long",
        max = UserEvent::MAX_NAME
    )]
    Name(usize),
    /// The payload exceeds the configured limit.
    #[error("event payload of {size} bytes is too large: the limit is {limit}")]
    Payload {
        /// The size of the payload in bytes.
        size: usize,
        /// The value of [`Config::payload`](crate::Config::payload).
        limit: usize,
    },
    /// The encoded event exceeds [`UserEvent::MAX_SIZE`]. Contains its size in bytes.
    #[error(
        "event of {0} bytes is too large: the limit is {max}; shorten its name, filter or payload",
        max = UserEvent::MAX_SIZE
    )]
    Size(usize),
    /// The node is still joining, and its queue of deferred events is full. The caller can retry
    /// later.
    #[error(
        "the node is still joining and its queue of deferred events is full; try again once it has \
         found its cluster"
    )]
    Joining,
    /// A whole window of local events has reached no other member. The caller can retry once one
    /// answers.
    #[error("a whole window of this node's events has not reached another member")]
    Unconfirmed,
    /// The node has announced its leave, and has no peer left to send the event to.
    #[error("the node has left its cluster")]
    Left,
}
