//! Pushes changes to peers ahead of the exchange, and piggybacks them on other packets.

use crate::delta::{Delta, fit};
use crate::{Cx, Message, Outbox, Table, To};
use bruit_data_structures::{Offered, RetransmitQueue, targets, transmit_limit};
use bruit_proto::{PeerId, Peers, Rng, Room, Wire};

/// The bytes reserved for the checksum when changes are piggybacked.
const SUM_ROOM: usize = 8;

/// A change to disseminate: `node` has values above a version.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Update {
    pub(crate) node: PeerId,
    pub(crate) above: u64,
    /// The peer that sent it.
    pub(crate) from: Option<PeerId>,
}

impl Outbox {
    /// Pushes an update to a few peers, and queues it for piggybacking. If the successor on the
    /// ring of ids is among them, returns it and the version above which it was sent the values.
    pub(crate) fn push(&mut self, cx: Cx, table: &Table, update: Update) -> Option<(PeerId, u64)> {
        if !table.config().spread {
            return None;
        }
        table.with_peers(cx.peers, |peers| {
            let mut out = Vec::new();
            let above = self.relay.on_change(update, table.me(), peers, cx.rng, &mut out);
            self.push_to(cx, table, &out, Update { above, ..update });
            Some((peers.next(table.me()).filter(|next| out.contains(next))?, above))
        })
    }

    pub(crate) fn push_to(&mut self, cx: Cx, table: &Table, peers: &[PeerId], update: Update) {
        let Some(delta) = table.delta(update.node, update.above, cx.now) else { return };
        let (deltas, _) = fit(vec![delta], 0, table.config().packet - 1, table.config(), cx.rng);
        for delta in deltas {
            for peer in peers {
                self.send(cx, To::Peer(*peer), Message::Push(delta.clone()));
            }
        }
    }

    /// Adds queued changes to a packet, and leaves room for a checksum.
    pub(crate) fn fill(&mut self, cx: Cx, table: &Table, to: PeerId, room: &mut Room<'_, Message>) {
        let config = table.config();
        let peers = table.with_peers(cx.peers, |peers| peers.cluster_size());
        self.relay.fill(to, peers, &mut |node, above| {
            let Some(delta) = table.delta(node, above, cx.now) else { return true };
            let left = room.left().saturating_sub(SUM_ROOM + 1).min(config.packet - 1);
            let (deltas, _) = fit(vec![delta], 0, left, config, cx.rng);
            let fits = deltas.into_iter().next().is_some_and(|delta: Delta| {
                let message = Message::Push(delta);
                message.size() + SUM_ROOM <= room.left() && room.offer(message).is_ok()
            });
            self.piggybacked += u64::from(fits);
            fits
        });
    }

    /// Drops the queued change of a node that has started a new generation or was removed.
    pub(crate) fn forget(&mut self, node: PeerId) {
        self.relay.backlog.remove(&node);
    }

    /// Records that a duplicate of the change to `node` arrived, so that one fewer transmission is
    /// needed.
    pub(crate) fn on_duplicate(&mut self, cx: Cx, table: &Table, node: PeerId) {
        let peers = table.with_peers(cx.peers, |peers| peers.cluster_size());
        self.relay.backlog.count(&node, 1, transmit_limit(RETRANSMIT_MULT, peers));
    }

    /// Returns whether no change is queued.
    pub(crate) fn is_quiet(&self) -> bool {
        self.relay.backlog.is_empty()
    }
}

/// Disseminates changes ahead of the exchange. It pushes a change to both ring neighbours and a few
/// random peers ([`targets`]), then piggybacks it, least transmitted first, until the copies sent
/// and received reach a limit that grows with log n.
///
/// The queue has one entry per node. A later change replaces the queued one and keeps its base
/// version.
#[derive(Clone, Debug)]
pub(super) struct Relay {
    backlog: RetransmitQueue<PeerId, Piggyback>,
}

#[derive(Clone, Debug)]
struct Piggyback {
    node: PeerId,
    /// The base version: the values above it are sent.
    above: u64,
    recipients: Vec<PeerId>,
}

/// The number of random targets in addition to the two ring neighbours. `bruit-events` uses the
/// same parameters.
const RANDOM_TARGETS: u32 = 2;
/// The number of copies sent or received before a change is retired, as a multiple of
/// ceil(log10(n + 1)).
const RETRANSMIT_MULT: u32 = 2;
/// The maximum number of nodes with queued changes: 512, eight packets of values of a hundred
/// bytes.
const CAPACITY: usize = 512;

impl Default for Relay {
    fn default() -> Self {
        Relay { backlog: RetransmitQueue::new(CAPACITY) }
    }
}

impl Relay {
    /// Adds the peers to push an update to immediately to `out`. Returns the version above which to
    /// send, which is lower than the given one if an earlier change is still queued.
    fn on_change(
        &mut self,
        Update { node, above, from }: Update,
        me: PeerId,
        peers: &dyn Peers,
        rng: &mut Rng,
        out: &mut Vec<PeerId>,
    ) -> u64 {
        let above = self.backlog.get(&node).map_or(above, |piece| piece.above.min(above));
        targets(peers, rng, me, RANDOM_TARGETS, from, out);
        out.retain(|peer| *peer != node);
        let recipients: Vec<PeerId> = out.iter().copied().chain(from).chain([node]).collect();
        let copies = recipients.len() as u32 - 1;
        if (0..peers.len()).all(|i| recipients.contains(&peers.get(i))) && !peers.is_empty() {
            // No packet would ever carry the entry, and its base would stay for all later changes.
            self.backlog.remove(&node);
            return above;
        }
        self.backlog.put(node, Piggyback { node, above, recipients });
        self.backlog.count(&node, copies, transmit_limit(RETRANSMIT_MULT, peers.cluster_size()));
        above
    }

    /// Fills a packet to `to`: calls `offer` with each queued node and its base version, until
    /// `offer` returns `false`.
    fn fill(&mut self, to: PeerId, peers: u32, offer: &mut dyn FnMut(PeerId, u64) -> bool) {
        self.backlog.offer(transmit_limit(RETRANSMIT_MULT, peers), |piece| {
            if piece.recipients.contains(&to) {
                Offered::Skipped
            } else if offer(piece.node, piece.above) {
                Offered::Taken
            } else {
                Offered::Full
            }
        });
    }

    /// Returns the number of changes dropped so far because the queue was full.
    pub(super) fn dropped(&self) -> u64 {
        self.backlog.dropped()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Sorted;

    #[test]
    fn later_change_keeps_the_queued_base_version() {
        let ids: Vec<PeerId> = (1..=200).map(PeerId).collect();
        let (mut relay, mut rng) = (Relay::default(), Rng::seeded(1));
        let mut queue = |above| {
            let update = Update { node: PeerId(9), above, from: None };
            relay.on_change(update, PeerId(9), &Sorted(&ids), &mut rng, &mut Vec::new())
        };
        assert_eq!(queue(4), 4);
        assert_eq!(queue(7), 4);
        let mut recipients = Vec::new();
        relay.fill(PeerId(150), 199, &mut |node, above| {
            recipients.push((node.0, above));
            true
        });
        assert_eq!(recipients, [(9, 4)]);
    }
}
