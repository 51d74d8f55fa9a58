//! Verifies that both ring neighbours have received the latest events.

use bruit_proto::{PeerId, Peers};

/// Maximum number of check rounds. At 20% packet loss, a round fails to repair a node that the
/// relay missed about one time in four: each of its two neighbours needs three packets (check,
/// digest, event) and succeeds with probability 0.8^3. All four rounds fail one time in 300.
const MAX_ROUNDS: u8 = 4;

/// Tracks which ring neighbours have confirmed the latest events by sending a matching digest.
///
/// Most neighbours confirm without an explicit check, because events are relayed in both directions
/// around the ring and every copy carries its sender's digest. A check is needed only if an event
/// crossed a link in one direction, or missed a node.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NeighbourCheck {
    /// Whether confirmations are still outstanding.
    open: bool,
    /// Whether the successor on the ring has confirmed.
    next: bool,
    /// Whether the predecessor on the ring has confirmed, or does not need to.
    previous: bool,
    /// The number of rounds started.
    round: u8,
}

impl NeighbourCheck {
    /// Starts a check of both neighbours.
    pub(crate) fn both_neighbours() -> NeighbourCheck {
        NeighbourCheck { open: true, ..NeighbourCheck::default() }
    }

    /// Starts a check of the successor only. This suffices after an IP multicast, where the
    /// predecessor has most likely received the event too and checks the local node.
    pub(crate) fn successor_only() -> NeighbourCheck {
        NeighbourCheck { previous: true, ..NeighbourCheck::both_neighbours() }
    }

    /// Returns whether confirmations are still outstanding.
    pub(crate) fn is_open(&self) -> bool {
        self.open
    }

    /// Records a matching digest from `peer`. Returns `true` if this completes the check.
    pub(crate) fn confirm(&mut self, peers: &dyn Peers, me: PeerId, peer: PeerId) -> bool {
        if !self.open {
            return false;
        }
        self.next |= peers.next(me) == Some(peer);
        self.previous |= peers.previous(me) == Some(peer);
        self.open = !(self.next && self.previous);
        !self.open
    }

    /// Starts the next round. Returns the neighbours to check, and whether another round should
    /// follow.
    pub(crate) fn next_round(
        &mut self,
        peers: &dyn Peers,
        me: PeerId,
    ) -> ([Option<PeerId>; 2], bool) {
        self.round += 1;
        let next = if self.next { None } else { peers.next(me) };
        let previous = peers.previous(me).filter(|peer| !self.previous && Some(*peer) != next);
        self.open = self.round < MAX_ROUNDS && (next.is_some() || previous.is_some());
        ([next, previous], self.open)
    }
}
