//! Consistent hashing: nodes with the same member list compute the same owner for a key.
//!
//! 1. A key hashes to one of 16,384 slots (`slot`).
//! 2. Each pair of a slot and a member has a weight, which is a hash of both (`Member::weight`).
//! 3. **A slot's owner is the member with the maximum weight** (`heaviest`). This is rendezvous
//!    hashing (Thaler, Ravishankar 1998).
//! 4. The owners are computed once, and a lookup reads them from a table (`Ring::owner`).
//!
//! | slot | A's weight | B's weight | C's weight | owner | owner after B leaves |
//! |---|---|---|---|---|---|
//! | 0 | 81 | 35 | 12 | A | A |
//! | 1 | 20 | 97 | 64 | B | C |
//! | 2 | 43 | 58 | 76 | C | C |
//!
//! A member that joins or leaves changes no other member's weights, so most slots keep their owner.
//! Despite its traditional name, this ring is a table of slots, not a circle.
//!
//! By chance, some members are the heaviest for many more slots than others. The table therefore
//! gives a slot to its next heaviest member if the heaviest is full (`balance.rs`).

use crate::balance;
use crate::candidates::{Candidates, Ranking};
use crate::owners::Owners;
use bruit_proto::{PeerId, mix};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// The number of slots in a ring. With 100 members each owns 164, enough for a load limit of 5%
/// above the fair share to be meaningful. With a quarter as many slots, membership changes move
/// twice as many keys as necessary.
pub const SLOTS: u16 = 1 << 14;

/// The number of owners per slot that are load-balanced: all members have about the same number of
/// slots as first, second or third owner. Further owners are chosen by weight alone.
pub const BALANCED_OWNERS: usize = 3;

/// Returns the slot of a key: the lowest 14 bits of its CRC-32C.
pub fn slot(key: impl AsRef<[u8]>) -> u16 {
    crc32c::crc32c(key.as_ref()) as u16 % SLOTS
}

/// A member's id and zone. A zone is a group of members that may fail together, such as a rack.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: PeerId,
    /// The index of the member's zone among the sorted zone names.
    pub(crate) zone: u16,
}

impl Member {
    /// Returns the rendezvous weight of this member for `slot`: a hash of both, so that every node
    /// computes the same one. `mix` is a bijection, so the members of a slot never tie, nor do the
    /// slots of a member.
    pub(crate) fn weight(self, slot: u16) -> u64 {
        mix(self.id.0 ^ mix(u64::from(slot) + 1))
    }
}

/// A possible owner of a slot: its weight for that slot, and its index among the members.
pub(crate) type Offer = (u64, u16);

/// Rendezvous hashing: returns the member with the maximum weight for `slot`. The contenders are
/// the indices in `among` for which `may_own` holds.
pub(crate) fn heaviest(
    slot: u16,
    members: &[Member],
    among: impl Iterator<Item = u16>,
    may_own: impl Fn(Offer) -> bool,
) -> Option<Offer> {
    among.fold(None, |max, index| {
        let offer = (members[usize::from(index)].weight(slot), index);
        if Some(offer) > max && may_own(offer) { Some(offer) } else { max }
    })
}

/// The assignment of slots to members: a table that is computed once for each member list.
#[derive(Clone)]
pub struct Ring {
    /// The members, sorted by zone and then by id.
    pub(crate) members: Vec<Member>,
    /// The number of zones.
    pub(crate) zones: u16,
    /// The first, second and third owner of each slot, as indices into `members`.
    pub(crate) owners: Vec<[u16; BALANCED_OWNERS]>,
    /// The cache of each slot's heaviest members, kept to build the next ring faster.
    candidates: Candidates,
}

impl Ring {
    /// Returns the first owner of a slot: its heaviest member that had room for it. Returns `None`
    /// if the ring is empty.
    ///
    /// # Panics
    /// If `slot` is not below [`SLOTS`].
    pub fn owner(&self, slot: u16) -> Option<PeerId> {
        let first = self.owners[usize::from(slot)][0];
        self.members.get(usize::from(first)).map(|member| member.id)
    }

