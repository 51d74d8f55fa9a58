//! SWIM's failure detection: ping a member, ask others to ping it, and then suspect it.
//!
//! 1. In each period, a node pings the next member in a shuffled order (`begin_period`,
//!    `next_target`). The member replies with an ack (`on_ping`), which ends the probe (`on_ack`).
//! 2. If no ack arrives in time, the node asks k other members to ping the target (`ask_helpers`).
//! 3. Each of these *helpers* pings the target (`on_ping_req`). It relays the ack (`relay_ack`), or
//!    sends a nack if there is none (`nack_relays`, `on_nack`).
//! 4. If there is no ack by the end of the period, the target becomes a *suspect* (`probe_failed`).
//!
//! A call that is marked "Extension" is not part of the paper, and can be skipped on first reading.
//! "Lifeguard" is a later paper that makes SWIM suspect fewer healthy members.
//!
//! This file ends at the suspicion. For its spread, refutation and timeout, see `suspicion.rs`.

mod control;
mod hooks;
mod indirect;
mod order;
mod slow;
mod start_time;

pub(crate) use slow::SlowProbe;

use crate::relay::Relay;
use crate::{Message, Order, Swim, Timer};
use bruit_proto::{Context, Origin, Path, PeerId, Wall};
use indirect::Indirect;
use order::ProbeOrder;
use start_time::StartTime;

/// The state of the failure detector's probes.
#[derive(Default)]
pub(crate) struct Probe {
    order: ProbeOrder,
    /// The sequence number of the last ping.
    seq: u32,
    current: Option<ActiveProbe>,
    /// Extension: the number of consecutive probes that failed without a sign that the local
    /// network works.
    pub(crate) unanswered: u32,
}

/// A probe in flight.
struct ActiveProbe {
    target: PeerId,
    /// The target's incarnation at the start: a number that the target raises to refute a
    /// suspicion. A failure says nothing about a later incarnation.
    incarnation: u64,
    seq: u32,
    started: StartTime,
    /// Extension: whether this is the second probe of its period, which a node sends to catch up
    /// when it is behind schedule. There is never a third.
    is_catch_up: bool,
    /// The helpers and their nacks. Set once the direct ping has timed out.
    indirect: Option<Box<Indirect>>,
}

impl Swim {
    /// Starts a protocol period (SWIM section 3.1): fails any unanswered probe and sends the next
    /// one. `Timer::Probe` calls this.
    pub(crate) fn begin_period(&mut self, cx: &mut Context<'_, Self>) {
        if self.is_leaving() {
            return;
        }
        if let Some(unanswered) = self.probe.current.take() {
            self.probe_failed(cx, unanswered);
        }
        // Extension: slow round trips lengthen the period, so forget the outdated ones first.
        self.expire_round_trips(cx);
        cx.set(Timer::Probe, self.probe_period());
        // Extension: periodic work that has no timer of its own.
        self.run_periodic_work(cx);
        let is_catch_up = false;
        // Extension: a slow member's probe that has timed out continues in place of a new one.
        match self.take_overdue_slow_probe(cx.now) {
            Some(probe) => self.ask_helpers(cx, probe),
            None => self.start_probe(cx, is_catch_up),
        }
        // Extension: also ping the members that have lately answered only over TCP.
        self.ping_watched(cx);
    }

    /// Pings the next member, and sets the timeout for its ack (`Timer::Indirect`).
    fn start_probe(&mut self, cx: &mut Context<'_, Self>, is_catch_up: bool) {
        let Some(target) = self.next_target(cx.wall) else {
            // `health` is Lifeguard's score of this node's own trouble: 0 is healthy, and a higher
            // score lengthens its timeouts. Without peers no probe can fail, so let it recover.
            self.health.lower();
            self.probe.unanswered = 0;
            return;
        };
        let timeout = self.probe_timeout_for(target);
        if timeout > self.probe_period() {
            // Extension: the probe of a very slow member runs alongside the regular probes.
            self.start_slow_probe(cx, target, is_catch_up);
            return;
        }
        self.probe.current = Some(self.ping_target(cx, target, is_catch_up));
        cx.set(Timer::Indirect, timeout);
        // Extension: a member that needs a longer timeout also gets a longer period.
        self.extend_period(cx, timeout);
    }

