//! Takes each probe through the steps of `probe.rs`, and passes its result to the other parts.
//!
//! | input | handler | step |
//! |---|---|---|
//! | `Timer::Probe`, through `swim/upkeep.rs` | `end_period`, then `begin_period` | 6, then 1 |
//! | an ack with `Purpose::Probe` | `on_probe_ack` | 2 or 5 |
//! | `Timer::Indirect` | `on_ping_timeout` | 3 |
//! | the last nack, or the failure of the ping over TCP | `fail_early_if_exhausted` | 6 |

use super::indirect::Indirect;
use super::{Ack, Detector};
use crate::pings::{Pings, Purpose};
use crate::probe::{Probe, Prober};
use crate::view::View;
use crate::view::suspect::Accusation;
use crate::{Cx, Status, Timer};
use bruit_proto::{Duration, PeerId, Time};
use std::cmp::Reverse;

impl Detector {
    /// Schedules the first probe at a random time in the first period, so that nodes started
    /// together do not probe in step.
    pub(crate) fn start(&self, cx: Cx, view: &View) {
        let wait = cx.rng.between(Duration::ZERO, view.config().probe_every);
        cx.set(Timer::Probe, wait);
    }

    /// Fails the probe if it has had no ack, and sets the timer for the next period. A slow target
    /// (`start_probe`, `Indirect::begin`) or network (`follow_timing`) can still move that.
    pub(crate) fn end_period(&mut self, cx: Cx, view: &mut View, pings: &mut Pings) {
        self.fail_probe(cx, view, pings);
        // Slow round trips lengthen the period, so the outdated ones are discarded first.
        if view.expire_round_trips(cx.now) {
            self.follow_timing(cx, view);
        }
        let period = view.timing().probe_period();
        cx.set(Timer::Probe, period);
        cx.set_tick(period);
    }

    /// Starts the probe of a new period, unless that of a slow member has to continue.
    pub(crate) fn begin_period(&mut self, cx: Cx, view: &mut View, pings: &mut Pings) {
        match self.active.get_mut().and_then(|active| active.slow.take_overdue(view, cx.now)) {
            Some(probe) => {
                pings.assign_to_probe(probe.seq);
                self.ask_helpers(cx, view, pings, probe);
            }
            None => self.start_probe(cx, view, pings, false),
        }
        let probed = self.target();
        if let Some(active) = self.active.get_mut() {
            active.paths.ping_watched(cx, view, pings, probed);
        }
    }

    fn start_probe(&mut self, cx: Cx, view: &mut View, pings: &mut Pings, is_catch_up: bool) {
        let Some(target) = self.prober.next_target(view, cx.wall) else {
            // Without peers no probe can fail, so the node recovers from those that have.
            view.health_mut().lower();
            if let Some(active) = self.active.get_mut() {
                active.isolation.forget_failures();
            }
            return;
        };
        let timing = view.timing();
        let timeout = timing.probe_timeout_for(target);
        let period = timing.probe_period();
        if timeout > period {
            return self.active.slow.start(cx, view, pings, target, is_catch_up);
        }
        if timeout > timing.probe_timeout() {
            // A member that needs a longer timeout also gets a longer period.
            cx.set(Timer::Probe, timeout + period);
        }
        let probe = Probe::new(view, target, pings.replace(Purpose::Probe), cx.now, is_catch_up);
        self.prober.start(cx, view, probe);
    }

    /// Ends the probe with success, which lowers the local health score (Lifeguard section IV-A).
    /// Returns its target if that has answered over TCP, where no digest has been compared yet.
    pub(crate) fn on_probe_ack(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        ack: Ack,
    ) -> Option<PeerId> {
        let probe = self.prober.end(cx)?;
        let target = probe.target;
        let timing = view.timing();
        if timing.probe_timeout_for(target) > timing.probe_timeout() {
            // The period was lengthened for this target.
            cx.set(Timer::Probe, timing.probe_period());
        }
        view.health_mut().lower();
        let mut needs_comparison = false;
        if let Some(indirect) = self.take_indirect() {
            indirect.close(cx);
            needs_comparison = self.active.paths.on_indirect_ack(cx, view, target, ack);
        } else {
            view.note_round_trip(target, probe.started.precise(cx.now), cx.now);
            self.on_round_trip(cx, view, pings, target, probe.started.coarse(cx.now));
        }
        if let Some(active) = self.active.get_mut() {
            active.isolation.end(cx);
        }
        if !probe.is_catch_up && self.may_catch_up(cx, view) {
            self.start_probe(cx, view, pings, true);
        }
        needs_comparison.then_some(target)
    }

    /// Returns whether to send a second probe in this period, to get back to the shared schedule.
    fn may_catch_up(&self, cx: Cx, view: &View) -> bool {
        self.prober.is_behind(view, cx.wall)
            && view.timing().excess(view.config().probe_every).is_zero()
            && !view.is_leaving()
    }

    /// Begins the indirect phase. During it, the same timer repeats the direct ping.
    pub(crate) fn on_ping_timeout(&mut self, cx: Cx, view: &mut View, pings: &mut Pings) {
        let Some(probe) = self.prober.current() else { return };
        match &mut self.active.indirect {
            None => self.ask_helpers(cx, view, pings, probe),
            Some(indirect) => indirect.repeat_ping(cx, view, probe.target),
        }
    }

    fn ask_helpers(&mut self, cx: Cx, view: &mut View, pings: &mut Pings, probe: Probe) {
        let target = probe.target;
        let survivors = self.active.survey.as_ref().and_then(|it| it.helpers(view, cx.rng, target));
        let helpers = survivors.unwrap_or_else(|| Prober::pick_helpers(cx, view, target));
        let mut indirect = Indirect::begin(cx, view, pings, probe, helpers);
        self.prober.ask_helpers(cx, probe, indirect.helpers(), indirect.seq());
        indirect.ping_over_tcp(cx, view, &self.active.paths, target);
        self.active.indirect = Some(Box::new(indirect));
        self.active.probes_indirect += 1;
    }

