use bruit_data_structures::Lamport;
use bruit_proto::{
    Malformed, PeerId, Reader, Record, Wall, mix, put_bytes, put_varint, varint_size,
};
use std::fmt;
use std::sync::Arc;

/// The unique id of an entry. Ids order all entries: by Lamport time, then by origin and serial.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct EntryId {
    /// The Lamport time, which is greater than that of every entry that the origin had received
    /// before.
    pub ltime: u64,
    /// The node that received the operator's request.
    pub origin: PeerId,
    /// The origin's sequence number for the entry. It starts at a random value in each process.
    pub serial: u32,
}

impl EntryId {
    /// The highest possible id, used as the end of an unbounded range.
    pub const LAST: EntryId =
        EntryId { ltime: u64::MAX, origin: PeerId(u64::MAX), serial: u32::MAX };

    /// Returns the 64-bit fingerprint that represents the entry in checksums.
    pub fn fingerprint(&self) -> u64 {
        mix(self.origin.0 ^ mix(self.ltime ^ mix(u64::from(self.serial))))
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.ltime);
        out.extend_from_slice(&self.origin.0.to_be_bytes());
        out.extend_from_slice(&self.serial.to_be_bytes());
    }

    /// Decodes an id without validating it, because a range bound need not be the id of an entry.
    pub(crate) fn decode(input: &mut Reader<'_>) -> Result<EntryId, Malformed> {
        Ok(EntryId { ltime: input.varint()?, origin: PeerId(input.u64()?), serial: input.u32()? })
    }

    pub(crate) fn size(&self) -> usize {
        varint_size(self.ltime) + 12
    }

    /// Returns whether an entry can have this id: the origin is a node and the Lamport time is in
    /// range.
    fn is_valid(&self) -> bool {
        let node = self.origin != PeerId::NONE && !self.origin.is_contact();
        node && (1..=Lamport::MAX).contains(&self.ltime)
    }
}

impl fmt::Debug for EntryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == EntryId::LAST {
            return f.write_str("end");
        }
        write!(f, "{}@{:?}.{:x}", self.ltime, self.origin, self.serial)
    }
}

/// A membership change that an operator requested.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum Operation {
    /// The node joins the cluster.
    Join,
    /// The node leaves gracefully.
    Leave,
    /// A failed node is marked as having left.
    ForceLeave,
    /// A failed node is marked as having left, and is removed from the member list immediately.
    Prune,
}

impl Operation {
    const ALL: [Operation; 4] =
        [Operation::Join, Operation::Leave, Operation::ForceLeave, Operation::Prune];

    fn code(self) -> u8 {
        self as u8 + 1
    }

    fn from_code(code: u8) -> Result<Operation, Malformed> {
        Operation::ALL
            .into_iter()
            .find(|operation| operation.code() == code)
            .ok_or(Malformed("unknown operation"))
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Operation::Join => "join",
            Operation::Leave => "leave",
            Operation::ForceLeave => "force-leave",
            Operation::Prune => "prune",
        })
    }
}

/// A record of one membership change. It is immutable, and shared by all of its copies within a
/// process.
#[derive(Clone, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Entry {
    /// The entry's id, which also determines its position in the history.
    pub id: EntryId,
    /// The requested change.
    #[cfg_attr(feature = "serde", serde(rename = "operation"))]
    pub what: Operation,
    /// The name of the affected node.
    pub node: Arc<str>,
    /// The identity of the requester.
    pub by: Arc<str>,
    /// The time of the request on the origin's wall clock. It is for display only and does not
    /// affect ordering.
    pub at: Wall,
}

impl Entry {
    /// Maximum length of `by`, in bytes of UTF-8. This fits a user and host name, or the subject of
    /// a token.
    pub const MAX_BY: usize = 128;
    /// Maximum length of `node`, in bytes of UTF-8.
    pub const MAX_NODE: usize = Record::MAX_NAME;

    /// Returns the encoded size in bytes.
    pub fn size(&self) -> usize {
        let text = |text: &str| varint_size(text.len() as u64) + text.len();
        self.id.size() + 1 + varint_size(self.at.0) + text(&self.node) + text(&self.by)
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        self.id.encode(out);
        out.push(self.what.code());
        put_varint(out, self.at.0);
        put_bytes(out, self.node.as_bytes());
        put_bytes(out, self.by.as_bytes());
    }

    pub(crate) fn decode(input: &mut Reader<'_>) -> Result<Entry, Malformed> {
        let id = EntryId::decode(input)?;
        if !id.is_valid() {
            return Err(Malformed("history entry with an invalid origin or timestamp"));
        }
        let what = Operation::from_code(input.u8()?)?;
        let at = Wall(input.varint()?);
        let node: Arc<str> = input.text(Entry::MAX_NODE)?.into();
        let by = input.text(Entry::MAX_BY)?.into();
        if node.is_empty() {
            return Err(Malformed("history entry without a node name"));
        }
        Ok(Entry { id, what, node, by, at })
    }
}

impl fmt::Debug for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {} {} by {}", self.id, self.what, self.node, self.by)
    }
}

/// The error returned when an entry cannot be appended. The history is unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The node name is empty or longer than [`Entry::MAX_NODE`]. Contains its length in bytes.
    #[error(
        "invalid node name of {0} bytes: must be 1 to {max} bytes long", max = Entry::MAX_NODE
    )]
    Node(usize),
    /// The requester is longer than [`Entry::MAX_BY`]. Contains its length in bytes.
    #[error("requester name of {0} bytes is too long: the limit is {max}", max = Entry::MAX_BY)]
    By(usize),
    /// The node has just started and has not synced its history yet. The caller can retry later.
    #[error("the node has not synced its membership history with a peer yet; try again")]
    Joining,
    /// Too many entries are waiting to be persisted. The caller can retry later.
    #[error("too many membership changes are waiting to be persisted; try again")]
    Waiting,
    /// The Lamport clock has reached its maximum, which indicates a node with a faulty clock.
    #[error("the cluster's logical clock has reached its maximum; a node has a faulty clock")]
    Clock,
}
