//! The state, limits and timer of the pings that this node sends on behalf of other members.
//! `probe.rs` sends them and relays their acks.

use crate::user_ping::UserPing;
use crate::{Message, Swim, Timer, earlier};
use bruit_proto::{Context, Path, PeerId, Time};

/// The maximum number of relayed pings in flight. 256 covers the requests of 80 peers with k = 3
/// within one timeout.
const MAX_RELAYS: usize = 256;

/// Pings in flight that are not part of the local node's probes.
pub(crate) struct PingRelays {
    /// Pings relayed for other members.
    pub(crate) relays: Vec<Relay>,
    /// Pings requested with [`Swim::ping`].
    pub(crate) user_pings: Vec<UserPing>,
}

bruit_data_structures::idle!(PingRelays { relays: Vec::new(), user_pings: Vec::new() });

/// A ping sent on behalf of another member (SWIM section 3.1).
pub(crate) struct Relay {
    pub(crate) seq: u32,
    pub(crate) requester: Path,
    pub(crate) requester_seq: u32,
    pub(crate) deadline: Time,
}

impl Swim {
    /// Returns whether this node takes on a request to ping `target`, and counts it if it is
    /// refused for lack of room.
    pub(crate) fn admit_relay(&mut self, now: Time, target: PeerId) -> bool {
        // A prober that was away may list members that left before this node joined, or whose
        // tombstones have expired. Without nacks it would take their silence for its own fault. A
        // node whose view is incomplete cannot speak for an unknown target.
        let is_known = self.members.status(target).is_some();
        if !is_known && (!self.native() || self.is_partial() || self.is_new(now)) {
            return false;
        }
        if self.active.ping_relays.relays.len() >= MAX_RELAYS {
            self.active.counters.relays_refused += 1;
            return false;
        }
        true
    }

    /// Returns when to send a nack if `target` has not answered.
    pub(crate) fn nack_deadline(&self, now: Time, target: PeerId) -> Time {
        // Lifeguard section IV-A: nack at 80 % of the timeout, in both dialects. memberlist waits
        // for the full timeout, so with its default settings the nack arrives after the period in
        // which it would count.
        now + self.probe_timeout_for(target) * 4 / 5
    }

    pub(crate) fn schedule_relay_timer(&mut self, cx: &mut Context<'_, Self>) {
        let next = self
            .active
            .ping_relays
            .relays
            .iter()
            .fold(self.survey_deadline(), |next, r| earlier(next, Some(r.deadline)));
        match next {
            Some(at) => cx.set(Timer::Relay, at.since(cx.now)),
            None => cx.cancel(Timer::Relay),
        }
    }

    pub(crate) fn add_relay(&mut self, relay: Relay) {
        self.active.ping_relays.relays.push(relay);
    }

    /// Removes and returns the relay whose ping has the sequence number `seq`.
    pub(crate) fn take_relay(&mut self, seq: u32) -> Option<Relay> {
        let i = self.active.ping_relays.relays.iter().position(|relay| relay.seq == seq)?;
        Some(self.active.ping_relays.relays.swap_remove(i))
    }

    /// Sends a nack for each relayed ping that has timed out, which shows the prober that the
    /// helper is reachable.
    pub(crate) fn nack_relays(&mut self, cx: &mut Context<'_, Self>) {
        let now = cx.now;
        self.active.ping_relays.relays.retain(|relay| {
            let is_pending = relay.deadline > now;
            if !is_pending {
                cx.reply(relay.requester, Message::Nack { seq: relay.requester_seq });
            }
            is_pending
        });
        self.schedule_relay_timer(cx);
    }
}
