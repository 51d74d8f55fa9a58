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

use super::Evidence;
use bruit_proto::{Duration, PeerId, Rng, Time};

/// How long a replica holds back. It suffices to spread the data within a zone of hundreds.
const HOLD: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Hold {
    until: Time,
    /// The replica of the local zone that has sent the last notice. It acts as the gateway.
    fetcher: Option<PeerId>,
    /// Whether that replica has repeated its notice, which shows progress.
    is_renewed: bool,
    /// Whether this node has sent a notice since another zone's gateway last appeared.
    has_sent_notice: bool,
}

impl Hold {
    pub(super) fn begin(&mut self, evidence: &Evidence<'_>) {
        let fetcher = self.active_fetcher(evidence);
        *self = Hold { until: evidence.now + HOLD, fetcher, ..Hold::default() };
    }

    pub(super) fn on_notice(&mut self, now: Time, fetcher: PeerId) {
        self.is_renewed = self.is_active(now) && self.fetcher == Some(fetcher);
        self.until = now + HOLD;
        self.fetcher = Some(fetcher);
    }

    pub(super) fn on_notice_sent(&mut self, now: Time) {
        self.until = now + HOLD;
        self.has_sent_notice = true;
    }

    pub(super) fn has_sent_notice(&self) -> bool {
        self.has_sent_notice
    }

    pub(super) fn is_active(&self, now: Time) -> bool {
        now < self.until
    }

    pub(super) fn has_notice(&self, now: Time) -> bool {
        self.fetcher.is_some() && self.is_active(now)
    }

    /// Returns the replica of the local zone whose notices show that it is fetching.
    pub(super) fn active_fetcher(&self, evidence: &Evidence<'_>) -> Option<PeerId> {
        self.fetcher.filter(|peer| self.is_active(evidence.now) && evidence.peers.contains(*peer))
    }

    pub(super) fn is_fetcher_advancing(&self, evidence: &Evidence<'_>) -> bool {
        self.is_renewed && self.active_fetcher(evidence).is_some()
    }

    /// Returns the peer that fetches from other zones in place of this node, if one should now.
    pub(super) fn fetcher(&self, evidence: &Evidence<'_>) -> Option<PeerId> {
        if !self.is_active(evidence.now) {
            return None;
        }
        self.active_fetcher(evidence)
            .or_else(|| evidence.gateway_of(evidence.me))
            .filter(|peer| *peer != evidence.me)
    }

    /// Returns `true` if a large difference from `peer` is for the gateways to resolve.
    pub(super) fn excludes(&self, evidence: &Evidence<'_>, peer: PeerId) -> bool {
        self.is_active(evidence.now)
            && evidence.is_remote(peer)
            && (self.fetcher(evidence).is_some() || !evidence.is_gateway(peer))
    }
}

impl Evidence<'_> {
    /// Returns the gateway of the zone that `member` is in.
    pub(super) fn gateway_of(&self, member: PeerId) -> Option<PeerId> {
        let peers = self.peers;
        let zone = peers.zone(member);
        let is_in_zone = |peer: &PeerId| peers.zone(*peer) == zone;
        let ring = std::iter::successors(peers.next(PeerId(u64::MAX)), |peer| peers.next(*peer));
        let lowest = ring.take(peers.len() as usize).find(is_in_zone);
        lowest.into_iter().chain(Some(self.me).filter(is_in_zone)).min()
    }

    pub(super) fn is_gateway(&self, peer: PeerId) -> bool {
        self.gateway_of(peer) == Some(peer)
    }

    /// Returns `true` if `peer` is in another zone.
    pub(super) fn is_remote(&self, peer: PeerId) -> bool {
        self.peers.zone(peer) != self.peers.zone(self.me)
    }

    pub(crate) fn local_peers(&self) -> impl Iterator<Item = PeerId> {
        (0..self.peers.len()).map(|i| self.peers.get(i)).filter(|peer| !self.is_remote(*peer))
    }

    pub(super) fn pick_local(&self, rng: &mut Rng, except: Option<PeerId>) -> Option<PeerId> {
        // A few draws from all peers would miss a small zone.
        let mut local = Vec::from_iter(self.local_peers().filter(|peer| Some(*peer) != except));
        (!local.is_empty()).then(|| local.swap_remove(rng.below(local.len() as u32) as usize))
    }

    /// Keeps only the `donors` of the local zone, and returns `true`, if there are any.
    pub(super) fn prefer_local(&self, donors: &mut Vec<PeerId>) -> bool {
        let has_local = donors.iter().any(|peer| !self.is_remote(*peer));
        if has_local {
            donors.retain(|peer| !self.is_remote(*peer));
        }
        has_local
    }
}
