use crate::mix;
use crate::rng::Rng;
use std::fmt;
use std::time::Duration;

/// The 8-byte id of a node: a hash of its name, or a dense index in the simulator.
///
/// Ids with the top bit set identify **contacts**: peers known only by address, such as the seeds
/// of a join.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Hash)]
pub struct PeerId(pub u64);

const CONTACT: u64 = 1 << 63;

impl PeerId {
    /// The id that means "no receiver" in an envelope. No name hashes to it.
    pub const NONE: PeerId = PeerId(0);

    /// Returns the id of the node with this name: FNV-1a of its bytes, then [`mix`], with the
    /// contact bit cleared.
    pub fn named(name: &str) -> PeerId {
        let hash = name.bytes().fold(0xCBF2_9CE4_8422_2325_u64, |h, b| {
            (h ^ u64::from(b)).wrapping_mul(0x100_0000_01B3)
        });
        PeerId((mix(hash) & !CONTACT).max(1))
    }

    /// Returns the id of the contact with this number.
    pub const fn contact(number: u64) -> PeerId {
        PeerId(number | CONTACT)
    }

    /// Returns whether this id is a contact, a peer known only by address.
    pub const fn is_contact(self) -> bool {
        self.0 & CONTACT != 0
    }
}

impl fmt::Debug for PeerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_contact() {
            write!(f, "contact {}", self.0 & !CONTACT)
        } else {
            write!(f, "{:x}", self.0)
        }
    }
}

/// Formats the id in hexadecimal.
impl fmt::Display for PeerId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}", self.0)
    }
}

/// Returns the id of the node with this name.
impl From<&str> for PeerId {
    fn from(name: &str) -> PeerId {
        PeerId::named(name)
    }
}

/// Parses the hexadecimal form of an id.
impl std::str::FromStr for PeerId {
    type Err = std::num::ParseIntError;

    fn from_str(text: &str) -> Result<PeerId, Self::Err> {
        u64::from_str_radix(text, 16).map(PeerId)
    }
}

/// A change in a peer's membership, as the membership protocol reports it to the node's other
/// protocols.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Change {
    /// The peer became a member.
    Up,
    /// The peer was declared dead.
    Down,
    /// The peer left gracefully.
    Left,
    /// The peer is alive and its record changed.
    Changed,
    /// The peer is suspected of having failed. It remains a member until it is declared dead.
    Suspected,
}

/// The table of peers that a protocol may contact, excluding the local node: a peer-sampling
/// service (Jelasity et al. 2007).
///
/// It may be the full membership, a partial view, or a range of ids in the simulator. The table
/// chooses the sampling weights, so topology-aware selection belongs here.
pub trait Peers {
    /// Returns the number of peers.
    fn len(&self) -> u32;

    /// Returns the `i`-th peer, in an order that the table defines.
    ///
    /// # Panics
    /// If `i` is not below [`len`](Peers::len).
    fn get(&self, i: u32) -> PeerId;

    /// Returns whether `peer` is in the table.
    fn contains(&self, peer: PeerId) -> bool;

    /// Returns the successor of `peer` on the ring of ids, wrapping around. Returns `None` if the
    /// table is empty.
    fn next(&self, peer: PeerId) -> Option<PeerId>;

    /// Returns the predecessor of `peer` on the ring of ids, wrapping around. Returns `None` if the
    /// table is empty.
    fn previous(&self, peer: PeerId) -> Option<PeerId>;

    /// Returns whether the table is empty.
    fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of other nodes in the cluster, including those outside this table, for
    /// limits that scale as log n. A partial view returns an estimate. The default suits a table of
    /// all members.
    fn cluster_size(&self) -> u32 {
        self.len()
    }

    /// Returns whether `peer` belongs to the cluster, even if it is outside this table. A protocol
    /// may accept and answer messages from such a peer. The default suits a table of all members.
    fn is_member(&self, peer: PeerId) -> bool {
        self.contains(peer)
    }

    /// Returns a recent round-trip time to `peer`, or zero if none is known. A queue can fill faster
    /// than it is measured, so retries must still back off.
    fn round_trip(&self, _peer: PeerId) -> Duration {
        Duration::ZERO
    }

    /// Returns the zone of `peer`, which may be the local node. Traffic within a zone is cheap.
    fn zone(&self, _peer: PeerId) -> Option<&str> {
        None
    }

    /// Draws a random peer. A table with non-uniform weights overrides only this method.
    ///
    /// # Panics
    /// If the table is empty.
    fn draw(&self, rng: &mut Rng) -> PeerId {
        self.get(rng.below(self.len()))
    }

