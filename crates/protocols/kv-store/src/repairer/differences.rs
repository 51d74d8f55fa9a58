//! Gathers the evidence for the [progress](super::progress) of repair, and rechecks the differences
//! that remain.

use super::Repairer;
use super::progress::{MAX_WATCHED, Progress};
use crate::compare::{self, Repair};
use crate::{Cx, Links, Store};
use bruit_data_structures::Stall;
use bruit_proto::{PeerId, Time, mutant};

impl Repairer {
    /// Returns the differences from other replicas that repair is failing to close.
    pub(crate) fn stall(
        &self,
        store: &Store,
        links: &Links,
        is_copying: bool,
        now: Time,
    ) -> Option<Stall> {
        // Only a follower can tell whether its copy is stalled, or merely long.
        let is_copy_failing =
            is_copying || links.generations().values().any(|known| known.progress.is_stalled);
        self.progress.stall(now, store.is_over_capacity(), is_copy_failing)
    }

    /// Notes what a readable replica's message shows about its difference from this one.
    pub(super) fn note_checksum(
        &mut self,
        store: &Store,
        now: Time,
        peer: PeerId,
        message: &Repair,
    ) {
        let theirs = match message {
            Repair::Checksum { checksum, .. } => *checksum,
            Repair::Sketch { checksum, .. } => checksum.prints,
            // The peer is receiving a transfer. That is no assurance about a path that has failed.
            Repair::Busy if !self.reconciler.transfers().is_stuck(peer) => {
                return self.progress.on_advanced(now, peer);
            }
            _ => return,
        };
        if theirs == store.table().checksum() {
            self.close_difference(peer);
        } else {
            self.progress.on_difference(now, peer);
        }
    }

    pub(crate) fn on_record_changed(&mut self, peer: PeerId, session: u64) {
        self.progress.on_record_changed(peer, session);
    }

    pub(crate) fn forget_peer(&mut self, peer: PeerId) {
        self.comparisons.forget(peer);
        self.progress.forget_session(peer);
    }

    pub(super) fn close_difference(&mut self, peer: PeerId) {
        self.progress.close(peer);
        self.comparisons.forget(peer);
    }

    /// Counts the bulk data that has arrived as progress, unless there is no room for it.
    pub(crate) fn note_transfers(&mut self, cx: Cx, store: &Store) {
        self.reconciler.transfers_mut().update(cx.now, |stream| cx.moved(stream));
        let senders = self.reconciler.transfers_mut().take_senders();
        if store.is_over_capacity() || mutant("stall outlasts its repair") {
            return;
        }
        for peer in senders {
            let evidence = self.evidence(cx, store);
            let is_source = evidence.source.is_some_and(|source| source.peer == peer);
            if is_source && (evidence.is_fetching || self.copier.is_repairing(&evidence)) {
                // The differences from the other peers wait for this transfer.
                self.progress.watch_only(peer);
            }
            self.progress.on_advanced(cx.now, peer);
        }
    }

    /// Closes the differences that have ended, and asks the peers whether the others remain. The
    /// request and its reply are small enough for any path.
    pub(super) fn review(&mut self, cx: Cx, store: &Store, links: &mut Links, is_copying: bool) {
        self.comparisons.expire(cx.now);
        if mutant("stall outlasts its repair") && self.progress.prolong_stall(cx.now, store.me()) {
            return;
        }
        if self.copier.awaits_transfer(&self.evidence(cx, store)) && !store.is_over_capacity() {
            self.progress = Progress::default();
            return links.set_copy_stalled(false);
        }
        let counterparts = if is_copying {
            Vec::from_iter(self.reconciler.donor())
        } else {
            links.awaited_followers(store)
        };
        let is_stalled = self.progress.review(cx.now, links.replicas(), &counterparts, is_copying);
        links.set_copy_stalled(is_stalled);
        if self.progress.take_recheck(cx.now) {
            self.recheck(cx, store, links, &counterparts);
        }
    }

    fn recheck(&mut self, cx: Cx, store: &Store, links: &mut Links, counterparts: &[PeerId]) {
        let watched: Vec<PeerId> = self.progress.watched().map(|(peer, _)| peer).collect();
        // A peer may have missed a purge unnoticed, if another process had its name meanwhile.
        if store.generation().is_purged() {
            for peer in watched.iter().chain(counterparts.iter().take(MAX_WATCHED)) {
                links.send_after_report(cx, *peer, links.handshake_request(cx.now, store, *peer));
            }
        }
        for peer in watched {
            links.send(cx, peer, compare::probe(store.table()));
        }
        if !store.state().is_readable() || self.reconciler.is_fetching() {
            return;
        }
        let oldest = self.progress.watched().max_by_key(|(_, age)| *age).map(|(peer, _)| peer);
        let due = self.progress.next_pull();
        let retry = self.progress.take_refuser().filter(|peer| links.replicas().is_readable(*peer));
        self.run(cx, links, |repair, cx| {
            if let Some(peer) = due.or(oldest) {
                repair.compare(cx, store.table(), peer);
            }
            for peer in due.into_iter().chain(retry) {
                repair.pull(cx, store.table(), peer);
                repair.resume_full_rate();
            }
        });
    }
}
