//! The indirect phase of a probe, which begins when the direct ping has timed out.
//!
//! SWIM only asks helpers. This implementation tries two more paths in parallel: it repeats the
//! direct ping, and it pings over TCP.

use super::{ActiveProbe, Probe};
use crate::suspicion_log::{ProbeAction, ProbeStep, step};
use crate::{Message, Swim, Timer};
use bruit_proto::{
    Class, CloseReason, Context, Duration, Origin, PeerId, StreamEvent, StreamId, Time, mutant,
};

/// The paths on which a probe has tried to reach its target, and their results.
#[derive(Default)]
pub(super) struct Indirect {
    /// The sequence number of this phase's pings.
    pub(super) seq: u32,
    helpers: Vec<PeerId>,
    /// The helpers that have sent a nack.
    pub(super) nacks: Vec<PeerId>,
    /// The stream of the ping over TCP, until it fails.
    pub(super) stream: Option<StreamId>,
    stream_failed: bool,
    /// Whether the target's host refused the connection. That it was accepted proves nothing,
    /// because a proxy on this host may accept every connection.
    was_refused: bool,
    /// The steps taken, for the suspicion log.
    pub(super) steps: Vec<ProbeStep>,
}

impl Indirect {
    /// Records the helpers that have been sent a ping request.
    pub(super) fn set_helpers(&mut self, now: Time, helpers: Vec<PeerId>) {
        for helper in &helpers {
            self.log(now, ProbeAction::Helper(*helper));
        }
        self.helpers = helpers;
    }

    /// Returns whether `helper` got the ping request `seq`, and has not sent a nack yet.
    pub(super) fn awaits_nack(&self, helper: PeerId, seq: u32) -> bool {
        seq == self.seq && self.helpers.contains(&helper) && !self.nacks.contains(&helper)
    }

    pub(super) fn add_nack(&mut self, now: Time, helper: PeerId) {
        self.nacks.push(helper);
        self.log(now, ProbeAction::Nack(helper));
    }

    fn on_stream(&mut self, now: Time, event: StreamEvent) {
        self.was_refused |= event == StreamEvent::Closed(CloseReason::Refused)
            || (event == StreamEvent::Opened && mutant("accepted connection proves the network"));
        if event != StreamEvent::Opened {
            self.fail_stream(now);
        }
    }

    fn fail_stream(&mut self, now: Time) {
        self.stream = None;
        self.stream_failed = true;
        self.log(now, ProbeAction::StreamFailed);
    }

    /// Ends the phase without an ack.
    pub(super) fn end(mut self, now: Time) -> Indirect {
        self.log(now, ProbeAction::Silence);
        self
    }

    /// Returns whether all helpers have sent a nack and the stream has failed.
    fn is_exhausted(&self) -> bool {
        self.stream_failed && !self.helpers.is_empty() && self.silent_helpers() == 0
    }

    /// Returns whether a helper or the target's host responded, so that the local network works.
    pub(super) fn got_response(&self) -> bool {
        self.was_refused || !self.nacks.is_empty()
    }

    /// Returns whether helpers were asked, and at least half of them have sent no nack.
    pub(super) fn suggests_mass_failure(&self) -> bool {
        !self.helpers.is_empty() && self.silent_helpers() >= self.nacks.len()
    }

    /// Returns what a failure adds to the local health score: one for each missing nack, or one if
    /// there were no helpers.
    pub(super) fn health_penalty(&self) -> u8 {
        if self.helpers.is_empty() { 1 } else { self.silent_helpers() as u8 }
    }

    pub(super) fn failure_reason(&self) -> &'static str {
        match (self.helpers.len(), self.nacks.len()) {
            (0, _) => "no answer",
            (_, 0) => "no answer, and no response from the members asked to probe indirectly",
            _ => "no answer to the direct or the indirect probes",
        }
    }

    fn silent_helpers(&self) -> usize {
        self.helpers.len() - self.nacks.len()
    }

    fn log(&mut self, at: Time, action: ProbeAction) {
        step(&mut self.steps, at, action);
    }
}

impl Probe {
    pub(super) fn indirect_mut(&mut self) -> Option<&mut Indirect> {
        self.current.as_mut()?.indirect.as_deref_mut()
    }
}

impl ActiveProbe {
    pub(super) fn close_stream(&self, cx: &mut Context<'_, Swim>) {
        if let Some(stream) = self.indirect.as_ref().and_then(|indirect| indirect.stream) {
            cx.close(stream);
        }
    }
}

impl Swim {
    /// Creates the indirect phase of `probe`. A late ack to its direct ping still measures a round
    /// trip.
    pub(super) fn begin_indirect_phase(&mut self, now: Time, probe: &ActiveProbe) -> Box<Indirect> {
        let sent = probe.started.coarse(now);
        self.expect_late_ack(probe.target, probe.seq, sent);
        self.active.counters.probes_indirect += 1;
        let mut indirect = Box::new(Indirect { seq: probe.seq, ..Indirect::default() });
        indirect.log(sent, ProbeAction::Ping);
        indirect
    }

    /// Repeats the direct ping alongside the indirect ones, unlike memberlist. Packet loss is the
    /// likeliest cause of a timeout, and a suspicion costs every node about as much as a ping costs
    /// two.
    pub(super) fn begin_ping_retries(
        &mut self,
        cx: &mut Context<'_, Self>,
        target: PeerId,
        indirect: &mut Indirect,
    ) {
        if !self.native() {
            return;
        }
        // A new sequence number distinguishes this phase's acks from a late ack to the first ping.
        indirect.seq = self.next_seq();
        self.send_ping(cx, target, indirect.seq);
        indirect.log(cx.now, ProbeAction::Ping);
        cx.set(Timer::Indirect, self.probe_timeout_for(target) / 2);
    }

