//! Locates the differences between two tables by checksums, so that an
//! [exchange](crate::exchange) need not list every digest.
//!
//! After a mismatch, the two nodes take turns to split the id ranges that differ, until a range is
//! small enough for a SYN.

use crate::table::{Table, checksum_of};
use crate::{Cx, MAX_ID, MIN_ID, Message, Outbox, RangeChecksums, To};
use bruit_proto::{Origin, PeerId, Time};

/// The largest range that is compared by digests: 16 nodes, a message of 200 bytes. Larger ranges
/// are split first.
const MAX_LEAF_NODES: usize = 16;

/// Answers checksums of ranges from a table.
pub(crate) struct Ranges<'a> {
    pub(crate) table: &'a Table,
    pub(crate) outbox: &'a mut Outbox,
    /// Whether checksums cover only dormant nodes, because heartbeats change the others constantly.
    pub(crate) are_dormant_only: bool,
    /// Whether missing state is already on its way, so that comparisons are put off.
    pub(crate) is_busy: bool,
}

impl Ranges<'_> {
    /// Narrows down each of a peer's ranges whose checksum differs from the local one.
    /// Returns whether all of them do.
    pub(crate) fn on_checksums(&mut self, cx: Cx, from: Origin, sums: &RangeChecksums) -> bool {
        let mut low = sums.first;
        let mut all_differ = true;
        for (last, sum) in &sums.parts {
            if self.checksum(cx.now, low, *last) == *sum {
                all_differ = false;
            } else {
                self.narrow(cx, from, low, *last);
            }
            low = PeerId(last.0 + 1);
        }
        all_differ
    }

    /// Narrows down a range that differs: replies with its digests if it has few nodes, or else
    /// with checksums of its subranges.
    pub(crate) fn narrow(&mut self, cx: Cx, from: Origin, low: PeerId, high: PeerId) {
        // A range of one node is a check of its copy.
        if low != high && self.is_busy {
            return;
        }
        let table = self.table;
        let nodes: Vec<PeerId> = table.digests(low, high).map(|digest| digest.node).collect();
        if nodes.len() <= MAX_LEAF_NODES {
            self.outbox.send_syn(cx, table, To::Sender(from), &table.syn(low, high), &[]);
            return;
        }
        let mut ends: Vec<PeerId> = nodes
            .chunks(nodes.len().div_ceil(RangeChecksums::PARTS))
            .map(|part| part[part.len() - 1])
            .collect();
        ends.pop();
        ends.push(high);
        let mut start = low;
        let part = |end: PeerId| {
            let sum = self.checksum(cx.now, start, end);
            start = PeerId(end.0 + 1);
            (end, sum)
        };
        let parts = ends.into_iter().map(part).collect();
        cx.reply(from.path, Message::RangeChecksums(RangeChecksums { first: low, parts }));
    }

    fn checksum(&self, now: Time, from: PeerId, to: PeerId) -> u32 {
        if !self.are_dormant_only {
            return self.table.range_checksum(from, to);
        }
        let is_dormant = self.table.dormant_filter(now);
        let dormant = self.table.known(from, to).filter(|(_, entry)| is_dormant(entry));
        (checksum_of(dormant.map(|(node, entry)| entry.endpoint.digest(node))) >> 32) as u32
    }
}

/// Returns a message that makes its receiver start an exchange immediately if its table differs.
pub(crate) fn table_checksum_message(table: &Table) -> Message {
    let parts = vec![(MAX_ID, table.range_checksum(MIN_ID, MAX_ID))];
    Message::RangeChecksums(RangeChecksums { first: MIN_ID, parts })
}
