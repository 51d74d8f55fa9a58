//! Which peers have [diverged](crate::divergence) from this replica, its
//! [protection], and the wait between [sides].

use super::Links;
use crate::divergence::Evidence;
use crate::origin::Claim;
use crate::protection::{self, Candidate};
use crate::replicas::Role;
use crate::sides::{self, Rivals};
use crate::{Cx, Origin, Store, SyncState, compare};
use bruit_proto::{PeerId, Time, Wall, mutant};
use std::collections::BTreeMap;

impl Links {
    pub(crate) fn diverged_peers(&self, store: &Store) -> impl Iterator<Item = PeerId> {
        self.conflicting_peers().filter(|peer| {
            self.generations.get(peer).is_some_and(|known| {
                (store.generation().is_purged() || known.progress.generation.is_purged())
                    && known.origin.is_related_to(&store.stored_origin())
            })
        })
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

    pub(crate) fn is_between_sides(&self) -> bool {
        self.is_between_sides
    }

    pub(crate) fn change_rivals(&mut self, store: &mut Store, change: impl FnOnce(&mut Rivals)) {
        let before = store.saver().rivals();
        let mut rivals = before.clone();
        change(&mut rivals);
        if rivals.is_empty() != before.is_empty() {
            self.announce_change();
        }
        if rivals != before {
            store.saver_mut().set_rivals(rivals);
        }
    }

    /// Updates the rivals once the handshake of `peer` has given it a role.
    pub(crate) fn review_rival(&mut self, store: &mut Store, peer: PeerId, theirs: &Origin) {
        let known = self.generations.get(&peer);
        let is_complete = known.map_or(theirs.whole, |known| known.progress.is_readable);
        let generation = known.map_or(0, |known| known.source().generation);
        match (theirs.claim(), self.replicas.role(peer)) {
            (Claim::NoDatabase { is_declining: true, .. }, _) => return,
            // Its side has given way, so the members of that side that have stopped will too.
            (_, Some(Role::Replica { .. })) if is_complete => {
                return self.change_rivals(store, |rivals| rivals.remove_side_of(peer));
            }
            _ => {}
        }
        if !is_complete {
            self.change_rivals(store, |rivals| rivals.remove(peer));
        } else if store.state().is_readable() && self.diverged_peers(store).any(|live| live == peer)
        {
            self.change_rivals(store, |rivals| rivals.add(peer, generation));
        }
    }

    /// Returns `true` if this replica belongs to one of several sides.
    pub(super) fn is_divided(&self, store: &Store) -> bool {
        let has_rivals = !store.saver().rivals().is_empty() && !mutant("divergence is not stored");
        (has_rivals && store.state().is_readable()) || self.diverged_peers(store).next().is_some()
    }

    /// Returns `true` if `peer` would take a side by copying this replica.
    pub(super) fn withholds_copy_from(&self, store: &Store, peer: PeerId) -> bool {
        let is_complete = self.generations.get(&peer).is_some_and(|it| it.progress.is_readable);
        self.is_divided(store) && !is_complete && !mutant("empty agent takes a side")
    }

    /// Starts or ends the wait for the end of a divergence. Either changes the role of every peer.
    /// Returns `true` if the wait has started.
    pub(crate) fn review_sides(&mut self, store: &Store) -> bool {
        let must_wait = !store.state().is_readable()
            && sides::are_divided(&self.generations)
            && !mutant("empty agent takes a side");
        if std::mem::replace(&mut self.is_between_sides, must_wait) == must_wait {
            return false;
        }
        self.announce_change();
        if must_wait {
            self.replicas.clear();
        }
        must_wait
    }

    pub(crate) fn divergence<'a>(&'a self, store: &'a Store, now: Time) -> Evidence<'a> {
        Evidence {
            database: store.id(),
            generation: store.generation(),
            is_readable: store.state().is_readable(),
            protected_until: self.protection.until(now, store.saver().compared_at()),
            stored_protection: store.saver().compared_at(),
            refusals: store.saver().refusals(),
            peers: &self.generations,
        }
    }

    /// Probes the next replica, if a comparison is due.
    pub(crate) fn renew_protection(&mut self, cx: Cx, store: &Store) {
        let mut protection = std::mem::take(&mut self.protection);
        let settled = self.replicas.readable().filter(|peer| self.shares_generation(store, *peer));
        let candidates = settled.map(|peer| {
            let stance = self.generations.get(&peer).map(|known| &known.progress.stance);
            Candidate { peer, protected_until: stance.map_or(Wall(0), |it| it.protected_until) }
        });
        let evidence = protection::Evidence {
            me: self.me,
            is_synced: store.state() == SyncState::Synced,
            is_alone: self.replicas.readable().next().is_none(),
            candidates,
        };
        if let Some(peer) = protection.next_probe(cx.now, evidence) {
            self.send(cx, peer, compare::probe(store.table()));
        }
        self.protection = protection;
    }

    /// Handles the reply to a probe, which may renew the protection.
    pub(crate) fn on_probe_reply(&mut self, cx: Cx, store: &mut Store, peer: PeerId) {
        if self.protection.on_reply(cx.now, peer) {
            store.saver_mut().on_compared(cx.wall);
        }
    }
}
