//! Runs the suspicions, and declares members dead (SWIM section 4.2).
//!
//! 1. A failed probe starts a suspicion, which spreads by gossip ([`Suspector::accuse`]).
//! 2. A suspect that is running refutes it with a higher incarnation (`view/updates.rs`).
//! 3. Otherwise the suspect is pinged twice more, and then declared *dead*
//!    ([`Suspector::on_timer`]). `view/deadline.rs` decides when, from the evidence at that time.
//!
//! That happens sooner if the suspect's host refuses connections ([`PortWatch`]), and later if it
//! accepts them ([`PauseChecks`]).

#[cfg(test)]
mod tests;
mod verdict;

use super::limits::{Limited, Limits};
use super::paths::Paths;
use super::pause_check::PauseChecks;
use super::port_watch::PortWatch;
use super::survey::Silent;
use crate::member::is_far_ahead;
use crate::pings::Pings;
use crate::view::View;
use crate::view::suspect::Accusation;
use crate::view::suspicions::{Host, Suspicion};
use crate::{Cx, Timer, earlier};
use bruit_proto::{Duration, Origin, PeerId, StreamEvent, StreamId, Time, mutant};
pub(crate) use verdict::Death;

/// The number of last calls: direct pings sent one probe timeout for the suspect, and half of one,
/// before a suspicion expires.
const LAST_CALLS: u32 = 2;
/// The maximum number of suspicions that take a step in one turn; the rest follow in the next. Each
/// produces a few of the 10,000 effects that a turn allows.
const MAX_STEPS_PER_TURN: usize = 1_000;
/// Any update can move any deadline, so finding the earliest takes a pass over all suspects. With
/// more than this many, the timer runs at [`SCAN_INTERVAL`] instead.
const MAX_EXACTLY_TIMED: usize = 32;
/// A third of the time between two last calls on a LAN.
const SCAN_INTERVAL: Duration = Duration::from_millis(50);

pub(super) struct Suspector {
    port_watch: PortWatch,
    pause_checks: PauseChecks,
    limits: Limits,
    /// When the deadlines were last compared with the time.
    last_scan: Time,
}

bruit_data_structures::idle!(Suspector {
    port_watch: PortWatch::FRESH,
    pause_checks: PauseChecks::FRESH,
    limits: Limits::FRESH,
    last_scan: Time::ZERO,
});

// The start of a suspicion.
impl Suspector {
    /// Suspects a member or adds confirmations to its suspicion, and gossips what is new.
    pub(super) fn accuse(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        claim: Accusation<'_>,
    ) {
        match self.record(cx, view, pings, claim) {
            Some(true) => {
                self.schedule(cx, view);
                broadcast_suspicion(cx, view, claim);
            }
            Some(false) => view.on_duplicate_update(claim.peer),
            None => {}
        }
    }

    /// Returns whether the accusation has added an accuser, or `None` if it is outdated.
    fn record(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        claim: Accusation<'_>,
    ) -> Option<bool> {
        let accused = view.accuse(cx, claim)?;
        if accused.is_new {
            self.port_watch.check(cx, view, pings, claim.peer, claim.incarnation);
        }
        Some(accused.has_new_accusers)
    }

    /// Handles an accusation that a peer has sent.
    pub(super) fn on_suspect(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        from: Origin,
        claim: Accusation<'_>,
    ) {
        let Some(held) = view.members().get(claim.peer) else { return };
        if is_far_ahead(claim.incarnation, held.incarnation) {
            return cx.reject(from, "incarnation far ahead");
        }
        if !view.reply_if_left(cx, from, claim.peer, claim.incarnation) {
            self.accuse(cx, view, pings, claim);
        }
    }

    /// Suspects a member that a survey has found silent, without setting the timer. The suspicion
    /// of a paused member is never gossiped, because its receivers can recognise only a limited
    /// number of pauses.
    pub(super) fn on_silent_member(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        silent: Silent,
    ) {
        let Silent { peer, incarnation, .. } = silent;
        let accusers = &[&[view.id()], &silent.nacks[..]].concat();
        let claim = Accusation { peer, incarnation, accusers, from: None };
        if !view.members().is_live_peer(peer) || self.record(cx, view, pings, claim).is_none() {
            return;
        }
        if let Some(suspicion) = view.suspicion_mut(peer) {
            suspicion.mark_surveyed();
        }
        let health = view.health();
        view.log_mut().probed(peer, silent.steps, health);
        if silent.is_paused {
            self.pause_checks.tolerate(view, peer, cx.now);
        } else if silent.can_gossip {
            broadcast_suspicion(cx, view, claim);
        }
        // Gossip may not reach the suspect. A paused process finds this ping in its socket when it
        // resumes.
        view.ping(cx, peer, silent.seq);
    }
}

fn broadcast_suspicion(cx: Cx, view: &mut View, claim: Accusation<'_>) {
    if let Some(update) = view.suspicions().get(claim.peer).map(Suspicion::as_update) {
        view.broadcast(cx, update, claim.from);
    }
}

// Its steps: checks for a pause, last calls and expiry.
impl Suspector {
    /// Sets the timer for the next step of any suspicion. Call this after their evidence changes.
    pub(super) fn schedule(&mut self, cx: Cx, view: &View) {
        self.pause_checks.close_needless(cx, view);
        if mutant("suspicion timer never set") {
            return;
        }
        if view.suspicions().count() > MAX_EXACTLY_TIMED {
            return cx.set(Timer::Suspicion, (self.last_scan + SCAN_INTERVAL).since(cx.now));
        }
        let next = view.suspicions().iter().map(|it| self.next_step(view, it)).min();
        match earlier(next, self.port_watch.deadline(view)) {
            Some(at) => cx.set(Timer::Suspicion, at.since(cx.now)),
            None => cx.cancel(Timer::Suspicion),
        }
    }

