//! Moves a replica to a later generation, while it keeps serving: chooses the donors, and carries
//! out the actions of the [follower](super::follower).

use super::follower::{Action, STEP_INTERVAL};
use super::{Lineage, Request, Step};
use crate::compare::Ranges;
use crate::divergence::{Decision, Review, refuses};
use crate::generation::{MAX_REFUSALS, Part, Refusal, Source};
use crate::kv::TICK;
use crate::links::ANNOUNCEMENT_GRACE;
use crate::meeting::Join;
use crate::message::Report;
use crate::sides::Rivals;
use crate::table::SCAN_STEP;
use crate::{Cx, Generation, KeyHash, Links, Message, Origin, Store};
use bruit_data_structures::{Ledger, Order, Span};
use bruit_proto::{Duration, PeerId, Peers, Sorted, StreamId, Time, Wall, mutant};
use std::collections::BTreeSet;

/// What the follower needs to know about the replica's one full transfer.
#[derive(Clone, Copy)]
pub(crate) struct Transfer {
    pub(crate) may_start: bool,
    /// Whether an entry was refused for lack of room since the last one began.
    pub(crate) has_overflowed: bool,
}

impl Lineage {
    /// Takes the next step towards a later generation.
    pub(crate) fn advance_following(
        &mut self,
        cx: Cx,
        store: &mut Store,
        links: &mut Links,
        transfer: Transfer,
    ) -> Step {
        let action = self.follower.next(cx.now, store.saver().has_passed_barrier());
        if matches!(action, Action::ChooseOffer | Action::AskDonor | Action::ReviewDonors) {
            review_refusals(store, links, cx.now);
        }
        let request = match action {
            Action::Wait(deadline) => return Step { request: None, deadline },
            Action::ChooseOffer if transfer.may_start => self.begin_following(cx, store, links),
            Action::ChooseOffer => None,
            Action::AskDonor => self.ask_donor(cx, store, links),
            Action::ReviewDonors => Some(Request::ReviewDonors),
            Action::Drop(source, span) => self.drop_old_values(cx, store, links, source, span),
            Action::Commit { has_copied, database } => {
                let is_partial = has_copied && transfer.has_overflowed;
                self.commit_generation(store, links, cx.now, is_partial, database);
                Some(Request::Committed { has_whole_copy: has_copied && !is_partial })
            }
            Action::Sweep(span) => {
                let rest = store.table_mut().sweep(span);
                self.on_scanned(store, rest);
                None
            }
            Action::EndSweep => {
                store.table_mut().horizon.end_sweep();
                store.save_generation();
                None
            }
            Action::Settle => {
                end_following(store, links);
                Some(Request::ResumeRepair)
            }
        };
        Step { request, deadline: Some(cx.now + STEP_INTERVAL) }
    }

    /// Starts a generation without the old tombstones, except those of the `spared` keys.
    pub(super) fn begin_own_generation(
        &mut self,
        store: &mut Store,
        generation: Generation,
        spared: &BTreeSet<KeyHash>,
    ) {
        store.table_mut().begin_transition(generation, false);
        if !mutant("published shared key is purged") {
            store.table_mut().spare(spared);
        }

        self.follower.begin_own_purge();
        store.await_disk();
    }

    /// Starts following the latest generation that is on offer, if any.
    fn begin_following(&mut self, cx: Cx, store: &mut Store, links: &mut Links) -> Option<Request> {
        let offers = links
            .generations()
            .iter()
            .filter(|(peer, known)| known.can_donate() && links.wants(store, **peer, known));
        // The local database's own purges come first, so that a merge includes them.
        let best = offers.map(|(_, known)| known).max_by_key(|known| {
            (known.join != Some(Join::Unite), known.progress.generation.rank())
        });
        let offer = best?.clone();
        let mut target = offer.progress.generation.clone();
        let own_origin = store.own_origin(cx.now);
        let mine = Part { origin: &own_origin, generation: store.generation() };
        let is_merged = target.is_merged_from(mine);
        let has_all_purges = offer.source() == store.source() || is_merged;
        let mut keeps_all = has_all_purges && !store.table().horizon.is_partial();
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
        let may_match = offer.join.is_none() && !keeps_all && store.state().is_readable();
        self.follower.begin(cx.now, offer.source(), may_match);
        if offer.join.is_some() {
            self.follower.join(origin, offer.received_at);
        } else if is_merged && store.state().is_readable() {
            // Another node has reunited the parts.
            self.merge_request = None;
            store.begin_explicit_merge();
        }
        store.table_mut().begin_transition(target, keeps_all);
        links.announce_change();
        Some(Request::EndTransfers)
    }

