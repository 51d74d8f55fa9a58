//! Moves a replica to a later generation, while it keeps serving: chooses the donors, and carries
//! out the actions of the [follower](super::follower).

use super::follower::{Action, STEP_INTERVAL};
use super::generations::PeerGeneration;
use super::{Cx, Kv, TICK};
use crate::compare::Repair;
use crate::generation::{Generation, Part, Source};
use crate::key_hash::KeyHash;
use crate::meeting::Join;
use crate::origin::Origin;
use crate::purge_message::PurgeMessage;
use crate::sync::Input;
use crate::table::{SCAN_STEP, Table};
use bruit_kit::Span;
use bruit_proto::{Duration, Path, PeerId, Peers, Sorted, StreamId, Time, mutant};
use std::collections::BTreeSet;

impl Kv {
    /// Returns `true` while the replica moves to the generation of a purge, its own or a peer's.
    pub fn is_following(&self) -> bool {
        self.follower.is_active()
    }

    /// Returns the peers that can supply the copy that this node would fetch, sorted by id.
    pub(super) fn donors(&self) -> Vec<PeerId> {
        let Some(source) = self.follower.source() else {
            let active = self.replicas.active().iter().copied();
            return active.filter(|peer| self.shares_generation(*peer)).collect();
        };
        let donors = self
            .generations
            .iter()
            .filter(|(_, known)| known.can_donate() && known.source() == source);
        donors.map(|(peer, _)| *peer).collect()
    }

    /// Returns `true` if a peer has a generation that this node is about to follow.
    pub(super) fn is_behind(&self) -> bool {
        self.generations.iter().any(|(peer, known)| self.should_follow(*peer, known))
    }

    /// Returns `true` if this node is joining another database by following it, or is about to.
    pub(super) fn is_changing_database(&self) -> bool {
        self.follower.is_joining() || self.generations.values().any(|known| known.join.is_some())
    }

    /// Returns `true` if the copy is incomplete, and no live replica has reached its generation.
    pub(super) fn lacks_purged_donor(&self) -> bool {
        !self.state().is_readable() && self.generation().is_purged() && !self.is_behind()
    }

    fn should_follow(&self, peer: PeerId, known: &PeerGeneration) -> bool {
        let theirs = &known.progress.generation;
        let needs_copy = self.table().is_partial() || !self.state().is_readable();
        let is_wanted = theirs.rank() > self.generation().rank()
            || (needs_copy && theirs.is_purged() && theirs.id() == self.generation().id());
        known.join.is_some()
            || (is_wanted && known.origin.id == self.id() && self.replicas.is_readable(peer))
    }

    /// Starts a generation without the old tombstones, except those of the `spared` keys.
    pub(super) fn begin_own_generation(
        &mut self,
        cx: Cx<'_, '_>,
        generation: Generation,
        spared: &BTreeSet<KeyHash>,
    ) {
        self.table_mut().begin_transition(generation, false);
        if !mutant("published shared key is purged") {
            self.table_mut().spare(spared);
        }
        self.end_transfers(cx);
        self.follower.begin_own_purge();
        self.await_disk();
    }

    /// Starts following the latest generation that is on offer, if any.
    fn begin_following(&mut self, cx: Cx<'_, '_>) {
        if !self.may_start_transfer(cx.now) {
            return;
        }
        let offers = self
            .generations
            .iter()
            .filter(|(peer, known)| known.can_donate() && self.should_follow(**peer, known));
        // The local database's own purges come first, so that a merge includes them.
        let best = offers.map(|(_, known)| known).max_by_key(|known| {
            (known.join != Some(Join::Unite), known.progress.generation.rank())
        });
        let Some(offer) = best.cloned() else { return };
        let mut target = offer.progress.generation.clone();
        let own_origin = self.own_origin(cx.now);
        let mine = Part { origin: &own_origin, generation: self.generation() };
        let has_all_purges = offer.source() == self.source() || target.is_merged_from(mine);
        let mut keeps_all = has_all_purges && !self.table().is_partial();
        let mut origin = own_origin.clone();
        match offer.join {
            Some(Join::Adopt) => origin.adopt(&offer.origin),
            Some(Join::Unite) => {
                origin = origin.union(&offer.origin);
                let theirs = Part { origin: &offer.origin, generation: &offer.progress.generation };
                target = Generation::union([mine, theirs], origin.id);
                keeps_all = true;
            }
            None => {}
        }
        self.follower.begin_copy(offer.source(), offer.join.map(|_| (origin, offer.received_at)));
        self.table_mut().begin_transition(target, keeps_all);
        self.end_transfers(cx);
        self.apply(cx, Input::FellBehind);
        self.discovery.announce();
        self.review_donors(cx);
    }

    /// Ends the transfers in both directions, since each is valid for one generation only.
    fn end_transfers(&mut self, cx: Cx<'_, '_>) {
        self.abort_transfer();
        self.follower.set_verified_stream(None);
        self.in_repair(cx, |repair, cx| repair.end_sessions(cx));
    }

    /// Delays the follower's next step until the changes so far are on disk.
    fn await_disk(&mut self) {
        self.saver.set_barrier(self.repair.ledger());
    }

