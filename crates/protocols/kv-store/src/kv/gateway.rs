//! Lets the data that a whole zone lacks cross into it once.
//!
//! A zone's *gateway* is its replica with the lowest id. When the gateway of another zone appears,
//! one of the two zones has joined or returned, and a replica *holds back* for a while:
//!
//! * Between zones, only the gateways resolve large differences, and only a gateway makes a full
//!   transfer.
//! * The others compare within their zone, where they find what the gateway has fetched.
//!
//! A replica that is fetching from another zone meanwhile prolongs this with a notice to its own,
//! and acts as the gateway even if one with a lower id joins later. After its first notice, it sends
//! them only while its stream makes progress. Without notices the time runs out, and any peer may
//! serve again.

use super::{Cx, Kv};
use crate::bulk::BulkProgress;
use crate::codec;
use crate::compare::Repair;
use crate::message::Message;
use bruit_proto::{Duration, Origin, PeerId, Peers, Time, mutant};

/// How long a replica holds back. It suffices to spread the data within a zone of hundreds.
const HOLD: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Hold {
    until: Time,
    /// The replica of the local zone that has sent the last notice. It acts as the gateway.
    fetcher: Option<PeerId>,
    /// Whether this node has sent the first notice of this hold, which needs no progress.
    has_notified: bool,
    bulk: BulkProgress,
    /// The last source that has made progress.
    advancing: Option<(PeerId, Time)>,
}

impl Kv {
    fn gateway_of(&self, peers: &dyn Peers, zone: Option<&str>) -> Option<PeerId> {
        let is_in_zone = |peer: &PeerId| peers.zone(*peer) == zone;
        let ring = std::iter::successors(peers.next(PeerId(u64::MAX)), |peer| peers.next(*peer));
        let lowest = ring.take(peers.len() as usize).find(is_in_zone);
        lowest.into_iter().chain(Some(self.me).filter(is_in_zone)).min()
    }

    fn is_gateway(&self, peers: &dyn Peers, peer: PeerId) -> bool {
        self.gateway_of(peers, peers.zone(peer)) == Some(peer)
    }

    fn is_in_other_zone(&self, peers: &dyn Peers, peer: PeerId) -> bool {
        peers.zone(peer) != peers.zone(self.me)
    }

    pub(super) fn holds_back(&self, now: Time) -> bool {
        now < self.hold.until
    }

    /// Returns the replica of the local zone whose notices show that it is fetching.
    pub(super) fn active_fetcher(&self, cx: Cx<'_, '_>) -> Option<PeerId> {
        self.hold.fetcher.filter(|peer| self.holds_back(cx.now) && cx.peers.contains(*peer))
    }

    /// Returns the peer that fetches from other zones in place of this node, if one should now.
    pub(super) fn zone_fetcher(&self, cx: Cx<'_, '_>) -> Option<PeerId> {
        if !self.holds_back(cx.now) {
            return None;
        }
        self.active_fetcher(cx)
            .or_else(|| self.gateway_of(cx.peers, cx.peers.zone(self.me)))
            .filter(|peer| *peer != self.me)
    }

    /// Returns `true` if a large difference from `peer` is for the gateways to resolve.
    pub(super) fn leaves_to_gateways(&self, cx: Cx<'_, '_>, peer: PeerId) -> bool {
        self.holds_back(cx.now)
            && self.is_in_other_zone(cx.peers, peer)
            && (self.zone_fetcher(cx).is_some() || !self.is_gateway(cx.peers, peer))
    }

