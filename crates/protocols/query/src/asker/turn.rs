//! The progress of one query on one member.

use super::hello_cache::CachedHello;
use crate::query::Member;
use crate::transfer::retry_delay;
use crate::{Cause, Deadline, Delivery, Hello, Outcome, Query, RESTART_GRACE};
use bruit_data_structures::Backoff;
use bruit_proto::{Duration, Time, Wall, mutant};

/// The delay before a probe is repeated.
const PROBE_DELAY: Backoff = Backoff::new(Duration::from_millis(100), Duration::from_millis(400));
/// The interval at which a member that has failed or left is looked up again. This sends nothing.
const ABSENT_DELAY: Duration = Duration::from_millis(200);
/// A member's time is shortened by one part in this many, in case its clock is slower. NTP slews a
/// clock by at most 500 ppm.
pub(super) const DRIFT_DIVISOR: u32 = 1_000;
/// The refusals after which a member is busy. One may also be due to an outdated [`Hello`], which
/// the next attempt replaces.
const MAX_REFUSALS: u32 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stage {
    /// Waits for a [`Hello`]. Every attempt starts here.
    Probing,
    /// Waits for a slot to send the request, or its cancellation.
    Queued,
    /// That message is in flight.
    Sending,
    /// Waits for the answer, and sends nothing more.
    Waiting,
}

/// What the asker must do after a turn has changed.
#[derive(Debug)]
pub(super) enum Step {
    /// Call [`Turn::on_due`] at this time.
    Wait(Time),
    /// Probe the member, and then wait.
    Probe(Time),
    /// Queue the request, and then wait.
    Queue(Time),
    /// Keep waiting as before.
    Continue,
    /// Report the outcome, and pass on the turn.
    Finish(Outcome, Option<Cause>),
    /// Report that the member has restarted, and pass on the turn at this time.
    Hold(Time),
}

/// What membership has reported about a member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sighting {
    pub(crate) session: Option<u64>,
    pub(crate) has_left: bool,
}

#[derive(Debug)]
pub(super) struct Turn {
    pub(super) name: String,
    pub(super) started: Time,
    pub(super) stage: Stage,
    /// The number of requests sent.
    pub(super) attempts: u32,
    /// The shortest time from the first probe of an attempt to the hello. Lost probes make it too
    /// long, which is the safe side.
    pub(super) round_trip_ms: u16,
    /// The member's session, and the deadline on its clocks. They are fixed once the query may have
    /// run.
    target: Option<(u64, Deadline)>,
    deadline: Deadline,
    /// When a member that may be running the query counts as silent.
    answer_due: Time,
    /// The number of probes in this attempt, and the time of the first.
    probes: u32,
    first_probe: Time,
    refusals: u32,
    /// The number of requests that did not leave this node.
    unsent: u32,
    /// The member's session when the query began.
    first_session: u64,
    /// The session in the latest hello, and the time from which that process may be asked.
    ready: (u64, Time),
    /// Whether another process has taken the place of the target.
    has_restarted: bool,
    has_left: bool,
    pub(super) is_cancelled: bool,
    /// The number of attempts to pass on the cancellation, for as long as the member still has to
    /// receive it.
    cancel_attempts: Option<u32>,
}

impl Turn {
    pub(super) fn new(
        member: Member,
        has_left: bool,
        now: Time,
        wall: Wall,
        query: &Query,
    ) -> Turn {
        let deadline = Deadline::after(now, wall, query.timeout);
        Turn {
            name: member.name,
            started: now,
            stage: Stage::Probing,
            attempts: 0,
            target: None,
            deadline,
            answer_due: deadline.monotonic + query.grace,
            round_trip_ms: u16::MAX,
            probes: 0,
            first_probe: now,
            refusals: 0,
            unsent: 0,
            first_session: member.session,
            ready: (member.session, now),
            has_restarted: false,
            has_left,
            is_cancelled: false,
            cancel_attempts: None,
        }
    }

    pub(super) fn may_have_run(&self) -> bool {
        self.attempts > self.refusals + self.unsent
    }

    pub(super) fn on_due(&mut self, now: Time, wall: Wall, is_live: bool) -> Step {
        if now >= self.answer_due && self.may_have_run() {
            return Step::Finish(Outcome::Silent, self.has_left.then_some(Cause::Left));
        }
        if self.deadline.remaining(now, wall).is_zero() {
            self.cancel_attempts = None;
            let cause = if self.has_left { Cause::Left } else { Cause::Unreachable };
            return if self.may_have_run() {
                self.await_answer()
            } else {
                Step::Finish(Outcome::Skipped, Some(cause))
            };
        }
        if !is_live {
            self.probes = 0;
            return Step::Wait(self.deadline.monotonic.min(now + ABSENT_DELAY));
        }
        let due = self.deadline.monotonic.min(now + PROBE_DELAY.delay(self.probes));
        if self.probes == 0 {
            self.first_probe = now;
        }
        self.probes += 1;
        Step::Probe(due)
    }

    pub(super) fn on_member(&mut self, sighting: Sighting) -> Step {
        self.has_left = sighting.has_left;
        self.has_restarted |= sighting.session.is_some_and(|session| self.is_successor(session));
        // The result of a message in flight may still show that the request has not arrived.
        if self.stage != Stage::Sending && self.is_answer_lost() {
            self.await_answer()
        } else {
            Step::Continue
        }
    }

