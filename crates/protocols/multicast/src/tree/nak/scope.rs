//! The recipients of NAKs and repairs: the whole group as in SRM, or nearby nodes as in TMTP.

use super::{MAX_HOPS, Nak};
use crate::config::Scope;
use crate::tree::{Arrival, Config, Cx, Key, Message, Node, Transmission};
use bruit_data_structures::Set;
use bruit_proto::{Origin, PeerId};

impl Scope {
    /// Returns the number of hops that a NAK travels along the tree.
    fn tree_hops(self) -> u8 {
        match self {
            Scope::Group => 0,
            Scope::Hops(hops) => hops.min(MAX_HOPS),
        }
    }

    /// Returns the number of times that a NAK or repair is relayed after its first hop.
    pub(super) fn relays(self) -> u8 {
        self.tree_hops().saturating_sub(1)
    }

    /// Returns the nodes to which `node` sends its own NAKs and repairs for a stream.
    pub(super) fn recipients<S: Set>(
        self,
        node: &Node<S>,
        cx: Cx<'_, '_, S>,
        key: Key,
    ) -> Vec<PeerId> {
        if self != Scope::Group {
            return node.neighbours(cx, key.origin, None);
        }
        let all = std::iter::successors(cx.peers.next(node.me), |peer| cx.peers.next(*peer));
        all.take(cx.peers.len().min(Config::GROUP) as usize).collect()
    }

    /// Passes a NAK on to the other neighbours, if it has hops left.
    pub(super) fn relay_nak<S: Set>(
        self,
        node: &mut Node<S>,
        cx: Cx<'_, '_, S>,
        from: Origin,
        Nak { key, seq, hop, hops_left }: Nak,
    ) {
        if hop < MAX_HOPS
            && let Some(hops_left) = hops_left.min(self.tree_hops()).checked_sub(1)
        {
            for to in node.neighbours(cx, key.origin, from.peer) {
                node.send_control(cx, to, Message::Nak { key, seq, hop: hop + 1, hops_left });
            }
        }
    }

    /// Passes a repair on: to the other neighbours if it has hops left, and otherwise down the tree
    /// if it is new. A repair that was sent to the whole group has already reached every node.
    pub(super) fn relay_repair<S: Set>(
        self,
        node: &mut Node<S>,
        cx: Cx<'_, '_, S>,
        Arrival { key, seq, sender, is_new, .. }: Arrival,
        hops_left: u8,
    ) {
        if let Some(hops_left) = hops_left.min(self.relays()).checked_sub(1) {
            for to in node.neighbours(cx, key.origin, sender) {
                node.enqueue(Transmission::repair(to, key, seq, hops_left));
            }
            node.burst(cx);
        } else if is_new && self != Scope::Group {
            node.forward(cx, key, seq, sender);
        }
    }
}
