//! Messages that wait for a handshake.
//!
//! Replicas exchange data only once each has seen that the other has the same database. In a large
//! cluster most pairs have their first handshake when one of them has a message for the other.

use crate::message::Message;
use bruit_proto::{Duration, Origin, PeerId, Time, Wire};
use std::collections::BTreeMap;

/// The interval at which an unanswered handshake is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(200);
/// How long messages wait. It exceeds any round trip, and is the tolerance of TTLs.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum total size of the messages: as much as the queue of outgoing updates holds.
/// Anti-entropy repairs the excess.
const MAX_BYTES: usize = 4 << 20;
/// The bytes accounted for a message besides its encoding.
const MESSAGE_OVERHEAD: usize = 256;
/// The maximum number of messages for one peer, which are all handled in one turn.
const MAX_MESSAGES: usize = 1024;

/// A message that waits for the handshake with its sender or receiver.
#[derive(Debug)]
pub(crate) enum Pending {
    Inbound(Origin, Message),
    Outbound(Message),
}

/// The handshakes that this node is waiting for.
#[derive(Debug, Default)]
pub(crate) struct Deferred {
    peers: BTreeMap<PeerId, Waiting>,
    bytes: usize,
    /// The number of outbound messages without room, and of all that have timed out.
    dropped: u64,
}

#[derive(Debug)]
struct Waiting {
    messages: Vec<Pending>,
    bytes: usize,
    request_at: Time,
    deadline: Time,
    /// The number of handshakes that have been sent while an update was waiting.
    urgent_requests: u32,
}

impl Deferred {
    fn waiting(&mut self, peer: PeerId, now: Time) -> &mut Waiting {
        self.peers.entry(peer).or_insert(Waiting {
            messages: Vec::new(),
            bytes: 0,
            request_at: now,
            deadline: now + TIMEOUT,
            urgent_requests: 0,
        })
    }

    /// Requests a handshake with `peer`, unless one is under way.
    pub(crate) fn request(&mut self, peer: PeerId, now: Time) {
        self.waiting(peer, now);
    }

    /// Requests a handshake and keeps `pending` until it is complete. Returns `false` if there is
    /// no room for the message.
    pub(crate) fn add(&mut self, peer: PeerId, now: Time, pending: Pending) -> bool {
        let (Pending::Inbound(_, message) | Pending::Outbound(message)) = &pending;
        let size = message.size() + MESSAGE_OVERHEAD;
        let room = MAX_BYTES - self.bytes;
        let waiting = self.waiting(peer, now);
        if size > room || waiting.messages.len() == MAX_MESSAGES {
            return false;
        }
        waiting.messages.push(pending);
        waiting.bytes += size;
        self.bytes += size;
        true
    }

    pub(crate) fn add_outbound(&mut self, peer: PeerId, now: Time, message: Message) {
        self.dropped += u64::from(!self.add(peer, now, Pending::Outbound(message)));
    }

    pub(crate) fn clear(&mut self) {
        *self = Deferred { dropped: self.dropped, ..Deferred::default() };
    }

    pub(crate) fn dropped(&self) -> u64 {
        self.dropped
    }

    pub(crate) fn count(&self, peer: PeerId) -> usize {
        self.peers.get(&peer).map_or(0, |waiting| waiting.messages.len())
    }

    /// Ends the wait for `peer`, and returns its messages.
    pub(crate) fn take(&mut self, peer: PeerId) -> Vec<Pending> {
        let Some(waiting) = self.peers.remove(&peer) else { return Vec::new() };
        self.bytes -= waiting.bytes;
        waiting.messages
    }

    /// Ends the waits that have timed out.
    pub(crate) fn expire(&mut self, now: Time) {
        let expired: Vec<PeerId> = self
            .peers
            .iter()
            .filter(|(_, waiting)| waiting.deadline <= now)
            .map(|(peer, _)| *peer)
            .collect();
        for peer in expired {
            self.dropped += self.take(peer).len() as u64;
        }
    }

    /// Returns the peers to send a handshake to now. While an update waits, the handshake is
    /// repeated as the update would be: after the peer's `timeout`, which then doubles.
    pub(crate) fn take_due(
        &mut self,
        now: Time,
        timeout: impl Fn(PeerId) -> Duration,
    ) -> Vec<PeerId> {
        let mut due = Vec::new();
        for (peer, waiting) in
            self.peers.iter_mut().filter(|(_, waiting)| waiting.request_at <= now)
        {
            let mut interval = RETRY_INTERVAL;
            if waiting.messages.iter().any(|pending| {
                matches!(
                    pending,
                    Pending::Outbound(Message::Update { .. } | Message::UpdateNotice { .. })
                )
            }) {
                interval =
                    interval.min(timeout(*peer) * 2u32.saturating_pow(waiting.urgent_requests));
                waiting.urgent_requests += 1;
            }
            waiting.request_at = now + interval.max(timeout(*peer));
            due.push(*peer);
        }
        due
    }

    pub(crate) fn next_timeout(&self) -> Option<Time> {
        self.peers.values().map(|waiting| waiting.request_at.min(waiting.deadline)).min()
    }
}