    /// Returns the peers that can supply the copy that this node would fetch, sorted by id.
    pub(crate) fn donors(&self, store: &Store, links: &Links) -> Vec<PeerId> {
        let Some(source) = self.follower.source() else {
            return links.settled_replicas(store);
        };
        if refuses(store.saver().refusals(), source) && !self.follower.is_joining() {
            return Vec::new();
        }
        let donors = links
            .generations()
            .iter()
            .filter(|(_, known)| known.can_donate() && known.source() == source);
        donors.map(|(peer, _)| *peer).collect()
    }

    /// Disregards a suspect donor until its next handshake, unless a copy has begun. Waiting for
    /// its death would hold up other generations, and the leaves of their replicas.
    pub(crate) fn suspend_offer(&mut self, links: &mut Links, peer: PeerId) {
        if self.follower.awaited_source().is_some_and(|source| links.suspend_donor(peer, source)) {
            self.follower.request_review();
        }
    }

    fn ask_donor(&self, cx: Cx, store: &Store, links: &Links) -> Option<Request> {
        let Some(donor) = Sorted(&self.donors(store, links)).one(cx.rng, &|_| false) else {
            return Some(Request::Abandon);
        };
        let target = store.table().horizon.target_generation();
        let survey = Message::Survey { id: target.id(), horizon: target.horizon() };
        links.send(cx, donor, survey);
        None
    }

    pub(super) fn on_donor_report(&mut self, store: &mut Store, now: Time, report: &Report) {
        let target = store.table().horizon.target_generation();
        let is_awaited = self.follower.source() == Some(report.source) && report.id == target.id();
        if !is_awaited || self.follower.is_copying() {
            return;
        }
        let Some(kept) = report.kept.as_ref().filter(|_| self.checked.contains(report.id)) else {
            return self.follower.on_report(now, report.wall, Ranges::default());
        };
        let table = store.table();
        let matching =
            Ranges::matching(&table.old_value_checksums(target.horizon()), &report.checksums);
        // Some replica of the generation may still have the values that these tombstones delete.
        let versions =
            kept.iter().flat_map(|at| table.versions(Order::KeyHash, Span::of_key_hash(*at)));
        let spared = versions.map(|version| version.key).collect();
        store.table_mut().spare(&spared);
        store.await_disk();
        self.follower.on_report(now, report.wall, matching);
    }

    /// Handles a donor's announcement of its copy on `stream`. Returns `false` if it is not the one
    /// that this node has asked for.
    pub(crate) fn verify_copy(&mut self, store: &Store, stream: StreamId, source: Source) -> bool {
        let is_expected = source == self.follower.source().unwrap_or(store.source());
        if is_expected {
            self.follower.set_verified_stream(Some(stream));
        }
        is_expected
    }

    pub(crate) fn on_transfers_ended(&mut self) {
        self.follower.set_verified_stream(None);
    }

    /// Handles the end of the donor's copy. A replica that had no room for all of it continues too,
    /// because the sweep makes room for the next attempt.
    pub(crate) fn on_copied(
        &mut self,
        store: &mut Store,
        links: &Links,
        now: Time,
        has_overflowed: bool,
    ) -> Option<Request> {
        let is_incomplete_merge = self.follower.is_joining() && has_overflowed;
        if let Some((source, key)) = self.follower.source().zip(store.table().horizon.revived_key())
        {
            let horizon = store.table().horizon.target_generation().horizon();
            let protected_until = links.divergence(store, now).protection_to_store(horizon);
            refuse(store, source, key, protected_until);
        } else if !is_incomplete_merge {
            self.follower.on_copied();
            return None;
        }
        Some(Request::Abandon)
    }

    /// Takes a step in dropping the old values that `source` lacks, unless the replica is protected.
    fn drop_old_values(
        &mut self,
        cx: Cx,
        store: &mut Store,
        links: &mut Links,
        source: Source,
        span: Span,
    ) -> Option<Request> {
        let wall = self.follower.donor_time(cx.now).unwrap_or(cx.wall);
        let (mut doomed, rest) = store.table_mut().scan_doomed(span);
        doomed.retain(|key| !store.table_mut().restamp(*key, wall));
        self.defer_copies(store, links, cx.now, source, &mut doomed);
        if let Some(&key) = doomed.first()
            && !self.follower.is_dropping_copies()
        {
            let has_heard_members = has_heard_members(links, cx.now, self.follower.started());
            let target = store.table().horizon.target_generation();
            match links.divergence(store, cx.now).decide(target, has_heard_members) {
                Decision::Refuse { protected_until } => {
                    refuse(store, source, key, protected_until);
                    return Some(Request::Abandon);
                }
                Decision::Wait => {
                    links.announce_change();
                    self.follower.postpone(cx.now + TICK / 2);
                    return None;
                }
                Decision::Drop => {}
            }
        }
        for key in doomed {
            store.table_mut().drop_value(key);
        }
        self.on_scanned(store, rest);
        None
    }