    /// Returns all members in the slot's order of preference. The first owners are in distinct
    /// zones, until all zones are used.
    ///
    /// # Panics
    /// If `slot` is not below [`SLOTS`].
    pub fn owners(&self, slot: u16) -> Owners<'_> {
        assert!(slot < SLOTS, "slot {slot} is out of range: the ring has {SLOTS} slots");
        Owners::new(self, slot)
    }

    /// Builds the ring from members and their zones, in any order. Use the empty string as the zone
    /// of members that have none.
    ///
    /// This takes milliseconds (see `contrib/ring/README.md`), so keep the ring and call
    /// [`next`](Ring::next) when the members change.
    ///
    /// # Errors
    /// [`TooMany`] if there are more than [`SLOTS`] members.
    pub fn new<'a>(members: impl IntoIterator<Item = (PeerId, &'a str)>) -> Result<Ring, TooMany> {
        Ring::build(&[], &Candidates::default(), members)
    }

    /// Builds the same ring as [`Ring::new`], but faster if most of `members` are already in this
    /// ring.
    ///
    /// # Errors
    /// [`TooMany`] if there are more than [`SLOTS`] members.
    pub fn next<'a>(
        &self,
        members: impl IntoIterator<Item = (PeerId, &'a str)>,
    ) -> Result<Ring, TooMany> {
        Ring::build(&self.members, &self.candidates, members)
    }

    /// Numbers the zones, sorts the members, and assigns the slots. `old` and `candidates` come
    /// from the previous ring, and only save time.
    fn build<'a>(
        old: &[Member],
        candidates: &Candidates,
        members: impl IntoIterator<Item = (PeerId, &'a str)>,
    ) -> Result<Ring, TooMany> {
        let zone_of: BTreeMap<PeerId, &str> = members.into_iter().collect();
        if zone_of.len() > usize::from(SLOTS) {
            return Err(TooMany { members: zone_of.len() });
        }
        let zones: BTreeSet<&str> = zone_of.values().copied().collect();
        let zones: Vec<&str> = zones.into_iter().collect();
        let index =
            |zone| zones.binary_search(&zone).expect("every member's zone is listed") as u16;
        let mut members: Vec<Member> =
            zone_of.into_iter().map(|(id, zone)| Member { id, zone: index(zone) }).collect();
        members.sort_by_key(|member| (member.zone, member.id));
        let candidates = candidates.next(old, &members);
        let owners = balance::assign(&Ranking::new(&members, &candidates));
        Ok(Ring { members, zones: zones.len() as u16, owners, candidates })
    }

    /// Returns the number of members.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Returns whether the ring has no members.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns whether `peer` is a member of the ring.
    pub fn contains(&self, peer: PeerId) -> bool {
        self.members.iter().any(|member| member.id == peer)
    }

    /// Returns each member's number of slots as first owner, and as one of the first
    /// [`BALANCED_OWNERS`] owners.
    pub fn slot_counts(&self) -> BTreeMap<PeerId, (u32, u32)> {
        let mut slot_counts: BTreeMap<PeerId, (u32, u32)> =
            self.members.iter().map(|member| (member.id, (0, 0))).collect();
        for owners in &self.owners {
            for (rank, owner) in owners.iter().take(self.len()).enumerate() {
                let (as_first, as_any) = slot_counts
                    .get_mut(&self.members[usize::from(*owner)].id)
                    .expect("owners are members");
                if rank == 0 {
                    *as_first += 1;
                }
                *as_any += 1;
            }
        }
        slot_counts
    }

    /// Returns a hash of the assignment. It is equal for rings whose slots have the same first
    /// [`BALANCED_OWNERS`] owners in order.
    pub fn hash(&self) -> u64 {
        let owners =
            self.owners.iter().flat_map(|owners| &owners[..BALANCED_OWNERS.min(self.len())]);
        owners.fold(0, |hash, owner| mix(hash ^ self.members[usize::from(*owner)].id.0))
    }
}

/// The empty ring.
impl Default for Ring {
    fn default() -> Ring {
        Ring::new([]).expect("an empty ring is within the member limit")
    }
}

/// Compares only the members, because they determine the assignment.
impl PartialEq for Ring {
    fn eq(&self, other: &Ring) -> bool {
        self.members == other.members
    }
}

impl Eq for Ring {}

impl fmt::Debug for Ring {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Ring({} members in {} zones, {:016x})", self.len(), self.zones, self.hash())
    }
}

/// The error for a ring with more members than slots, in which some members would own nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "too many ring members: {members}; the ring has {SLOTS} slots and supports at most that many \
     members"
)]
pub struct TooMany {
    /// The number of members.
    pub members: usize,
}
