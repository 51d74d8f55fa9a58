//! SWIM's failure detector (section 3.1): ping a member, and then ask others to ping it.
//!
//! ```text
//!   prober                 helper                 target
//!     | ---------------------- Ping --------------> |    1. Prober::start
//!     | <--------------------- Ack ---------------- |    2. answer_ping, Prober::end
//!     |  if no ack arrives in time:                 |
//!     | ----- PingReq ----> |                       |    3. Prober::ask_helpers
//!     |                     | -------- Ping ------> |    4. Helper::on_ping_req
//!     | <------ Ack ------- | <------- Ack -------- |    5. Helper::on_ack, Prober::end
//!     |  if none arrives within the period:         |    6. Prober::end
//! ```
//!
//! Each protocol period has one such *probe*. `detector/probing.rs` passes the timers and acks to
//! the prober, and adds what the paper does not have. After step 6, its `fail_probe` makes the
//! target a *suspect*. `swim/inputs.rs` calls `answer_ping`, and `detector.rs` calls the helper.

mod order;
mod start_time;

use crate::pings::{Pings, Purpose};
use crate::view::View;
use crate::{Cx, Message, Timer};
use bruit_proto::{Path, PeerId, Time, Wall};
use order::ProbeOrder;
pub(crate) use start_time::StartTime;

/// The maximum number of pings that a helper has in flight. 256 covers the requests of 80 peers
/// with k = 3 within one timeout.
const MAX_RELAYS: usize = 256;

/// The attempt to get an ack from one member.
#[derive(Clone, Copy)]
pub(crate) struct Probe {
    pub(crate) target: PeerId,
    /// The target's incarnation at the start: a number that the target raises to refute a
    /// suspicion. A failure says nothing about a later incarnation.
    pub(crate) incarnation: u64,
    /// The sequence number of the direct ping.
    pub(crate) seq: u32,
    pub(crate) started: StartTime,
    /// Whether this is a second probe in its period, by a node that is behind schedule. There is
    /// never a third.
    pub(crate) is_catch_up: bool,
}

impl Probe {
    /// Creates and counts a probe of the live member `target`.
    pub(crate) fn new(
        view: &mut View,
        target: PeerId,
        seq: u32,
        now: Time,
        is_catch_up: bool,
    ) -> Probe {
        view.count_probe();
        let incarnation = view.members().get(target).expect("the target is a member").incarnation;
        Probe { target, incarnation, seq, started: StartTime::new(now), is_catch_up }
    }
}

/// The role of the node that probes.
#[derive(Default)]
pub(crate) struct Prober {
    order: ProbeOrder,
    current: Option<Probe>,
}

impl Prober {
    /// Selects the member whose turn it is, or `None` if there is no other live member. The order
    /// is round-robin, and is shuffled after each cycle (section 4.3).
    pub(crate) fn next_target(&mut self, view: &View, wall: Wall) -> Option<PeerId> {
        let others = view.members().live_count();
        let position = self.order.next_position(view.config(), view.id(), wall, others)?;
        Some(view.members().nth_after_me(position))
    }

    /// Step 1: pings the target, and sets the timeout for its ack.
    pub(crate) fn start(&mut self, cx: Cx, view: &mut View, probe: Probe) {
        view.ping(cx, probe.target, probe.seq);
        cx.set(Timer::Indirect, view.timing().probe_timeout_for(probe.target));
        self.current = Some(probe);
    }

    /// Returns k random members other than `target`, to serve as helpers.
    pub(crate) fn pick_helpers(cx: Cx, view: &View, target: PeerId) -> Vec<PeerId> {
        view.members().pick_live(cx.rng, view.config().helpers, |peer| peer == target)
    }

    /// Step 3: after the timeout, asks `helpers` to ping the target. Their acks will carry `seq`.
    pub(crate) fn ask_helpers(&mut self, cx: Cx, probe: Probe, helpers: &[PeerId], seq: u32) {
        for helper in helpers {
            cx.send(*helper, Message::PingReq { seq, target: probe.target });
        }
        // The probe of a very slow member has waited elsewhere until now.
        self.current = Some(probe);
    }

    /// Ends the probe in flight. It has succeeded if an ack ends it, whether that comes from the
    /// target or through a helper (steps 2 and 5). It has failed if the period ends first, or
    /// if no ack can arrive any more (step 6).
    pub(crate) fn end(&mut self, cx: Cx) -> Option<Probe> {
        self.current.take().inspect(|_| cx.cancel(Timer::Indirect))
    }

    /// Returns the probe in flight.
    pub(crate) fn current(&self) -> Option<Probe> {
        self.current
    }

    /// Returns whether members have missed their turn, because periods were longer than planned.
    pub(crate) fn is_behind(&self, view: &View, wall: Wall) -> bool {
        self.order.is_behind_schedule(view.config(), wall)
    }
}

