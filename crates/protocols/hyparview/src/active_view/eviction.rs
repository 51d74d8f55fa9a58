//! Eviction from a full active view: when it is allowed, which neighbour is chosen, and how that
//! neighbour replaces the link.

use crate::descriptor::PeerDescriptor;
use crate::message::{Message, Priority};
use crate::{Cx, HyParView};
use bruit_proto::{Change, PeerId, Time};

/// A neighbour with fewer links than this is never evicted, because it would be left with one.
const MIN_LINKS_FOR_EVICTION: u8 = 3;

impl HyParView {
    /// Returns whether a neighbour may be evicted for a request: an unresponsive one at any
    /// priority, others only at high priority and once per tick.
    pub(super) fn may_evict_for(&mut self, cx: Cx<'_, '_>, priority: Priority) -> bool {
        if self.accepted.len() >= self.config.active {
            return false;
        }
        if self.unresponsive().is_some() {
            return true;
        }
        let allowed = priority == Priority::High
            && self.usage.displaced == 0
            && self.eviction_candidate(cx).is_some();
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

    pub(super) fn evict(&mut self, cx: Cx<'_, '_>, peer: PeerId, room: Option<PeerDescriptor>) {
        cx.send(peer, Message::Disconnect(room));
        if let Some(descriptor) = self.unlink(cx, peer, Change::Left) {
            self.counters.displaced += 1;
            self.insert_passive(cx, descriptor, true, &[]);
        }
    }

    /// Moves the sender to the passive view and follows its referral: "The member that is dropped
    /// will receive a DISCONNECT notification".
    pub(crate) fn on_disconnect(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        room: Option<PeerDescriptor>,
    ) {
        self.accepted.retain(|accepted| accepted.descriptor.id() != peer);
        let Some(descriptor) = self.unlink(cx, peer, Change::Left) else { return };
        self.insert_passive(cx, descriptor, true, &[]);
        if let Some(descriptor) = room {
            self.request_link(cx, &descriptor, false);
        }
        self.refill(cx);
    }
}
