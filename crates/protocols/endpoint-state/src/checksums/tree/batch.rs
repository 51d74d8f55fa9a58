//! Forwards updates over the links of the tree in batches, and checks each link afterwards.

use super::Tree;
use crate::ranges::table_checksum_message;
use crate::wire::delta_size;
use crate::{Cx, Delta, Message, Missing, Outbox, Table, To, Update};
use bruit_proto::{Duration, PeerId, Time};
use std::collections::BTreeMap;

/// The minimum interval between flushes. A lone update is forwarded immediately, and those of a
/// burst share packets.
const FLUSH_INTERVAL: Duration = Duration::from_millis(15);
/// The maximum number of packets per link and flush: a third of what Linux's default socket buffer
/// holds.
const MAX_PACKETS_PER_FLUSH: usize = 32;
/// The time without batches after which a node compares checksums over the links that it has sent
/// on, to detect lost packets.
const CHECK_DELAY: Duration = Duration::from_millis(50);
/// The maximum size of a batch without its deltas: tag, flags, base, two counts.
const BATCH_HEADER_SIZE: usize = 1 + 1 + 7 + 1 + 2;
/// The largest delta that a batch carries. Above this size, an offer and a request cost little
/// compared with a second copy.
const MAX_UNREQUESTED_SIZE: usize = 400;
/// The number of deltas above which an exchange with a neighbour in the tree continues in batches.
/// Fewer usually fit into a packet.
const MAX_DIRECT_DELTAS: usize = 16;
/// How often a neighbour is sent the same missing state in batches. Each batch causes another
/// check, which would never end on a path that drops full packets.
const MAX_REPAIR_ATTEMPTS: u32 = 4;

/// The sending side of a link.
#[derive(Debug, Default)]
pub(super) struct Link {
    /// The nodes whose state must be sent, each with the version to send above. At most one entry
    /// per known node.
    queue: BTreeMap<PeerId, u64>,
    /// Whether anything was sent since the last check.
    is_unchecked: bool,
    /// The number of deltas that the neighbour last lacked, and the sum of the versions that it
    /// had.
    lacked: (usize, u64),
    /// The number of consecutive exchanges with that result.
    repair_attempts: u32,
}

impl Link {
    pub(super) fn unchecked() -> Link {
        Link { is_unchecked: true, ..Link::default() }
    }

    /// Records what the neighbour lacks, and returns whether batches may still supply it.
    fn admit_repair(&mut self, to_send: &[Missing]) -> bool {
        let lacked = (to_send.len(), to_send.iter().map(|it| it.above).fold(0, u64::wrapping_add));
        self.repair_attempts =
            if lacked == self.lacked { self.repair_attempts.saturating_add(1) } else { 1 };
        self.lacked = lacked;
        self.repair_attempts <= MAX_REPAIR_ATTEMPTS
    }

    fn enqueue(&mut self, node: PeerId, above: u64) {
        self.queue.entry(node).and_modify(|queued| *queued = above.min(*queued)).or_insert(above);
    }

    /// Takes as many deltas from the queue as fit into a packet. A large delta is only
    /// offered, and the neighbour fetches it unless it has another source.
    fn next_batch(&mut self, now: Time, table: &Table) -> Vec<Delta> {
        let mut batch = Vec::new();
        let mut room = table.config().packet - BATCH_HEADER_SIZE;
        while let Some((node, above)) = self.queue.pop_first() {
            let Some(mut delta) = table.delta(node, above, now) else { continue };
            if delta_size(&delta, 0) > MAX_UNREQUESTED_SIZE {
                delta = delta.into_offer();
            }
            if let Some(left) = room.checked_sub(delta_size(&delta, 0)) {
                room = left;
                batch.push(delta);
            } else {
                self.queue.insert(node, above);
                break;
            }
        }
        batch
    }
}

impl Tree {
    /// Queues an update for all neighbours in the tree, except the one that it came from.
    pub(crate) fn forward(&mut self, now: Time, update: Update) -> bool {
        let Update { node, above, from } = update;
        let mut is_queued = false;
        for (peer, link) in &mut self.links {
            if Some(*peer) == from {
                link.queue.remove(&node);
            } else if *peer != node {
                link.enqueue(node, above);
                is_queued = true;
            }
        }
        is_queued && self.flush_soon(now)
    }

    /// Moves the deltas of an exchange to the queue of the link to `peer`, if there is such a link
    /// and they are many.
    pub(crate) fn batch(&mut self, now: Time, peer: PeerId, to_send: &mut Vec<Missing>) -> bool {
        if to_send.len() > MAX_DIRECT_DELTAS
            && let Some(link) = self.links.get_mut(&peer)
            && link.admit_repair(to_send)
        {
            for Missing { node, above } in to_send.drain(..) {
                link.enqueue(node, above);
            }
            return self.flush_soon(now);
        }
        false
    }

    fn flush_soon(&mut self, now: Time) -> bool {
        let is_new = self.flush_at.is_none();
        self.flush_at.get_or_insert(self.next_flush.max(now));
        is_new
    }

    pub(super) fn flush_links(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox) {
        for (peer, link) in &mut self.links {
            for _ in 0..MAX_PACKETS_PER_FLUSH {
                let deltas = link.next_batch(cx.now, table);
                if deltas.is_empty() {
                    break;
                }
                link.is_unchecked = true;
                outbox.send(cx, To::Peer(*peer), Message::Batch { deltas });
            }
        }
        self.next_flush = cx.now + FLUSH_INTERVAL;
        self.flush_at =
            self.links.values().any(|link| !link.queue.is_empty()).then_some(self.next_flush);
        self.postpone_check(cx.now);
    }

    /// Schedules the check for no earlier than [`CHECK_DELAY`] after `activity`.
    pub(super) fn postpone_check(&mut self, activity: Time) {
        self.check_at = self.check_at.max(Some(activity + CHECK_DELAY));
    }

    /// Cancels the check of the link to a peer that has just shown an equal table.
    pub(crate) fn confirm_link(&mut self, peer: Option<PeerId>) {
        if let Some(link) = peer.and_then(|peer| self.links.get_mut(&peer)) {
            link.is_unchecked = false;
        }
    }

    pub(super) fn check_links(&mut self, cx: Cx, table: &Table) {
        let check = table_checksum_message(table);
        for (peer, link) in &mut self.links {
            if std::mem::take(&mut link.is_unchecked) {
                cx.send(*peer, check.clone());
            }
        }
    }
}
