//! Failure detection: decides which members to suspect, and when to declare them dead.
//!
//! [`Detector`] passes timers, acks and results between these parts, and reports to the [`View`].
//!
//! | part | decides |
//! |---|---|
//! | [`Prober`], [`Helper`] | whom to ping, directly or for another member (SWIM section 3.1) |
//! | [`Suspector`] | when a suspect is dead (section 4.2) |
//! | [`Indirect`] | which other paths a late probe tries, and what their answers show |
//! | [`SlowProbe`] | how long to wait for a member that is slower than a period |
//! | [`Survey`] | how to check all members after a mass failure |
//! | [`Isolation`] | whether the local node is cut off |
//! | [`Paths`] | whether datagrams fail where TCP works |

mod indirect;
mod isolation;
mod limits;
pub(crate) mod paths;
pub(crate) mod pause_check;
mod port_watch;
mod probing;
pub(crate) mod reachability;
mod slow;
mod survey;
mod suspector;

use crate::pings::{Pings, Purpose};
use crate::probe::{Helper, PingReq, Prober};
use crate::view::View;
use crate::view::suspect::Accusation;
use crate::{Counters, Cx, Timer, earlier};
use bruit_data_structures::Lazy;
use bruit_proto::{CloseReason, Duration, Origin, PeerId, StreamEvent, StreamId, mutant};
use indirect::Indirect;
use isolation::Isolation;
use paths::Paths;
use slow::SlowProbe;
use survey::{Answer, Batch, Survey};
pub(crate) use suspector::Death;
use suspector::Suspector;

/// An ack, whichever ping it answers.
#[derive(Clone, Copy)]
pub(crate) struct Ack {
    pub(crate) from: Origin,
    pub(crate) seq: u32,
    /// A hash of the sender's live members.
    pub(crate) digest: u32,
}

/// The failure detector of one node.
#[derive(Default)]
pub(crate) struct Detector {
    prober: Prober,
    active: Lazy<Active>,
}

/// What an idle node of a large simulation, which has a shared view, does not allocate.
struct Active {
    /// The indirect phase of the probe in flight, once its direct ping has timed out.
    indirect: Option<Box<Indirect>>,
    slow: SlowProbe,
    helper: Helper,
    suspector: Suspector,
    survey: Option<Box<Survey>>,
    isolation: Isolation,
    paths: Paths,
    probes_indirect: u64,
    probes_failed: u64,
}

bruit_data_structures::idle!(Active {
    indirect: None,
    slow: SlowProbe::NONE,
    helper: Helper::FRESH,
    suspector: Suspector::FRESH,
    survey: None,
    isolation: Isolation::FRESH,
    paths: Paths::FRESH,
    probes_indirect: 0,
    probes_failed: 0,
});

// Messages, timers and streams. `probing.rs` has those of the node's own probes.
impl Detector {
    /// Acts as a helper. A node that `is_new` cannot speak for a target that it does not know.
    pub(crate) fn on_ping_req(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        request: PingReq,
        is_new: bool,
    ) {
        // A prober that was away may list members that left before this node joined, or whose
        // tombstones have expired. Without nacks it would take their silence for its own fault.
        let is_known = view.members().status(request.target).is_some();
        let may_help = is_known || (view.config().is_native() && !is_new);
        if may_help && self.active.helper.on_ping_req(cx, view, pings, request) {
            self.schedule_relay_timer(cx);
        }
    }

    pub(crate) fn on_relay_ack(&mut self, cx: Cx, view: &View, pings: &mut Pings, seq: u32) {
        self.active.helper.on_ack(cx, view, pings, seq);
    }

    /// Handles the timer that the survey and the helper share.
    pub(crate) fn on_relay_timer(&mut self, cx: Cx, view: &mut View, pings: &mut Pings) {
        self.advance_survey(cx, view, pings);
        self.active.helper.expire(cx, pings);
        self.schedule_relay_timer(cx);
    }

    fn schedule_relay_timer(&self, cx: Cx) {
        let survey = self.active.survey.as_ref().and_then(|survey| survey.deadline());
        match earlier(survey, self.active.helper.deadline()) {
            Some(at) => cx.set(Timer::Relay, at.since(cx.now)),
            None => cx.cancel(Timer::Relay),
        }
    }

    /// Notes a datagram of any kind.
    pub(crate) fn note_datagram(&mut self, cx: Cx, view: &View, from: Option<PeerId>) {
        let Some(active) = self.active.get_mut() else { return };
        active.paths.reachability_mut().on_datagram();
        if let Some((survey, peer)) = active.survey.as_mut().zip(from)
            && survey.note_survivor(view, peer, cx.now)
        {
            self.schedule_relay_timer(cx);
        }
    }