    /// Returns whether `session` is of a later process than the target. Sessions have no order, so
    /// that is any but the first.
    fn is_successor(&self, session: u64) -> bool {
        self.target.is_some_and(|(target, _)| session != target) && session != self.first_session
    }

    fn is_answer_lost(&self) -> bool {
        self.has_restarted && self.may_have_run() && !mutant("queries are repeated after a restart")
    }

    pub(super) fn on_hello(&mut self, now: Time, wall: Wall, hello: Hello) -> Step {
        let is_other_process = self.target.is_some_and(|(session, _)| session != hello.session);
        if !self.may_have_run()
            || (is_other_process && mutant("queries are repeated after a restart"))
        {
            let remaining = self.deadline.remaining(now, wall);
            if hello.session != self.ready.0 {
                self.ready = (hello.session, now + RESTART_GRACE.min(remaining / 2));
            }
            if now < self.ready.1 {
                self.probes = 0;
                return Step::Wait(self.ready.1);
            }
            self.target = Some((
                hello.session,
                Deadline::after(hello.now, hello.wall, remaining - remaining / DRIFT_DIVISOR),
            ));
            self.has_restarted &= !is_other_process;
        } else if is_other_process {
            self.has_restarted |= self.is_successor(hello.session);
            return self.await_answer();
        }
        let round_trip_ms =
            u16::try_from(now.since(self.first_probe).as_millis()).unwrap_or(u16::MAX);
        self.round_trip_ms = self.round_trip_ms.min(round_trip_ms);
        self.stage = Stage::Queued;
        self.probes = 0;
        Step::Queue(self.deadline.monotonic)
    }

    /// Returns whether the reply to an earlier turn's probe can take the place of this turn's
    /// first.
    pub(super) fn can_reuse(&self, cached: &CachedHello) -> bool {
        self.attempts == 0 && cached.hello.session == self.first_session
    }

    pub(super) fn reuse(&mut self, now: Time, wall: Wall, cached: CachedHello) -> Step {
        let step = self.on_hello(now, wall, cached.hello);
        self.round_trip_ms = cached.round_trip_ms;
        step
    }

    /// Starts an attempt. Returns the session and the deadline for the request, and when the turn
    /// is next due.
    pub(super) fn send(&mut self) -> ((u64, Deadline), Time) {
        self.stage = Stage::Sending;
        self.attempts += 1;
        (self.target.expect("a queued turn has had a hello"), self.answer_due)
    }

    pub(super) fn on_sent(&mut self, now: Time, delivery: Delivery) -> Step {
        self.refusals += u32::from(delivery == Delivery::Refused);
        if self.is_cancelled || self.is_answer_lost() {
            return self.stop_sending(Outcome::Skipped);
        }
        if delivery == Delivery::Accepted || self.refusals >= MAX_REFUSALS {
            return self.stop_sending(Outcome::Busy);
        }
        self.stage = Stage::Probing;
        Step::Wait(self.deadline.monotonic.min(now + retry_delay(self.attempts)))
    }

    pub(super) fn on_unsent(&mut self, now: Time) -> Step {
        self.unsent += 1;
        self.on_sent(now, Delivery::Unknown)
    }

    /// Starts an attempt to pass on the cancellation. Returns the number of earlier ones, the
    /// deadline on the member's clock, and when the turn is next due.
    pub(super) fn send_cancel(&mut self) -> (u32, Time, Time) {
        self.stage = Stage::Sending;
        let earlier = self.cancel_attempts.unwrap_or_default();
        self.cancel_attempts = Some(earlier + 1);
        let (_, deadline) = self.target.expect("a query that may have run has a target");
        (earlier, deadline.monotonic, self.answer_due)
    }

    pub(super) fn on_cancel_sent(&mut self, now: Time, delivery: Delivery) -> Step {
        let attempts = match self.cancel_attempts.take() {
            Some(attempts) if delivery == Delivery::Unknown && !self.is_answer_lost() => attempts,
            _ => return self.stop_sending(Outcome::Skipped),
        };
        self.stage = Stage::Probing;
        self.cancel_attempts = Some(attempts);
        Step::Wait(self.deadline.monotonic.min(now + retry_delay(attempts)))
    }

    pub(super) fn cancel(&mut self) -> Step {
        if !std::mem::replace(&mut self.is_cancelled, true) {
            self.cancel_attempts = Some(0);
        }
        match self.stage {
            Stage::Sending => Step::Wait(self.answer_due),
            _ => self.stop_sending(Outcome::Skipped),
        }
    }

    /// Ends the turn with `outcome` if the query has certainly not run, and otherwise waits for the
    /// answer.
    pub(super) fn stop_sending(&mut self, outcome: Outcome) -> Step {
        if self.may_have_run() { self.await_answer() } else { Step::Finish(outcome, None) }
    }

    /// The member keeps its turn until it answers or its time is up, even if it has failed or
    /// restarted: it may be running the query behind a partition, or in another process.
    fn await_answer(&mut self) -> Step {
        if self.is_answer_lost() {
            return Step::Hold(self.answer_due);
        }
        if self.cancel_attempts.is_some() {
            self.stage = Stage::Queued;
            return Step::Queue(self.deadline.monotonic);
        }
        self.stage = Stage::Waiting;
        Step::Wait(self.answer_due)
    }
}
