//! Consistent hashing: nodes with the same member list compute the same owners for a key.
//!
//! 1. A key hashes to one of 16,384 slots (`slot`).
//! 2. Each pair of a slot and a member has a weight, which is a hash of both (`Member::weight`).
//!    This is rendezvous hashing.
//! 3. A slot goes to its heaviest member, but no member may be more than 5% above its fair share
//!    (`load_limit`). A member with too many slots keeps the heaviest, and the others go to their
//!    next heaviest member (`assign_rank`).
//! 4. Second and third owners are chosen in the same way (`assign`). They come from zones, such as
//!    racks, in which the slot has no owner yet (`may_use_zone`).
//! 5. A lookup reads the resulting table (`Ring::owner`).
//!
//! A member that joins or leaves changes no other member's weights, so most slots keep their owner.
//! Despite its traditional name, this ring is a table of slots, not a circle.

use crate::candidates::Candidates;
use crate::owners::Owners;
use bruit_proto::{PeerId, mix};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::Range;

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

/// The table of owners while it is being filled. An owner's *rank* is its place among the owners of
/// a slot: 0 for the first owner, 1 for the second.
struct Assignment<'a> {
    members: &'a [Member],
    /// The range of member indices in each zone.
    zones: Vec<Range<u16>>,
    /// A cache of each slot's ten or so heaviest members. It saves time, and changes no result.
    candidates: &'a Candidates,
    /// The owners of each slot by rank, as indices into `members`.
    owners: Vec<[u16; BALANCED_OWNERS]>,
    /// The number of slots assigned to each member, at any rank.
    load: Vec<usize>,
}

/// Returns the first [`BALANCED_OWNERS`] owners of each slot, as indices into `members`, which must
/// be sorted by zone. If there are too few members, the remaining ranks hold `u16::MAX`.
fn assign(members: &[Member], candidates: &Candidates) -> Vec<[u16; BALANCED_OWNERS]> {
    let mut table = Assignment {
        members,
        zones: zone_ranges(members),
        candidates,
        owners: vec![[u16::MAX; BALANCED_OWNERS]; usize::from(SLOTS)],
        load: vec![0; members.len()],
    };
    for rank in 0..BALANCED_OWNERS.min(members.len()) {
        let mut free: Vec<u16> = (0..SLOTS).collect();
        // A slot stays free if all members in the zones that it may use are full. The fair share is
        // then computed again for those zones alone, and the limit is 5% above that larger share.
        while !free.is_empty() {
            let limit = table.load_limit(rank, &free);
            free = table.assign_rank(rank, free, limit);
        }
    }
    table.owners
}

