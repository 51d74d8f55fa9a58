//! Gathers the evidence for [protection](crate::protection), [divergence](crate::divergence) and
//! the wait between [sides](crate::sides), and carries out their decisions.

use super::discovery::ANNOUNCEMENT_GRACE;
use super::{Cx, Kv};
use crate::compare;
use crate::divergence::{Evidence, Review};
use crate::generation::{MAX_REFUSALS, Refusal, Source};
use crate::key_hash::KeyHash;
use crate::protection::{self, Candidate};
use crate::sides::{self, Sides};
use crate::sync::SyncState;
use bruit_proto::{Context, PeerId, Time, Wall, mutant};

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

    /// Returns the complete replicas of each side, while this node
    /// [waits for the end of their divergence](crate::Awaiting::EndOfDivergence). This includes
    /// those that have stopped since it met them.
    pub fn diverged_sides(&self) -> Vec<Vec<PeerId>> {
        let sides = self.sides.is_waiting().then(|| self.sides.by_generation());
        sides.unwrap_or_default().into_values().collect()
    }

    /// Reports that the operator has removed a member, which then no longer counts for its
    /// [side](Kv::diverged_sides).
    pub fn on_member_removed(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.sides.remove(peer);
        self.review_sides(cx);
        self.poll(cx);
    }

    pub(super) fn leaves_side_to_operator(&self) -> bool {
        !self.state().is_readable() && !mutant("empty agent takes a side")
    }

    /// Starts or ends the wait for the end of a divergence. Either changes the role of every peer.
    pub(super) fn review_sides(&mut self, cx: Cx<'_, '_>) {
        let was_waiting = self.sides.is_waiting();
        if self.leaves_side_to_operator() {
            self.sides.decide(sides::are_divided(&self.generations));
        } else {
            self.sides = Sides::default();
        }
        if self.sides.is_waiting() == was_waiting {
            return;
        }
        self.discovery.announce();
        if self.sides.is_waiting() {
            self.replicas.clear();
            self.abort_transfer();
            if self.follower.source().is_some() {
                self.abandon_following(cx);
            }
        }
    }

    pub(super) fn divergence(&self, now: Time) -> Evidence<'_> {
        Evidence {
            database: self.id(),
            generation: self.generation(),
            is_readable: self.state().is_readable(),
            protected_until: self.protection.until(now, self.saver.compared_at()),
            stored_protection: self.saver.compared_at(),
            refusals: self.saver.refusals(),
            peers: &self.generations,
        }
    }

    /// Probes the next replica, if a comparison is due.
    pub(super) fn renew_protection(&mut self, cx: Cx<'_, '_>) {
        let mut protection = std::mem::take(&mut self.protection);
        let settled = self.replicas.readable().filter(|peer| self.shares_generation(*peer));
        let candidates = settled.map(|peer| {
            let stance = self.generations.get(&peer).map(|known| &known.progress.stance);
            Candidate { peer, protected_until: stance.map_or(Wall(0), |it| it.protected_until) }
        });
        let evidence = protection::Evidence {
            me: self.me,
            is_synced: self.state() == SyncState::Synced,
            is_alone: self.replicas.readable().next().is_none(),
            candidates,
        };
        if let Some(peer) = protection.next_probe(cx.now, evidence) {
            self.tunnels.send(cx, peer, compare::probe(self.table()));
        }
        self.protection = protection;
    }

    /// Gives up following `source` because of `key`, and stores that with the replica's protection.
    pub(super) fn refuse(
        &mut self,
        cx: Cx<'_, '_>,
        source: Source,
        key: KeyHash,
        protected_until: Wall,
    ) {
        let horizon = self.table().target_generation().horizon();
        let held = self.table().version_of(key).map(|version| version.at);
        let earlier = self.saver.refusals().iter().copied();
        let refusals = [Refusal { source, horizon, key, held }].into_iter().chain(earlier);
        self.saver.set_refusals(refusals.take(MAX_REFUSALS).collect());
        self.saver.on_compared(protected_until);
        self.abandon_following(cx);
    }

    /// Stores the result of a [review](Evidence::review).
    pub(super) fn review_refusals(&mut self, now: Time) {
        let Review { refusals, protected_until } =
            self.divergence(now).review(|refusal| self.table().confirms(refusal));
        self.saver.on_compared(protected_until);
        if refusals != self.saver.refusals() {
            self.saver.set_refusals(refusals);
            self.discovery.announce();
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
    pub(super) fn is_between_sides(&self) -> bool {
        self.leaves_side_to_operator() && sides::are_divided(&self.generations)
    }
}
