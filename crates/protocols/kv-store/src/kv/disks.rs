//! Finds the replicas that have a disk.
//!
//! A node with a disk counts only disks, for [acknowledgements](super::acks) and for its
//! [handover](super::handover). Each acknowledgement says whether its sender has one. Once a node
//! has met a replica without a disk, it asks the others in large batches, because three servers
//! among a thousand workers would otherwise not be found in time.

use super::{Cx, Kv};
use crate::message::Message;
use crate::replicas::choose;
use bruit_proto::{Duration, PeerId, Time};
use std::collections::BTreeSet;

/// The number of replicas that are asked at once, and the minimum time between two batches. A
/// thousand are asked within half a second, with one small packet each.
const BATCH_SIZE: usize = 256;
const BATCH_INTERVAL: Duration = Duration::from_millis(100);

/// The live replicas whose last acknowledgement came from a disk, and from memory.
#[derive(Debug, Default)]
pub(super) struct Disks {
    with_disk: BTreeSet<PeerId>,
    without_disk: BTreeSet<PeerId>,
    next_batch: Time,
}

impl Disks {
    pub(super) fn on_ack(&mut self, peer: PeerId, is_on_disk: bool) {
        self.forget(peer);
        if is_on_disk { &mut self.with_disk } else { &mut self.without_disk }.insert(peer);
    }

    pub(super) fn forget(&mut self, peer: PeerId) {
        self.with_disk.remove(&peer);
        self.without_disk.remove(&peer);
    }

    pub(super) fn lacks_disk(&self, peer: PeerId) -> bool {
        self.without_disk.contains(&peer)
    }

    fn is_known(&self, peer: PeerId) -> bool {
        self.with_disk.contains(&peer) || self.lacks_disk(peer)
    }
}

impl Kv {
    /// Returns `true` if this node has a disk, and knows of a replica that has none.
    fn must_find_disks(&self) -> bool {
        self.config.disk && !self.disks.without_disk.is_empty()
    }

    /// Returns those of the `peers` that this node should ask before the others.
    pub(super) fn preferred_disks(&self, peers: &[PeerId]) -> Vec<PeerId> {
        if !self.must_find_disks() {
            return Vec::new();
        }
        peers.iter().copied().filter(|peer| self.disks.with_disk.contains(peer)).collect()
    }

    /// Sends a barrier to a batch of the replicas that have not answered one yet.
    pub(super) fn search_disks(&mut self, cx: Cx<'_, '_>) {
        if !self.must_find_disks() || cx.now < self.disks.next_batch {
            return;
        }
        self.disks.next_batch = cx.now + BATCH_INTERVAL;
        let id = self.acks.take_ids(1);
        for peer in choose(cx.rng, self.replicas(), BATCH_SIZE, |peer| self.disks.is_known(peer)) {
            self.send_to_replica(cx, peer, Message::Barrier { id });
        }
    }
}
