use bruit_proto::{PeerId, PeerRange, PeerRangeExcept, Peers, Rng, Sorted};
use bruit_sim::cycles::Overlay;

/// An overlay of `n` nodes in which each node's peers are all nodes that are not down. One node may
/// have a partial view.
#[derive(Clone, Debug)]
pub struct Group {
    n: u32,
    down: Vec<PeerId>,
    /// The node with a partial view, and its peers in ascending order.
    partial: Option<(u32, Vec<PeerId>)>,
}

impl Group {
    /// Creates a group of `n` nodes with full membership.
    pub fn new(n: u32) -> Group {
        Group { n, down: Vec::new(), partial: None }
    }

    /// Restricts the view of node `i` to `known`, which must be sorted.
    pub fn with_partial_view(mut self, i: u32, known: Vec<PeerId>) -> Group {
        self.partial = Some((i, known));
        self
    }

    /// Returns a sorted random subset of the `n` nodes other than `i`. Each is included with
    /// probability `ppm` parts per million.
    pub fn random_subset(n: u32, i: u32, ppm: u32, rng: &mut Rng) -> Vec<PeerId> {
        let mut subset = Vec::new();
        for other in 0..n {
            if other != i && rng.chance(ppm) {
                subset.push(PeerId(u64::from(other) + 1));
            }
        }
        subset
    }

    pub(crate) fn remove(&mut self, peer: PeerId) {
        if let Err(at) = self.down.binary_search(&peer) {
            self.down.insert(at, peer);
        }
        if let Some((_, known)) = &mut self.partial {
            known.retain(|known| *known != peer);
        }
    }
}

/// The peer table of one node in a [`Group`].
#[derive(Clone, Copy, Debug)]
pub enum View<'a> {
    /// All nodes that are not down.
    All(PeerRangeExcept<'a>),
    /// A partial view.
    Some(Sorted<'a>),
}

impl View<'_> {
    fn table(&self) -> &dyn Peers {
        match self {
            View::All(table) => table,
            View::Some(table) => table,
        }
    }
}

impl Peers for View<'_> {
    fn len(&self) -> u32 {
        self.table().len()
    }
    fn get(&self, i: u32) -> PeerId {
        self.table().get(i)
    }
    fn contains(&self, peer: PeerId) -> bool {
        self.table().contains(peer)
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        self.table().next(peer)
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        self.table().previous(peer)
    }
}

impl Overlay for Group {
    type View<'a> = View<'a>;

    fn len(&self) -> u32 {
        self.n
    }
    fn view(&self, i: u32) -> View<'_> {
        match &self.partial {
            Some((partial, known)) if *partial == i => View::Some(Sorted(known)),
            _ => View::All(PeerRangeExcept {
                all: PeerRange { n: self.n, me: PeerId(u64::from(i) + 1) },
                gone: &self.down,
            }),
        }
    }
}
