//! Consistent hashing: nodes with the same member list compute the same owners for a key.
//!
//! 1. A key hashes to one of 16,384 slots (`slot`).
//! 2. Each pair of a slot and a member has a weight, which is a hash of both (`Member::weight`).
//!    This is rendezvous hashing.
//! 3. From the heaviest pair to the lightest, a free slot goes to the member, unless that member is
//!    already 5% above its fair share (`Ring::build`, and `assign` in `assign.rs`). Second and
//!    third owners are chosen in the same way.
//! 4. A lookup reads the resulting table (`Ring::owner`, `Ring::owners`).
//!
//! A member that joins or leaves changes no other member's weights, so most slots keep their owner.

use crate::assign::assign;
use crate::candidates::Candidates;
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

/// The assignment of slots to members.
#[derive(Clone)]
pub struct Ring {
    /// The members, sorted by zone and then by id.
    pub(crate) members: Vec<Member>,
    pub(crate) zones: u16,
    /// The owners of each slot in rank order, as indices into `members`.
    pub(crate) owners: Vec<[u16; BALANCED_OWNERS]>,
    candidates: Candidates,
}

/// A member's id and zone.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Member {
    pub(crate) id: PeerId,
    /// The index of the member's zone among the sorted zone names.
    pub(crate) zone: u16,
}

/// The error for a ring with more members than slots, in which some members would own nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooMany {
    /// The number of members.
    pub members: usize,
}

impl fmt::Display for TooMany {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "too many ring members: {}; the ring has {SLOTS} slots and supports at most that many \
             members",
            self.members
        )
    }
}

impl std::error::Error for TooMany {}

impl Member {
    /// Returns the rendezvous weight of this member for `slot`.
    pub(crate) fn weight(self, slot: u16) -> u64 {
        mix(self.id.0 ^ mix(u64::from(slot) + 1))
    }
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

    /// Returns the first owner of a slot, or `None` if the ring is empty.
    ///
    /// # Panics
    /// If `slot` is not below [`SLOTS`].
    pub fn owner(&self, slot: u16) -> Option<PeerId> {
        self.members.get(usize::from(self.owners[usize::from(slot)][0])).map(|member| member.id)
    }

    /// Returns all members in the slot's order of preference. The first owners are in distinct
    /// zones, until all zones are used.
    ///
    /// # Panics
    /// If `slot` is not below [`SLOTS`].
    pub fn owners(&self, slot: u16) -> Owners<'_> {
        assert!(slot < SLOTS, "slot {slot} is out of range: the ring has {SLOTS} slots");
        Owners { ring: self, slot, yielded: 0, further: Vec::new() }
    }

    /// Returns each member's number of slots as first owner, and as one of the first
    /// [`BALANCED_OWNERS`] owners.
    pub fn slot_counts(&self) -> BTreeMap<PeerId, (u32, u32)> {
        let mut slot_counts: BTreeMap<PeerId, (u32, u32)> =
            self.members.iter().map(|member| (member.id, (0, 0))).collect();
        for owners in &self.owners {
            for (rank, owner) in owners.iter().take(self.len()).enumerate() {
                let counts = slot_counts
                    .get_mut(&self.members[usize::from(*owner)].id)
                    .expect("owners are members");
                *counts = (counts.0 + u32::from(rank == 0), counts.1 + 1);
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

/// An iterator over the owners of a slot in rank order, returned by [`Ring::owners`].
#[derive(Clone, Debug)]
pub struct Owners<'a> {
    ring: &'a Ring,
    slot: u16,
    yielded: usize,
    /// The yielded owners beyond those in the precomputed table.
    further: Vec<u16>,
}

impl Owners<'_> {
    /// Returns the heaviest member not yet yielded, from an unused zone if one remains.
    fn heaviest(&self) -> Option<u16> {
        let members = &self.ring.members;
        let previous = || self.ring.owners[usize::from(self.slot)].iter().chain(&self.further);
        let needs_new_zone = self.yielded < usize::from(self.ring.zones);
        let is_free = |index: &u16| {
            previous().all(|t| {
                t != index
                    && !(needs_new_zone
                        && members[usize::from(*t)].zone == members[usize::from(*index)].zone)
            })
        };
        (0..members.len() as u16)
            .filter(is_free)
            .max_by_key(|index| members[usize::from(*index)].weight(self.slot))
    }
}

impl Iterator for Owners<'_> {
    type Item = PeerId;

    fn next(&mut self) -> Option<PeerId> {
        if self.yielded == self.ring.len() {
            return None;
        }
        let index = match self.ring.owners[usize::from(self.slot)].get(self.yielded) {
            Some(index) => *index,
            None => {
                let index = self.heaviest()?;
                self.further.push(index);
                index
            }
        };
        self.yielded += 1;
        Some(self.ring.members[usize::from(index)].id)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = self.ring.len() - self.yielded;
        (left, Some(left))
    }
}

impl ExactSizeIterator for Owners<'_> {}
