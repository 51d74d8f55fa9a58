//! Passes the events of a probe on to the extensions that use them, each of which has its own
//! module.

use super::{ActiveProbe, Indirect};
use crate::suspicion_log::ProbeStep;
use crate::{Message, Swim, Timer};
use bruit_proto::{Context, Origin, PeerId, Peers, mutant};

impl Swim {
    /// Sets the timer for the next period. Slow round trips lengthen a period, so the outdated ones
    /// are discarded first.
    pub(super) fn schedule_next_period(&mut self, cx: &mut Context<'_, Self>) {
        self.expire_round_trips(cx);
        cx.set(Timer::Probe, self.probe_period());
    }

    /// Runs the work that is due at the start of a period. Returns whether a slow member's probe
    /// has timed out, and continues in place of a new probe.
    pub(super) fn run_periodic_work(&mut self, cx: &mut Context<'_, Self>) -> bool {
        self.maintain(cx);
        self.await_visit();
        let Some(probe) = self.take_overdue_slow_probe(cx.now) else { return false };
        self.ask_helpers(cx, probe);
        true
    }

    /// Handles a ping after its ack has been sent.
    pub(super) fn note_ping(&mut self, cx: &mut Context<'_, Self>, from: Origin, digest: u32) {
        if let Some(stream) = from.path.stream() {
            self.note_visit();
            self.ask_unknown_peer_over_tcp(cx, from);
            self.write_leave_update(cx, stream);
            cx.close(stream);
        } else {
            self.check_address(cx, from);
            if let Some(peer) = from.peer {
                self.note_ping_after_pause(cx.now, peer);
                self.ping_back_after_pause(cx, peer, from.path);
            }
            self.compare(cx, from, digest);
        }
    }

    /// Handles any ack, whichever ping it answers.
    pub(super) fn note_ack(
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
                self.on_slow_probe_ack(cx.now, seq);
                self.on_late_ack(cx, peer, seq);
            }
            self.compare(cx, from, digest);
            if digest == self.advertised_digest() {
                self.on_digest_match(cx, seq);
            }
        }
        // An ack from any live member shows that this node is not isolated. The probes that failed
        // may all have gone to members that are in fact dead.
        if from.peer.is_some_and(|peer| self.contains(peer))
            && !mutant("outdated probes cut a joiner off")
        {
            self.end_isolation(cx);
        }
        self.on_confirmation_ack(seq);
        self.on_survey_ack(cx, from, seq);
    }

    /// Handles any nack, whichever ping request it answers.
    pub(super) fn note_nack(&mut self, cx: &mut Context<'_, Self>, helper: PeerId, seq: u32) {
        self.on_confirmation_nack(cx, helper, seq);
        self.on_survey_nack(cx.now, helper, seq);
    }

    /// Handles a probe that an ack from `from` has ended.
    pub(super) fn note_success(
        &mut self,
        cx: &mut Context<'_, Self>,
        probe: &ActiveProbe,
        from: Origin,
        digest: u32,
    ) {
        let target = probe.target;
        if probe.indirect.is_none() {
            self.members.set_rtt(target, probe.started.precise(cx.now), cx.now);
            self.on_round_trip(cx, target, probe.started.coarse(cx.now));
        } else if let Some(stream) = from.path.stream() {
            self.active.reachability.on_tcp_ack(target);
            self.on_tcp_answer(cx, target, stream, digest);
            cx.report(target, "probe over UDP", "no answer, although the peer answers over TCP");
        } else if from.peer != Some(target) {
            self.on_relayed_answer(target);
        }
        self.end_isolation(cx);
        if !probe.is_catch_up {
            self.catch_up(cx);
        }
    }

    /// Handles a failed probe of `target`, before the target is suspected.
    pub(super) fn note_failure(
        &mut self,
        cx: &mut Context<'_, Self>,
        target: PeerId,
        indirect: &Indirect,
    ) {
        self.active.counters.probes_failed += 1;
        self.active.reachability.got_response = indirect.got_response();
        self.probe.unanswered += 1;
        if self.detects_mass_failures() {
            if !indirect.nacks.is_empty() {
                self.end_isolation(cx);
            }
            if indirect.suggests_mass_failure() {
                self.start_survey(cx);
            }
        }
        self.unwatch(target);
    }

    /// Records the steps of a failed probe in the suspicion log.
    pub(super) fn log_failed_probe(&mut self, target: PeerId, steps: Vec<ProbeStep>, health: u8) {
        self.active.suspicions.log.probed(target, steps, health);
    }

    /// Adds the suspicion to a ping if its target is a suspect, so that the suspect can refute it
    /// at once (Lifeguard section IV-C, the buddy system).
    pub(super) fn tell_suspect(&mut self, cx: &mut Context<'_, Self>, target: PeerId) {
        if self.config.buddy
            && let Some(accusation) = self.active.suspicions.as_update(target)
        {
            cx.send(target, Message::Update(accusation));
            self.active.suspicions.note_ping(target, cx.now);
        }
    }
}