/// Step 2, the role of the target: answers a ping with an ack that has the same sequence number.
pub(crate) fn answer_ping(cx: Cx, view: &View, from: Path, seq: u32) {
    cx.reply(from, Message::ack(seq, view.advertised_digest()));
}

/// The role of the helper, which pings members on behalf of probers.
pub(crate) struct Helper {
    relays: Vec<Relay>,
    /// The number of requests that were dropped for lack of room.
    refused: u64,
}

bruit_data_structures::idle!(Helper { relays: Vec::new(), refused: 0 });

/// A prober's request to ping `target`.
#[derive(Clone, Copy)]
pub(crate) struct PingReq {
    pub(crate) prober: Path,
    pub(crate) seq: u32,
    pub(crate) target: PeerId,
}

/// A ping that the helper has sent for a request.
struct Relay {
    request: PingReq,
    seq: u32,
    deadline: Time,
}

impl Helper {
    /// Step 4: pings the target, and remembers where to relay its ack. Returns `false` if too many
    /// pings are in flight.
    pub(crate) fn on_ping_req(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        request: PingReq,
    ) -> bool {
        if self.relays.len() >= MAX_RELAYS {
            self.refused += 1;
            return false;
        }
        let seq = pings.open(Purpose::Relay);
        // 80 % of the timeout, in both dialects (Lifeguard section IV-A). memberlist waits for all
        // of it, so with its defaults a nack arrives after the period in which it would count.
        let deadline = cx.now + view.timing().probe_timeout_for(request.target) * 4 / 5;
        self.relays.push(Relay { request, seq, deadline });
        // A target that is not in the member list has no address to ping.
        if view.members().status(request.target).is_some() {
            view.ping(cx, request.target, seq);
        }
        true
    }

    /// Step 5: passes the target's ack on to the prober.
    pub(crate) fn on_ack(&mut self, cx: Cx, view: &View, pings: &mut Pings, seq: u32) {
        if let Some(index) = self.relays.iter().position(|relay| relay.seq == seq) {
            let request = self.relays.swap_remove(index).request;
            answer_ping(cx, view, request.prober, request.seq);
            pings.close(seq);
        }
    }

    /// Gives up the pings that have timed out. Each prober is sent a *nack*, which shows that the
    /// helper itself is reachable (Lifeguard section IV-A).
    pub(crate) fn expire(&mut self, cx: Cx, pings: &mut Pings) {
        let now = cx.now;
        for Relay { request, seq, .. } in self.relays.extract_if(.., |it| it.deadline <= now) {
            cx.reply(request.prober, Message::Nack { seq: request.seq });
            pings.close(seq);
        }
    }

    /// Returns when the next ping times out.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.relays.iter().map(|relay| relay.deadline).min()
    }

    /// Abandons all pings without a nack.
    pub(crate) fn abandon(&mut self, pings: &mut Pings) {
        self.relays.clear();
        pings.close_all(Purpose::Relay);
    }

    pub(crate) fn len(&self) -> usize {
        self.relays.len()
    }

    pub(crate) fn refused(&self) -> u64 {
        self.refused
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Rig, from, n};
    use bruit_data_structures::Idle;

    #[test]
    fn prober_pings_the_target_and_then_asks_other_members() {
        let mut rig = Rig::new(2);
        let mut prober = Prober::default();
        let probe = Probe::new(&mut rig.view, n(1), 7, Time::ZERO, false);
        rig.at(0, |cx, view, _| prober.start(cx, view, probe));
        assert_eq!(rig.due(Timer::Indirect), Some(300));
        let helpers = rig.at(300, |cx, view, _| Prober::pick_helpers(cx, view, n(1)));
        rig.at(300, |cx, _, _| prober.ask_helpers(cx, probe, &helpers, 7));
        assert_eq!(rig.sent(), ["n1: ping 7", "n2: ping-req 7 n1"]);
        assert!(rig.at(400, |cx, _, _| prober.end(cx).is_some() && prober.end(cx).is_none()));
        assert_eq!(rig.due(Timer::Indirect), None);
    }

    /// Lifeguard section IV-A: a helper that cannot reach the target nacks at 80 % of the timeout.
    #[test]
    fn helper_relays_an_ack_or_nacks_at_80_percent() {
        let mut rig = Rig::new(3);
        let mut helper = Helper::FRESH;
        for (seq, target) in [(7, n(2)), (8, n(3))] {
            let request = PingReq { prober: from(1).path, seq, target };
            rig.at(0, |cx, view, pings| helper.on_ping_req(cx, view, pings, request));
        }
        rig.at(10, |cx, view, pings| helper.on_ack(cx, view, pings, 1));
        rig.at(239, |cx, _, pings| helper.expire(cx, pings));
        assert_eq!(rig.sent(), ["n2: ping 1", "n3: ping 2", "n1: ack 7"]);
        rig.at(240, |cx, _, pings| helper.expire(cx, pings));
        assert_eq!(rig.sent(), ["n1: nack 8"]);
        assert_eq!(rig.pings.count(Purpose::Relay), 0);
    }
}
