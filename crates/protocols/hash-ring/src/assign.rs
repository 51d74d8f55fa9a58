//! Assigns slots to members.
//!
//! The specification is greedy: it assigns (slot, member) pairs from the heaviest to the lightest.
//! Sorting all pairs would take a second for 1,000 members. Deferred acceptance yields the same
//! matching, because both sides rank by the same weights. Each slot proposes to its heaviest
//! eligible member. A member over capacity evicts its lightest slots, which then propose again.
//!
//! There are no ties among the members of a slot or the slots of a member, because
//! [`mix`](bruit_proto::mix) is a bijection.

use crate::candidates::Candidates;
use crate::ring::{BALANCED_OWNERS, Member, SLOTS};
use std::cmp::Reverse;
use std::ops::Range;

/// A candidate owner of a slot: the weight of the pair, and the member's index.
pub(crate) type Offer = (u64, u16);

/// The state of one member during deferred acceptance.
struct Acceptor {
    capacity: usize,
    /// The tentatively accepted slots, as (weight, slot).
    slots: Vec<(u64, u16)>,
    /// The weight of the heaviest evicted slot. Lighter slots would be evicted too, so they skip
    /// this member.
    heaviest_evicted: Option<u64>,
}

impl Acceptor {
    fn new(capacity: usize) -> Acceptor {
        Acceptor {
            capacity,
            slots: Vec::new(),
            heaviest_evicted: (capacity == 0).then_some(u64::MAX),
        }
    }

    /// Evicts and returns the lightest slots in excess of the capacity.
    fn evict_excess(&mut self) -> impl Iterator<Item = u16> {
        if self.slots.len() > self.capacity {
            self.heaviest_evicted = Some(
                self.slots.select_nth_unstable_by_key(self.capacity, |pair| Reverse(*pair)).1.0,
            );
        }
        self.slots.drain(self.capacity.min(self.slots.len())..).map(|(_, slot)| slot)
    }
}

struct Assignment<'a> {
    members: &'a [Member],
    /// The range of member indices in each zone.
    zones: Vec<Range<u16>>,
    candidates: &'a Candidates,
    owners: Vec<[u16; BALANCED_OWNERS]>,
    /// The number of slots assigned to each member, at any rank.
    load: Vec<usize>,
}

/// Returns the first [`BALANCED_OWNERS`] owners of each slot, as indices into `members`, which must
/// be sorted by zone. If there are too few members, the remaining ranks hold `u16::MAX`.
pub(crate) fn assign(members: &[Member], candidates: &Candidates) -> Vec<[u16; BALANCED_OWNERS]> {
    let mut zones: Vec<Range<u16>> = Vec::new();
    for zone in members.chunk_by(|a, b| a.zone == b.zone) {
        let start = zones.last().map_or(0, |before| before.end);
        zones.push(start..start + zone.len() as u16);
    }
    let owners = vec![[u16::MAX; BALANCED_OWNERS]; usize::from(SLOTS)];
    let mut all = Assignment { members, zones, candidates, owners, load: vec![0; members.len()] };
    for rank in 0..BALANCED_OWNERS.min(members.len()) {
        let mut free: Vec<u16> = (0..SLOTS).collect();
        while !free.is_empty() {
            let limit = all.limit(rank, &free);
            free = all.assign_rank(rank, free, limit);
        }
    }
    all.owners
}

impl Assignment<'_> {
    /// Returns whether an owner of this rank must be in a new zone, which holds as long as unused
    /// zones remain.
    fn needs_new_zone(&self, rank: usize) -> bool {
        rank < self.zones.len()
    }

    fn has_zone(&self, slot: u16, rank: usize, zone: u16) -> bool {
        self.owners[usize::from(slot)][..rank]
            .iter()
            .any(|owner| self.members[usize::from(*owner)].zone == zone)
    }

    /// Returns the load limit: 5% above the average load of the members that are eligible for one
    /// of the `free` slots.
    fn limit(&self, rank: usize, free: &[u16]) -> usize {
        let accepts = |zone| {
            !self.needs_new_zone(rank) || free.iter().any(|slot| !self.has_zone(*slot, rank, zone))
        };
        let mut acceptors = 0;
        let mut slots = free.len();
        for (indices, _) in self.zones.iter().zip(0..).filter(|(_, zone)| accepts(*zone)) {
            acceptors += indices.len();
            slots += self.load[usize::from(indices.start)..usize::from(indices.end)]
                .iter()
                .sum::<usize>();
        }
        (slots * 21).div_ceil(acceptors * 20)
    }

    /// Assigns owners of this rank to the `free` slots. Returns the slots for which no member below
    /// the limit was eligible.
    fn assign_rank(&mut self, rank: usize, free: Vec<u16>, limit: usize) -> Vec<u16> {
        let mut acceptors: Vec<Acceptor> =
            self.load.iter().map(|load| Acceptor::new(limit.saturating_sub(*load))).collect();
        let mut proposing = free;
        let mut unassigned = Vec::new();
        while !proposing.is_empty() {
            for slot in proposing.drain(..) {
                match self.best_candidate(rank, slot, &acceptors) {
                    Some((weight, index)) => {
                        acceptors[usize::from(index)].slots.push((weight, slot))
                    }
                    None => unassigned.push(slot),
                }
            }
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

    /// Returns the heaviest member that is eligible for the slot and would not evict it.
    fn best_candidate(&self, rank: usize, slot: u16, acceptors: &[Acceptor]) -> Option<Offer> {
        let owners = &self.owners[usize::from(slot)][..rank];
        let is_free = |zone| !self.needs_new_zone(rank) || !self.has_zone(slot, rank, zone);
        let accepts = |(weight, index): Offer| {
            Some(weight) > acceptors[usize::from(index)].heaviest_evicted
                && !owners.contains(&index)
        };
        let offer = |index: u16| (self.members[usize::from(index)].weight(slot), index);
        let first = self
            .candidates
            .for_slot(slot)
            .iter()
            .map(|index| offer(*index))
            .find(|offer| accepts(*offer) && is_free(self.members[usize::from(offer.1)].zone));
        if first.is_some() {
            return first;
        }
        let mut best = None;
        for (indices, _) in self.zones.iter().zip(0..).filter(|(_, zone)| is_free(*zone)) {
            for offer in indices.clone().map(offer) {
                if best < Some(offer) && accepts(offer) {
                    best = Some(offer);
                }
            }
        }
        best
    }
}
