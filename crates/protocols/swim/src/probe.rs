//! SWIM's failure detection: ping a member, ask others to ping it, and then suspect it.
//!
//! 1. In each period, a node pings the next member in a shuffled order (`begin_period`,
//!    `next_target`). The member replies with an ack (`on_ping`), which ends the probe (`on_ack`).
//! 2. If no ack arrives in time, the node asks k other members to ping the target, and also tries
//!    TCP (`ask_helpers`). These helpers (`relay.rs`) relay the ack, or send a nack (`on_nack`).
//! 3. If there is no ack by the end of the period, the target becomes a *suspect* (`probe_failed`),
//!    and the suspicion spreads by gossip (`accuse` in `suspicion.rs`).
//! 4. A suspect that is running refutes the suspicion with a higher incarnation number
//!    (`on_update_about_self` in `updates.rs`).
//! 5. Otherwise the suspicion times out, and the member is declared *dead* (`end_suspicions` in
//!    `suspicion/timer.rs`). `deadline.rs` decides when. It happens sooner if the host refuses
//!    connections (`port_watch.rs`).
//!
//! A call that is marked "Extension" is not part of the paper, and can be skipped on first reading.

mod hooks;
mod indirect;
mod order;
mod slow;
mod start_time;

pub(crate) use slow::SlowProbe;

use crate::{Message, Order, Swim, Timer};
use bruit_proto::{Context, Duration, Origin, PeerId, Wall, mutant};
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
    /// The number of consecutive probes that failed without a sign that the local network works.
    pub(crate) unanswered: u32,
}

/// A probe in flight.
struct ActiveProbe {
    target: PeerId,
    /// The target's incarnation at the start. A failure says nothing about a later one.
    incarnation: u64,
    seq: u32,
    started: StartTime,
    /// Whether this is a catch-up probe, the second of its period. There is never a third.
    is_catch_up: bool,
    /// The helpers and their nacks. Set once the direct ping has timed out.
    indirect: Option<Box<Indirect>>,
}

impl Swim {
    /// Starts a protocol period (SWIM section 3.1): fails any unanswered probe and sends the next
    /// one.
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
        // Extension: a slow member's probe that has timed out continues in place of a new one.
        match self.take_overdue_slow_probe(cx.now) {
            Some(probe) => self.ask_helpers(cx, probe),
            None => self.start_probe(cx, false),
        }
        // Extension: also ping the members that have lately answered only over TCP.
        self.ping_watched(cx);
    }

    /// Pings the next member, and sets the timeout for its ack.
    fn start_probe(&mut self, cx: &mut Context<'_, Self>, is_catch_up: bool) {
        let Some(target) = self.next_target(cx.wall) else {
            // Without peers no probe can succeed or fail, so let the local health recover.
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
        let mut others = self.members.live_count();
        if others > 1 && mutant("probe order skips the last slot") {
            others -= 1;
        }
        if others == 0 {
            return None;
        }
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
    pub(crate) fn on_ping(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        seq: u32,
        digest: u32,
    ) {
        cx.reply(from.path, Message::Ack { seq, digest: self.advertised_digest() });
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
        probe.close_stream(cx);
        self.health.lower();
        // Extension: measure the round trip, and catch up with the shared schedule.
        self.note_success(cx, &probe, from, digest);
    }

    /// Handles the timeout of a direct ping.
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
        // Extension: memberlist's fallback for hosts that lose only datagrams.
        self.ping_over_tcp(cx, target, &mut indirect, time_left);
        probe.indirect = Some(indirect);
        self.probe.current = Some(probe);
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
            self.accuse(cx, target, incarnation, &accusers, None);
            self.active.suspicions.log.probed(target, indirect.steps, health_before);
        }
    }

    /// Sends a ping. A ping to a suspect also carries the suspicion (Lifeguard section IV-C, the
    /// buddy system).
    pub(crate) fn send_ping(&mut self, cx: &mut Context<'_, Self>, target: PeerId, seq: u32) {
        cx.send(target, Message::Ping { seq, digest: self.advertised_digest() });
        if self.config.buddy
            && let Some(accusation) = self.active.suspicions.as_update(target)
        {
            cx.send(target, Message::Update(accusation));
            self.active.suspicions.note_ping(target, cx.now);
        }
    }

    pub(crate) fn next_seq(&mut self) -> u32 {
        self.probe.seq = self.probe.seq.wrapping_add(1);
        self.probe.seq
    }

    /// Returns the sequence number of the last ping.
    pub(crate) fn last_seq(&self) -> u32 {
        self.probe.seq
    }

    /// Schedules the first probe at a random time in the first period, so that nodes started
    /// together do not probe in step.
    pub(crate) fn start_probing(&mut self, cx: &mut Context<'_, Self>) {
        self.probe.seq = cx.rng.below(1 << 14);
        let wait = cx.rng.between(Duration::ZERO, self.config.probe_every);
        cx.set(Timer::Probe, wait);
    }

    /// Abandons the probes and the relayed pings in flight. After a local pause, missing acks are
    /// no evidence of failure.
    pub(crate) fn restart_probing(&mut self, cx: &mut Context<'_, Self>) {
        self.drop_probe(cx);
        self.cancel_survey(cx);
        if let Some(active) = self.active.get_mut() {
            active.slow_probe.clear();
            active.ping_relays.relays.clear();
        }
        cx.cancel(Timer::Relay);
        cx.set(Timer::Probe, self.config.probe_every);
    }

    /// Abandons a probe of `peer` after it restarted or was removed. The missing ack concerns only
    /// the previous process.
    pub(crate) fn cease_probing(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if self.probe.target() == Some(peer) {
            self.drop_probe(cx);
        }
    }

    /// Abandons the probe in flight, if there is one.
    pub(crate) fn drop_probe(&mut self, cx: &mut Context<'_, Self>) {
        cx.cancel(Timer::Indirect);
        if let Some(probe) = self.probe.current.take() {
            probe.close_stream(cx);
        }
    }
}

impl Probe {
    /// Returns the target of the probe in flight.
    pub(crate) fn target(&self) -> Option<PeerId> {
        self.current.as_ref().map(|current| current.target)
    }

    fn indirect_mut(&mut self) -> Option<&mut Indirect> {
        self.current.as_mut()?.indirect.as_deref_mut()
    }
}

impl ActiveProbe {
    fn is_answered_by(&self, seq: u32) -> bool {
        seq == self.seq || self.indirect.as_ref().is_some_and(|indirect| seq == indirect.seq)
    }

    fn close_stream(&self, cx: &mut Context<'_, Swim>) {
        if let Some(stream) = self.indirect.as_ref().and_then(|indirect| indirect.stream) {
            cx.close(stream);
        }
    }
}