    /// Handles a ping after its ack has been sent.
    pub(crate) fn note_ping(&mut self, cx: Cx, view: &mut View, pings: &mut Pings, from: Origin) {
        if let Some(stream) = from.path.stream() {
            if !view.members().has_base() {
                self.active.suspector.port_watch_mut().note_visit();
            }
            return paths::finish_tcp_ping(cx, view, from, stream);
        }
        if let Some(active) = self.active.get_mut() {
            active.paths.reachability_mut().check_address(cx, view.id(), pings, from);
        }
        if from.peer.is_some_and(|peer| view.note_ping(peer, cx.now)) {
            cx.reply(from.path, view.ping_message(pings.next()));
        }
    }

    /// Notes an ack, whatever its purpose.
    pub(crate) fn note_ack(&mut self, cx: Cx, view: &View, ack: Ack) {
        let Some((active, peer)) = self.active.get_mut().zip(ack.from.peer) else { return };
        // An ack from any live member shows that this node is not isolated. The probes that failed
        // may all have gone to members that are in fact dead.
        if view.members().is_live_peer(peer) && !mutant("outdated probes cut a joiner off") {
            active.isolation.end(cx);
        }
        if let Some(survey) = &active.survey {
            survey.remind_suspect(cx, view, peer, ack.seq);
        }
    }

    /// Handles a helper's report that the target did not answer it either (Lifeguard section IV-A).
    pub(crate) fn on_nack(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        helper: PeerId,
        seq: u32,
    ) {
        let Some(active) = self.active.get_mut() else { return };
        match (pings.purpose(seq), &mut active.survey) {
            (Some(Purpose::Probe), _) => self.on_probe_nack(cx, view, pings, helper, seq),
            (Some(Purpose::Survey), Some(survey)) => survey.on_nack(cx.now, helper, seq),
            (Some(Purpose::Confirmation), _) => active.suspector.on_nack(cx, view, helper),
            _ => {}
        }
    }

    /// Cancels the confirmation of a closed port, because the suspect has answered.
    pub(crate) fn on_confirmation_ack(&mut self) {
        self.active.suspector.port_watch_mut().cancel_confirmation();
    }

    pub(crate) fn on_stream(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        stream: StreamId,
        event: StreamEvent,
    ) {
        let Some(active) = self.active.get_mut() else { return };
        if active.indirect.as_mut().is_some_and(|it| it.on_stream(cx.now, stream, event)) {
            if event == StreamEvent::Closed(CloseReason::Refused)
                && let Some(probe) = self.prober.current()
            {
                active.suspector.on_port_closed(cx, view, probe.target);
            }
            return self.fail_early_if_exhausted(cx, view, pings);
        }
        if let Some(survey) = &mut active.survey {
            survey.on_stream(cx.now, stream, event);
        }
        active.suspector.on_stream(cx, view, pings, stream, event);
    }

    /// Handles a local pause, after which missing acks are no evidence of failure.
    pub(crate) fn on_pause(&mut self, cx: Cx, view: &View, pings: &mut Pings) {
        self.active.suspector.port_watch_mut().cancel_confirmation();
        self.active.suspector.schedule(cx, view);
        pings.forget_times();
        self.restart(cx, view, pings);
        if view.staleness().is_stale(cx.now)
            && view.config().detects_mass_failures()
            && !mutant("long pause starts no survey")
        {
            self.start_survey(cx, view);
        }
    }

    /// Abandons the probes, the survey and the relayed pings in flight.
    pub(crate) fn restart(&mut self, cx: Cx, view: &View, pings: &mut Pings) {
        self.drop_probe(cx);
        self.cancel_survey(cx, pings);
        self.active.slow.clear();
        self.active.helper.abandon(pings);
        cx.cancel(Timer::Relay);
        cx.set(Timer::Probe, view.config().probe_every);
    }
}

// Suspicions.
impl Detector {
    /// Handles the claim of other members that they cannot reach a member.
    pub(crate) fn on_suspect(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        from: Origin,
        claim: Accusation<'_>,
    ) {
        self.active.suspector.on_suspect(cx, view, pings, from, claim);
    }

    /// Handles the claim that a member is dead.
    pub(crate) fn on_dead(&mut self, cx: Cx, view: &mut View, pings: &mut Pings, death: Death) {
        let Active { suspector, paths, .. } = &mut *self.active;
        suspector.on_dead(cx, view, pings, paths, death);
        self.drop_probe_if_forgotten(cx, view);
    }

    pub(crate) fn on_suspicion_timer(&mut self, cx: Cx, view: &mut View, pings: &mut Pings) {
        let Active { suspector, paths, .. } = &mut *self.active;
        suspector.on_timer(cx, view, pings, paths);
        self.drop_probe_if_forgotten(cx, view);
    }

    /// Follows the view after it has ended a suspicion, or has marked a member as left.
    pub(crate) fn on_suspicion_ended(&mut self, cx: Cx, view: &View) {
        self.active.suspector.schedule(cx, view);
        self.drop_probe_if_forgotten(cx, view);
    }

