//! How long a node gives its cluster to reach it before it decides anything on its own.

use super::{CALL_INTERVAL, LISTEN_TIME, MIN_LOOKUP_INTERVAL};
use bruit_proto::{Duration, PeerId, Time};
use bruit_swim::Swim;

/// The time in which a running node calls another once over each transport.
const CALL_TIME: Duration = Duration::from_millis(750);
/// Two periods of the `wan` profile. A longer period must not delay the start of a cluster any further.
const MAX_LISTEN_TIME: Duration = Duration::from_secs(10);
/// The longest time that the seeds' lookup is assumed to take on other nodes.
const MAX_LOOKUP_TIME: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Listening {
    started: Time,
    /// How long the node listens if it is new: zero if no other node can know its address.
    duration: Duration,
    until: Time,
    /// Until then calls may still reveal members that the first peers do not list, since those may have started another cluster.
    calls_until: Time,
    /// Until then a cluster is known to be running, whose confirmation the node waits for.
    called_until: Time,
    /// The last unknown node that has pinged this one, and until when it is awaited.
    stranger: Option<(Option<PeerId>, Time)>,
    has_had_stray_packet: bool,
}

impl Listening {
    /// Members that have not missed a seed do not call it, but probe it within two periods, so a new node listens for that long.
    pub(super) fn new(swim: &Swim) -> Listening {
        let duration = swim.probe_interval().saturating_mul(2).clamp(LISTEN_TIME, MAX_LISTEN_TIME);
        Listening { duration, ..Listening::default() }
    }

    /// Declares that no other node knows this one's address. Call this before the start.
    pub(super) fn expect_no_call(&mut self) {
        self.duration = Duration::ZERO;
    }

    pub(super) fn start_as_new(&mut self, now: Time) {
        self.started = now;
        self.until = now + self.duration;
    }

    pub(super) fn start_as_returning(&mut self, now: Time) {
        self.started = now;
        self.until = now + LISTEN_TIME;
        self.calls_until = now + CALL_TIME;
    }

    /// Listens until `until`, whether that is earlier or later than before.
    pub(super) fn set(&mut self, until: Time) {
        self.until = until;
    }

    /// Listens at least until `until`.
    pub(super) fn extend(&mut self, until: Time) {
        self.until = self.until.max(until);
    }

    /// Gives the peers time to look up a name that may lead to this node. Their lookups fail for as long as this node's, and
    /// are as slow: `resolved` is when that has succeeded, if it counts.
    pub(super) fn await_lookups(&mut self, resolved: Option<Time>) {
        let delay = resolved.map_or(Duration::ZERO, |at| at.since(self.started));
        self.extend(self.started + delay + delay.min(MAX_LOOKUP_TIME) + MIN_LOOKUP_INTERVAL + LISTEN_TIME);
    }

    /// Notes that a cluster is running and knows of this node.
    pub(super) fn on_called(&mut self, now: Time) {
        self.called_until = now + LISTEN_TIME;
    }

    /// Notes that a new node was pinged by one that is not a live member, and so has known an earlier process at this address.
    pub(super) fn on_ping_of_stranger(&mut self, peer: Option<PeerId>, now: Time) {
        self.stranger = Some((peer, now + self.duration * 2));
    }

    /// Gives the sender of a packet for an earlier process time to miss that process and call. The packet is no proof of a cluster,
    /// so this happens only once.
    pub(super) fn on_stray_packet(&mut self, now: Time) {
        if !std::mem::replace(&mut self.has_had_stray_packet, true) {
            self.extend(now + self.duration * 3);
        }
    }

    pub(super) fn on_member_up(&mut self, peer: PeerId, now: Time) {
        if let Some((_, until)) = self.stranger.as_mut().filter(|(stranger, _)| stranger.is_none_or(|other| other == peer)) {
            // The rest of its cluster follows with the sync.
            *until = (*until).min(now + CALL_INTERVAL);
        }
    }

    /// Handles the first peer of a new node. If that comes late, the network may have been down until now, for this node's
    /// cluster as well as for that of the peer.
    pub(super) fn on_first_peer(&mut self, now: Time) {
        if now >= self.started + LISTEN_TIME {
            self.calls_until = now + CALL_TIME;
        }
        if now >= self.until && !self.duration.is_zero() {
            self.until = now + LISTEN_TIME;
        }
    }

    pub(super) fn is_listening(&self, now: Time) -> bool {
        now < self.until
    }

    /// Returns whether calls may still reveal members.
    pub(super) fn awaits_calls(&self, now: Time) -> bool {
        now < self.calls_until
    }

    /// Returns whether a cluster has just called this node or answered it.
    pub(super) fn is_called(&self, now: Time) -> bool {
        now < self.called_until
    }

    /// Returns whether a new node waits for a cluster that has shown itself in any way.
    pub(super) fn awaits_cluster(&self, now: Time) -> bool {
        self.is_called(now) || self.stranger.is_some_and(|(_, until)| now < until)
    }

    /// Returns when one of these answers next changes.
    pub(super) fn next_deadline(&self, now: Time) -> Option<Time> {
        let stranger = self.stranger.map(|(_, until)| until);
        [self.until, self.calls_until, self.called_until].into_iter().chain(stranger).filter(|at| *at > now).min()
    }
}
