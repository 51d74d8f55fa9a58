//! Eviction from a full active view: when it is allowed, and which neighbour is chosen.

use crate::{Cx, HyParView};
use bruit_proto::{PeerId, Time};

/// A neighbour with fewer links than this is never evicted, because it would be left with one.
const MIN_LINKS_FOR_EVICTION: u8 = 3;

impl HyParView {
    /// Returns whether a neighbour may be evicted for a request: an unresponsive one at any
    /// priority, others only at high priority and once per tick.
    pub(crate) fn may_evict_for(&mut self, cx: Cx<'_, '_>, is_high_priority: bool) -> bool {
        if self.accepted.len() >= self.config.active {
            return false;
        }
        if self.unresponsive().is_some() {
            return true;
        }
        let allowed =
            is_high_priority && self.usage.displaced == 0 && self.eviction_candidate(cx).is_some();
        self.usage.displaced += u32::from(allowed);
        if !allowed {
            self.verify_neighbours(cx);
        }
        allowed
    }

    /// Returns the index of the neighbour with the most unanswered pings, if its distance does not
    /// explain them.
    pub(super) fn unresponsive(&self) -> Option<usize> {
        (0..self.links.len())
            .filter(|i| self.links[*i].pings > self.links[*i].pings_in_flight)
            .max_by_key(|i| self.links[*i].pings)
    }

    /// Returns the index of the best neighbour to evict: the one with the most links among the
    /// newer half, with random tie-breaks.
    pub(super) fn eviction_candidate(&self, cx: Cx<'_, '_>) -> Option<usize> {
        let mut ages: Vec<Time> = self.links.iter().map(|link| link.since).collect();
        ages.sort_unstable();
        let median = ages.get(ages.len().div_ceil(2))?;
        let is_evictable = |i: &usize| {
            self.links[*i].since >= *median && self.links[*i].links >= MIN_LINKS_FOR_EVICTION
        };
        (0..self.links.len())
            .filter(is_evictable)
            .max_by_key(|i| (self.links[*i].links, cx.rng.bits()))
    }

    /// Chooses the neighbour to evict: an unresponsive one, or else `to_evict`, or else the best
    /// candidate.
    pub(crate) fn choose_eviction(
        &self,
        cx: Cx<'_, '_>,
        to_evict: Option<PeerId>,
    ) -> Option<PeerId> {
        let chosen = to_evict.and_then(|peer| self.find(peer).ok());
        let i = self.unresponsive().or(chosen).or_else(|| self.eviction_candidate(cx))?;
        Some(self.links[i].descriptor.id())
    }
}