    /// Repeats the direct ping for the last time.
    pub(super) fn retry_ping(&mut self, cx: &mut Context<'_, Self>) {
        let Some(target) = self.probe.target() else { return };
        let Some(indirect) = self.probe.indirect_mut() else { return };
        indirect.log(cx.now, ProbeAction::Ping);
        let seq = indirect.seq;
        self.send_ping(cx, target, seq);
    }

    /// Pings the target on a new stream, which stays open for `time_left`, and at least for a probe
    /// timeout.
    pub(super) fn ping_over_tcp(
        &self,
        cx: &mut Context<'_, Self>,
        target: PeerId,
        indirect: &mut Indirect,
        time_left: Duration,
    ) {
        indirect.log(cx.now, ProbeAction::Stream);
        let stream = cx.open(target, Class::Ask, time_left.max(self.probe_timeout()));
        cx.label(stream, "probe over TCP");
        self.begin_tcp_probe(cx, stream, target);
        match cx.write(stream, Message::Ping { seq: indirect.seq, digest: self.members.digest() }) {
            Ok(()) => indirect.stream = Some(stream),
            Err(_) => indirect.fail_stream(cx.now),
        }
    }

    /// Handles an event on the stream of the ping over TCP.
    pub(crate) fn probe_stream(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        event: StreamEvent,
    ) {
        let indirect = self.probe.indirect_mut();
        let Some(indirect) = indirect.filter(|it| it.stream == Some(stream)) else { return };
        indirect.on_stream(cx.now, event);
        let StreamEvent::Closed(reason) = event else { return };
        if reason == CloseReason::Refused
            && let Some(target) = self.probe.target()
        {
            self.on_port_closed(cx, target);
        }
        self.fail_early_if_exhausted(cx);
    }

    /// Fails the probe before its period ends if all helpers have nacked and the stream has failed.
    pub(super) fn fail_early_if_exhausted(&mut self, cx: &mut Context<'_, Self>) {
        let is_exhausted =
            |probe: &mut ActiveProbe| probe.indirect.as_deref().is_some_and(Indirect::is_exhausted);
        if self.nacks_accuse()
            && let Some(probe) = self.probe.current.take_if(is_exhausted)
        {
            self.probe_failed(cx, probe);
        }
    }

    /// Handles a helper's report that the target did not answer it either (Lifeguard section IV-A).
    pub(crate) fn on_nack(&mut self, cx: &mut Context<'_, Self>, from: Origin, seq: u32) {
        let Some(helper) = from.peer else { return };
        // Other mechanisms ask helpers too.
        self.note_nack(cx, helper, seq);
        if let Some(indirect) = self.probe.indirect_mut()
            && indirect.awaits_nack(helper, seq)
        {
            indirect.add_nack(cx.now, helper);
            // Once every path has failed, do not wait for the end of the period.
            self.fail_early_if_exhausted(cx);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a phase in which the first `nacks` of its helpers have sent a nack.
    fn phase(helpers: u64, nacks: u64) -> Indirect {
        let mut indirect = Indirect { seq: 7, ..Indirect::default() };
        indirect.set_helpers(Time::ZERO, (1..=helpers).map(PeerId).collect());
        for helper in 1..=nacks {
            indirect.add_nack(Time::ZERO, PeerId(helper));
        }
        indirect
    }

    #[test]
    fn only_the_first_nack_of_a_helper_counts() {
        let indirect = phase(2, 1);
        assert_eq!([1, 2, 3].map(|i| indirect.awaits_nack(PeerId(i), 7)), [false, true, false]);
        assert!(!indirect.awaits_nack(PeerId(2), 6), "a nack for an earlier probe");
    }

    /// Lifeguard section IV-A: each missing nack raises the local health score.
    #[test]
    fn silent_helpers_shift_the_blame_from_the_target() {
        let table = [
            ("no helpers", phase(0, 0), 1, false),
            ("all silent", phase(3, 0), 3, true),
            ("half silent", phase(2, 1), 1, true),
            ("one silent", phase(3, 2), 1, false),
            ("none silent", phase(3, 3), 0, false),
        ];
        for (name, indirect, penalty, is_mass_failure) in table {
            assert_eq!(indirect.health_penalty(), penalty, "{name}");
            assert_eq!(indirect.suggests_mass_failure(), is_mass_failure, "{name}");
        }
    }

    #[test]
    fn phase_is_exhausted_once_every_path_has_failed() {
        let refused = StreamEvent::Closed(CloseReason::Refused);
        let late = StreamEvent::Closed(CloseReason::Late);
        let table = [
            ("all failed", phase(3, 3), late, true, true),
            ("stream open", phase(3, 3), StreamEvent::Opened, false, true),
            ("stream accepted only", phase(3, 0), StreamEvent::Opened, false, false),
            ("nack missing", phase(3, 2), late, false, true),
            ("no helpers, refused", phase(0, 0), refused, false, true),
            ("silence", phase(3, 0), late, false, false),
        ];
        for (name, mut indirect, event, is_exhausted, got_response) in table {
            indirect.on_stream(Time::ZERO, event);
            assert_eq!(indirect.is_exhausted(), is_exhausted, "{name}");
            assert_eq!(indirect.got_response(), got_response, "{name}");
        }
    }
}