    /// Selects the next probe target, round-robin in random order (SWIM section 4.3).
    ///
    /// Each cycle visits all other members in a new order. With stable membership, two turns of a
    /// member are therefore at most 2N-1 periods apart. Its probes can be further apart if it is
    /// slow: while one slow probe waits, the next slow target loses its turn (`probe/slow.rs`).
    fn next_target(&mut self, wall: Wall) -> Option<PeerId> {
        let others = order::cycle_length(self.members.live_count());
        if others == 0 {
            return None;
        }
        // The offset is a position among the other live members, counted from this node.
        let offset = match self.config.order {
            Order::Own => self.probe.order.next_own(self.id(), others),
            // Extension: all nodes follow one schedule, so each member is probed in every period.
            Order::Shared => self.probe.order.next_shared(self.period_number(wall), others),
        };
        Some(self.members.nth_after_me(offset))
    }

    /// Sends the direct ping of a new probe, and returns that probe.
    fn ping_target(
        &mut self,
        cx: &mut Context<'_, Self>,
        target: PeerId,
        is_catch_up: bool,
    ) -> ActiveProbe {
        let incarnation = self.members.get(target).expect("the target is a member").incarnation;
        let seq = self.next_seq();
        self.probes += 1;
        self.send_ping(cx, target, seq);
        let started = StartTime::new(cx.now);
        ActiveProbe { target, incarnation, seq, started, is_catch_up, indirect: None }
    }

    /// Answers a ping with an ack that has the same sequence number.
    ///
    /// Extension: pings and acks carry a `digest`, a hash of the sender's member list.
    pub(crate) fn on_ping(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        seq: u32,
        digest: u32,
    ) {
        self.send_ack(cx, from.path, seq);
        // Extension: other mechanisms learn from the ping, such as whether the member lists differ.
        self.note_ping(cx, from, digest);
    }

    /// Passes an ack to whatever sent the ping with its sequence number. An ack that a helper has
    /// relayed ends the probe just as the target's own does.
    pub(crate) fn on_ack(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        seq: u32,
        digest: u32,
    ) {
        // Extension: other mechanisms learn from the ack, and some send pings of their own.
        self.note_ack(cx, from, seq, digest);
        if self.complete_user_ping(cx, from, seq) || self.relay_ack(cx, seq) {
            // This node sent the ping for its user, or as the helper of another member.
            return;
        }
        if let Some(probe) = self.probe.current.take_if(|probe| probe.is_answered_by(seq)) {
            self.probe_succeeded(cx, probe, from, digest);
        } else if let Some(peer) = from.peer {
            // Extension: a node that leaves waits for acks too.
            self.on_leave_ack(cx, peer, seq);
        }
    }

    /// Ends a probe that got an ack, and lowers the local health score (Lifeguard section IV-A).
    fn probe_succeeded(
        &mut self,
        cx: &mut Context<'_, Self>,
        probe: ActiveProbe,
        from: Origin,
        digest: u32,
    ) {
        // Extension: undo `extend_period`.
        self.restore_period(cx, probe.target);
        cx.cancel(Timer::Indirect);
        // Extension: end the ping over TCP, if there is one.
        probe.close_stream(cx);
        self.health.lower();
        // Extension: measure the round trip, and catch up with the shared schedule.
        self.note_success(cx, &probe, from, digest);
    }

    /// Handles the timeout of a direct ping (`Timer::Indirect`).
    pub(crate) fn on_ping_timeout(&mut self, cx: &mut Context<'_, Self>) {
        match self.probe.current.take_if(|probe| probe.indirect.is_none()) {
            Some(probe) => self.ask_helpers(cx, probe),
            // Extension: the helpers have been asked, and the repeated ping has timed out too.
            None => self.send_third_ping(cx),
        }
    }

    /// Asks k random members, the helpers, to ping the target and relay its ack (SWIM section 3.1).
    fn ask_helpers(&mut self, cx: &mut Context<'_, Self>, mut probe: ActiveProbe) {
        let target = probe.target;
        // The record of this phase: its sequence number, its helpers and their nacks.
        let mut indirect = self.begin_indirect_phase(cx.now, &probe);
        // Extension: repeat the direct ping, in case it was lost.
        self.send_second_ping(cx, target, &mut indirect);
        // Extension: the helpers of a distant member get more than the rest of the period.
        let time_left = self.reserve_indirect_phase(cx, target);
        let helpers = self.pick_helpers(cx.rng, target);
        for helper in &helpers {
            cx.send(*helper, Message::PingReq { seq: indirect.seq, target });
        }
        indirect.set_helpers(cx.now, helpers);
        // Extension: also try TCP, as memberlist does, for hosts that lose only datagrams.
        self.ping_over_tcp(cx, target, &mut indirect, time_left);
        probe.indirect = Some(indirect);
        self.probe.current = Some(probe);
    }

