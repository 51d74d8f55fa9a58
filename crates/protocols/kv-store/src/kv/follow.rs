//! Moves a replica to a later generation, while it keeps serving: chooses the donors, and carries
//! out the actions of the [follower](super::follower).

use super::follower::{Action, STEP_INTERVAL};
use super::{Cx, Kv, TICK};
use crate::compare::{Ranges, Repair};
use crate::copier;
use crate::divergence::{Decision, refuses};
use crate::generation::{Generation, Part, Source};
use crate::key_hash::KeyHash;
use crate::meeting::Join;
use crate::message::{Message, Report};
use crate::origin::Origin;
use crate::peer_generations::PeerGeneration;
use crate::sides::Rivals;
use crate::sync::Input;
use crate::table::SCAN_STEP;
use bruit_data_structures::{Hlc, Ledger, Order, Span};
use bruit_proto::{Duration, Path, PeerId, Peers, Sorted, StreamId, Time, Wall, mutant};
use std::collections::BTreeSet;

/// How long before a comparison a write may still have been in flight, in milliseconds.
const IN_FLIGHT_MS: u64 = 60_000;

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
        if refuses(self.saver.refusals(), source) && !self.follower.is_joining() {
            return Vec::new();
        }
        let donors = self
            .generations
            .iter()
            .filter(|(_, known)| known.can_donate() && known.source() == source);
        donors.map(|(peer, _)| *peer).collect()
    }

    /// Disregards a suspect donor until its next handshake, unless a copy has begun. Waiting for
    /// its death would hold up other generations, and the leaves of their replicas.
    pub(super) fn suspend_offer(&mut self, peer: PeerId) {
        if let Some(known) = self.generations.get_mut(&peer)
            && self.follower.awaited_source() == Some(known.source())
        {
            known.progress.is_settled = false;
            self.follower.request_review();
            self.discovery.reset_backoff();
        }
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
        let needs_copy = self.table().horizon.is_partial() || !self.state().is_readable();
        let is_wanted = theirs.rank() > self.generation().rank()
            || (needs_copy && theirs.is_purged() && theirs.id() == self.generation().id());
        let is_offered = known.join.is_some()
            || (is_wanted
                && known.origin.id == self.id()
                && self.replicas.is_readable(peer)
                && !self.is_between_sides);
        is_offered
            && (known.join == Some(Join::Unite) || !refuses(self.saver.refusals(), known.source()))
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
        let is_merged = target.is_merged_from(mine);
        let has_all_purges = offer.source() == self.source() || is_merged;
        let mut keeps_all = has_all_purges && !self.table().horizon.is_partial();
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
        let may_match = offer.join.is_none() && !keeps_all && self.state().is_readable();
        self.follower.begin(cx.now, offer.source(), may_match);
        if offer.join.is_some() {
            self.follower.join(origin, offer.received_at);
        } else if is_merged && self.state().is_readable() {
            // Another node has reunited the parts.
            self.discovery.end_merge_request();
            let table = self.table_mut();
            table.displaced.begin_explicit_merge(table.clock.wall());
        }
        self.table_mut().begin_transition(target, keeps_all);
        self.end_transfers(cx);
        self.discovery.announce();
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
        if matches!(action, Action::ChooseOffer | Action::AskDonor | Action::ReviewDonors) {
            self.review_refusals(cx.now);
        }
        match action {
            Action::Wait(until) => return until,
            Action::ChooseOffer => self.begin_following(cx),
            Action::AskDonor => self.ask_donor(cx),
            Action::ReviewDonors => self.review_donors(cx),
            Action::Drop(source, span) => self.drop_old_values(cx, source, span),
            Action::Commit { has_copied, database } => {
                self.commit_generation(cx, has_copied, database)
            }
            Action::Sweep(span) => {
                let rest = self.table_mut().sweep(span);
                self.on_scanned(rest);
            }
            Action::EndSweep => {
                self.table_mut().horizon.end_sweep();
                self.saver.save_generation();
                self.await_disk();
            }
            Action::Settle => self.end_following(),
        }
        self.is_following().then_some(cx.now + STEP_INTERVAL)
    }

    /// Takes a step in dropping the old values that `source` lacks, unless the replica is protected.
    fn drop_old_values(&mut self, cx: Cx<'_, '_>, source: Source, span: Span) {
        let wall = self.follower.donor_time(cx.now).unwrap_or(cx.wall);
        let (mut doomed, rest) = self.table_mut().scan_doomed(span);
        doomed.retain(|key| !self.table_mut().restamp(*key, wall));
        self.defer_copies(cx.now, source, &mut doomed);
        if let Some(&key) = doomed.first()
            && !self.follower.is_dropping_copies()
        {
            let has_heard_members = self.has_heard_members(cx.now, self.follower.started());
            let target = self.table().horizon.target_generation();
            match self.divergence(cx.now).decide(target, has_heard_members) {
                Decision::Refuse { protected_until } => {
                    return self.refuse(cx, source, key, protected_until);
                }
                Decision::Wait => {
                    self.discovery.announce();
                    return self.follower.postpone(cx.now + TICK / 2);
                }
                Decision::Drop => {}
            }
        }
        for key in doomed {
            self.table_mut().drop_value(key);
        }
        self.on_scanned(rest);
    }

    /// Leaves the doomed copies to a second scan, if they are [no reason](crate::protection) to
    /// refuse `source`. A replica that refuses it for another key thus keeps them.
    fn defer_copies(&mut self, now: Time, source: Source, doomed: &mut Vec<KeyHash>) {
        let horizon = self.table().horizon.target_generation().horizon();
        if self.follower.is_dropping_copies()
            || !self.divergence(now).has_protected_peer(source, horizon)
            || mutant("late copy makes replicas diverge")
        {
            return;
        }
        let count = doomed.len();
        doomed.retain(|key| !self.table().is_copy(*key));
        if doomed.len() < count {
            self.follower.defer_copies();
        }
    }

    /// Keeps a scan at the pace of the disk, so that writes do not queue behind it.
    fn on_scanned(&mut self, rest: Option<Span>) {
        self.follower.on_scanned(rest);
        if rest.is_none() || self.table().unsaved.len() >= 2 * SCAN_STEP {
            self.await_disk();
        }
    }

    fn ask_donor(&mut self, cx: Cx<'_, '_>) {
        let Some(donor) = Sorted(&self.donors()).one(cx.rng, &|_| false) else {
            return self.abandon_following(cx);
        };
        let target = self.table().horizon.target_generation();
        let survey = Message::Survey { id: target.id(), horizon: target.horizon() };
        self.tunnels.send(cx, donor, survey);
    }

    pub(super) fn on_donor_report(&mut self, now: Time, report: &Report) {
        let target = self.table().horizon.target_generation();
        let is_awaited = self.follower.source() == Some(report.source) && report.id == target.id();
        if !is_awaited || self.follower.is_copying() {
            return;
        }
        let Some(kept) = report.kept.as_ref().filter(|_| self.checked.contains(report.id)) else {
            return self.follower.on_report(now, report.wall, Ranges::default());
        };
        let table = self.table();
        let matching =
            Ranges::matching(&table.old_value_checksums(target.horizon()), &report.checksums);
        // Some replica of the generation may still have the values that these tombstones delete.
        let versions =
            kept.iter().flat_map(|at| table.versions(Order::KeyHash, Span::of_key_hash(*at)));
        let spared = versions.map(|version| version.key).collect();
        self.table_mut().spare(&spared);
        self.await_disk();
        self.follower.on_report(now, report.wall, matching);
    }

    /// Sends the local writes that the donor may lack, since the link may not last for a whole copy.
    fn send_recent_writes(&mut self, cx: Cx<'_, '_>, donor: PeerId) {
        if !self.saver.has_unreplicated_writes() || !self.replicas.is_active(donor) {
            return;
        }
        let compared = Hlc::at(Wall(self.saver.compared_at().0.saturating_sub(IN_FLIGHT_MS)));
        let versions = self.table().written_after(self.me, compared.max(self.version_floor()));
        if !versions.is_empty() {
            self.in_repair(cx, |repair, cx| repair.push(cx, donor, versions));
        }
    }

    /// Keeps the transfer running from a peer that offers its generation, or gives up if none does.
    /// A readable replica that misses a purge therefore starts its copy again after an outage.
    fn review_donors(&mut self, cx: Cx<'_, '_>) {
        let donors = self.donors();
        if donors.is_empty() && !self.is_copy_interrupted() {
            return self.abandon_following(cx);
        }
        let Some(donor) = self.choose_donor(cx) else { return };
        match self.repair.donor() {
            Some(current) if !donors.contains(&current) => self.in_repair(cx, |repair, cx| {
                repair.end_sessions(cx);
                repair.fetch(cx, donor);
            }),
            None if self.may_start_transfer(cx.now) => {
                self.apply(cx, Input::FellBehind);
                self.send_recent_writes(cx, donor);
                self.carry_out(cx, [copier::Action::StartTransfer(donor)]);
            }
            _ => {}
        }
    }

    /// Returns `true` if an outage has interrupted the copy that this node needs to become readable.
    pub(super) fn is_copy_interrupted(&self) -> bool {
        self.follower.is_copying()
            && !self.state().is_readable()
            && self.replicas.len() == 0
            && self.replicas.outlook().failed_members
    }

    pub(super) fn abandon_following(&mut self, cx: Cx<'_, '_>) {
        self.end_transfers(cx);
        self.end_following();
        // At random, because two nodes that merge with each other give up at the same time.
        self.follower.abandon(cx.now + cx.rng.between(Duration::ZERO, 2 * TICK));
    }

    fn end_following(&mut self) {
        self.table_mut().horizon.end_transition();
        self.repair.resume_full_rate();
        self.discovery.announce();
    }

    /// Handles the end of the donor's copy. A replica that had no room for all of it continues too,
    /// because the sweep makes room for the next attempt.
    pub(super) fn on_copied(&mut self, cx: Cx<'_, '_>) {
        let is_incomplete_merge = self.follower.is_joining() && self.copier.has_overflowed();
        if let Some((source, key)) = self.follower.source().zip(self.table().horizon.revived_key())
        {
            let horizon = self.table().horizon.target_generation().horizon();
            self.refuse(cx, source, key, self.divergence(cx.now).protection_to_store(horizon));
        } else if is_incomplete_merge {
            self.abandon_following(cx);
        } else {
            self.follower.on_copied();
        }
    }

    fn commit_generation(&mut self, cx: Cx<'_, '_>, has_copied: bool, database: Option<Origin>) {
        let is_partial = has_copied && self.copier.has_overflowed();
        let own = Part { origin: &self.own_origin(cx.now), generation: self.generation() };
        let target = self.table().horizon.target_generation();
        let (is_merge, entered) = (target.is_merged_from(own), target.id());
        self.change_rivals(|rivals| match is_merge {
            true => *rivals = Rivals::default(),
            false => rivals.remove_side(entered),
        });
        self.table_mut().horizon.commit_transition();
        self.table_mut().horizon.set_partial(is_partial);
        if let Some(origin) = database {
            self.discovery.end_merge_request();
            self.set_origin(cx.now, origin);
        }
        // These decisions were made for the previous generation.
        self.saver.set_refusals(Vec::new());
        for known in self.generations.values_mut() {
            known.join = None;
        }
        if has_copied && !is_partial {
            self.accept_copy(cx);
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
        cx.reply(path, Message::Donation { source: self.source() });
        true
    }

    pub(super) fn on_donation(
        &mut self,
        cx: Cx<'_, '_>,
        stream: StreamId,
        peer: Option<PeerId>,
        source: Source,
    ) {
        if !self.repair.is_fetching_on(stream) {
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
        if self.generations.is_empty() && !self.table().horizon.target_generation().is_purged() {
            return true;
        }
        match message {
            Repair::TransferProgress { .. } => {
                let is_open = path.stream().is_some_and(|stream| self.repair.has_stream(stream));
                let is_verified = self.follower.is_verified(path)
                    || !self.table().horizon.target_generation().is_purged();
                if !is_verified && path.stream().is_some_and(|it| self.repair.is_fetching_on(it)) {
                    self.reject_donor(cx, peer);
                }
                is_open && is_verified
            }
            // The table checks each item itself.
            Repair::Item(_)
            | Repair::ItemRequest { .. }
            | Repair::Items(_)
            | Repair::Piece { .. } => true,
            Repair::TransferRequest { .. } | Repair::EndOfTurn | Repair::EndOfStream => true,
            _ => peer.is_some_and(|peer| self.shares_generation(peer)),
        }
    }
}
