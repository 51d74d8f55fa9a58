//! Lists a slot's members by weight, with a cache of the heaviest ones.

use crate::ring::{Member, Offer, SLOTS, heaviest};
use bruit_proto::PeerId;
use std::collections::BTreeMap;
use std::ops::Range;

/// The members in each slot's order of weight.
pub(crate) struct Ranking<'a> {
    /// The members, sorted by zone.
    pub(crate) members: &'a [Member],
    /// The range of member indices in each zone.
    pub(crate) zones: Vec<Range<u16>>,
    candidates: &'a Candidates,
}

impl<'a> Ranking<'a> {
    /// Ranks `members`, which must be sorted by zone. `candidates` must have been built for them.
    pub(crate) fn new(members: &'a [Member], candidates: &'a Candidates) -> Ranking<'a> {
        Ranking { members, zones: zone_ranges(members), candidates }
    }

    /// Returns the offers for `slot` that pass both filters, heaviest first.
    ///
    /// The first ones come from the cache. Each further one takes a pass over the zones that
    /// `in_zone` admits, which is why the filters are applied here and not by the caller.
    pub(crate) fn heaviest_first(
        &self,
        slot: u16,
        in_zone: impl Fn(u16) -> bool,
        accepts: impl Fn(Offer) -> bool,
    ) -> impl Iterator<Item = Offer> {
        let mut cached = self.candidates.for_slot(slot).iter();
        let mut previous: Option<Offer> = None;
        std::iter::from_fn(move || {
            for &index in cached.by_ref() {
                let member = self.members[usize::from(index)];
                let offer = (member.weight(slot), index);
                if accepts(offer) && in_zone(member.zone) {
                    previous = Some(offer);
                    return previous;
                }
            }
            let zones = (0..).zip(&self.zones).filter(|(zone, _)| in_zone(*zone));
            let among = zones.flat_map(|(_, indices)| indices.clone());
            let may_be_next = |offer| previous.is_none_or(|last| offer < last) && accepts(offer);
            let offer = heaviest(slot, self.members, among, may_be_next)?;
            previous = Some(offer);
            previous
        })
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

/// The average number of candidates listed per slot. Most slots propose to only one member for each
/// rank.
const AVERAGE_LIST_LEN: u128 = 10;

/// A cache of each slot's heaviest members: all those whose weight reaches a threshold.
///
/// Weighing all pairs is most of the cost of building a ring, so the next ring reuses these lists.
/// They affect only how quickly an owner is found, never which member it is.
#[derive(Clone, Default)]
pub(crate) struct Candidates {
    /// The member count for which the threshold was chosen.
    members: usize,
    /// The concatenated lists of member indices, one list per slot, heaviest first.
    listed: Vec<u16>,
    /// The end offset of each slot's list.
    ends: Vec<usize>,
}

impl Candidates {
    /// Builds the lists for `members`, reusing those of `self`, which were built for `old`.
    pub(crate) fn next(&self, old: &[Member], members: &[Member]) -> Candidates {
        // While the member count stays similar, the same threshold gives lists of similar length.
        let is_near = members.len().abs_diff(self.members) <= self.members / 4;
        let (old, count) = if is_near { (old, self.members) } else { (&[][..], members.len()) };
        let all = 1 << 64;
        let threshold =
            (all - all * AVERAGE_LIST_LEN.min(count as u128) / count.max(1) as u128) as u64;

        let mut new: BTreeMap<PeerId, u16> =
            members.iter().zip(0..).map(|(member, index)| (member.id, index)).collect();
        let kept: Vec<Option<u16>> = old.iter().map(|member| new.remove(&member.id)).collect();
        let new: Vec<(Member, u16)> =
            new.into_values().map(|index| (members[usize::from(index)], index)).collect();

        let mut listed = Vec::new();
        let mut ends = Vec::new();
        let mut offers = Vec::<Offer>::new();
        for slot in 0..SLOTS {
            let new = new.iter().map(|(member, index)| (member.weight(slot), *index));
            offers.clear();
            offers.extend(new.filter(|offer| offer.0 >= threshold));
            if !old.is_empty() {
                let kept = self.for_slot(slot).iter().filter_map(|index| kept[usize::from(*index)]);
                if offers.is_empty() {
                    // The retained members are already sorted.
                    listed.extend(kept);
                } else {
                    offers.extend(
                        kept.map(|index| (members[usize::from(index)].weight(slot), index)),
                    );
                }
            }
            let start = listed.len();
            listed.resize(start + offers.len(), 0);
            for (weight, index) in &offers {
                // For short lists, counting the heavier entries is faster than sorting, because no
                // branch depends on a weight.
                listed[start + offers.iter().filter(|other| other.0 > *weight).count()] = *index;
            }
            ends.push(listed.len());
        }
        Candidates { members: count, listed, ends }
    }

    /// Returns the indices of a slot's heaviest members, heaviest first.
    fn for_slot(&self, slot: u16) -> &[u16] {
        let start = usize::from(slot).checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.listed[start..self.ends[usize::from(slot)]]
    }
}
