use bruit_data_structures::{Offered, RetransmitQueue, targets, transmit_limit};
use bruit_proto::{PeerId, Peers, Rng};

/// Disseminates changes ahead of the exchange. It pushes a change to both ring neighbours and a few
/// random peers ([`targets`]), then piggybacks it, least transmitted first, until the copies sent
/// and received reach a limit that grows with log n.
///
/// The queue has one entry per node. A later change replaces the queued one and keeps its base
/// version.
#[derive(Clone, Debug)]
pub(crate) struct Relay {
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
    /// Handles a change: `node` has values above a version. `from` is the peer that sent it.
    ///
    /// Adds the peers to push it to immediately to `out`. Returns the version above which to send,
    /// which is lower than the given one if an earlier change is still queued.
    pub(crate) fn on_change(
        &mut self,
        (node, above): (PeerId, u64),
        from: Option<PeerId>,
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

    /// Drops the queued change of a node that has started a new generation or was removed.
    pub(crate) fn forget(&mut self, node: PeerId) {
        self.backlog.remove(&node);
    }

    /// Records that a duplicate of the change to `node` arrived, so that one fewer transmission is
    /// needed.
    pub(crate) fn on_duplicate(&mut self, node: PeerId, peers: u32) {
        self.backlog.count(&node, 1, transmit_limit(RETRANSMIT_MULT, peers));
    }

    /// Fills a packet to `to`: calls `offer` with each queued node and its base version, until
    /// `offer` returns `false`.
    pub(crate) fn fill(
        &mut self,
        to: PeerId,
        peers: u32,
        offer: &mut dyn FnMut(PeerId, u64) -> bool,
    ) {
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

    /// Returns whether no change is queued.
    pub(crate) fn is_quiet(&self) -> bool {
        self.backlog.is_empty()
    }

    /// Returns the number of changes dropped so far because the queue was full.
    pub(crate) fn dropped(&self) -> u64 {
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
            relay.on_change(
                (PeerId(9), above),
                None,
                PeerId(9),
                &Sorted(&ids),
                &mut rng,
                &mut Vec::new(),
            )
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