impl Assignment<'_> {
    /// Returns the most slots that a member may have: 5% above the fair share, which is the average
    /// load once the `free` slots are assigned. Only zones that may take one of these slots count.
    fn load_limit(&self, rank: usize, free: &[u16]) -> usize {
        let mut members = 0;
        let mut slots = free.len();
        for (zone, indices) in (0..).zip(&self.zones) {
            if free.iter().any(|slot| self.may_use_zone(*slot, rank, zone)) {
                members += indices.len();
                slots += indices.clone().map(|index| self.load[usize::from(index)]).sum::<usize>();
            }
        }
        (slots * 105).div_ceil(members * 100)
    }

    /// Gives each `free` slot an owner of this rank, and returns the slots that no member accepted.
    ///
    /// This is Gale and Shapley's deferred acceptance. Slots and members rank each other by the
    /// same weights, so the result is that of assigning all pairs from the heaviest to the
    /// lightest. Sorting all pairs would take a second for 1,000 members.
    fn assign_rank(&mut self, rank: usize, free: Vec<u16>, limit: usize) -> Vec<u16> {
        // Each member has an acceptor, which holds slots until the result is final.
        let mut acceptors: Vec<Acceptor> =
            self.load.iter().map(|load| Acceptor::new(limit.saturating_sub(*load))).collect();
        let mut proposing = free;
        let mut unassigned = Vec::new();
        while !proposing.is_empty() {
            // Each slot proposes to its heaviest member that has not turned it away.
            for slot in proposing.drain(..) {
                match self.heaviest_member(rank, slot, &acceptors) {
                    Some((weight, index)) => {
                        acceptors[usize::from(index)].slots.push((weight, slot))
                    }
                    None => unassigned.push(slot),
                }
            }
            // Each member over the limit evicts its lightest slots, which then propose again.
            proposing.extend(acceptors.iter_mut().flat_map(Acceptor::evict_excess));
        }
        for (index, acceptor) in (0..).zip(acceptors) {
            self.load[usize::from(index)] += acceptor.slots.len();
            for (_, slot) in acceptor.slots {
                self.owners[usize::from(slot)][rank] = index;
            }
        }
        unassigned
    }

    /// Rendezvous hashing: returns the member with the highest weight for `slot`, among those that
    /// may own the slot, do not own it yet, and would not evict it.
    fn heaviest_member(&self, rank: usize, slot: u16, acceptors: &[Acceptor]) -> Option<Offer> {
        let owners = &self.owners[usize::from(slot)][..rank];
        let offer = |index: u16| (self.members[usize::from(index)].weight(slot), index);
        let accepts = |(weight, index): Offer| {
            acceptors[usize::from(index)].may_keep(weight) && !owners.contains(&index)
        };
        // Shortcut: the answer is usually in the cache, which lists the heaviest member first.
        for &index in self.candidates.for_slot(slot) {
            let offer = offer(index);
            let zone = self.members[usize::from(index)].zone;
            if accepts(offer) && self.may_use_zone(slot, rank, zone) {
                return Some(offer);
            }
        }
        let mut heaviest = None;
        for (zone, indices) in (0..).zip(&self.zones) {
            if self.may_use_zone(slot, rank, zone) {
                for offer in indices.clone().map(offer) {
                    if Some(offer) > heaviest && accepts(offer) {
                        heaviest = Some(offer);
                    }
                }
            }
        }
        heaviest
    }

    /// Returns whether the slot's owner of this rank may be in `zone`. The owners of a slot are in
    /// different zones, until all zones are used.
    fn may_use_zone(&self, slot: u16, rank: usize, zone: u16) -> bool {
        let are_all_used = rank >= self.zones.len();
        let owners = &self.owners[usize::from(slot)][..rank];
        are_all_used || owners.iter().all(|owner| self.members[usize::from(*owner)].zone != zone)
    }
}

/// The slots that one member has accepted so far in `assign_rank`.
struct Acceptor {
    /// The number of slots that the member can take before it exceeds the load limit.
    capacity: usize,
    /// The tentatively accepted slots, as (weight, slot).
    slots: Vec<(u64, u16)>,
    /// The weight of the heaviest slot that the member has evicted.
    heaviest_evicted: Option<u64>,
}

impl Acceptor {
    fn new(capacity: usize) -> Acceptor {
        // A member that is already full turns away every weight.
        let heaviest_evicted = (capacity == 0).then_some(u64::MAX);
        Acceptor { capacity, slots: Vec::new(), heaviest_evicted }
    }

    /// Returns whether a slot outweighs all evicted ones. A lighter slot would be evicted too.
    fn may_keep(&self, weight: u64) -> bool {
        self.heaviest_evicted.is_none_or(|evicted| weight > evicted)
    }

    /// Evicts and returns the lightest slots in excess of the capacity.
    fn evict_excess(&mut self) -> impl Iterator<Item = u16> {
        if self.slots.len() > self.capacity {
            // Move the heaviest slots to the front, and find the first one that does not fit.
            let (_, &mut (weight, _), _) =
                self.slots.select_nth_unstable_by_key(self.capacity, |pair| Reverse(*pair));
            self.heaviest_evicted = Some(weight);
        }
        self.slots.drain(self.capacity.min(self.slots.len())..).map(|(_, slot)| slot)
    }
}

/// Returns the range of indices that each zone has in `members`, which must be sorted by zone.
fn zone_ranges(members: &[Member]) -> Vec<Range<u16>> {
    let mut zones: Vec<Range<u16>> = Vec::new();
    for zone in members.chunk_by(|a, b| a.zone == b.zone) {
        let start = zones.last().map_or(0, |before| before.end);
        zones.push(start..start + zone.len() as u16);
    }
    zones
}

/// The assignment of slots to members.
#[derive(Clone)]
pub struct Ring {
    /// The members, sorted by zone and then by id.
    pub(crate) members: Vec<Member>,
    /// The number of zones.
    pub(crate) zones: u16,
    /// The owners of each slot in rank order, as indices into `members`.
    pub(crate) owners: Vec<[u16; BALANCED_OWNERS]>,
    /// The cache of each slot's heaviest members, kept to build the next ring faster.
    candidates: Candidates,
}

impl Ring {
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
        let owners = assign(&members, &candidates);
        Ok(Ring { members, zones: zones.len() as u16, owners, candidates })
    }

    /// Returns the first owner of a slot, or `None` if the ring is empty.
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
