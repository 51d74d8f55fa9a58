//! Carries out the decisions of the [`Copier`], and accepts the result of a full transfer.

use super::Repairer;
use crate::copier::{Action, Arrival, Copier, Evidence};
use crate::{Cx, Kv, Links, Store, SyncState, channel};
use bruit_data_structures::Hlc;
use bruit_proto::{Context, PeerId, StreamEvent, StreamId, Time, Wall};

/// How long before a comparison a write may still have been in flight, in milliseconds.
const IN_FLIGHT_MS: u64 = 60_000;

impl Repairer {
    pub(super) fn evidence<'a>(&self, cx: &Context<'a, Kv>, store: &Store) -> Evidence<'a> {
        Evidence {
            now: cx.now,
            me: store.me(),
            peers: cx.peers,
            state: store.state(),
            state_since: store.sync().since(),
            source: self.reconciler.source(),
            is_fetching: self.reconciler.is_fetching(),
        }
    }

    pub(super) fn carry_out(
        &mut self,
        cx: Cx,
        store: &Store,
        links: &mut Links,
        actions: impl IntoIterator<Item = Action>,
    ) {
        for action in actions {
            match action {
                Action::StartTransfer(donor) => self.start_transfer(cx, links, donor),
                Action::AbortTransfer => self.abort_transfer(),
                Action::RequestHandshake(peer) => links.request_handshake(cx.now, peer),
                Action::NotifyZone => {
                    for peer in self.evidence(cx, store).local_peers() {
                        links.send(cx, peer, channel::fetch_notice(store.me(), peer));
                    }
                }
                Action::Repair(peer) => self.begin(cx, store, links, peer),
                Action::Compare(peer) => {
                    self.run(cx, links, |repair, cx| repair.compare(cx, store.table(), peer))
                }
            }
        }
    }

    pub(crate) fn start_transfer(&mut self, cx: Cx, links: &Links, donor: PeerId) {
        self.copier.on_started(cx.now);
        self.run(cx, links, |repair, cx| repair.fetch(cx, donor));
    }

    /// Continues the running transfer with another donor.
    pub(crate) fn switch_donor(&mut self, cx: Cx, links: &Links, donor: PeerId) {
        self.end_sessions(cx, links);
        self.run(cx, links, |repair, cx| repair.fetch(cx, donor));
    }

    pub(crate) fn abort_transfer(&mut self) {
        self.reconciler.stop_fetching();
        self.copier.on_progress(0);
    }

    pub(crate) fn may_start_transfer(&self, store: &Store, now: Time) -> bool {
        !store.saver().is_holding() && self.copier.may_start(now)
    }

    /// Keeps a transfer running for a replica that is bootstrapping or degraded. A purged database
    /// is copied by [following](crate::lineage) it instead.
    pub(crate) fn find_donor(&mut self, cx: Cx, store: &Store, links: &mut Links) {
        if !self.reconciler.is_fetching()
            && self.may_start_transfer(store, cx.now)
            && !store.generation().is_purged()
            && !links.is_behind(store)
            && let Some(donor) = self.choose_donor(cx, store, links, links.settled_replicas(store))
        {
            self.start_transfer(cx, links, donor);
            let notice = self.copier.announce_fetch(&self.evidence(cx, store));
            self.carry_out(cx, store, links, notice);
        }
    }

    /// Returns the one of the `donors` to copy, unless a better one is worth waiting for.
    pub(crate) fn choose_donor(
        &mut self,
        cx: Cx,
        store: &Store,
        links: &mut Links,
        donors: Vec<PeerId>,
    ) -> Option<PeerId> {
        let evidence = self.evidence(cx, store);
        match self.copier.choose_donor(&evidence, donors, links.replicas(), cx.rng)? {
            Action::StartTransfer(donor) => Some(donor),
            preparation => {
                self.carry_out(cx, store, links, [preparation]);
                None
            }
        }
    }

    /// Sends the local writes that the donor may lack, since the link may not last for a whole copy.
    pub(crate) fn send_own_writes(&mut self, cx: Cx, store: &Store, links: &Links, donor: PeerId) {
        if !store.saver().has_unreplicated_writes() || !links.replicas().is_active(donor) {
            return;
        }
        let compared = Hlc::at(Wall(store.saver().compared_at().0.saturating_sub(IN_FLIGHT_MS)));
        let versions = store.table().written_after(store.me(), compared.max(store.version_floor()));
        if !versions.is_empty() {
            self.run(cx, links, |repair, cx| repair.push(cx, donor, versions));
        }
    }

    /// Handles the end of a transfer of the local generation. Returns `true` if it has brought the
    /// donor's entire copy.
    pub(crate) fn on_copied(&mut self, store: &Store) -> bool {
        let is_whole = !self.copier.has_overflowed();
        // The donor has sent the message of this turn.
        if is_whole && let Some(donor) = store.table().sender() {
            self.catch_up.on_copied(donor);
        }
        is_whole
    }

    /// Returns `true` if a full copy makes the replica synced. After a restart, its donor may have
    /// been just as stale.
    pub(crate) fn accept_copy(&mut self, store: &Store, now: Time) -> bool {
        self.comparisons.on_caught_up(now);
        store.state() != SyncState::CatchingUp || !self.catch_up.needs_voucher()
    }

    /// Handles a replicated entry that did not fit.
    pub(crate) fn on_out_of_room(&mut self, cx: Cx, store: &Store, links: &mut Links) {
        let abort = self.copier.on_overflow(cx.now, !store.is_over_capacity());
        self.carry_out(cx, store, links, abort);
    }

    /// Passes a change of any stream to anti-entropy, and acts on how a repair has ended.
    pub(crate) fn on_stream(
        &mut self,
        cx: Cx,
        store: &Store,
        links: &mut Links,
        stream: StreamId,
        event: StreamEvent,
    ) {
        self.wiring.stream(stream, event);
        let StreamEvent::Closed(reason) = event else {
            return self.run(cx, links, |repair, cx| repair.on_stream(cx, stream, event));
        };
        if let Some((peer, cause)) = self.reconciler.failure(stream, reason) {
            self.progress.on_stream_failed(cx.now, peer, cause, reason);
        }
        if let Some(peer) = self.reconciler.pulled_from(stream, reason) {
            self.catch_up.on_repaired(cx.now, peer);
            self.close_difference(peer);
        }
        let peer = self.reconciler.transfers().peer(stream);
        let was_stuck = peer.is_some_and(|peer| self.reconciler.transfers().is_stuck(peer));
        self.run(cx, links, |repair, cx| repair.on_stream(cx, stream, event));
        if let Some(peer) =
            peer.filter(|peer| !was_stuck && self.reconciler.transfers().is_stuck(*peer))
        {
            let retry = Copier::on_peer_stuck(&self.evidence(cx, store), peer, cx.rng);
            self.carry_out(cx, store, links, retry);
        }
    }

    /// Runs the periodic work. `is_copying` says whether the replica copies a later generation.
    pub(crate) fn tick(&mut self, cx: Cx, store: &Store, links: &mut Links, is_copying: bool) {
        let actions = self.copier.on_tick(&self.evidence(cx, store), is_copying, cx.rng);
        self.carry_out(cx, store, links, actions);
        self.review(cx, store, links, is_copying);
    }

    pub(crate) fn on_peer_up(&mut self, cx: Cx, store: &Store, peer: PeerId) {
        self.copier.on_peer_up(&self.evidence(cx, store), peer);
    }

    /// Makes anti-entropy wait for the updates that are arriving from the tree.
    pub(crate) fn await_tree(&mut self, store: &Store, now: Time, arrival: Arrival) {
        self.reconciler.set_busy(self.copier.awaits_tree(now, store.state(), arrival));
    }
}
