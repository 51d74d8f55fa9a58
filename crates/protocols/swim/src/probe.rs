//! SWIM's failure detection: ping a member, ask others to ping it, and then suspect it.
//!
//! 1. In each period, a node pings the next member in a shuffled order (`begin_period`,
//!    `next_target`). The member replies with an ack (`on_ping`), which ends the probe (`on_ack`).
//! 2. If no ack arrives in time, the node asks k other members to ping the target, and also tries
//!    TCP (`ask_helpers`). These helpers relay the ack, or send a nack (`relay.rs`).
//! 3. If there is no ack by the end of the period, the target becomes a *suspect* (`probe_failed`),
//!    and the suspicion spreads by gossip (`accuse` in `suspicion.rs`).
//! 4. A suspect that is running refutes the suspicion with a higher incarnation number
//!    (`on_update_about_self` in `updates.rs`).
//! 5. Otherwise the suspicion times out, and the member is declared *dead* (`end_suspicions` in
//!    `suspicion/timer.rs`). `deadline.rs` decides when. It happens sooner if the host refuses
//!    connections (`port_watch.rs`).

use crate::port_watch::Visit;
use crate::suspicion_log::{ProbeAction, ProbeStep, step};
use crate::{Event, Message, Order, Swim, Timer};
use bruit_kit::Permutation;
use bruit_proto::{
    Class, CloseReason, Context, Duration, Origin, PeerId, Peers, StreamEvent, StreamId, Time,
    Wall, mix, mutant,
};

/// The maximum number of missed periods to catch up on. Catching up doubles the probe rate, which
/// should not last long after an overload.
const MAX_CATCH_UP: u64 = 8;

/// The state of the failure detector's probes.
#[derive(Default)]
pub(crate) struct Probe {
    /// The number of the last period in which a probe was sent.
    period: u64,
    seq: u32,
    current: Option<ActiveProbe>,
    /// The number of consecutive probes that failed without a sign that the local network works.
    pub(crate) unanswered: u32,
}

/// The resolution of a probe's round-trip time, in microseconds.
const FRACTION_MICROS: u64 = 4;

/// A probe in flight.
pub(crate) struct ActiveProbe {
    target: PeerId,
    /// The target's incarnation at the start. A failure says nothing about a later one.
    incarnation: u64,
    seq: u32,
    /// The start time, in milliseconds modulo 2^16. It is read only until the direct ping times
    /// out, which is within 65 s.
    began: u16,
    /// The start time within its millisecond, in units of [`FRACTION_MICROS`]. One byte fits into
    /// the struct's padding.
    began_fraction: u8,
    /// Whether this is a catch-up probe, the second of its period. There is never a third.
    is_catch_up: bool,
    /// Set once the direct ping has timed out.
    indirect: Option<Box<Indirect>>,
}

/// The second phase of a probe, after the direct ping has timed out.
#[derive(Default)]
struct Indirect {
    /// The sequence number of this phase's pings. It differs from the first ping's, so that a late
    /// ack to that ping still measures a round trip.
    seq: u32,
    helpers: Vec<PeerId>,
    nacks: Vec<PeerId>,
    stream: Option<StreamId>,
    /// Whether the fallback ping over TCP has failed.
    stream_failed: bool,
    /// The target's host accepted or refused the connection.
    host_responded: bool,
    /// The steps taken, for the suspicion log.
    steps: Vec<ProbeStep>,
}

impl Probe {
    /// Returns the target of the probe in flight.
    pub(crate) fn target(&self) -> Option<PeerId> {
        self.current.as_ref().map(|current| current.target)
    }
}

impl ActiveProbe {
    fn began(&self, now: Time) -> Time {
        now - Duration::from_millis(millis(now).wrapping_sub(self.began).into())
    }

    /// Returns the start time to within [`FRACTION_MICROS`]. A round trip on a LAN is far shorter
    /// than a millisecond.
    fn began_precisely(&self, now: Time) -> Time {
        Time(self.began(now).0 / 1000 * 1000 + u64::from(self.began_fraction) * FRACTION_MICROS)
    }

    fn is_answered_by(&self, seq: u32) -> bool {
        seq == self.seq || self.indirect.as_ref().is_some_and(|indirect| seq == indirect.seq)
    }

