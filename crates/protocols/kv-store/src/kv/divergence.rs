//! Keeps two parts of one database apart if neither can follow the other without a guess.
//!
//! A replica *refuses* a later generation if it is [protected](super::protection) and would have to
//! drop a value, or if the generation has a value that its own horizon stands for as deleted. The
//! two parts then treat each other like different databases, until the operator merges them.
//!
//! Finding the reason takes a copy, in which the other part's writes arrive. So a refusal is stored,
//! and the other replicas of its generation take it over if their data shows the same reason.

use super::discovery::ANNOUNCEMENT_GRACE;
use super::{Cx, Kv};
use crate::extended::Stance;
use crate::generation::{MAX_REFUSALS, Refusal, Source};
use crate::key_hash::KeyHash;
use bruit_proto::{PeerId, Time, Wall};
use std::cmp::Reverse;
use std::collections::BTreeMap;

impl Kv {
    /// Returns the [conflicting peers](Kv::conflicting_peers) that have another part of this
    /// database. One part was purged without the other, so new keys cannot be told from deleted
    /// ones. A [merge](Kv::merge) keeps both.
    pub fn diverged_peers(&self) -> impl Iterator<Item = PeerId> {
        self.conflicting_peers().filter(|peer| {
            self.generations.get(peer).is_some_and(|known| {
                (self.generation().is_purged() || known.progress.generation.is_purged())
                    && known.origin.is_related_to(&self.discovery.stored_origin())
            })
        })
    }

    /// Gives up following `source` because of `key`.
    pub(super) fn refuse(&mut self, cx: Cx<'_, '_>, source: Source, key: KeyHash) {
        let horizon = self.table().target_generation().horizon();
        self.store_protection(cx.now, horizon);
        let held = self.table().version_of(key).map(|version| version.at);
        let earlier = self.saver.refusals().iter().copied();
        let refusals = [Refusal { source, horizon, key, held }].into_iter().chain(earlier);
        self.saver.set_refusals(refusals.take(MAX_REFUSALS).collect());
        self.abandon_following(cx);
    }

    /// Takes over the refusals of peers, and withdraws those whose reason has ended, for example
    /// because a delete was on its way.
    pub(super) fn review_refusals(&mut self, now: Time) {
        let mut refusals = self.saver.refusals().to_vec();
        refusals.retain(|refusal| {
            self.has_reason(refusal)
                && (refusal.held.is_none() || self.is_protected(now, refusal.horizon))
        });
        let mut protected_until = Wall::default();
        for stance in self.companions().filter(|_| self.state().is_readable()) {
            for refusal in stance.refusals.iter().filter(|refusal| self.has_reason(refusal)) {
                let horizon = refusal.horizon.wall();
                if stance.protected_until > horizon {
                    protected_until = protected_until.max(Wall(horizon.0 + 1));
                } else if refusal.held.is_some() {
                    continue;
                }
                if refusals.iter().all(|known| known.source != refusal.source) {
                    refusals.push(*refusal);
                }
            }
        }
        self.saver.on_compared(protected_until);
        refusals.truncate(MAX_REFUSALS);
        if refusals != self.saver.refusals() {
            self.saver.set_refusals(refusals);
            self.discovery.announce();
        }
    }

    fn has_reason(&self, Refusal { key, held, .. }: &Refusal) -> bool {
        let table = self.table();
        table.version_of(*key).map(|version| version.at) == *held
            && (held.is_none() || table.remaining(*key) > 0)
            && !table.is_partial()
    }

    /// Returns `true` if this replica must not drop a value for the generation that it follows. A
    /// further purge on a side that it has refused does not end its protection.
    pub(super) fn must_keep_values(&mut self, now: Time) -> bool {
        let target = self.table().target_generation();
        let horizon = target.horizon();
        let is_continued = |refusal: &Refusal| {
            self.saver.compared_at() > refusal.horizon.wall()
                && target.lineage().any(|id| id == refusal.source.generation)
        };
        if self.saver.refusals().iter().any(is_continued) {
            self.saver.on_compared(Wall(horizon.wall().0 + 1));
        }
        self.is_protected(now, horizon)
    }

    /// Returns the stances of the live replicas in the local generation.
    pub(super) fn companions(&self) -> impl Iterator<Item = &Stance> {
        let known = self.generations.values().filter(|known| known.source() == self.source());
        known.filter_map(|known| known.progress.stance.as_ref())
    }

    pub(super) fn refuses(&self, source: Source) -> bool {
        self.saver.refusals().iter().any(|refusal| refusal.source == source)
    }

    /// Returns `true` if this node refuses the generation of `peer`, or the other way round.
    pub(super) fn has_diverged_from(&self, peer: PeerId) -> bool {
        self.generations.get(&peer).is_some_and(|known| {
            let mut theirs = known.progress.stance.iter().flat_map(|stance| &stance.refusals);
            self.refuses(known.source()) || theirs.any(|refusal| refusal.source == self.source())
        })
    }

    /// Returns `true` if `peer` must not get a copy. After a purge of its own, release 0.4.0 would
    /// answer it with a tombstone for every old key that it lacks.
    pub(super) fn would_undo_writes(&self, now: Time, peer: PeerId) -> bool {
        self.generations.get(&peer).is_some_and(|known| {
            let theirs = &known.progress.generation;
            known.progress.stance.is_none()
                && known.origin.id == self.id()
                && theirs.horizon() < self.generation().horizon()
                && !self.generation().descends_from(theirs)
                && self.is_protected(now, theirs.horizon())
        })
    }

    pub(super) fn stance(&self, now: Time) -> Stance {
        Stance {
            protected_until: self.protected_until(now),
            refusals: self.saver.refusals().to_vec(),
            is_divided: self.diverged_peers().next().is_some(),
        }
    }

    /// Returns `true` if the members have reported their generations after `since`, or have had
    /// the time to.
    pub(super) fn has_heard_members(&self, now: Time, since: Time) -> bool {
        let heard = self.generations.values().filter(|known| known.received_at >= since).count();
        (self.replicas.knows_all_members() && heard >= self.replicas.len())
            || now >= since + ANNOUNCEMENT_GRACE
    }

    /// Returns `true` if this node needs a copy, and its peers have diverged.
    pub(super) fn must_choose_side(&self) -> bool {
        let mut stances =
            self.generations.values().filter_map(|known| known.progress.stance.as_ref());
        !self.state().is_readable() && stances.any(|stance| stance.is_divided)
    }

    /// Returns `true` unless this node must choose a side, and `generation` is not known to have
    /// the most live replicas. A tie goes to the side that has purged less.
    pub(super) fn may_take_side(&self, generation: u64) -> bool {
        if !self.must_choose_side() {
            return true;
        }
        let mut sides = BTreeMap::<_, usize>::new();
        for peer in self.replicas.readable() {
            let known = self.generations.get(&peer);
            let rank = known.map(|known| known.progress.generation.rank()).unwrap_or_default();
            if rank >= self.generation().rank() {
                *sides.entry(rank).or_default() += 1;
            }
        }
        let largest = sides.into_iter().max_by_key(|(rank, count)| (*count, Reverse(*rank)));
        largest.is_some_and(|((_, id), _)| id == generation)
            && self.has_heard_members(self.schedule.last_tick, self.sync.since())
    }
}
