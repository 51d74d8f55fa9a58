use crate::NodeIds;
use bruit_proto::{NoPeers, PeerId, PeerRange, Peers};

/// A callback that receives the sender, the receiver and the message for every delivered message.
pub(crate) type Tap<M> = Box<dyn FnMut(u32, u32, &M)>;

/// A topology that defines the peers of each node.
pub trait Overlay {
    /// The peers of one node.
    type View<'a>: Peers
    where
        Self: 'a;

    /// Returns the number of nodes.
    fn len(&self) -> u32;

    /// Returns the peers of node `i`.
    fn view(&self, i: u32) -> Self::View<'_>;

    /// Returns the mapping between node indices and ids. By default, node `i` has the id `i + 1`.
    fn ids(&self) -> NodeIds {
        NodeIds::CONSECUTIVE
    }

    /// Returns `true` if there are no nodes.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// A complete graph: every node is a peer of every other.
#[derive(Clone, Copy, Debug)]
pub struct Complete(pub u32);

impl Overlay for Complete {
    type View<'a> = PeerRange;

    fn len(&self) -> u32 {
        self.0
    }
    fn view(&self, i: u32) -> PeerRange {
        PeerRange { n: self.0, me: PeerId(u64::from(i) + 1) }
    }
}

/// An overlay in which no node has peers, for protocols that maintain their own membership.
#[derive(Clone, Copy, Debug)]
pub struct Isolated(pub u32);

impl Overlay for Isolated {
    type View<'a> = NoPeers;

    fn len(&self) -> u32 {
        self.0
    }
    fn view(&self, _: u32) -> NoPeers {
        NoPeers
    }
}