    /// Ends a probe that got no ack, and suspects the target (SWIM section 4.2).
    fn fail_probe(&mut self, cx: Cx, view: &mut View, pings: &mut Pings) {
        let Some(Probe { target, incarnation, .. }) = self.prober.end(cx) else { return };
        let indirect = self.take_indirect().map(|it| it.end(cx.now)).unwrap_or_default();
        // If the helpers are silent too, the fault may be local (Lifeguard section IV-A).
        let health_before = view.health();
        view.health_mut().raise(indirect.health_penalty());
        self.note_failure(cx, view, target, &indirect);
        if view.members().get(target).is_some_and(|m| m.is_live() && m.incarnation == incarnation) {
            let accusers = &indirect.accusers(view);
            let claim = Accusation { peer: target, incarnation, accusers, from: None };
            self.active.suspector.accuse(cx, view, pings, claim);
            view.log_mut().probed(target, indirect.into_steps(), health_before);
        }
    }

    /// Looks for signs of isolation, or of a mass failure, in a failed probe.
    fn note_failure(&mut self, cx: Cx, view: &View, target: PeerId, indirect: &Indirect) {
        self.active.probes_failed += 1;
        self.active.isolation.on_failed_probe(indirect.got_response());
        if view.config().detects_mass_failures() {
            if indirect.has_nacks() {
                self.active.isolation.end(cx);
            }
            if indirect.suggests_mass_failure() {
                self.start_survey(cx, view);
            }
        }
        self.active.paths.unwatch(target);
        cx.report(target, "probe", indirect.failure_reason());
    }

    pub(super) fn on_probe_nack(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        helper: PeerId,
        seq: u32,
    ) {
        if self.active.indirect.as_mut().is_some_and(|it| it.on_nack(cx.now, helper, seq)) {
            self.fail_early_if_exhausted(cx, view, pings);
        }
    }

    /// Fails the probe before its period ends if all helpers have nacked and the stream has failed.
    pub(super) fn fail_early_if_exhausted(&mut self, cx: Cx, view: &mut View, pings: &mut Pings) {
        let is_exhausted = self.active.indirect.as_deref().is_some_and(Indirect::is_exhausted);
        if is_exhausted && view.config().nacks_accuse() {
            self.fail_probe(cx, view, pings);
        }
    }

    fn take_indirect(&mut self) -> Option<Box<Indirect>> {
        self.active.get_mut()?.indirect.take()
    }

    /// Abandons the probe in flight, if there is one.
    pub(crate) fn drop_probe(&mut self, cx: Cx) {
        self.prober.end(cx);
        if let Some(indirect) = self.take_indirect() {
            indirect.close(cx);
        }
    }

    /// Abandons the probe of a member whose tombstone has been evicted.
    pub(super) fn drop_probe_if_forgotten(&mut self, cx: Cx, view: &View) {
        if self.target().is_some_and(|target| view.members().status(target).is_none()) {
            self.drop_probe(cx);
        }
    }
}

// Round trips, which lengthen the timeouts (`view/pacing.rs`).
impl Detector {
    /// Handles an ack in a datagram, which shows that the path works and may measure it.
    pub(crate) fn note_datagram_ack(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        ack: Ack,
    ) {
        if let Some(active) = self.active.get_mut() {
            active.paths.on_datagram_ack(ack.from.peer);
        }
        let Some(peer) = ack.from.peer else { return };
        if pings.purpose(ack.seq) == Some(Purpose::SlowProbe) {
            self.active.slow.on_ack(view, pings, cx.now);
        }
        let Some(sent) = pings.take_timed(peer, ack.seq) else { return };
        self.active.isolation.end(cx);
        // A ping that has waited for a paused process does not measure the network.
        if view.log().last_paused(peer, cx.now).is_none_or(|at| at < sent) {
            view.note_round_trip(peer, sent, cx.now);
            self.on_round_trip(cx, view, pings, peer, sent);
        }
    }

    /// Adapts the timeouts when `peer` acknowledges a direct ping that was sent at `sent`.
    pub(super) fn on_round_trip(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        peer: PeerId,
        sent: Time,
    ) {
        let pace = view.sample_round_trip(peer, sent, cx.now);
        if pace.has_changed {
            self.follow_timing(cx, view);
        }
        // The delay may concern only some members, or be over. The promptest one shows at once
        // whether it does.
        if pace.is_surprising && !view.is_leaving() {
            let promptest = promptest_member(view).unwrap_or(peer);
            let seq = pings.next();
            view.ping(cx, promptest, seq);
            pings.time(promptest, seq, cx.now);
        }
    }

    /// Sets the timers anew after the timeouts have changed.
    fn follow_timing(&mut self, cx: Cx, view: &View) {
        self.active.suspector.schedule(cx, view);
        let timing = view.timing();
        let awaited = self.target().map(|it| timing.probe_timeout_for(it) - timing.probe_timeout());
        cx.set(Timer::Probe, timing.probe_period() + awaited.unwrap_or_default());
    }
}

/// Returns the member that is most likely to answer promptly: the last that did, or else the least
/// slow. An old round trip may precede the queue, however short it was.
fn promptest_member(view: &View) -> Option<PeerId> {
    let alive = view.members().iter_overrides().filter(|member| member.status == Status::Alive);
    let ranks = alive.filter_map(|member| {
        let (round_trip, measured) = member.rtt()?;
        Some((view.timing().lateness(round_trip), Reverse(measured), member.id()))
    });
    ranks.min().map(|(.., peer)| peer)
}
