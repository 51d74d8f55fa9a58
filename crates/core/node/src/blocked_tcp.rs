//! Detects that TCP is blocked while UDP works. Membership does not notice that, but syncs and
//! large values need streams.

use bruit_proto::{PeerId, Time};
use std::time::Duration;

/// An attempt that times out sooner than this may only have met congestion: TCP repeats a SYN after
/// one and three seconds.
pub(crate) const CONCLUSIVE_TIMEOUT: Duration = Duration::from_secs(2);
/// The number of consecutive failed connection attempts, each to a peer that proved to be running,
/// that establish the fault.
const MIN_FAILURES: u32 = 3;
/// The failures must span at least this time, which rules out a peer that is merely restarting.
const MIN_DURATION: Duration = Duration::from_secs(10);
/// A datagram proves that the peer was running only if it arrives this soon after the attempt
/// failed.
const PROOF_WINDOW: Duration = Duration::from_secs(5);
/// Evidence expires after this time, because a node that needs no stream never detects that TCP
/// works again.
const EVIDENCE_LIFETIME: Duration = Duration::from_secs(60);
/// The maximum number of peers in each list.
const MAX_PEERS: usize = 8;

/// The connection attempts that have failed since the last successful one.
#[derive(Debug, Default)]
pub(crate) struct BlockedTcp {
    /// Peers that may simply be down.
    unconfirmed: Vec<(PeerId, Time)>,
    /// Peers that sent a datagram after a connection attempt to them had failed.
    peers: Vec<PeerId>,
    confirmed: u32,
    first: Time,
    last: Time,
}

impl BlockedTcp {
    pub(crate) fn on_connect_failed(&mut self, now: Time, peer: PeerId) {
        self.unconfirmed.retain(|(other, _)| *other != peer);
        self.unconfirmed.insert(0, (peer, now));
        self.unconfirmed.truncate(MAX_PEERS);
    }

    pub(crate) fn on_datagram(&mut self, now: Time, peer: PeerId) {
        let Some(i) = self.unconfirmed.iter().position(|(other, _)| *other == peer) else { return };
        if now.since(self.unconfirmed.remove(i).1) > PROOF_WINDOW {
            return;
        }
        if self.confirmed == 0 || now.since(self.last) > EVIDENCE_LIFETIME {
            self.peers.clear();
            self.confirmed = 0;
            self.first = now;
        }
        self.confirmed = self.confirmed.saturating_add(1);
        self.last = now;
        if !self.peers.contains(&peer) && self.peers.len() < MAX_PEERS {
            self.peers.push(peer);
        }
    }

    /// Discards the failures of a peer that has restarted or moved.
    pub(crate) fn forget(&mut self, peer: PeerId) {
        self.unconfirmed.retain(|(other, _)| *other != peer);
        self.peers.retain(|other| *other != peer);
        if self.peers.is_empty() {
            self.confirmed = 0;
        }
    }

    /// Returns the running peers that cannot be reached over TCP. Empty unless the fault is
    /// established.
    pub(crate) fn peers(&self, now: Time) -> &[PeerId] {
        let is_established = self.confirmed >= MIN_FAILURES
            && self.last.since(self.first) >= MIN_DURATION
            && now.since(self.last) <= EVIDENCE_LIFETIME;
        if is_established { &self.peers } else { &[] }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: PeerId = PeerId(7);

    fn at(second: u64) -> Time {
        Time(second * 1_000_000)
    }

    /// Each connection attempt fails at the first time of its pair, and a datagram arrives at the
    /// second.
    fn after(attempts: &[(u64, u64)]) -> BlockedTcp {
        let mut blocked = BlockedTcp::default();
        for (failed, received) in attempts {
            blocked.on_connect_failed(at(*failed), PEER);
            blocked.on_datagram(at(*received), PEER);
        }
        blocked
    }

    #[test]
    fn lasting_failures_to_a_running_peer_are_a_fault_until_they_expire() {
        let blocked = after(&[(0, 1), (5, 6), (10, 11)]);
        assert_eq!((blocked.peers(at(12)), blocked.peers(at(72))), (&[PEER][..], &[][..]));
    }

    #[test]
    fn a_fault_ends_when_the_peer_is_replaced() {
        let mut blocked = after(&[(0, 1), (5, 6), (10, 11)]);
        blocked.forget(PEER);
        assert!(blocked.peers(at(12)).is_empty());
    }

    #[test]
    fn down_or_restarted_peer_is_not_reported_as_blocked() {
        assert!(after(&[(0, 9), (10, 19), (20, 29)]).peers(at(30)).is_empty());
        assert!(after(&[(0, 0), (1, 1), (2, 2)]).peers(at(3)).is_empty());
    }
}
