//! The queues of [replication](super::replicate), and what an update causes besides its storage.

use super::early_sync::EarlySync;
use super::{Cx, Kv};
use crate::item::Item;
use crate::message::{PIECE_OVERHEAD, UPDATE_OVERHEAD};
use crate::outbox::Outbox;
use crate::push::PushStreams;
use crate::reassembly::Reassembly;
use crate::receipts::{Arrivals, Unconfirmed};
use crate::tree::Root;
use bruit_antientropy::PIECE_SIZE;
use bruit_data_structures::{Segment, Set, SpanningTree};
use bruit_proto::{PeerId, Sorted, Time, Wire};

/// The updates that have yet to be passed on to other replicas.
#[derive(Debug, Default)]
pub(super) struct Dissemination {
    pub(super) outbox: Outbox,
    pub(super) streams: PushStreams,
    pub(super) reassembly: Reassembly,
    pub(super) early_sync: EarlySync,
    pub(super) unconfirmed: Unconfirmed,
    pub(super) arrivals: Arrivals,
    pub(super) next_notice: Time,
}

impl Dissemination {
    /// Drops the queued updates. The streams queue only versions, which are skipped once the table
    /// lacks them.
    pub(super) fn drop_updates(&mut self) {
        self.outbox = Outbox::default();
    }

    pub(super) fn next_send(&self) -> Option<Time> {
        self.outbox.next_send().into_iter().chain(self.unconfirmed.next_timeout()).min()
    }
}

impl Kv {
    /// Sends what is due: repetitions of unconfirmed updates, new ones, and those on streams.
    pub(super) fn disseminate(&mut self, cx: Cx<'_, '_>) {
        self.repeat_updates(cx);
        if self.dissemination.outbox.is_due(cx.now) {
            self.send_updates(cx);
        }
        self.advance_push_streams(cx);
    }

    /// Stores an update that is later than the local version of its key.
    pub(super) fn store_update(&mut self, cx: Cx<'_, '_>, item: Item) {
        if self.leave_to_repair(cx, &item) {
            return;
        }
        let version = item.version();
        let has_ttl = item.has_ttl();
        // The table may still refuse the update, for example if it is full.
        if !self.table_mut().insert(item) {
            self.counters.known += 1;
            return;
        }
        self.counters.heard += 1;
        if has_ttl {
            self.audit_if_late(version);
        }
    }

    /// Drops a duplicate or superseded update, unless an [audit](super::expiry) is waiting for it.
    pub(super) fn discard_update(&mut self, cx: Cx<'_, '_>, item: Item) {
        if !self.leave_to_repair(cx, &item) {
            self.table_mut().offer_to_audit(item);
            self.counters.known += 1;
        }
    }

    /// Returns `true` if an update's TTL is out of date, because the update was queued while this
    /// process was suspended. Anti-entropy then fetches it again.
    fn leave_to_repair(&mut self, cx: Cx<'_, '_>, item: &Item) -> bool {
        let is_outdated = item.has_ttl() && self.expiry.is_backlog(item.version(), cx.now, cx.wall);
        if is_outdated {
            self.dissemination.early_sync.request_with_any();
        }
        is_outdated
    }

    /// Handles an entry that anti-entropy has stored. Other replicas may lack a large one too, so a
    /// comparison starts early.
    pub(super) fn on_repaired(&mut self, item: &Item) {
        if !self.fits_in_packet(item) {
            self.dissemination.early_sync.request_with_any();
        }
    }

    /// Returns the segment from this node up to the id `last`, or `None` if this node is a leaf.
    pub(super) fn subtree(&self, root: Root, last: PeerId) -> Option<Segment> {
        let ring = SpanningTree {
            peers: &Sorted(self.replicas()),
            me: self.me,
            root: root.id(),
            fan_out: self.config.fan_out,
        };
        root.segment(self.me, last)
            .filter(|segment| ring.descendants(*segment, self.me).next().is_some())
    }

    /// Returns the size of the largest update that can be sent without splitting it.
    pub(super) fn max_update_size(&self) -> usize {
        self.config.repair.packet.min(PIECE_SIZE / 4) - PIECE_OVERHEAD
    }

    pub(super) fn fits_in_packet(&self, item: &Item) -> bool {
        item.size() + UPDATE_OVERHEAD <= self.max_update_size()
    }
}
