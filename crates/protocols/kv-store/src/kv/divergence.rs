//! Gathers the evidence for [protection](crate::protection), [divergence](crate::divergence) and
//! the wait between [sides](crate::sides), and carries out their decisions.

use super::discovery::ANNOUNCEMENT_GRACE;
use super::{Cx, Kv};
use crate::compare;
use crate::divergence::{Evidence, Review};
use crate::generation::{MAX_REFUSALS, Refusal, Source};
use crate::key_hash::KeyHash;
use crate::origin::{Claim, Origin};
use crate::protection::{self, Candidate};
use crate::replicas::Role;
use crate::sides::{self, Rivals};
use crate::sync::SyncState;
use bruit_proto::{Context, PeerId, Time, Wall, mutant};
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

    /// Returns the members that this replica has [diverged](Kv::diverged_peers) from, including those
    /// that have stopped since. It gives no copy of its data while there are any.
    pub fn diverged_members(&self) -> Vec<PeerId> {
        self.saver.rivals().members().collect()
    }

    /// Returns the live, complete replicas of each side, while this node
    /// [waits for the end of their divergence](crate::Awaiting::EndOfDivergence).
    pub fn diverged_sides(&self) -> Vec<Vec<PeerId>> {
        let mut sides = BTreeMap::<_, Vec<_>>::new();
        for (peer, known) in self.generations.iter().filter(|_| self.is_between_sides) {
            if known.progress.is_readable {
                sides.entry(known.source().generation).or_default().push(*peer);
            }
        }
        sides.into_values().collect()
    }

    /// Reports that the operator has removed a member, which then no longer counts as
    /// [diverged](Kv::diverged_members).
    pub fn on_member_removed(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if self.diverged_peers().all(|live| live != peer) {
            self.change_rivals(|rivals| rivals.remove(peer));
        }
        self.poll(cx);
    }

    pub(super) fn change_rivals(&mut self, change: impl FnOnce(&mut Rivals)) {
        let before = self.saver.rivals();
        let mut rivals = before.clone();
        change(&mut rivals);
        if rivals.is_empty() != before.is_empty() {
            self.discovery.announce();
        }
        if rivals != before {
            self.saver.set_rivals(rivals);
        }
    }

    /// Updates the rivals once the handshake of `peer` has given it a role.
    pub(super) fn review_rival(&mut self, peer: PeerId, theirs: &Origin) {
        let known = self.generations.get(&peer);
        let is_complete = known.map_or(theirs.whole, |known| known.progress.is_readable);
        let generation = known.map_or(0, |known| known.source().generation);
        match (theirs.claim(), self.replicas.role(peer)) {
            (Claim::NoDatabase { is_declining: true, .. }, _) => return,
            // Its side has given way, so the members of that side that have stopped will too.
            (_, Some(Role::Replica { .. })) if is_complete => {
                return self.change_rivals(|rivals| rivals.remove_side_of(peer));
            }
            _ => {}
        }
        if !is_complete {
            self.change_rivals(|rivals| rivals.remove(peer));
        } else if self.state().is_readable() && self.diverged_peers().any(|live| live == peer) {
            self.change_rivals(|rivals| rivals.add(peer, generation));
        }
    }

    /// Returns `true` if this replica belongs to one of several sides.
    pub(super) fn is_divided(&self) -> bool {
        let has_rivals = !self.saver.rivals().is_empty() && !mutant("divergence is not stored");
        (has_rivals && self.state().is_readable()) || self.diverged_peers().next().is_some()
    }

    /// Returns `true` if `peer` would take a side by copying this replica.
    pub(super) fn withholds_copy_from(&self, peer: PeerId) -> bool {
        let is_complete = self.generations.get(&peer).is_some_and(|it| it.progress.is_readable);
        self.is_divided() && !is_complete && !mutant("empty agent takes a side")
    }

    /// Starts or ends the wait for the end of a divergence. Either changes the role of every peer.
    pub(super) fn review_sides(&mut self, cx: Cx<'_, '_>) {
        let must_wait = !self.state().is_readable()
            && sides::are_divided(&self.generations)
            && !mutant("empty agent takes a side");
        if std::mem::replace(&mut self.is_between_sides, must_wait) == must_wait {
            return;
        }
        self.discovery.announce();
        if must_wait {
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
        let horizon = self.table().horizon.target_generation().horizon();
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
}
