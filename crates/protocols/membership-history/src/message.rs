use crate::checkpoint::Checkpoint;
use crate::entry::{Entry, EntryId};
use std::sync::Arc;

/// A message of the [`History`](crate::History) protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// A 16-bit digest of the sender's history, sent in a datagram to one peer each second. It is
    /// salted with the sender and the receiver, so a collision affects only one pair of nodes.
    Digest {
        /// The digest.
        digest: u16,
    },
    /// An entry that the receiver lacks, sent in a sync session, or a new entry pushed in a
    /// datagram.
    Entry(Arc<Entry>),
    /// The last message of the sender's turn in a sync session. The receiver responds next.
    Turn(Turn),
    /// Refuses a sync session because too many are active.
    Busy,
}

/// One step of a sync session: the ranges that may still differ, and the entries that the sender
/// lacks.
///
/// An empty turn is the sender's last.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Turn {
    /// The sender's checkpoint. The sender discards entries at or below it.
    pub checkpoint: Option<Checkpoint>,
    /// Adjacent ranges in ascending order. Ids above the last range are not compared.
    pub ranges: Vec<Range>,
    /// The entries that the sender lacks.
    pub want: Vec<EntryId>,
}

impl Turn {
    /// Maximum total number of ranges, listed ids and wanted ids in a turn. Further differences are
    /// left to the next session.
    ///
    /// A range takes at most 34 bytes (22 for its end, 1 for its kind, 3 for the count and 8 for
    /// the sum), and an id at most 22. So a turn stays below 4,096 x 34 + 48 = 139,312 bytes, about
    /// half a frame.
    pub const MAX_PIECES: usize = 4_096;

    /// Returns whether the turn is empty, which ends the session.
    pub fn is_last(&self) -> bool {
        self.ranges.is_empty() && self.want.is_empty()
    }
}

/// A range of entry ids that starts after the end of the previous range, with a summary of the
/// sender's entries in it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Range {
    /// The inclusive end of the range.
    pub upto: EntryId,
    /// The sender's entries in the range.
    pub holds: RangeSummary,
}

/// A summary of the entries that a node has in a [`Range`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RangeSummary {
    /// The range needs no comparison, because it is equal or already reconciled.
    Skip,
    /// The checksum of the entries.
    Sum(Checksum),
    /// The ids of all entries.
    List(Vec<EntryId>),
}

/// An order-independent checksum of a set of entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Checksum {
    /// The number of entries.
    pub count: u32,
    /// The wrapping sum of the entries' fingerprints.
    pub sum: u64,
}

impl Checksum {
    pub(crate) fn with(self, id: &EntryId) -> Checksum {
        Checksum { count: self.count + 1, sum: self.sum.wrapping_add(id.fingerprint()) }
    }
}