    /// Draws one peer for which `skip` returns `false`. It is the first peer that
    /// [`pick`](Peers::pick) would add.
    fn one(&self, rng: &mut Rng, skip: &dyn Fn(PeerId) -> bool) -> Option<PeerId> {
        if self.is_empty() {
            return None;
        }
        (0..3).map(|_| self.draw(rng)).find(|peer| !skip(*peer))
    }

    /// Adds distinct random peers to `out` until it holds `k`, excluding those for which `skip`
    /// returns `true`.
    ///
    /// Draws at most `3k` times (memberlist's bound), so in small or mostly skipped tables it may
    /// add fewer.
    fn pick(&self, rng: &mut Rng, k: u32, skip: &dyn Fn(PeerId) -> bool, out: &mut Vec<PeerId>) {
        for _ in 0..3 * k {
            if self.is_empty() || out.len() as u32 >= k {
                return;
            }
            let peer = self.draw(rng);
            if !out.contains(&peer) && !skip(peer) {
                out.push(peer);
            }
        }
    }
}

/// The peer table of the ids `1..=n` except the local node, used by the harness and by
/// single-protocol simulations.
#[derive(Clone, Copy, Debug)]
pub struct PeerRange {
    /// The number of nodes, including the local one.
    pub n: u32,
    /// The local node's id, in `1..=n`.
    pub me: PeerId,
}

impl Peers for PeerRange {
    fn len(&self) -> u32 {
        self.n.saturating_sub(1)
    }
    fn get(&self, i: u32) -> PeerId {
        let id = u64::from(i) + 1;
        PeerId(if id < self.me.0 { id } else { id + 1 })
    }
    fn contains(&self, peer: PeerId) -> bool {
        peer != self.me && (1..=u64::from(self.n)).contains(&peer.0)
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        let after = |id: u64| PeerId(if id >= u64::from(self.n) { 1 } else { id + 1 });
        (self.n > 1)
            .then(|| if after(peer.0) == self.me { after(self.me.0) } else { after(peer.0) })
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        let before =
            |id: u64| PeerId(if id <= 1 { u64::from(self.n) } else { (id - 1).min(self.n.into()) });
        (self.n > 1)
            .then(|| if before(peer.0) == self.me { before(self.me.0) } else { before(peer.0) })
    }
}

/// A [`PeerRange`] with some peers removed.
#[derive(Clone, Copy, Debug)]
pub struct PeerRangeExcept<'a> {
    /// The full range, including the removed peers.
    pub all: PeerRange,
    /// The removed peers, sorted, with ids in `1..=n`.
    pub gone: &'a [PeerId],
}

impl PeerRangeExcept<'_> {
    fn removed_peers(&self) -> impl Iterator<Item = PeerId> {
        self.gone.iter().copied().filter(|gone| *gone != self.all.me)
    }
    /// Returns the first peer that is not removed, starting at `from` and advancing by `step`.
    fn first_present(
        &self,
        from: Option<PeerId>,
        step: impl Fn(PeerId) -> Option<PeerId>,
    ) -> Option<PeerId> {
        let is_gone = |peer: &PeerId| self.gone.binary_search(peer).is_ok();
        std::iter::successors(from, |peer| step(*peer))
            .take(self.gone.len() + 1)
            .find(|peer| !is_gone(peer))
    }
}

impl Peers for PeerRangeExcept<'_> {
    fn len(&self) -> u32 {
        self.all.len() - self.removed_peers().count() as u32
    }
    fn get(&self, i: u32) -> PeerId {
        let skip = |i: u32, gone: PeerId| i + u32::from(gone <= self.all.get(i));
        self.all.get(self.removed_peers().fold(i, skip))
    }
    fn contains(&self, peer: PeerId) -> bool {
        self.all.contains(peer) && self.gone.binary_search(&peer).is_err()
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        self.first_present(self.all.next(peer), |peer| self.all.next(peer))
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        self.first_present(self.all.previous(peer), |peer| self.all.previous(peer))
    }
}

/// A peer table backed by a slice that is sorted by id.
#[derive(Clone, Copy, Debug)]
pub struct Sorted<'a>(pub &'a [PeerId]);

impl Peers for Sorted<'_> {
    fn len(&self) -> u32 {
        self.0.len() as u32
    }
    fn get(&self, i: u32) -> PeerId {
        self.0[i as usize]
    }
    fn contains(&self, peer: PeerId) -> bool {
        self.0.binary_search(&peer).is_ok()
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        let after = self.0.partition_point(|x| *x <= peer);
        self.0.get(after).or(self.0.first()).copied()
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        let before = self.0.partition_point(|x| *x < peer);
        before.checked_sub(1).map_or(self.0.last(), |i| self.0.get(i)).copied()
    }
}

