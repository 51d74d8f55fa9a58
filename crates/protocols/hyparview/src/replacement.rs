//! A neighbour that stops answering pings is replaced from the passive view.
//!
//! 1. A node pings the neighbours that have been silent for a while (`ping_idle`).
//! 2. It removes one that leaves several pings unanswered (`retry_pings`, `fail`).
//! 3. It asks a random member of its passive view to take the free slot (`refill`).
//!
//! Quotations are from the paper (Leitão, Pereira, Rodrigues 2007).

use crate::active_view::Neighbour;
use crate::descriptor::PeerDescriptor;
use crate::requests::Eviction;
use crate::{Cx, HyParView};
use bruit_proto::{Change, PeerId};

impl HyParView {
    /// Pings the neighbours that have sent nothing for `config.every`.
    pub(crate) fn ping_idle(&mut self, cx: Cx<'_, '_>) {
        let idle_for = self.config.every;
        let now = cx.now;
        self.ping(cx, |link| link.pings == 0 && now.since(link.last_seen) >= idle_for);
    }

    /// Pings the neighbours that match `which`. Each replies with an ack, which `mark_seen` notes.
    pub(crate) fn ping(&mut self, cx: Cx<'_, '_>, which: impl Fn(&Neighbour) -> bool) {
        let ping = self.neighbour_ping(cx.now);
        let due = cx.now + self.config.answer;
        for link in self.links.iter_mut().filter(|link| which(link)) {
            link.pings += 1;
            link.due = due;
            cx.send(link.descriptor.id(), ping.clone());
        }
        self.schedule_timeout(cx);
    }

    /// Runs when a ping or a request has not been answered in time.
    pub(crate) fn on_timeout(&mut self, cx: Cx<'_, '_>) {
        self.expire_requests(cx); // A candidate that stays silent leaves the passive view.
        self.retry_pings(cx);
        self.refill(cx);
        self.schedule_timeout(cx);
    }

    /// Pings again the neighbours whose ping has timed out, and fails those that have reached the
    /// limit. `link.pings` counts the pings since the neighbour's last message.
    fn retry_pings(&mut self, cx: Cx<'_, '_>) {
        let now = cx.now;
        let is_late = |link: &Neighbour| link.pings > 0 && link.due <= now;
        let failed =
            self.links.iter().filter(|link| is_late(link) && link.pings >= self.config.pings);
        let failed: Vec<PeerId> = failed.map(|link| link.descriptor.id()).collect();
        for peer in failed {
            self.fail(cx, peer);
        }
        self.ping(cx, is_late);
    }

    /// Removes a failed neighbour from the active view, which frees its slot.
    pub(crate) fn fail(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        if let Some(descriptor) = self.unlink(cx, peer, Change::Down) {
            self.counters.failed += 1;
            self.add_lost(cx, descriptor); // It is pinged now and then, in case it returns.
        }
    }

    /// Sends one neighbour request per free slot: "It selects a random node q from its passive
    /// view." After a refusal or a timeout, this runs again and tries another node.
    pub(crate) fn refill(&mut self, cx: Cx<'_, '_>) {
        if cx.now < self.retry_at {
            return; // The node backs off after many failed requests.
        }
        while self.has_unrequested_slot() {
            let candidate = self.random_candidate(cx).or_else(|| self.take_lost_peer_if_isolated());
            let Some(candidate) = candidate else { break };
            self.request_link(cx, &candidate, Eviction::Forbidden);
        }
        self.seek_candidates_if_needed(cx);
    }

    /// Returns a failed peer to try again, if this node has no neighbours.
    fn take_lost_peer_if_isolated(&mut self) -> Option<PeerDescriptor> {
        if self.links.is_empty() { self.lost.pop() } else { None }
    }

    /// Looks for more nodes to ask, if the passive view had too few for the free slots.
    fn seek_candidates_if_needed(&mut self, cx: Cx<'_, '_>) {
        if self.links.is_empty() && self.requests.awaited().is_empty() {
            self.send_join(cx); // Nobody is left to ask, so the node joins again.
        } else if self.has_unrequested_slot() && self.shuffled.is_empty() {
            // A shuffle finds more candidates. A small cluster has none, so back off.
            self.back_off(cx);
            self.start_shuffle(cx);
        }
    }
}