    /// Takes the steps that are due in all suspicions.
    pub(super) fn on_timer(&mut self, cx: Cx, view: &mut View, pings: &mut Pings, paths: &Paths) {
        if let Some((peer, incarnation)) = self.port_watch.advance(cx, view) {
            view.declare_dead(cx, peer, incarnation, true);
            self.schedule(cx, view);
        }
        let due = self.scan(view, cx.now);
        for peer in &due {
            self.check_pause_if_due(cx, view, *peer);
        }
        for peer in due {
            self.call_or_expire(cx, view, pings, paths, peer);
        }
        self.schedule(cx, view);
    }

    /// Returns the suspects for which a step is due. Changes that concern all of them, such as the
    /// size of the cluster, count within a period.
    fn scan(&mut self, view: &mut View, now: Time) -> Vec<PeerId> {
        let is_exact = view.suspicions().count() <= MAX_EXACTLY_TIMED;
        let reviewed = view.suspicions().iter().filter(|it| is_exact || it.needs_review(now));
        let steps: Vec<_> = reviewed.map(|it| (it.peer(), self.next_step(view, it))).collect();
        let latest = now + view.config().probe_every;
        self.last_scan = now;
        for (peer, at) in &steps {
            view.suspicion_mut(*peer).expect(IS_SUSPECT).defer_review(latest.min(*at));
        }
        let due = steps.into_iter().filter(|(_, at)| *at <= now);
        due.map(|(peer, _)| peer).take(MAX_STEPS_PER_TURN).collect()
    }

    /// Returns the time of the suspicion's next pause check, last call or expiry.
    fn next_step(&self, view: &View, suspicion: &Suspicion) -> Time {
        let deadline = next_deadline(view, suspicion);
        self.pause_checks.next_check(view, suspicion).map_or(deadline, |check| check.min(deadline))
    }

    fn check_pause_if_due(&mut self, cx: Cx, view: &mut View, peer: PeerId) {
        let suspicion = view.suspicions().get(peer).expect(IS_SUSPECT);
        if self.pause_checks.next_check(view, suspicion).is_some_and(|at| at <= cx.now) {
            view.suspicion_mut(peer).expect(IS_SUSPECT).count_pause_check();
            self.pause_checks.check(cx, view, &mut self.limits, peer);
        }
    }

    /// Sends a last call if one is due, or declares the member dead if its suspicion has expired.
    fn call_or_expire(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        paths: &Paths,
        peer: PeerId,
    ) {
        let suspicion = view.suspicions().get(peer).expect(IS_SUSPECT);
        if ends_at(view, suspicion) <= cx.now {
            view.expire_suspicion(cx, peer);
            self.schedule(cx, view);
        } else if next_deadline(view, suspicion) <= cx.now {
            let is_admitted = view.suspicion_mut(peer).expect(IS_SUSPECT).count_last_call();
            if is_admitted || self.limits.admit(Limited::LastCall, view, cx.now) {
                last_call(cx, view, pings, paths, peer);
            }
        }
    }
}

const IS_SUSPECT: &str = "the member is suspect";

fn ends_at(view: &View, suspicion: &Suspicion) -> Time {
    suspicion.since() + view.evidence(suspicion.peer()).deadline()
}

/// Returns the time of the suspicion's next last call, or else of its expiry.
fn next_deadline(view: &View, suspicion: &Suspicion) -> Time {
    let end = ends_at(view, suspicion);
    if !view.config().has_last_call() || suspicion.last_calls() >= LAST_CALLS {
        return end;
    }
    end - view.timing().probe_timeout_for(suspicion.peer()) / (suspicion.last_calls() + 1)
}

/// Pings a suspect with its suspicion.
fn last_call(cx: Cx, view: &mut View, pings: &mut Pings, paths: &Paths, peer: PeerId) {
    view.ping(cx, peer, pings.next());
    paths.last_call_over_tcp(cx, view, pings, peer);
}

// The evidence about a suspect's host.
impl Suspector {
    pub(super) fn on_stream(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        stream: StreamId,
        event: StreamEvent,
    ) {
        if self.port_watch.on_stream(cx, view, pings, stream, event)
            || self.pause_checks.on_stream(cx, view, pings, stream, event)
        {
            self.schedule(cx, view);
        }
    }

    /// Handles a nack for the confirmation of a closed port.
    pub(super) fn on_nack(&mut self, cx: Cx, view: &mut View, helper: PeerId) {
        if self.port_watch.on_nack(view, helper, cx.now) {
            self.schedule(cx, view);
        }
    }

    /// Ends the tolerance for a paused suspect whose host now refuses connections. A host that has
    /// rebooted never closes the open one.
    pub(super) fn on_port_closed(&mut self, cx: Cx, view: &mut View, peer: PeerId) {
        let soon = cx.now + view.timing().probe_timeout() / 2;
        if let Some(suspicion) = view.suspicion_mut(peer)
            && let Host::Accepting(until) = suspicion.host()
        {
            suspicion.set_host(Host::Accepting(until.min(soon)));
            self.schedule(cx, view);
        }
    }

    pub(super) fn set_pause_tolerance(&mut self, tolerance: Duration) {
        self.pause_checks.set_tolerance(tolerance);
    }

    pub(super) fn port_watch(&self) -> &PortWatch {
        &self.port_watch
    }

    pub(super) fn port_watch_mut(&mut self) -> &mut PortWatch {
        &mut self.port_watch
    }
}