/// A peer table that takes round trips and zones from a larger one.
#[derive(Clone, Copy)]
#[doc(hidden)]
pub struct Subset<'a> {
    /// The peers.
    pub peers: &'a dyn Peers,
    /// The larger table.
    pub of: &'a dyn Peers,
}

impl Peers for Subset<'_> {
    fn len(&self) -> u32 {
        self.peers.len()
    }
    fn get(&self, i: u32) -> PeerId {
        self.peers.get(i)
    }
    fn contains(&self, peer: PeerId) -> bool {
        self.peers.contains(peer)
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        self.peers.next(peer)
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        self.peers.previous(peer)
    }
    fn round_trip(&self, peer: PeerId) -> Duration {
        self.of.round_trip(peer)
    }
    fn zone(&self, peer: PeerId) -> Option<&str> {
        self.of.zone(peer)
    }
}

/// An empty peer table, passed to a stack that runs its own membership protocol.
#[derive(Clone, Copy, Debug)]
pub struct NoPeers;

impl Peers for NoPeers {
    fn len(&self) -> u32 {
        0
    }
    fn get(&self, i: u32) -> PeerId {
        panic!("peer index {i} is out of range for an empty table")
    }
    fn contains(&self, _: PeerId) -> bool {
        false
    }
    fn next(&self, _: PeerId) -> Option<PeerId> {
        None
    }
    fn previous(&self, _: PeerId) -> Option<PeerId> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_range_excludes_the_local_node() {
        let table = PeerRange { n: 4, me: PeerId(2) };
        assert_eq!((0..3).map(|i| table.get(i).0).collect::<Vec<_>>(), [1, 3, 4]);
        assert_eq!(table.next(PeerId(1)), Some(PeerId(3)));
        assert_eq!(table.next(PeerId(4)), Some(PeerId(1)));
        assert_eq!(table.previous(PeerId(3)), Some(PeerId(1)));
        assert_eq!(table.previous(PeerId(1)), Some(PeerId(4)));
        assert_eq!(
            (table.next(PeerId(9)), table.previous(PeerId(9))),
            (Some(PeerId(1)), Some(PeerId(4))),
            "id out of range"
        );
        assert!(!table.contains(PeerId(2)) && !table.contains(PeerId(5)));
    }

    #[test]
    fn removed_peers_are_skipped() {
        let gone = [1, 3, 4].map(PeerId);
        let of = |me| PeerRangeExcept { all: PeerRange { n: 6, me: PeerId(me) }, gone: &gone };
        let list = |table: PeerRangeExcept<'_>| {
            (0..table.len()).map(|i| table.get(i).0).collect::<Vec<_>>()
        };
        assert_eq!((list(of(2)), list(of(3))), (vec![5, 6], vec![2, 5, 6]));
        assert_eq!(
            [2, 4, 6].map(|id| of(2).next(PeerId(id)).map(|p| p.0)),
            [Some(5), Some(5), Some(5)]
        );
        assert_eq!(
            [2, 5, 6].map(|id| of(2).previous(PeerId(id)).map(|p| p.0)),
            [Some(6), Some(6), Some(5)]
        );
        assert!(
            of(2).contains(PeerId(5)) && !of(2).contains(PeerId(3)) && !of(2).contains(PeerId(2))
        );
        let alone = PeerRangeExcept { all: PeerRange { n: 2, me: PeerId(2) }, gone: &gone[..1] };
        assert_eq!((alone.len(), alone.next(PeerId(2))), (0, None));
    }

    #[test]
    fn sorted_table_wraps_around() {
        let ids = [3, 5, 9].map(PeerId);
        let ring = Sorted(&ids);
        assert_eq!([3, 4, 9].map(|id| ring.next(PeerId(id)).unwrap().0), [5, 5, 3]);
        assert_eq!([3, 4, 9].map(|id| ring.previous(PeerId(id)).unwrap().0), [9, 3, 5]);
        assert!(
            Sorted(&[]).next(PeerId(1)).is_none()
                && ring.contains(PeerId(5))
                && !ring.contains(PeerId(4))
        );
    }

    #[test]
    fn one_matches_pick_with_a_count_of_one() {
        let (table, mut a, mut b) =
            (PeerRange { n: 6, me: PeerId(1) }, Rng::seeded(1), Rng::seeded(1));
        let skip = |peer: PeerId| peer.0 > 2;
        for _ in 0..200 {
            let mut out = Vec::new();
            table.pick(&mut b, 1, &skip, &mut out);
            assert_eq!((table.one(&mut a, &skip), &a), (out.pop(), &b));
        }
        assert_eq!(NoPeers.one(&mut a, &skip), None);
    }

    #[test]
    fn names_never_hash_to_contacts() {
        assert!((0..1000).all(|i| !PeerId::named(&format!("node-{i}")).is_contact()));
    }
}