    /// Verifies that the successor on the ring of ids accepts connections, if that is due.
    pub(crate) fn verify_port(&mut self, cx: Cx, view: &View, pings: &mut Pings) {
        // A shared base is for simulations in which idle nodes must not allocate.
        if !view.members().has_base() {
            self.active.suspector.port_watch_mut().verify(cx, view, pings);
        }
    }

    /// Counts a period in which the predecessor should have verified the local port.
    pub(crate) fn await_port_check(&mut self, view: &View) {
        if !view.members().has_base() {
            self.active.suspector.port_watch_mut().await_visit(view);
        }
    }

    pub(crate) fn set_pause_tolerance(&mut self, tolerance: Duration) {
        self.active.suspector.set_pause_tolerance(tolerance);
    }
}

// The survey.
impl Detector {
    /// Starts a survey, or continues the current one.
    fn start_survey(&mut self, cx: Cx, view: &View) {
        match &mut self.active.survey {
            Some(survey) if survey.has_work() => survey.on_failed_probe(cx.now),
            slot => *slot = Some(Box::new(Survey::new(view, cx.now, cx.rng))),
        }
        self.schedule_relay_timer(cx);
    }

    fn cancel_survey(&mut self, cx: Cx, pings: &mut Pings) {
        if let Some(mut survey) = self.active.survey.take() {
            survey.cancel_checks(cx);
            pings.close_all(Purpose::Survey);
        }
    }

    /// Takes the next step of the survey, if it is due.
    fn advance_survey(&mut self, cx: Cx, view: &mut View, pings: &mut Pings) {
        if view.is_leaving() || view.is_partial() || view.timing().is_congested(cx.now) {
            return self.cancel_survey(cx, pings);
        }
        let Some(mut survey) = self.active.survey.take_if(|it| it.is_due(cx.now)) else { return };
        let suspector = &mut self.active.suspector;
        let batch = survey.end_step(cx, view, |cx, view, silent| {
            suspector.on_silent_member(cx, view, pings, silent)
        });
        if batch == Batch::FirstConfirmed {
            // Undo the slowdown that dead helpers have caused, and abandon the probe in flight,
            // whose helpers may be dead too.
            view.health_mut().reset();
            self.active.isolation.note_response();
            self.drop_probe(cx);
            cx.set(Timer::Probe, view.timing().probe_period());
        }
        if batch != Batch::Running {
            self.active.suspector.schedule(cx, view);
        }
        let continues = survey.begin_step(cx, view, pings);
        pings.retain(|seq, it| it != Purpose::Survey || (continues && survey.awaits(seq)));
        self.active.survey = continues.then_some(survey);
    }

    pub(crate) fn on_survey_ack(&mut self, cx: Cx, view: &mut View, pings: &mut Pings, ack: Ack) {
        let answer = self.active.survey.as_mut().and_then(|it| it.on_ack(cx, ack.from, ack.seq));
        match answer {
            Some(Answer::InTime) => self.active.isolation.end(cx),
            Some(Answer::Late { peer, sent }) => {
                // The members are slow rather than dead.
                self.cancel_survey(cx, pings);
                self.active.isolation.end(cx);
                self.on_round_trip(cx, view, pings, peer, sent);
            }
            None => {}
        }
    }
}

// What the detector has found.
impl Detector {
    /// Returns the target of the probe in flight.
    pub(crate) fn target(&self) -> Option<PeerId> {
        self.prober.current().map(|probe| probe.target)
    }

    pub(crate) fn isolation(&self) -> &Isolation {
        &self.active.isolation
    }

    /// Decides anew whether the node is isolated.
    pub(crate) fn review_isolation(&mut self, cx: Cx, view: &View) {
        if let Some(is_isolated) = self.active.isolation.change(view) {
            self.active.isolation.set(cx, is_isolated);
        }
    }

    pub(crate) fn paths(&self) -> &Paths {
        &self.active.paths
    }

    pub(crate) fn paths_mut(&mut self) -> &mut Paths {
        &mut self.active.paths
    }

    pub(crate) fn take_tcp_answer(&mut self) -> Option<paths::TcpAnswer> {
        self.active.get_mut()?.paths.take_answer()
    }

    pub(crate) fn port_watch(&self) -> &port_watch::PortWatch {
        self.active.suspector.port_watch()
    }

    pub(crate) fn is_surveying(&self) -> bool {
        self.active.survey.as_ref().is_some_and(|survey| survey.deadline().is_some())
    }

    /// Panics if the state is inconsistent.
    pub(crate) fn check_invariants(&self, pings: &Pings) {
        let has_probe = self.target().is_some();
        assert!(has_probe || self.active.indirect.is_none(), "an indirect phase has a probe");
        let relays = self.active.helper.len();
        assert_eq!(pings.count(Purpose::Relay), relays, "a relayed ping is closed when it ends");
    }

    pub(crate) fn count(&self, counters: &mut Counters) {
        counters.probes_indirect = self.active.probes_indirect;
        counters.probes_failed = self.active.probes_failed;
        counters.relays_refused = self.active.helper.refused();
    }
}
