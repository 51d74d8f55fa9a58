//! Passes a peer's handshake from the links to the lineage, and carries out what it shows.

use super::{Cx, Kv};
use crate::lineage::{Finding, Request};
use crate::links::replica;
use crate::origin::Claim;
use crate::peer_generations::GenerationProgress;
use crate::replicas::Role;
use crate::sync::Input;
use crate::{Message, Origin, SyncState};
use bruit_proto::{Duration, PeerId, mutant};

impl Kv {
    pub(super) fn dispatch_handshake(
        &mut self,
        cx: Cx,
        from: bruit_proto::Origin,
        origin: &Origin,
        is_request: bool,
        progress: Option<GenerationProgress>,
    ) {
        let sender = from.peer.filter(|peer| *peer != self.store.me());
        let Some(peer) = sender.filter(|peer| cx.peers.is_member(*peer)) else {
            self.counters.strangers += 1;
            if let Some(sender) = sender {
                self.links.on_unlisted(sender);
            }
            return;
        };
        if self.links.postpones_handshake(cx, &self.store, peer, origin) {
            return;
        }
        let absence = self.links.absence_report(peer);

        // A purged replica must ask for the generation of a peer that has not reported it.
        let is_complete = progress.is_some() || !self.store.generation().is_purged();
        self.lineage.request_review();
        if self.links.note_generation(cx, &self.store, peer, origin, progress) {
            self.repair.resume_full_rate();
        }
        let answer = if is_complete {
            self.on_handshake(cx, peer, origin, is_request)
        } else {
            Some(self.links.handshake_request(cx.now, &self.store, peer))
        };
        self.links.end_handshake(cx, peer, from.path, absence, answer);
        if self.links.replicas().role(peer).is_some() {
            self.release(cx, peer);
        }
    }

    /// Handles a peer's handshake, and returns the answer if there is one.
    fn on_handshake(
        &mut self,
        cx: Cx,
        peer: PeerId,
        theirs: &Origin,
        is_request: bool,
    ) -> Option<Message> {
        self.review_sides(cx);

        if is_request && theirs.claim() == Claim::Database && self.state() == SyncState::Discovering
        {
            // Only a reply takes this node's start time into account.
            self.links.send_handshake(cx, &self.store, peer);
            return None;
        }
        self.links.add_contact(peer);
        let finding = self.lineage.classify(&mut self.store, &mut self.links, cx.now, peer, theirs);
        let role = match finding {
            Finding::Unchanged => None,
            Finding::Other(role) => Some(role),
            Finding::Replica => {
                self.compare_age(cx, peer, theirs.age);
                Some(replica(theirs))
            }
            Finding::Adopt { yields } => {
                self.adopt_database(cx, theirs, yields);
                Some(replica(theirs))
            }
        };
        if let Some(role) = role {
            self.set_role(cx, peer, role);
        }
        self.links.review_rival(&mut self.store, peer, theirs);
        self.lineage.advance_admission(&mut self.store, &mut self.links);
        if !theirs.whole && theirs.id == self.store.id() && mutant("whole by one that is not") {
            self.apply(cx, Input::TransferVerified);
        }
        is_request.then(|| self.links.answer(cx, &self.store, peer, theirs))
    }

    pub(super) fn set_role(&mut self, cx: Cx, peer: PeerId, role: Role) {
        let Some(replica) = self.links.set_role(cx, &self.store, peer, role) else { return };
        self.lineage.on_replica();
        if replica.may_differ {
            self.repair.early_sync_mut().request_with(peer);
        }
        if let Some(observers) = replica.observers {
            self.expiry.on_replica(cx.rng, peer, observers);
        }
    }

    /// Compares the age of the database with the one that a replica has reported.
    fn compare_age(&mut self, cx: Cx, peer: PeerId, theirs: u64) {
        let Some(missed) = self.store.compare_age(cx.now, theirs) else {
            return self.links.absences_mut().on_same_age(cx.now);
        };
        // This precedes the deduction of the missed time, which puts inherited values in doubt.
        if self.links.detect_freeze(cx.now, peer, Duration::from_millis(missed)) {
            // After a freeze, the deadlines and the protection are wrong too.
            self.store.table_mut().inherit_all();
            self.catch_up_after_absence(cx);
        }
        self.store.add_missed_time(missed);
        self.expiry.on_doubt(peer, self.store.table().inherited.in_doubt().collect());
        // Contacts that have missed the same time must learn of it before they answer the audit.
        self.links.announce_change();
        self.links.send_announcement(cx, &self.store);
    }

    /// Makes a replica that has been away take the path of a restart, without losing its readiness.
    /// After an outage or a long pause, its clock has kept running, so it only catches up.
    pub(super) fn catch_up_after_absence(&mut self, cx: Cx) {
        if mutant("returning replica stays synced") {
            return;
        }
        self.apply(cx, Input::FellBehind);
        self.repair.on_absence(&self.store);
    }

    /// Switches to a peer's database, keeping the local data unless it `yields` to the peer's.
    fn adopt_database(&mut self, cx: Cx, theirs: &Origin, yields: bool) {
        let mut mine = self.store.own_origin(cx.now);
        if yields {
            // The entries leave the table, and everything that is on its way to or from a peer.
            self.store.hold_all();
            self.broadcast.drop_updates();
            self.links.deferred_mut().clear();
            self.acks.drop_requests();
            self.repair.end_sessions(cx, &self.links);
        }
        let input =
            if mine.filled && mine.whole && !yields { Input::FellBehind } else { Input::DataFound };
        mine.adopt(theirs);
        self.lineage.set_origin(&mut self.store, &mut self.links, cx.now, mine);
        self.repair.abort_transfer();
        if theirs.filled {
            self.apply(cx, input);
        }
    }

    /// Ends the merge, if one is running. The replica must have a complete copy of the established
    /// database.
    pub(super) fn release_entries(&mut self) {
        if self.store.release_held() {
            self.handover.restart();
        }
    }

    /// Starts or ends the wait for the end of a divergence, in which the replica copies nothing.
    pub(super) fn review_sides(&mut self, cx: Cx) {
        if self.links.review_sides(&self.store) {
            self.repair.abort_transfer();
            if self.lineage.follower().source().is_some() {
                self.carry_out(cx, Some(Request::Abandon));
            }
        }
    }
}