    /// Takes the next step towards a later generation. Returns the next deadline.
    pub(super) fn advance_following(&mut self, cx: Cx<'_, '_>) -> Option<Time> {
        let action = self.follower.next(cx.now, self.saver.has_passed_barrier());
        let awaits_donor = matches!(action, Action::ChooseOffer | Action::ReviewDonors);
        match action {
            Action::Wait(until) => return until,
            Action::ChooseOffer => self.begin_following(cx),
            Action::ReviewDonors => self.review_donors(cx),
            Action::Drop(span) => self.scan(span, Table::drop_old_values),
            Action::Commit { has_copied, database } => {
                self.commit_generation(cx, has_copied, database)
            }
            Action::Sweep(span) => self.scan(span, Table::sweep),
            Action::EndSweep => {
                self.table_mut().end_sweep();
                self.saver.save_generation();
                self.await_disk();
            }
            Action::Settle => self.end_following(),
        }
        (!awaits_donor).then_some(cx.now + STEP_INTERVAL)
    }

    /// Takes a step of a scan, at the pace of the disk, so that writes do not queue behind it.
    fn scan(&mut self, span: Span, step: fn(&mut Table, Span) -> Option<Span>) {
        let rest = step(self.table_mut(), span);
        self.follower.on_scanned(rest);
        if rest.is_none() || self.table().unsaved.len() >= 2 * SCAN_STEP {
            self.await_disk();
        }
    }

    /// Keeps the transfer running from a peer that offers its generation, or gives up if none does.
    fn review_donors(&mut self, cx: Cx<'_, '_>) {
        let donors = self.donors();
        let Some(donor) = Sorted(&donors).one(cx.rng, &|_| false) else {
            return self.abandon_following(cx);
        };
        match self.repair.donor() {
            Some(current) if !donors.contains(&current) => self.in_repair(cx, |repair, cx| {
                repair.end_sessions(cx);
                repair.fetch(cx, donor);
            }),
            None if self.may_start_transfer(cx.now) => self.start_transfer(cx, donor),
            _ => {}
        }
    }

    fn abandon_following(&mut self, cx: Cx<'_, '_>) {
        self.end_transfers(cx);
        self.end_following();
        // At random, because two nodes that merge with each other give up at the same time.
        self.follower.abandon(cx.now + cx.rng.between(Duration::ZERO, 2 * TICK));
    }

    fn end_following(&mut self) {
        self.table_mut().end_transition();
        self.repair.resume_full_rate();
        self.discovery.announce();
    }

    /// Handles the end of the donor's copy. A replica that had no room for all of it continues too,
    /// because the sweep makes room for the next attempt.
    pub(super) fn on_copied(&mut self, cx: Cx<'_, '_>) {
        let is_incomplete_merge = self.follower.is_joining() && self.transfer.has_overflowed();
        if self.table().has_lost_delete() || is_incomplete_merge {
            self.abandon_following(cx);
        } else {
            self.follower.on_copied();
        }
    }

    fn commit_generation(&mut self, cx: Cx<'_, '_>, has_copied: bool, database: Option<Origin>) {
        let is_partial = has_copied && self.transfer.has_overflowed();
        self.table_mut().commit_transition();
        self.table_mut().set_partial(is_partial);
        if let Some(origin) = database {
            self.discovery.end_merge_request();
            self.set_origin(cx.now, origin);
        }
        // These decisions were made for the previous generation.
        for known in self.generations.values_mut() {
            known.join = None;
        }
        if has_copied && !is_partial {
            self.comparisons.on_success(cx.now);
            self.apply(cx, Input::TransferVerified);
        }
        self.restart_handover();
        self.saver.save_generation();
        self.await_disk();
    }

    /// Tells the receiver of a transfer which copy it gets. Returns `false` if it may not get one.
    pub(super) fn announce_donation(&mut self, cx: Cx<'_, '_>, path: Path, peer: PeerId) -> bool {
        if !self.is_settled() || !self.generations.contains_key(&peer) {
            return self.shares_generation(peer);
        }
        cx.reply(path, PurgeMessage::Donation(self.source()).into_message());
        true
    }

    pub(super) fn on_donation(
        &mut self,
        cx: Cx<'_, '_>,
        stream: StreamId,
        peer: Option<PeerId>,
        source: Source,
    ) {
        if !self.repair.has_stream(stream) || !self.repair.is_fetching() {
            return;
        }
        if source == self.follower.source().unwrap_or(self.source()) {
            self.follower.set_verified_stream(Some(stream));
        } else {
            self.reject_donor(cx, peer);
        }
    }

    /// Ends a transfer whose donor has changed its generation since its last handshake.
    fn reject_donor(&mut self, cx: Cx<'_, '_>, peer: Option<PeerId>) {
        self.end_transfers(cx);
        if let Some(peer) = peer {
            self.send_handshake(cx, peer);
        }
    }

    /// Returns `true` if the generations allow anti-entropy to handle a message.
    pub(super) fn admit_repair(
        &mut self,
        cx: Cx<'_, '_>,
        path: Path,
        peer: Option<PeerId>,
        message: &Repair,
    ) -> bool {
        if self.generations.is_empty() && !self.table().target_generation().is_purged() {
            return true;
        }
        match message {
            Repair::Upto { .. } => {
                let is_open = path.stream().is_some_and(|stream| self.repair.has_stream(stream));
                let is_verified = self.follower.is_verified(path)
                    || !self.table().target_generation().is_purged();
                if is_open && !is_verified && self.repair.is_fetching() {
                    self.reject_donor(cx, peer);
                }
                is_open && is_verified
            }
            // The table checks each item itself.
            Repair::Give(_) | Repair::Want(_) | Repair::Items(_) | Repair::Piece { .. } => true,
            Repair::Fetch(_) | Repair::Over(_) => true,
            _ => peer.is_some_and(|peer| self.shares_generation(peer)),
        }
    }
}