    /// Leaves the doomed copies to a second scan, if they are [no reason](crate::protection) to
    /// refuse `source`. A replica that refuses it for another key thus keeps them.
    fn defer_copies(
        &mut self,
        store: &Store,
        links: &Links,
        now: Time,
        source: Source,
        doomed: &mut Vec<KeyHash>,
    ) {
        let horizon = store.table().horizon.target_generation().horizon();
        if self.follower.is_dropping_copies()
            || !links.divergence(store, now).has_protected_peer(source, horizon)
            || mutant("late copy makes replicas diverge")
        {
            return;
        }
        let count = doomed.len();
        doomed.retain(|key| !store.table().is_copy(*key));
        if doomed.len() < count {
            self.follower.defer_copies();
        }
    }

    /// Keeps a scan at the pace of the disk, so that writes do not queue behind it.
    fn on_scanned(&mut self, store: &mut Store, rest: Option<Span>) {
        self.follower.on_scanned(rest);
        if rest.is_none() || store.table().unsaved.len() >= 2 * SCAN_STEP {
            store.await_disk();
        }
    }

    fn commit_generation(
        &mut self,
        store: &mut Store,
        links: &mut Links,
        now: Time,
        is_partial: bool,
        database: Option<Origin>,
    ) {
        let own = Part { origin: &store.own_origin(now), generation: store.generation() };
        let target = store.table().horizon.target_generation();
        let (is_merge, entered) = (target.is_merged_from(own), target.id());
        links.change_rivals(store, |rivals| match is_merge {
            true => *rivals = Rivals::default(),
            false => rivals.remove_side(entered),
        });
        store.table_mut().horizon.commit_transition();
        store.table_mut().horizon.set_partial(is_partial);
        if let Some(origin) = database {
            self.merge_request = None;
            self.set_origin(store, links, now, origin);
        }
        // These decisions were made for the previous generation.
        store.saver_mut().set_refusals(Vec::new());
        links.forget_joins();
    }

    /// Gives up the generation, once its transfers have ended.
    pub(crate) fn abandon_following(&mut self, cx: Cx, store: &mut Store, links: &mut Links) {
        end_following(store, links);
        // At random, because two nodes that merge with each other give up at the same time.
        self.follower.abandon(cx.now + cx.rng.between(Duration::ZERO, 2 * TICK));
    }

    /// Returns `true` if this node is joining another database by following it, or is about to.
    pub(crate) fn is_changing_database(&self, links: &Links) -> bool {
        self.follower.is_joining() || links.generations().values().any(|known| known.join.is_some())
    }

    /// Returns `true` if an outage has interrupted the copy that this node needs to become readable.
    pub(crate) fn is_copy_interrupted(&self, store: &Store, links: &Links) -> bool {
        self.follower.is_copying()
            && !store.state().is_readable()
            && links.replicas().len() == 0
            && links.replicas().outlook().failed_members
    }
}

fn end_following(store: &mut Store, links: &mut Links) {
    store.table_mut().horizon.end_transition();

    links.announce_change();
}

/// Stores the refusal of `source` because of `key`, with the replica's protection.
fn refuse(store: &mut Store, source: Source, key: KeyHash, protected_until: Wall) {
    let horizon = store.table().horizon.target_generation().horizon();
    let held = store.table().version_of(key).map(|version| version.at);
    let earlier = store.saver().refusals().iter().copied();
    let refusals = [Refusal { source, horizon, key, held }].into_iter().chain(earlier);
    let refusals = refusals.take(MAX_REFUSALS).collect();
    store.saver_mut().set_refusals(refusals);
    store.saver_mut().on_compared(protected_until);
}

/// Stores the result of a [review](crate::divergence::Evidence::review).
fn review_refusals(store: &mut Store, links: &mut Links, now: Time) {
    let Review { refusals, protected_until } =
        links.divergence(store, now).review(|refusal| store.table().confirms(refusal));
    store.saver_mut().on_compared(protected_until);
    if refusals != store.saver().refusals() {
        store.saver_mut().set_refusals(refusals);
        links.announce_change();
    }
}

/// Returns `true` if the members have reported their generations after `since`, or have had
/// the time to.
fn has_heard_members(links: &Links, now: Time, since: Time) -> bool {
    let heard = links.generations().values().filter(|known| known.received_at >= since).count();
    (links.replicas().knows_all_members() && heard >= links.replicas().len())
        || now >= since + ANNOUNCEMENT_GRACE
}