    /// Logs a step, if the probe has reached its indirect phase.
    fn step(&mut self, at: Time, action: ProbeAction) {
        if let Some(indirect) = &mut self.indirect {
            step(&mut indirect.steps, at, action);
        }
    }
}

/// Converts a time to milliseconds modulo 2^16.
fn millis(now: Time) -> u16 {
    (now.0 / 1000) as u16
}

impl Swim {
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
            active.slow_probe = None;
        }
        if !self.active.ping_relays.relays.is_empty() {
            self.active.ping_relays.relays.clear();
        }
        cx.cancel(Timer::Relay);
        cx.set(Timer::Probe, self.config.probe_every);
    }

    /// Undoes the slowdown that dead helpers have caused, and abandons the probe in flight, whose
    /// helpers may be dead too.
    pub(crate) fn restore_probe_rate(&mut self, cx: &mut Context<'_, Self>) {
        self.health.reset();
        self.active.reachability.got_response = true;
        self.drop_probe(cx);
        cx.set(Timer::Probe, self.probe_period());
    }

    /// Abandons a probe of `peer` after it restarted or was removed. The missing ack concerns only
    /// the previous process.
    pub(crate) fn cease_probing(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if self.probe.target() == Some(peer) {
            self.drop_probe(cx);
        }
    }

    fn drop_probe(&mut self, cx: &mut Context<'_, Self>) {
        cx.cancel(Timer::Indirect);
        if let Some(stream) = self.probe.current.take().and_then(|c| c.indirect?.stream) {
            cx.close(stream);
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

    /// Starts a protocol period (SWIM section 3.1): fails any unanswered probe and sends the next
    /// one.
    pub(crate) fn begin_period(&mut self, cx: &mut Context<'_, Self>) {
        if self.is_leaving() {
            return;
        }
        if self.probe.current.is_some() {
            self.probe_failed(cx);
        }
        self.expire_round_trips(cx);
        cx.set(Timer::Probe, self.probe_period());
        self.maintain(cx);
        self.await_visit();
        match self.take_overdue_slow_probe(cx.now) {
            Some(probe) => {
                self.probe.current = Some(probe);
                self.ask_helpers(cx);
            }
            None => self.start_probe(cx, false),
        }
        self.ping_watched(cx);
    }

    fn start_probe(&mut self, cx: &mut Context<'_, Self>, is_catch_up: bool) {
        let Some(target) = self.next_target(cx) else {
            // Without peers no probe can succeed or fail, so let the local health recover.
            self.health.lower();
            self.probe.unanswered = 0;
            return;
        };
        let timeout = self.probe_timeout_for(target);
        // One probe of a slow member at a time waits beside the others. A slow site then neither
        // holds up the probes of near members, nor has its link filled with pings.
        let is_slow = timeout > self.probe_period();
        if is_slow && self.active.slow_probe.is_some() {
            return;
        }
        let seq = self.next_seq();
        let probe = Some(ActiveProbe {
            target,
            incarnation: self.members.get(target).expect("the target is a member").incarnation,
            seq,
            began: millis(cx.now),
            began_fraction: (cx.now.0 % 1000 / FRACTION_MICROS) as u8,
            is_catch_up,
            indirect: None,
        });
        self.probes += 1;
        self.send_ping(cx, target, seq);
        if is_slow {
            self.active.slow_probe = probe;
            return;
        }
        self.probe.current = probe;
        cx.set(Timer::Indirect, timeout);
        if timeout > self.probe_timeout() {
            cx.set(Timer::Probe, timeout + self.probe_period());
        }
    }

    fn take_overdue_slow_probe(&mut self, now: Time) -> Option<ActiveProbe> {
        let probe = self.active.slow_probe.as_ref()?;
        if now.since(probe.began(now)) < self.probe_timeout_for(probe.target) {
            return None;
        }
        self.active.slow_probe.take().filter(|probe| self.contains(probe.target))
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

    /// Selects the next probe target, round-robin in random order (SWIM section 4.3).
    ///
    /// With [`Order::Shared`], the target depends only on the period number, the node's position on
    /// the ring of ids and the size of its view. In period t every node probes the member
    /// `offset(t)` positions after itself. The offsets of one cycle are a keyed permutation of
    /// `0..n-1`, and each cycle has a new key.
    ///
    /// Every member is therefore probed once in every period, whereas independent orders miss a
    /// fraction e^-1 of them. A crashed member is first probed within one period, not after one
    /// period on average. Each node probes each member once per cycle, so with stable membership
    /// two probes of a member are at most 2N-1 periods apart.
    ///
    /// The period number comes from the wall clock. If clocks or views differ, the targets are
    /// effectively random.
    fn next_target(&mut self, cx: &mut Context<'_, Self>) -> Option<PeerId> {
        let others = u64::from(self.members.live_count());
        let slots = others - u64::from(others > 1 && mutant("probe order skips the last slot"));
        if slots == 0 {
            return None;
        }
        let shared = self.config.order == Order::Shared;
        let last = self.probe.period;
        let (period, order_key) =
            if shared { (self.period(cx.wall), 0) } else { (last + 1, self.id().0) };
        // Catch up on periods missed because poor health lengthened them; otherwise their targets
        // would wait a whole cycle. Also advance if the clock has stopped or was set back slightly,
        // so that the same member is not probed repeatedly.
        let tolerated = if period > last { (2 * slots).min(MAX_CATCH_UP) } else { 2 * slots };
        let period = if period.abs_diff(last) <= tolerated { last + 1 } else { period };
        self.probe.period = period;
        let cycle = Permutation::new(mix((period / slots) ^ order_key) ^ slots, slots as u32);
        Some(self.members.nth_after_me(cycle.get((period % slots) as u32)))
    }

    fn period(&self, wall: Wall) -> u64 {
        wall.0 / (self.config.probe_every.as_millis() as u64).max(1)
    }

    /// After a successful probe, sends one more in the same period if the node is behind the shared
    /// schedule.
    fn catch_up(&mut self, cx: &mut Context<'_, Self>) {
        let behind = self.config.order == Order::Shared && self.period(cx.wall) > self.probe.period;
        if behind && self.excess(self.config.probe_every).is_zero() && !self.is_leaving() {
            self.start_probe(cx, true);
        }
    }

    /// Handles the timeout of a direct ping: sends ping requests to k helpers and, in parallel, a
    /// ping over a stream. The latter is memberlist's fallback for hosts that lose only datagrams.
    pub(crate) fn ask_helpers(&mut self, cx: &mut Context<'_, Self>) {
        let Some(current) = &self.probe.current else { return };
        let target = current.target;
        let first_seq = current.seq;
        let began = current.began(cx.now);
        // Unlike in memberlist, the direct ping is repeated alongside the indirect ones. Packet
        // loss is the likeliest cause of a timeout, and a suspicion costs every node about as much
        // as a ping costs two.
        let repeats_ping = self.native();
        if let Some(seq) = current.indirect.as_ref().map(|indirect| indirect.seq) {
            self.send_ping(cx, target, seq);
            if let Some(current) = &mut self.probe.current {
                current.step(cx.now, ProbeAction::Ping);
            }
            return;
        }
        let seq = if repeats_ping { self.next_seq() } else { first_seq };
        self.expect_late_ack(target, first_seq, began);
        if repeats_ping {
            self.send_ping(cx, target, seq);
            cx.set(Timer::Indirect, self.probe_timeout_for(target) / 2);
        }
        let deadline = self.reserve_indirect_phase(cx, target).max(self.probe_timeout());
        let helpers = self.pick_helpers(cx.rng, target);
        let Some(current) = &mut self.probe.current else { return };
        self.active.counters.probes_indirect += 1;
        let indirect =
            current.indirect.insert(Box::new(Indirect { seq, helpers, ..Indirect::default() }));
        step(&mut indirect.steps, began, ProbeAction::Ping);
        if repeats_ping {
            step(&mut indirect.steps, cx.now, ProbeAction::Ping);
        }
        for helper in &indirect.helpers {
            cx.send(*helper, Message::PingReq { seq, target });
            step(&mut indirect.steps, cx.now, ProbeAction::Helper(*helper));
        }
        step(&mut indirect.steps, cx.now, ProbeAction::Stream);
        let stream = cx.open(target, Class::Ask, deadline);
        cx.label(stream, "probe over TCP");
        self.begin_tcp_probe(cx, stream, target);
        let digest = self.members.digest();
        let Some(indirect) =
            self.probe.current.as_mut().and_then(|current| current.indirect.as_mut())
        else {
            return;
        };
        match cx.write(stream, Message::Ping { seq, digest }) {
            Ok(()) => indirect.stream = Some(stream),
            Err(_) => {
                indirect.stream_failed = true;
                step(&mut indirect.steps, cx.now, ProbeAction::StreamFailed);
            }
        }
    }

    /// Handles an event on the stream of the fallback ping.
    pub(crate) fn probe_stream(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        event: StreamEvent,
    ) {
        let indirect = self.probe.current.as_mut().and_then(|c| c.indirect.as_mut());
        if let Some(indirect) = indirect.filter(|i| i.stream == Some(stream)) {
            indirect.host_responded |=
                matches!(event, StreamEvent::Opened | StreamEvent::Closed(CloseReason::Refused));
            if event == StreamEvent::Opened {
                return;
            }
            indirect.stream = None;
            indirect.stream_failed = true;
            step(&mut indirect.steps, cx.now, ProbeAction::StreamFailed);
            if let (Some(current), StreamEvent::Closed(CloseReason::Refused)) =
                (&self.probe.current, event)
            {
                self.on_port_closed(cx, current.target);
            }
            self.fail_early(cx);
        }
    }

    /// Fails the probe before its period ends if all helpers have nacked and the stream has failed.
    fn fail_early(&mut self, cx: &mut Context<'_, Self>) {
        let is_exhausted = |i: &Indirect| {
            i.stream_failed && !i.helpers.is_empty() && i.nacks.len() == i.helpers.len()
        };
        let indirect = self.probe.current.as_ref().and_then(|c| c.indirect.as_deref());
        if self.nacks_accuse() && indirect.is_some_and(is_exhausted) {
            self.probe_failed(cx);
        }
    }

    /// Handles a probe that got no ack: raises the local health score and suspects the target.
    fn probe_failed(&mut self, cx: &mut Context<'_, Self>) {
        let Some(current) = &mut self.probe.current else { return };
        let ActiveProbe { target, incarnation, .. } = *current;
        current.step(cx.now, ProbeAction::Silence);
        let got_response = current
            .indirect
            .as_ref()
            .is_some_and(|indirect| indirect.host_responded || !indirect.nacks.is_empty());
        let (helpers, nacks, steps) = current
            .indirect
            .take()
            .map_or((0, vec![], vec![]), |i| (i.helpers.len(), i.nacks, i.steps));
        let health = self.health.score();
        let missed = if helpers == 0 { 1 } else { helpers - nacks.len() };
        self.health.raise(missed as u8);
        self.active.counters.probes_failed += 1;
        self.active.reachability.got_response = got_response;
        self.probe.unanswered += 1;
        if self.detects_mass_failures() && helpers > 0 {
            if !nacks.is_empty() {
                self.end_isolation(cx);
            }
            if missed >= nacks.len() {
                self.start_survey(cx);
            }
        }
        self.unwatch(target);
        let reason = match (helpers, nacks.len()) {
            (0, _) => "no answer",
            (_, 0) => "no answer, and none from the helpers",
            _ => "no answer, and the helpers got none either",
        };
        cx.report(target, "probe", reason);
        let mut accusers = vec![self.id()];
        if self.nacks_accuse() {
            accusers.extend(nacks);
        }
        self.drop_probe(cx);
        if self.members.get(target).is_some_and(|m| m.is_live() && m.incarnation == incarnation) {
            self.accuse(cx, target, incarnation, &accusers, None);
            self.active.suspicions.log.probed(target, steps, health);
        }
    }

    pub(crate) fn on_ping(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        seq: u32,
        digest: u32,
    ) {
        cx.reply(from.path, Message::Ack { seq, digest: self.advertised_digest() });
        match from.path.stream() {
            Some(stream) => {
                if let Some(active) = self.active.get_mut() {
                    active.visit = Visit::Received;
                }
                self.ask_unknown_peer_over_tcp(cx, from);
                self.write_leave_update(cx, stream);
                cx.close(stream);
            }
            None => {
                self.check_address(cx, from);
                if let Some(peer) = from.peer {
                    self.note_ping_after_pause(cx.now, peer);
                    if self.is_input_stale(cx.now)
                        && !self.members.status(peer).is_some_and(|status| status.is_live())
                    {
                        // Only an ack ends the stale period, and all members that this node probes
                        // may have been replaced.
                        let seq = self.next_seq();
                        cx.reply(
                            from.path,
                            Message::Ping { seq, digest: self.advertised_digest() },
                        );
                    }
                }
                self.compare(cx, from, digest);
            }
        }
    }

    pub(crate) fn on_ack(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        seq: u32,
        digest: u32,
    ) {
        if from.path.stream().is_none() {
            self.observe(|evidence| evidence.on_datagram_ack(seq));
            self.note_ack_after_pause(cx.now, seq);
            if let Some(peer) = from.peer {
                self.unwatch(peer);
                self.detect_merge(peer, seq);
                if self.active.slow_probe.as_ref().is_some_and(|probe| probe.seq == seq)
                    && let Some(probe) = self.active.slow_probe.take()
                {
                    self.expect_late_ack(probe.target, seq, probe.began(cx.now));
                    self.health.lower();
                }
                self.on_late_ack(cx, peer, seq);
            }
            self.compare(cx, from, digest);
            if digest == self.advertised_digest() {
                self.on_digest_match(cx, seq);
            }
        }
        // The failed probes may all have gone to members that are in fact dead.
        if from.peer.is_some_and(|peer| self.contains(peer))
            && !mutant("outdated probes cut a joiner off")
        {
            self.end_isolation(cx);
        }
        self.on_confirmation_ack(seq);
        self.on_survey_ack(cx, from, seq);
        if from.peer.is_some_and(|peer| self.complete_user_ping(cx, peer, seq)) {
            return;
        }
        if self.relay_ack(cx, seq) {
            return;
        }
        if let Some(current) =
            self.probe.current.as_ref().filter(|current| current.is_answered_by(seq))
        {
            let target = current.target;
            let is_catch_up = current.is_catch_up;
            let began = current.began(cx.now);
            let is_prompt = current.indirect.is_none();
            if self.probe_timeout_for(target) > self.probe_timeout() {
                // The period was lengthened for this member.
                cx.set(Timer::Probe, self.probe_period());
            }
            if is_prompt {
                self.members.set_rtt(target, current.began_precisely(cx.now), cx.now);
            }
            self.drop_probe(cx);
            self.health.lower();
            if is_prompt {
                self.on_round_trip(cx, target, began);
            } else if let Some(stream) = from.path.stream() {
                self.active.reachability.on_tcp_ack(target);
                self.on_tcp_answer(cx, target, stream, digest);
                cx.report(
                    target,
                    "probe over UDP",
                    "no answer, although the peer answers over TCP",
                );
            }
            self.end_isolation(cx);
            if !is_catch_up {
                self.catch_up(cx);
            }
        } else if let Some(peer) = from.peer {
            self.on_leave_ack(cx, peer, seq);
        }
    }

    /// Clears the isolation state after a peer has responded to a ping, even if late.
    pub(crate) fn end_isolation(&mut self, cx: &mut Context<'_, Self>) {
        self.probe.unanswered = 0;
        if self.active.isolation.isolated {
            self.active.isolation.isolated = false;
            cx.notify(Event::Isolated(false));
        }
    }

    pub(crate) fn on_nack(&mut self, cx: &mut Context<'_, Self>, from: Origin, seq: u32) {
        let Some(helper) = from.peer else { return };
        self.on_confirmation_nack(cx, helper, seq);
        self.on_survey_nack(cx.now, helper, seq);
        let indirect = self.probe.current.as_mut().and_then(|current| current.indirect.as_mut());
        let Some(indirect) = indirect.filter(|indirect| indirect.seq == seq) else { return };
        if indirect.helpers.contains(&helper) && !indirect.nacks.contains(&helper) {
            indirect.nacks.push(helper);
            step(&mut indirect.steps, cx.now, ProbeAction::Nack(helper));
            self.fail_early(cx);
        }
    }
}
