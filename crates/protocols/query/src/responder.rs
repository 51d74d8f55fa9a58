//! The answering side: accepts each request at most once, and delivers its answer.

use crate::remembered::Remembered;
use crate::schedule::Schedule;
use crate::transfer::retry_delay;
use crate::{
    Counters, Delivery, Direct, Event, MAX_TIMEOUT, Outcome, Outgoing, Queries, QueryId, Request,
    Timer, Transfer,
};
use bruit_proto::{Context, Duration, Time, mutant};
use std::collections::{BTreeMap, VecDeque};

/// The maximum number of requests that are running or whose answer is undelivered. The answers take
/// up to 33 MB.
const MAX_PENDING: usize = 1_024;
/// The maximum number of answers in flight. With the asker's limit, queries use half of the streams
/// that a node may open.
const MAX_IN_FLIGHT: usize = 32;
/// How long after the deadline an answer is still sent. The asker's deadline is later by the age of
/// the clock reading.
const RETENTION: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Responder {
    remembered: Remembered,
    pending: BTreeMap<QueryId, Pending>,
    schedule: Schedule<QueryId>,
    /// The answers that wait for one of the [`MAX_IN_FLIGHT`] slots.
    queue: VecDeque<QueryId>,
    in_flight: usize,
}

#[derive(Debug)]
struct Pending {
    expires: Time,
    /// `None` while the handler runs.
    answer: Option<Direct>,
    attempts: u32,
    round_trip_ms: u16,
}

impl Responder {
    pub(crate) fn in_progress(&self) -> usize {
        self.pending.len()
    }

    /// Returns whether the request is accepted, now or earlier.
    pub(crate) fn on_request(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        request: Request,
        round_trip_ms: u16,
    ) -> bool {
        self.remembered.expire(cx.now);
        let id = request.id;
        let deadline = request.deadline.monotonic;
        let is_remembered =
            self.remembered.contains(id, deadline) && !mutant("answered queries are forgotten");
        if is_remembered || self.pending.contains_key(&id) {
            counters.duplicates += 1;
            return true;
        }
        if request.deadline.remaining(cx.now, cx.wall).is_zero()
            && !mutant("expired queries are accepted")
        {
            counters.expired += 1;
        } else if deadline > cx.now + MAX_TIMEOUT {
            counters.malformed += 1;
        } else if self.pending.len() >= MAX_PENDING || !self.remembered.insert(id, deadline) {
            counters.overloaded += 1;
        } else {
            counters.received += 1;
            self.pending.insert(
                id,
                Pending { expires: deadline + RETENTION, answer: None, attempts: 0, round_trip_ms },
            );
            self.schedule.set(id, deadline + RETENTION);
            cx.notify(Event::Request(request));
            self.advance(cx, counters);
            return true;
        }
        false
    }

    pub(crate) fn on_cancel(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        id: QueryId,
        deadline: Time,
    ) {
        if self.pending.get(&id).is_some_and(|pending| pending.answer.is_none()) {
            counters.cancelled += 1;
            cx.notify(Event::Cancel(id));
        }
        // If the request is still on its way, it will be taken for a duplicate.
        if deadline <= cx.now + MAX_TIMEOUT {
            self.remembered.insert(id, deadline);
        }
    }

    pub(crate) fn answer(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        id: QueryId,
        outcome: Outcome,
    ) {
        if let Some(pending) = self.pending.get_mut(&id).filter(|pending| pending.answer.is_none())
        {
            pending.answer = Some(Direct::Answer { id, outcome });
            self.queue.push_back(id);
            self.advance(cx, counters);
        }
    }

    pub(crate) fn on_sent(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        id: QueryId,
        delivery: Delivery,
    ) {
        self.in_flight -= 1;
        match (self.pending.get(&id), delivery) {
            (None, _) => {}
            (Some(pending), Delivery::Unknown) => {
                self.schedule.set(id, pending.expires.min(cx.now + retry_delay(pending.attempts)));
            }
            (Some(pending), Delivery::Accepted | Delivery::Refused) => {
                // A repeated answer is also refused if an earlier attempt has arrived.
                counters.answers_lost +=
                    u64::from(delivery == Delivery::Refused && pending.attempts == 1);
                self.pending.remove(&id);
                self.schedule.remove(id);
            }
        }
        self.advance(cx, counters);
    }

    pub(crate) fn on_timer(&mut self, cx: &mut Context<'_, Queries>, counters: &mut Counters) {
        while let Some(id) = self.schedule.take_due(cx.now) {
            let expires = self.pending[&id].expires;
            if cx.now < expires {
                self.schedule.set(id, expires);
                self.queue.push_back(id);
            } else if self.pending.remove(&id).is_some_and(|pending| pending.answer.is_some()) {
                counters.answers_lost += 1;
            }
        }
        self.advance(cx, counters);
    }

    /// Sends queued answers while there are free slots, and sets the timer.
    fn advance(&mut self, cx: &mut Context<'_, Queries>, counters: &mut Counters) {
        while self.in_flight < MAX_IN_FLIGHT
            && let Some(id) = self.queue.pop_front()
        {
            let Some(Pending { answer: Some(answer), attempts, round_trip_ms, .. }) =
                self.pending.get_mut(&id)
            else {
                continue;
            };
            cx.notify(Event::Send(Outgoing::new(
                Transfer::Answer(id),
                id.asker,
                answer,
                *attempts,
                *round_trip_ms,
            )));
            counters.retries += u64::from(*attempts > 0);
            *attempts += 1;
            self.in_flight += 1;
        }
        match self.schedule.next() {
            Some(due) => cx.set(Timer::Responder, due.since(cx.now)),
            None => cx.cancel(Timer::Responder),
        }
    }
}
