//! The indirect phase of a probe, which begins when the direct ping has timed out.
//!
//! SWIM only asks helpers. This implementation tries two more paths in parallel: it repeats the
//! direct ping, and it pings over TCP.

use super::paths::Paths;
use crate::pings::{Pings, Purpose};
use crate::probe::Probe;
use crate::view::View;
use crate::view::suspicion_log::{ProbeAction, ProbeStep, step};
use crate::{Cx, Timer};
use bruit_proto::{Class, CloseReason, Duration, PeerId, StreamEvent, StreamId, Time, mutant};

/// The paths on which a probe has tried to reach its target, and their results.
#[derive(Default)]
pub(super) struct Indirect {
    /// The sequence number of this phase's pings.
    seq: u32,
    helpers: Vec<PeerId>,
    /// The helpers that have sent a nack.
    nacks: Vec<PeerId>,
    /// The stream of the ping over TCP, until it fails.
    stream: Option<StreamId>,
    stream_failed: bool,
    /// Whether the target's host refused the connection. That it was accepted proves nothing,
    /// because a proxy on this host may accept every connection.
    was_refused: bool,
    /// The steps taken, for the suspicion log.
    steps: Vec<ProbeStep>,
}

impl Indirect {
    /// Begins the indirect phase of `probe`, in which `helpers` are asked.
    ///
    /// Unlike memberlist, it repeats the direct ping. Packet loss is the likeliest cause of a
    /// timeout, and a suspicion costs every node about as much as a ping costs two.
    pub(super) fn begin(
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        probe: Probe,
        helpers: Vec<PeerId>,
    ) -> Indirect {
        let sent = probe.started.coarse(cx.now);
        // A late ack to the first ping still measures a round trip.
        pings.time(probe.target, probe.seq, sent);
        let mut indirect = Indirect { seq: probe.seq, ..Indirect::default() };
        indirect.log(sent, ProbeAction::Ping);
        if view.config().is_native() {
            // A new sequence number distinguishes this phase's acks from that late ack.
            indirect.seq = pings.open(Purpose::Probe);
            indirect.repeat_ping(cx, view, probe.target);
            cx.set(Timer::Indirect, view.timing().probe_timeout_for(probe.target) / 2);
        }
        let (time_left, is_extended) = time_left(view, probe.target);
        if is_extended {
            cx.set(Timer::Probe, time_left);
        }
        indirect.set_helpers(cx.now, helpers);
        indirect
    }

    pub(super) fn repeat_ping(&mut self, cx: Cx, view: &mut View, target: PeerId) {
        view.ping(cx, target, self.seq);
        self.log(cx.now, ProbeAction::Ping);
    }

    /// Pings the target on a new stream, for hosts that lose only datagrams. It stays open for the
    /// rest of the period, and at least for a probe timeout.
    pub(super) fn ping_over_tcp(&mut self, cx: Cx, view: &View, paths: &Paths, target: PeerId) {
        let timeout = time_left(view, target).0.max(view.timing().probe_timeout());
        self.log(cx.now, ProbeAction::Stream);
        let stream = cx.open(target, Class::Ask, timeout);
        cx.label(stream, "probe over TCP");
        paths.begin_tcp_probe(cx, view, stream, target);
        match cx.write(stream, view.members().ping_message(self.seq)) {
            Ok(()) => self.stream = Some(stream),
            Err(_) => self.fail_stream(cx.now),
        }
    }

    pub(super) fn seq(&self) -> u32 {
        self.seq
    }

    pub(super) fn helpers(&self) -> &[PeerId] {
        &self.helpers
    }

    /// Records the helpers that have been sent a ping request.
    fn set_helpers(&mut self, now: Time, helpers: Vec<PeerId>) {
        for helper in &helpers {
            self.log(now, ProbeAction::Helper(*helper));
        }
        self.helpers = helpers;
    }

    /// Counts a nack if `helper` got the ping request `seq`, and has not sent one yet. Returns
    /// whether it did.
    pub(super) fn on_nack(&mut self, now: Time, helper: PeerId, seq: u32) -> bool {
        let is_awaited =
            seq == self.seq && self.helpers.contains(&helper) && !self.nacks.contains(&helper);
        if is_awaited {
            self.nacks.push(helper);
            self.log(now, ProbeAction::Nack(helper));
        }
        is_awaited
    }

    /// Handles an event on any stream. Returns whether the ping over TCP has failed with it.
    pub(super) fn on_stream(&mut self, now: Time, stream: StreamId, event: StreamEvent) -> bool {
        if self.stream != Some(stream) {
            return false;
        }
        self.was_refused |= event == StreamEvent::Closed(CloseReason::Refused)
            || (event == StreamEvent::Opened && mutant("accepted connection proves the network"));
        if event != StreamEvent::Opened {
            self.fail_stream(now);
        }
        self.stream_failed
    }

    /// Ends the ping over TCP, if it is still running.
    pub(super) fn close(&self, cx: Cx) {
        if let Some(stream) = self.stream {
            cx.close(stream);
        }
    }

    /// Returns the members that accuse the target if the probe fails: the local node, and each
    /// helper whose nack confirms that.
    pub(super) fn accusers(&self, view: &View) -> Vec<PeerId> {
        let confirming = if view.config().nacks_accuse() { &self.nacks[..] } else { &[] };
        [&[view.id()], confirming].concat()
    }

    pub(super) fn has_nacks(&self) -> bool {
        !self.nacks.is_empty()
    }

    pub(super) fn into_steps(self) -> Vec<ProbeStep> {
        self.steps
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
    pub(super) fn is_exhausted(&self) -> bool {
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

/// Returns the length of the phase, and whether it extends the period. It does if far peers have
/// raised the probe timeout: an indirect ping takes two round trips, so it gets the increase twice.
fn time_left(view: &View, target: PeerId) -> (Duration, bool) {
    let timing = view.timing();
    let usual = timing.paced(view.config().probe_timeout);
    let increase = timing.probe_timeout_for(target) - usual;
    (timing.probe_period().saturating_sub(usual) + increase * 2, !increase.is_zero())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns a phase in which the first `nacks` of its helpers have sent a nack.
    fn phase(helpers: u64, nacks: u64) -> Indirect {
        let mut indirect = Indirect { seq: 7, stream: Some(StreamId(1)), ..Indirect::default() };
        indirect.set_helpers(Time::ZERO, (1..=helpers).map(PeerId).collect());
        for helper in 1..=nacks {
            indirect.on_nack(Time::ZERO, PeerId(helper), 7);
        }
        indirect
    }

    #[test]
    fn only_the_first_nack_of_a_helper_counts() {
        let counts = |helper, seq| phase(2, 1).on_nack(Time::ZERO, PeerId(helper), seq);
        assert_eq!([1, 2, 3].map(|i| counts(i, 7)), [false, true, false]);
        assert!(!counts(2, 6), "a nack for an earlier probe");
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
            indirect.on_stream(Time::ZERO, StreamId(1), event);
            assert_eq!(indirect.is_exhausted(), is_exhausted, "{name}");
            assert_eq!(indirect.got_response(), got_response, "{name}");
        }
    }
}
