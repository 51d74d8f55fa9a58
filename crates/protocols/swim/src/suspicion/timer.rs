//! Takes the steps of each suspicion when they are due: checks for a pause, last calls and expiry.
//!
//! A step is taken only after its deadline has been computed from the current evidence.

use super::Suspicion;
use crate::pacing::Limited;
use crate::{Swim, Timer, earlier};
use bruit_proto::{Context, Duration, PeerId, Time, mutant};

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

impl Swim {
    fn ends_at(&self, suspicion: &Suspicion) -> Time {
        suspicion.since + self.evidence(suspicion.peer).deadline()
    }

    /// Returns the time of the suspicion's next last call, or else of its expiry.
    fn next_deadline(&self, suspicion: &Suspicion) -> Time {
        let end = self.ends_at(suspicion);
        if !self.has_last_call() || suspicion.last_calls >= LAST_CALLS {
            return end;
        }
        end - self.probe_timeout_for(suspicion.peer) / (suspicion.last_calls + 1)
    }

    /// Returns the time of the suspicion's next pause check, last call or expiry.
    fn next_step(&self, suspicion: &Suspicion) -> Time {
        let deadline = self.next_deadline(suspicion);
        self.next_pause_check(suspicion).map_or(deadline, |check| check.min(deadline))
    }

    pub(crate) fn schedule_suspicion_timer(&mut self, cx: &mut Context<'_, Self>) {
        self.end_pause_checks(cx);
        if mutant("suspicion timer never set") {
            return;
        }
        if self.active.suspicions.count() > MAX_EXACTLY_TIMED {
            let next_scan = self.active.suspicions.last_scan + SCAN_INTERVAL;
            return cx.set(Timer::Suspicion, next_scan.since(cx.now));
        }
        let suspicions = self.active.suspicions.by_peer.values();
        let next = suspicions.map(|suspicion| self.next_step(suspicion)).min();
        match earlier(next, self.confirmation_deadline()) {
            Some(at) => cx.set(Timer::Suspicion, at.since(cx.now)),
            None => cx.cancel(Timer::Suspicion),
        }
    }

    /// Takes the steps that are due in all suspicions.
    pub(crate) fn end_suspicions(&mut self, cx: &mut Context<'_, Self>) {
        self.advance_confirmation(cx);
        let due = self.scan_suspicions(cx.now);
        for peer in &due {
            self.run_pause_check(cx, *peer);
        }
        for peer in due {
            self.call_or_expire(cx, peer);
        }
        self.schedule_suspicion_timer(cx);
    }

    /// Returns the suspects for which a step is due. Changes that concern all of them, such as the
    /// size of the cluster, count within a period.
    fn scan_suspicions(&mut self, now: Time) -> Vec<PeerId> {
        let suspicions = &self.active.suspicions;
        let is_exact = suspicions.count() <= MAX_EXACTLY_TIMED;
        let reviewed = suspicions.by_peer.values().filter(|it| is_exact || it.review_at <= now);
        let steps: Vec<(PeerId, Time)> = reviewed.map(|it| (it.peer, self.next_step(it))).collect();
        let latest = now + self.config.probe_every;
        self.active.suspicions.last_scan = now;
        for (peer, at) in &steps {
            self.active.suspicions.expect_mut(*peer).review_at = latest.min(*at);
        }
        let due = steps.into_iter().filter(|(_, at)| *at <= now);
        due.map(|(peer, _)| peer).take(MAX_STEPS_PER_TURN).collect()
    }

    fn run_pause_check(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        let next = self.next_pause_check(&self.active.suspicions.by_peer[&peer]);
        if next.is_some_and(|at| at <= cx.now) {
            self.active.suspicions.expect_mut(peer).pause_checks += 1;
            self.check_pause(cx, peer);
        }
    }

    /// Sends a last call if one is due, or declares the member dead if its suspicion has expired
    /// (SWIM section 4.2).
    fn call_or_expire(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        let suspicion = &self.active.suspicions.by_peer[&peer];
        if self.ends_at(suspicion) <= cx.now {
            let Suspicion { incarnation, verdict, .. } = *suspicion;
            let has_witness = suspicion.accusers.iter().any(|by| *by != self.id());
            self.active.suspicions.by_peer.remove(&peer);
            match verdict {
                Some(verdict) => self.accept_verdict(cx, peer, incarnation, verdict),
                None => self.declare_dead(cx, peer, incarnation, has_witness),
            }
        } else if self.next_deadline(suspicion) <= cx.now {
            let suspicion = self.active.suspicions.expect_mut(peer);
            suspicion.last_calls += 1;
            let is_admitted = suspicion.is_surveyed || suspicion.is_checking_report;
            if is_admitted || self.admit_check(Limited::LastCall, cx.now) {
                self.last_call(cx, peer);
            }
        }
    }
}
