//! Fills the ring's table by rendezvous hashing, with a limit on each member's load.
//!
//! 1. No member may be more than 5% above its fair share (`load_limit`).
//! 2. Each slot goes to its heaviest member (`heaviest_member`). A member with too many slots keeps
//!    the heaviest, and the others go to their next heaviest member (`assign_rank`).
//! 3. Second and third owners are chosen in the same way (`assign`). They come from zones, such as
//!    racks, in which the slot has no owner yet (`may_use_zone`).

use crate::candidates::Ranking;
use crate::ring::{BALANCED_OWNERS, Member, Offer, SLOTS};
use std::cmp::Reverse;

/// The table of owners while it is being filled. An owner's *rank* is its place among the owners of
/// a slot: 0 for the first owner, 1 for the second.
struct Assignment<'a> {
    members: &'a [Member],
    ranking: &'a Ranking<'a>,
    /// The owners of each slot by rank, as indices into `members`.
    owners: Vec<[u16; BALANCED_OWNERS]>,
    /// The number of slots assigned to each member, at any rank.
    load: Vec<usize>,
}

/// Returns the first [`BALANCED_OWNERS`] owners of each slot, as indices into the members. If there
/// are too few members, the remaining ranks hold `u16::MAX`.
pub(crate) fn assign(ranking: &Ranking<'_>) -> Vec<[u16; BALANCED_OWNERS]> {
    let members = ranking.members;
    let mut table = Assignment {
        members,
        ranking,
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
        for (zone, indices) in (0..).zip(&self.ranking.zones) {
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
        let in_zone = |zone| self.may_use_zone(slot, rank, zone);
        let accepts = |(weight, index): Offer| {
            acceptors[usize::from(index)].may_keep(weight) && !owners.contains(&index)
        };
        self.ranking.heaviest_first(slot, in_zone, accepts).next()
    }

    /// Returns whether the slot's owner of this rank may be in `zone`. The owners of a slot are in
    /// different zones, until all zones are used.
    fn may_use_zone(&self, slot: u16, rank: usize, zone: u16) -> bool {
        let are_all_used = rank >= self.ranking.zones.len();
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
