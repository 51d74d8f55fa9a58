//! Locates the differences between two tables by checksums, so that an
//! [exchange](crate::exchange) need not list every digest.
//!
//! Without heartbeats, packets carry the checksum of the sender's table (`on_checksum`). After a
//! mismatch, the two nodes take turns to split the id ranges that differ (`reconcile_range`,
//! `on_range_checksums`), until a range is small enough for a SYN.

use crate::datagrams::Destination;
use crate::exchange::{MAX_ID, MIN_ID};
use crate::message::{Message, RangeChecksums};
use crate::pacer::Reaction;
use crate::state::State;
use crate::table::checksum_of;
use crate::wire::SUM_MASK;
use bruit_proto::{Context, Origin, PeerId, Time};

/// The largest range that is compared by digests: 16 nodes, a message of 200 bytes. Larger ranges
/// are split first.
const MAX_LEAF_NODES: usize = 16;

impl State {
    /// Handles the checksum of a peer's table. A mismatch starts an exchange when the
    /// [pacer](crate::pacer) allows it.
    pub(crate) fn on_checksum(&mut self, cx: &mut Context<'_, Self>, from: Origin, sum: u64) {
        self.recheck_difference(cx);
        self.pacer.on_checksum(cx.now, &self.config);
        if sum == self.table.checksum() & SUM_MASK {
            self.confirm_link(from.peer);
            return;
        }
        self.counters.differing += 1;
        let reaction = self.pacer.on_mismatch(cx.now, &self.config, self.tree.is_withholding());
        match (reaction, from.peer) {
            (Reaction::Wait, _) => {}
            (Reaction::LeaveToPeer, Some(peer)) if !self.is_busy_fetching(cx.now) => {
                self.request_digests(cx, peer, self.table_checksum_message(cx.now));
            }
            _ => self.reconcile_range(cx, from, MIN_ID, MAX_ID),
        }
    }

    /// Narrows down each of a peer's ranges whose checksum differs from the local one.
    pub(crate) fn on_range_checksums(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        sums: &RangeChecksums,
    ) {
        let mut low = sums.first;
        for (last, sum) in &sums.parts {
            if self.range_checksum(cx.now, low, *last) != *sum {
                self.reconcile_range(cx, from, low, *last);
            }
            low = PeerId(last.0 + 1);
        }
    }

    /// Narrows down a range that differs: replies with its digests if it has few nodes, or else
    /// with checksums of its subranges.
    pub(crate) fn reconcile_range(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        low: PeerId,
        high: PeerId,
    ) {
        // A range of one node is a check of its copy.
        if low != high && self.is_busy_fetching(cx.now) {
            return;
        }
        let nodes: Vec<PeerId> = self.table.digests(low, high).map(|digest| digest.node).collect();
        if nodes.len() <= MAX_LEAF_NODES {
            self.send_syn(cx, Destination::Reply(from), &self.syn(low, high), &[]);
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
            let sum = self.range_checksum(cx.now, start, end);
            start = PeerId(end.0 + 1);
            (end, sum)
        };
        let parts = ends.into_iter().map(part).collect();
        cx.reply(from.path, Message::RangeChecksums(RangeChecksums { first: low, parts }));
    }

    /// Starts an exchange: with all digests if the state of most nodes is missing, and otherwise
    /// with the checksum of the table.
    pub(crate) fn start_exchange(&mut self, cx: &mut Context<'_, Self>, with: PeerId) {
        if self.table.known(MIN_ID, MAX_ID).count()
            <= (self.table.len() - self.table.retired()).div_ceil(2)
        {
            self.send_syn(cx, Destination::Peer(with), &self.syn(MIN_ID, MAX_ID), &[]);
        } else {
            cx.send(with, self.table_checksum_message(cx.now));
        }
    }

    /// Returns a message that makes its receiver start an exchange immediately if its table
    /// differs.
    pub(crate) fn table_checksum_message(&self, now: Time) -> Message {
        Message::RangeChecksums(RangeChecksums {
            first: MIN_ID,
            parts: vec![(MAX_ID, self.range_checksum(now, MIN_ID, MAX_ID))],
        })
    }

    /// Returns the checksum of an id range. With heartbeats it covers only dormant nodes, because
    /// the others change constantly.
    pub(crate) fn range_checksum(&self, now: Time, from: PeerId, to: PeerId) -> u32 {
        let beats = self.config.beats();
        let is_dormant = self.dormant_filter(now);
        if !beats && (from, to) == (MIN_ID, MAX_ID) {
            return (self.table.checksum() >> 32) as u32;
        }
        let compared = self.table.known(from, to).filter(|x| !beats || is_dormant(x.1));
        (checksum_of(compared.map(|(node, entry)| entry.endpoint.digest(node))) >> 32) as u32
    }
}
