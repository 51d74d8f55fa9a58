//! Pings that this node sends on behalf of other members.

use crate::user_ping::UserPing;
use crate::{Message, Swim, Timer, earlier};
use bruit_proto::{Context, Origin, Path, PeerId, Time};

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

bruit_kit::idle!(PingRelays { relays: Vec::new(), user_pings: Vec::new() });

/// A ping sent on behalf of another member (SWIM section 3.1).
pub(crate) struct Relay {
    seq: u32,
    requester: Path,
    requester_seq: u32,
    deadline: Time,
}

impl Swim {
    pub(crate) fn on_ping_req(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        seq: u32,
        target: PeerId,
    ) {
        if target == self.id() {
            return cx.reply(from.path, Message::Ack { seq, digest: self.advertised_digest() });
        }
        // A prober that was away may list members that left before this node joined, or whose
        // tombstones have expired. Without nacks it would take their silence for its own fault. A
        // node whose view is incomplete cannot speak for an unknown target.
        let is_known = self.members.status(target).is_some();
        if !is_known && (!self.native() || self.is_partial() || self.is_new(cx.now)) {
            return;
        }
        if self.active.ping_relays.relays.len() >= MAX_RELAYS {
            self.active.counters.relays_refused += 1;
            return;
        }
        let relay_seq = self.next_seq();
        // Lifeguard section IV-A: nack at 80 % of the timeout, in both dialects. memberlist waits
        // for the full timeout, so with its default settings the nack arrives after the period in
        // which it would count.
        let deadline = cx.now + self.probe_timeout_for(target) * 4 / 5;
        self.active.ping_relays.relays.push(Relay {
            seq: relay_seq,
            requester: from.path,
            requester_seq: seq,
            deadline,
        });
        if is_known {
            self.send_ping(cx, target, relay_seq);
        }
        self.schedule_relay_timer(cx);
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

    /// Passes an ack on to the member that asked for the ping. Returns `false` if none did.
    pub(crate) fn relay_ack(&mut self, cx: &mut Context<'_, Self>, seq: u32) -> bool {
        let Some(i) = self.active.ping_relays.relays.iter().position(|r| r.seq == seq) else {
            return false;
        };
        let relay = self.active.ping_relays.relays.swap_remove(i);
        let answer = Message::Ack { seq: relay.requester_seq, digest: self.advertised_digest() };
        cx.reply(relay.requester, answer);
        true
    }
}