    /// Keeps a message of anti-entropy from starting a transfer that is left to the gateways.
    /// Returns `false` if the message is to be dropped.
    pub(super) fn admit_across_zones(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        message: &Repair,
    ) -> bool {
        let source = self.repair.source().map(|(source, _)| source);
        let is_held = |peer: &PeerId| source != Some(*peer) && self.leaves_to_gateways(cx, *peer);
        let Some(peer) = from.peer.filter(is_held) else { return true };
        // This lasts until the end of the turn.
        self.repair.set_busy(true);
        // A busy node still resolves small differences, which may consist of large values.
        let may_request = match message {
            Repair::Sketch { .. } => true,
            Repair::List { .. } => from.path.stream().is_some(),
            _ => false,
        };
        if !may_request || self.active_fetcher(cx).is_none() {
            return true;
        }
        // An empty request tells the peer that data is arriving.
        self.tunnels.send(cx, peer, Message::Repair(Repair::Places(Vec::new())));
        false
    }

    /// Returns the donors that a refused or interrupted transfer may turn to. A gateway that has
    /// just finished refuses most of its zone at first.
    pub(super) fn donors_for_retry(&self, cx: Cx<'_, '_>) -> Vec<PeerId> {
        let mut donors = self.donors();
        let is_local = |peer: &PeerId| !self.is_in_other_zone(cx.peers, *peer);
        if self.holds_back(cx.now) && donors.iter().any(is_local) {
            donors.retain(is_local);
        }
        donors
    }

    /// Holds back if the new `peer` is the gateway of another zone.
    pub(super) fn hold_if_gateway(&mut self, cx: Cx<'_, '_>, peer: PeerId) {
        if self.is_in_other_zone(cx.peers, peer) && self.is_gateway(cx.peers, peer) {
            self.hold.fetcher = self.active_fetcher(cx);
            self.hold.until = cx.now + HOLD;
            self.hold.has_notified = false;
        }
    }

    pub(super) fn on_fetch_notice(&mut self, now: Time, fetcher: PeerId) {
        self.hold.until = now + HOLD;
        self.hold.fetcher = Some(fetcher);
    }

    /// Notes whether the stream that brings bulk data makes progress.
    pub(super) fn note_source(&mut self, from: Origin, message: &Message) {
        let source = self.repair.source().filter(|(source, _)| from.peer == Some(*source));
        if source.is_some() && from.path.stream().is_some() && self.hold.bulk.record(message) {
            self.hold.advancing = source;
        }
    }

    /// Sends the notices or starts the comparisons of one tick.
    pub(super) fn advance_hold(&mut self, cx: Cx<'_, '_>) {
        if !self.holds_back(cx.now) {
            return;
        }
        let source = self.repair.source();
        if source.is_none() {
            self.compare_by_zone(cx);
        } else if !self.hold.has_notified
            || source == self.hold.advancing
            || mutant("zone waits for a stuck fetcher")
        {
            self.notify_zone(cx);
        }
    }

    /// Makes the local zone hold back, if this node is fetching from another.
    pub(super) fn notify_zone(&mut self, cx: Cx<'_, '_>) {
        let peers = cx.peers;
        if self.repair.source().is_none_or(|(source, _)| !self.is_in_other_zone(peers, source)) {
            return;
        }
        self.hold.until = cx.now + HOLD;
        self.hold.has_notified = true;
        for peer in (0..peers.len()).map(|i| peers.get(i)) {
            if !self.is_in_other_zone(peers, peer) {
                self.tunnels.send(cx, peer, codec::item_start(self.me, peer));
            }
        }
    }

    /// Compares with a replica of the local zone. A gateway also compares with another gateway.
    pub(super) fn compare_by_zone(&mut self, cx: Cx<'_, '_>) {
        if !self.state().is_readable() {
            return;
        }
        let peers = cx.peers;
        let near = cx.pick_one(&|peer| self.is_in_other_zone(peers, peer));
        let far = cx
            .pick_one(&|peer| !self.is_in_other_zone(peers, peer))
            .and_then(|peer| self.gateway_of(peers, peers.zone(peer)))
            .filter(|_| self.zone_fetcher(cx).is_none());
        for peer in near.into_iter().chain(far) {
            self.in_repair(cx, |repair, cx| repair.compare(cx, peer));
        }
    }
}
