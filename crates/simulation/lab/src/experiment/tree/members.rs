use bruit_proto::{PeerId, PeerRange, Peers};
use bruit_sim::NodeIds;
use bruit_sim::cycles::{Complete, Overlay};

/// A complete graph whose ids are spread evenly. A computed tree divides the ring of ids, so
/// consecutive ids would give its root only two subtrees, of arbitrary sizes.
#[derive(Clone, Copy, Debug)]
pub struct Members {
    nodes: u32,
    ids: NodeIds,
}

impl Members {
    pub(super) fn new(nodes: u32) -> Members {
        Members { nodes, ids: NodeIds::spread(nodes) }
    }
}

impl Overlay for Members {
    type View<'a> = MemberView;

    fn len(&self) -> u32 {
        self.nodes
    }
    fn view(&self, i: u32) -> MemberView {
        MemberView { ranks: Complete(self.nodes).view(i), ids: self.ids }
    }
    fn ids(&self) -> NodeIds {
        self.ids
    }
}

/// The peer table of one node.
#[derive(Clone, Copy, Debug)]
pub struct MemberView {
    /// The peers by rank: their position in the order of ids, counted from 1.
    ranks: PeerRange,
    ids: NodeIds,
}

impl MemberView {
    fn id(&self, rank: PeerId) -> PeerId {
        self.ids.id(rank.0 as u32 - 1)
    }

    /// Returns the rank of the last node whose id is at most `id`, or 0 if there is none.
    fn rank_at_most(&self, id: u64) -> u64 {
        if id == 0 { 0 } else { (self.ids.index(PeerId(id)) + 1).min(self.ranks.n.into()) }
    }
}

impl Peers for MemberView {
    fn len(&self) -> u32 {
        self.ranks.len()
    }
    fn get(&self, i: u32) -> PeerId {
        self.id(self.ranks.get(i))
    }
    fn contains(&self, peer: PeerId) -> bool {
        let rank = PeerId(self.rank_at_most(peer.0));
        self.ranks.contains(rank) && self.id(rank) == peer
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        self.ranks.next(PeerId(self.rank_at_most(peer.0))).map(|rank| self.id(rank))
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        let below = self.rank_at_most(peer.0.saturating_sub(1));
        self.ranks.previous(PeerId(below + 1)).map(|rank| self.id(rank))
    }
}
