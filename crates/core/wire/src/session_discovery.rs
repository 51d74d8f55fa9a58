use bruit_data_structures::TokenBucket;
use bruit_proto::{PeerId, Time};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

/// The maximum number of packets held back while awaiting replies to hellos. 64 packets of 1,200
/// bytes take 77 KB.
pub const MAX_WAITING: usize = 64;

/// How long a packet is held back. After this time its protocol has given up or retried.
const HOLD_TIMEOUT: Duration = Duration::from_secs(1);

/// The minimum interval between hellos to one address: twice the slowest terrestrial round trip.
const HELLO_RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// How long the peer id discovered for a contact's address is cached, which is long enough for a
/// join.
const CONTACT_TTL: Duration = Duration::from_secs(10);

/// An unfinished plaintext packet for a peer whose session is unknown.
pub(crate) struct Waiting {
    pub(crate) to: PeerId,
    pub(crate) at: SocketAddr,
    pub(crate) draft: Vec<u8>,
    pub(crate) since: Time,
}

impl Waiting {
    /// Returns whether the receiver is known only by address.
    pub(crate) fn is_for_contact(&self) -> bool {
        is_unidentified(self.to)
    }

    fn is_for(&self, peer: PeerId, from: SocketAddr) -> bool {
        self.to == peer || self.is_for_contact() && self.at == from
    }
}

/// Tracks outstanding hellos, the packets that await their replies, and the peer ids discovered for
/// contacts.
pub(crate) struct SessionDiscovery {
    waiting: VecDeque<Waiting>,
    recent_hellos: VecDeque<(SocketAddr, Time)>,
    resolved: VecDeque<(SocketAddr, PeerId, Time)>,
    limit: TokenBucket,
}

impl Default for SessionDiscovery {
    fn default() -> SessionDiscovery {
        // The rate limit allows a burst of hellos to an entire view of contacts.
        SessionDiscovery {
            waiting: VecDeque::new(),
            recent_hellos: VecDeque::new(),
            resolved: VecDeque::new(),
            limit: TokenBucket::per_second(256),
        }
    }
}

impl SessionDiscovery {
    /// Decides whether to send a hello to `at`. Returns `None` if one was sent recently, and
    /// `Some(false)` if a limit is reached.
    pub(crate) fn request_session(&mut self, now: Time, at: SocketAddr) -> Option<bool> {
        self.recent_hellos.retain(|a| now.since(a.1) < HELLO_RETRY_INTERVAL);
        if self.recent_hellos.iter().any(|a| a.0 == at) {
            return None;
        }
        let is_allowed = self.recent_hellos.len() < MAX_WAITING && self.limit.try_take(now);
        if is_allowed {
            self.recent_hellos.push_back((at, now));
        }
        Some(is_allowed)
    }

    /// Returns whether a hello was recently sent to `at`.
    pub(crate) fn has_sent_hello(&self, at: SocketAddr) -> bool {
        self.recent_hellos.iter().any(|a| a.0 == at)
    }

    /// Holds back a packet. Returns the number of older packets dropped by timeout or overflow.
    pub(crate) fn wait(&mut self, waiting: Waiting) -> u64 {
        let mut dropped = self.expire(waiting.since);
        if self.waiting.len() == MAX_WAITING {
            self.waiting.pop_front();
            dropped += 1;
        }
        self.waiting.push_back(waiting);
        dropped
    }

    /// Drops the packets that have timed out, and returns their number.
    pub(crate) fn expire(&mut self, now: Time) -> u64 {
        let before = self.waiting.len();
        self.waiting.retain(|w| now.since(w.since) < HOLD_TIMEOUT);
        (before - self.waiting.len()) as u64
    }

    /// Returns whether any packet is held back for this peer.
    pub(crate) fn awaits(&self, peer: PeerId, from: SocketAddr) -> bool {
        self.waiting.iter().any(|w| w.is_for(peer, from))
    }

    /// Removes and returns the oldest packet held back for this peer.
    pub(crate) fn next(&mut self, peer: PeerId, from: SocketAddr) -> Option<Waiting> {
        let i = self.waiting.iter().position(|w| w.is_for(peer, from))?;
        self.waiting.remove(i)
    }

    /// Returns the peer id for `to`. A contact resolves only after a peer has replied from its
    /// address.
    pub(crate) fn resolve(&self, now: Time, to: PeerId, at: SocketAddr) -> Option<PeerId> {
        if !is_unidentified(to) {
            return Some(to);
        }
        self.resolved.iter().find(|d| d.0 == at && now.since(d.2) < CONTACT_TTL).map(|d| d.1)
    }

    /// Records that `peer` replied from the address `at`, so that contacts with this address
    /// resolve to it.
    pub(crate) fn resolve_contact(&mut self, now: Time, at: SocketAddr, peer: PeerId) {
        self.resolved.retain(|d| d.0 != at);
        self.resolved.truncate(MAX_WAITING - 1);
        self.resolved.push_front((at, peer, now));
    }
}

fn is_unidentified(to: PeerId) -> bool {
    to.is_contact() || to == PeerId::NONE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn held_packets_expire() {
        let (mut discovery, at) =
            (SessionDiscovery::default(), SocketAddr::from(([10, 0, 0, 1], 1)));
        let waiting = |s: u64| Waiting {
            to: PeerId(7),
            at,
            draft: vec![s as u8],
            since: Time(s * 1_000_000),
        };
        assert_eq!(discovery.wait(waiting(0)), 0);
        assert_eq!(discovery.wait(waiting(1)), 1);
        assert_eq!(discovery.expire(Time(1_999_999)), 0);
        assert!(discovery.awaits(PeerId(7), at) && !discovery.awaits(PeerId(8), at));
        assert_eq!(
            (discovery.expire(Time(2_000_000)), discovery.next(PeerId(7), at).is_none()),
            (1, true)
        );
    }
}
