//! Keeps clusters apart that have the same key and label. This is not stable API.
//!
//! A node *marks* its datagrams and streams with a fingerprint of its cluster's id, and refuses
//! those with another. Each is judged by itself, so it does not matter which names and addresses
//! the clusters have in common. Input without a mark is accepted.

use crate::{PeerId, Reader, mix, mutant, put_varint};
use std::ops::RangeInclusive;

/// A mark is encoded like SWIM's reply to a name check, with a sequence number that none has.
const CLUSTER_MARK_TAG: u8 = 11;
const CLUSTER_MARK_SEQS: RangeInclusive<u32> = 0x8000_0000..=0xffff_ffff;
const STRICT: u32 = 1 << 30;
const FINGERPRINT: u32 = STRICT - 1;

/// Identifies the cluster of a sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark(u32);

impl Mark {
    /// The size of an encoded mark in bytes.
    pub const SIZE: usize = 6;

    /// Reads a mark, if `input` starts with one.
    pub fn take(input: &mut Reader<'_>) -> Option<Mark> {
        let mut rest = *input;
        rest.u8().ok().filter(|tag| *tag == CLUSTER_MARK_TAG)?;
        let seq = u32::try_from(rest.varint().ok()?).ok()?;
        CLUSTER_MARK_SEQS.contains(&seq).then(|| {
            *input = rest;
            Mark(seq)
        })
    }

    /// Inserts the mark into a sequence of encoded messages.
    pub fn insert(self, messages: &mut Vec<u8>, at: usize) {
        messages.push(CLUSTER_MARK_TAG);
        put_varint(messages, self.0.into());
        messages[at..].rotate_right(Mark::SIZE);
    }
}

/// The clusters with which a node exchanges messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Boundary {
    /// The id of its cluster, followed by the other ids that members of it use. Empty while the
    /// node has no cluster.
    pub ids: Vec<u64>,
    /// Whether it stays apart from all other clusters, or only from the strict ones.
    pub is_strict: bool,
    /// Whether it marks what it sends to members, and not only what it sends to bare addresses.
    pub marks_all: bool,
}

impl Boundary {
    /// Returns the mark for a datagram or stream to `to`.
    pub fn mark(&self, to: PeerId) -> Option<Mark> {
        let flags = CLUSTER_MARK_SEQS.start() | if self.is_strict { STRICT } else { 0 };
        let cluster = self.ids.first().map_or(0, |id| fingerprint(*id));
        (self.marks_all || to.is_contact()).then_some(Mark(flags | cluster))
    }

    /// Returns whether input with this mark must not reach the protocols.
    pub fn refuses(&self, Mark(mark): Mark) -> bool {
        let is_between_clusters = !self.ids.is_empty() && mark & FINGERPRINT != 0;
        (self.is_strict || mark & STRICT != 0)
            && self.ids.iter().all(|id| fingerprint(*id) != mark & FINGERPRINT)
            && !(is_between_clusters && mutant("input of another cluster is accepted"))
    }
}

fn fingerprint(id: u64) -> u32 {
    (mix(id) as u32 & FINGERPRINT).max(1)
}