    /// Acts as a helper: pings `target` for the requester, and remembers where to relay the ack.
    pub(crate) fn on_ping_req(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        requester_seq: u32,
        target: PeerId,
    ) {
        if target == self.id() {
            self.send_ack(cx, from.path, requester_seq);
            return;
        }
        // Extension: a helper may decline, for example if it has too many pings in flight.
        if !self.admit_relay(cx.now, target) {
            return;
        }
        let seq = self.next_seq();
        let deadline = self.nack_deadline(cx.now, target);
        let relay = Relay { seq, requester: from.path, requester_seq, deadline };
        // `active` holds the state that an idle node does not need.
        self.active.ping_relays.relays.push(relay);
        // An unknown target cannot be pinged, so the requester will get a nack.
        if self.members.status(target).is_some() {
            self.send_ping(cx, target, seq);
        }
        // The timer calls `nack_relays` at the earliest deadline.
        self.schedule_relay_timer(cx);
    }

    /// Passes an ack on to the member that asked for the ping. Returns `false` if none did.
    pub(crate) fn relay_ack(&mut self, cx: &mut Context<'_, Self>, seq: u32) -> bool {
        let Some(i) = self.active.ping_relays.relays.iter().position(|r| r.seq == seq) else {
            return false;
        };
        let relay = self.active.ping_relays.relays.swap_remove(i);
        self.send_ack(cx, relay.requester, relay.requester_seq);
        true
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

    /// Handles a helper's report that the target did not answer it either (Lifeguard section IV-A).
    pub(crate) fn on_nack(&mut self, cx: &mut Context<'_, Self>, from: Origin, seq: u32) {
        let Some(helper) = from.peer else { return };
        // Extension: other mechanisms ask helpers too.
        self.note_nack(cx, helper, seq);
        if let Some(indirect) = self.probe.indirect_mut()
            && indirect.awaits_nack(helper, seq)
        {
            indirect.add_nack(cx.now, helper);
            // Extension: once every path has failed, do not wait for the end of the period.
            self.fail_early_if_exhausted(cx);
        }
    }

    /// Ends a probe that got no ack, and suspects the target (SWIM section 4.2).
    fn probe_failed(&mut self, cx: &mut Context<'_, Self>, probe: ActiveProbe) {
        let ActiveProbe { target, incarnation, indirect, .. } = probe;
        let indirect = indirect.map(|indirect| indirect.end(cx.now)).unwrap_or_default();
        // Lifeguard section IV-A: if the helpers are silent too, the fault may be local.
        let health_before = self.health.score();
        self.health.raise(indirect.health_penalty());
        // Extension: look for signs of isolation or of a mass failure.
        self.note_failure(cx, target, &indirect);
        cx.report(target, "probe", indirect.failure_reason());
        cx.cancel(Timer::Indirect);
        let mut accusers = vec![self.id()];
        if self.nacks_accuse() {
            // Extension: each helper that sent a nack confirms the suspicion.
            accusers.extend(indirect.nacks);
        }
        if self.members.get(target).is_some_and(|m| m.is_live() && m.incarnation == incarnation) {
            // Mark the target as a suspect, and gossip that. Unless the target refutes it in time
            // with a higher incarnation, it is declared dead.
            let received_from = None;
            self.accuse(cx, target, incarnation, &accusers, received_from);
            // Extension: record the probe's steps, so that an operator can see why it failed.
            self.active.suspicions.log.probed(target, indirect.steps, health_before);
        }
    }

    /// Sends a ping. A ping to a suspect also carries the suspicion, so that the suspect can
    /// refute it at once (Lifeguard section IV-C, the buddy system).
    pub(crate) fn send_ping(&mut self, cx: &mut Context<'_, Self>, target: PeerId, seq: u32) {
        cx.send(target, Message::Ping { seq, digest: self.advertised_digest() });
        if self.config.buddy
            && let Some(accusation) = self.active.suspicions.as_update(target)
        {
            cx.send(target, Message::Update(accusation));
            // Extension: record when the suspect was first told.
            self.active.suspicions.note_ping(target, cx.now);
        }
    }

    fn send_ack(&self, cx: &mut Context<'_, Self>, to: Path, seq: u32) {
        cx.reply(to, Message::Ack { seq, digest: self.advertised_digest() });
    }

    pub(crate) fn next_seq(&mut self) -> u32 {
        self.probe.seq = self.probe.seq.wrapping_add(1);
        self.probe.seq
    }
}

impl ActiveProbe {
    /// Returns whether `seq` is that of the direct ping or of the indirect phase.
    fn is_answered_by(&self, seq: u32) -> bool {
        seq == self.seq || self.indirect.as_ref().is_some_and(|indirect| seq == indirect.seq)
    }
}
