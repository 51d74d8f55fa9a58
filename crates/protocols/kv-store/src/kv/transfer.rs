//! Carries out the decisions of the [`Copier`], accepts the result of a full
//! transfer, and decides whether this node may donate.

use super::{Cx, Kv};
use crate::channel;
use crate::copier::{Action, Copier, Evidence};
use crate::sync::{Degradation, Input, SyncState};
use bruit_proto::{Context, PeerId, Protocol, StreamEvent, StreamId, Time};

impl Kv {
    pub(super) fn evidence<'a>(&self, cx: &Context<'a, Kv>) -> Evidence<'a> {
        Evidence {
            now: cx.now,
            me: self.me,
            peers: cx.peers,
            state: self.state(),
            state_since: self.sync.since(),
            source: self.repair.source(),
            is_fetching: self.repair.is_fetching(),
            is_following: self.follower.is_copying(),
        }
    }

    pub(super) fn carry_out(&mut self, cx: Cx<'_, '_>, actions: impl IntoIterator<Item = Action>) {
        for action in actions {
            match action {
                Action::StartTransfer(donor) => {
                    self.copier.on_started(cx.now);
                    self.in_repair(cx, |repair, cx| repair.fetch(cx, donor));
                }
                Action::AbortTransfer => self.abort_transfer(),
                Action::RequestHandshake(peer) => self.request_handshake(cx.now, peer),
                Action::NotifyZone => {
                    for peer in self.evidence(cx).local_peers() {
                        self.tunnels.send(cx, peer, channel::fetch_notice(self.me, peer));
                    }
                }
                Action::Repair(peer) => self.in_repair(cx, |repair, cx| repair.begin(cx, peer)),
                Action::Compare(peer) => self.in_repair(cx, |repair, cx| repair.compare(cx, peer)),
            }
        }
    }

    /// Passes a change of any stream to anti-entropy, and acts on how a repair has ended.
    pub(super) fn on_repair_stream(
        &mut self,
        cx: Cx<'_, '_>,
        stream: StreamId,
        event: StreamEvent,
    ) {
        let StreamEvent::Closed(reason) = event else {
            return self.in_repair(cx, |repair, cx| repair.on_stream(cx, stream, event));
        };
        self.note_stream_end(cx.now, stream, reason);
        if let Some(peer) = self.repair.pulled_from(stream, reason) {
            self.catch_up.on_repaired(cx.now, peer);
            self.close_difference(peer);
        }
        let peer = self.repair.transfers().peer(stream);
        let was_stuck = peer.is_some_and(|peer| self.repair.transfers().is_stuck(peer));
        self.in_repair(cx, |repair, cx| repair.on_stream(cx, stream, event));
        if let Some(peer) =
            peer.filter(|peer| !was_stuck && self.repair.transfers().is_stuck(*peer))
        {
            let retry = Copier::on_peer_stuck(&self.evidence(cx), peer, cx.rng);
            self.carry_out(cx, retry);
        }
    }

    pub(super) fn abort_transfer(&mut self) {
        self.repair.stop_fetching();
        self.copier.on_progress(0);
    }

    pub(super) fn may_start_transfer(&self, now: Time) -> bool {
        !self.saver.is_holding() && self.copier.may_start(now)
    }

    /// Keeps a transfer running for a replica that is bootstrapping or degraded. A purged database
    /// is copied by [following](super::follow) it instead.
    pub(super) fn find_donor(&mut self, cx: Cx<'_, '_>) {
        if !self.repair.is_fetching()
            && self.may_start_transfer(cx.now)
            && !self.generation().is_purged()
            && !self.is_behind()
            && let Some(donor) = self.choose_donor(cx)
        {
            self.carry_out(cx, [Action::StartTransfer(donor)]);
            let notice = self.copier.announce_fetch(&self.evidence(cx));
            self.carry_out(cx, notice);
        }
    }

    /// Returns the peer to copy, unless a better one is worth waiting for.
    pub(super) fn choose_donor(&mut self, cx: Cx<'_, '_>) -> Option<PeerId> {
        let evidence = self.evidence(cx);
        match self.copier.choose_donor(&evidence, self.donors(), &self.replicas, cx.rng)? {
            Action::StartTransfer(donor) => Some(donor),
            preparation => {
                self.carry_out(cx, [preparation]);
                None
            }
        }
    }

    /// Completes a transfer after anti-entropy has received and verified the donor's entire copy.
    pub(super) fn on_transferred(&mut self, cx: Cx<'_, '_>) {
        self.copier.on_finished(cx.now);
        if self.is_following() {
            self.on_copied(cx);
        } else if !self.copier.has_overflowed() {
            // The donor has sent the message of this turn.
            if let Some(donor) = self.table().sender() {
                self.catch_up.on_copied(donor);
            }
            self.accept_copy(cx);
        }
    }

    /// Ends the wait for a full copy. After a restart, its donor may have been just as stale.
    pub(super) fn accept_copy(&mut self, cx: Cx<'_, '_>) {
        self.comparisons.on_caught_up(cx.now);
        if self.state() != SyncState::CatchingUp || !self.catch_up.needs_voucher() {
            self.apply(cx, Input::TransferVerified);
        }
    }

    /// Handles a replicated entry that did not fit.
    pub(super) fn on_out_of_room(&mut self, cx: Cx<'_, '_>) {
        let abort = self.copier.on_overflow(cx.now, !self.is_over_capacity());
        self.carry_out(cx, abort);
        self.apply(cx, Input::OutOfRoom);
    }

    pub(super) fn is_over_capacity(&self) -> bool {
        self.state() == SyncState::Degraded(Degradation::OverCapacity)
    }

    /// Returns `true` if `peer` may take this node's copy as complete.
    pub(super) fn may_donate_to(&self, peer: PeerId) -> bool {
        match self.state() {
            _ if self.withholds_copy_from(peer) => false,
            SyncState::Synced => true,
            // A new node is better off waiting if this one can catch up first. Readable replicas
            // catch up from each other.
            SyncState::CatchingUp => {
                self.replicas.is_readable(peer) || self.has_no_catch_up_source()
            }
            _ => false,
        }
    }
}
