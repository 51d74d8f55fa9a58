//! The asking side: gives each member its turn, and collects the outcomes.

mod turn;

use crate::schedule::Schedule;
use crate::{
    Counters, Delivery, Direct, Event, Hello, InvalidQuery, MAX_QUERIES, Outcome, Outgoing, Queries, Query, QueryId, Reply,
    Request, Timer, Transfer,
};
use bruit_proto::{Context, Duration, PeerId, Record, Time, mutant};
use std::collections::{BTreeMap, VecDeque};
use turn::{Stage, Step, Turn};

/// The maximum number of requests in flight, which take up to 3 MB. A thousand members need 11 rounds.
const MAX_IN_FLIGHT: usize = 96;
/// The turns that are handled before a pause of [`BATCH_INTERVAL`]. The replies to their probes fill a quarter of a default
/// socket buffer.
const BATCH_SIZE: usize = 64;
const BATCH_INTERVAL: Duration = Duration::from_millis(1);

/// A member, and the `ltime` of a query.
type TurnId = (PeerId, u64);

#[derive(Debug)]
pub(crate) struct Asker {
    name: String,
    /// The id of the latest query.
    last: QueryId,
    queries: BTreeMap<u64, Active>,
    turns: BTreeMap<TurnId, Turn>,
    schedule: Schedule<TurnId>,
    next_batch: Time,
    /// The turns that wait for one of the [`MAX_IN_FLIGHT`] slots.
    queue: VecDeque<TurnId>,
    in_flight: usize,
}

#[derive(Debug)]
struct Active {
    query: Query,
    /// The members whose turn has not started, in order.
    waiting: VecDeque<(String, PeerId)>,
    running: usize,
}

impl Asker {
    pub(crate) fn new(me: &Record) -> Asker {
        Asker {
            name: me.name().into(),
            last: QueryId { asker: me.id(), session: me.session(), ltime: 0 },
            queries: BTreeMap::new(),
            turns: BTreeMap::new(),
            schedule: Schedule::default(),
            next_batch: Time::ZERO,
            queue: VecDeque::new(),
            in_flight: 0,
        }
    }

    pub(crate) fn in_progress(&self) -> usize {
        self.queries.len()
    }

    pub(crate) fn start(
        &mut self,
        cx: &mut Context<'_, Queries>,
        query: Query,
        members: Vec<(String, PeerId)>,
    ) -> Result<QueryId, InvalidQuery> {
        if self.queries.len() >= MAX_QUERIES {
            return Err(InvalidQuery::TooManyQueries);
        }
        self.last.ltime = cx.wall.0.max(self.last.ltime + 1);
        self.queries.insert(self.last.ltime, Active { query, waiting: members.into(), running: 0 });
        self.start_turns(cx, self.last.ltime);
        self.set_timer(cx);
        Ok(self.last)
    }

    pub(crate) fn cancel(&mut self, cx: &mut Context<'_, Queries>, counters: &mut Counters, id: QueryId) {
        if id != self.id(id.ltime) || !self.queries.contains_key(&id.ltime) {
            return;
        }
        self.skip_waiting(cx, counters, id.ltime);
        let turns: Vec<TurnId> = self.turns.keys().copied().filter(|(_, ltime)| *ltime == id.ltime).collect();
        for turn in turns {
            self.update(cx, counters, turn, Turn::cancel);
        }
        self.advance(cx, counters);
    }

    pub(crate) fn on_timer(&mut self, cx: &mut Context<'_, Queries>, counters: &mut Counters) {
        let (now, wall) = (cx.now, cx.wall);
        for handled in 1..=BATCH_SIZE {
            let Some(id) = self.schedule.take_due(now) else { break };
            let is_live = id.0 == self.last.asker || cx.peers.contains(id.0);
            self.update(cx, counters, id, |turn| turn.on_due(now, wall, is_live));
            if handled == BATCH_SIZE {
                self.next_batch = now + BATCH_INTERVAL;
            }
        }
        self.advance(cx, counters);
    }

    pub(crate) fn on_hello(&mut self, cx: &mut Context<'_, Queries>, counters: &mut Counters, member: PeerId, hello: Hello) {
        let (now, wall) = (cx.now, cx.wall);
        for id in self.probing(member) {
            self.update(cx, counters, id, |turn| turn.on_hello(now, wall, hello));
        }
        self.advance(cx, counters);
    }

    pub(crate) fn on_unsupported(&mut self, cx: &mut Context<'_, Queries>, counters: &mut Counters, member: PeerId) {
        for id in self.probing(member) {
            self.update(cx, counters, id, |turn| turn.stop_sending(Outcome::Unsupported));
        }
        self.advance(cx, counters);
    }

    pub(crate) fn on_sent(&mut self, cx: &mut Context<'_, Queries>, counters: &mut Counters, id: TurnId, delivery: Delivery) {
        let now = cx.now;
        self.in_flight -= 1;
        self.update(cx, counters, id, |turn| turn.on_sent(now, delivery));
        self.advance(cx, counters);
    }

    pub(crate) fn on_cancel_sent(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        id: TurnId,
        delivery: Delivery,
    ) {
        let now = cx.now;
        self.in_flight -= 1;
        self.update(cx, counters, id, |turn| turn.on_cancel_sent(now, delivery));
        self.advance(cx, counters);
    }

    /// Returns whether the answer was awaited.
    pub(crate) fn on_answer(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        member: PeerId,
        id: QueryId,
        outcome: Outcome,
    ) -> bool {
        let is_awaited = id == self.id(id.ltime) && self.turns.get(&(member, id.ltime)).is_some_and(Turn::may_have_run);
        if is_awaited {
            self.finish(cx, counters, (member, id.ltime), outcome);
            self.advance(cx, counters);
        }
        is_awaited
    }

    fn id(&self, ltime: u64) -> QueryId {
        QueryId { ltime, ..self.last }
    }

    /// Returns the turns that wait for a reply to a probe of `member`.
    fn probing(&self, member: PeerId) -> Vec<TurnId> {
        let turns = self.turns.range((member, 0)..=(member, u64::MAX));
        turns.filter(|(_, turn)| turn.stage == Stage::Probing).map(|(id, _)| *id).collect()
    }

    /// Changes a turn, unless it has finished, and carries out its next step.
    fn update(&mut self, cx: &mut Context<'_, Queries>, counters: &mut Counters, id: TurnId, f: impl FnOnce(&mut Turn) -> Step) {
        let Some(turn) = self.turns.get_mut(&id) else { return };
        match f(turn) {
            Step::Wait(due) => self.schedule.set(id, due),
            Step::Probe(_) if id.0 == self.last.asker => self.greet_locally(cx, counters, id),
            Step::Probe(due) => {
                cx.notify(Event::Probe(id.0));
                self.schedule.set(id, due);
            }
            Step::Queue(due) => {
                self.queue.push_back(id);
                self.schedule.set(id, due);
            }
            Step::Finish(outcome) => self.finish(cx, counters, id, outcome),
        }
    }

    /// Takes the place of the probe and its reply if the member is this node.
    fn greet_locally(&mut self, cx: &mut Context<'_, Queries>, counters: &mut Counters, id: TurnId) {
        let hello = Hello::new(cx, self.last.session);
        self.update(cx, counters, id, |turn| turn.on_hello(hello.now, hello.wall, hello));
    }

    fn finish(&mut self, cx: &mut Context<'_, Queries>, counters: &mut Counters, id: TurnId, outcome: Outcome) {
        let (turn, ltime) = (self.turns.remove(&id).expect("the turn is in progress"), id.1);
        self.schedule.remove(id);
        let active = self.queries.get_mut(&ltime).expect("a turn belongs to a query");
        active.running -= 1;
        let (stops, is_last) = (active.query.stop_on_failure && !outcome.is_ok(), active.running == 0);
        report(cx, counters, self.id(ltime), Reply { node: turn.name, outcome, elapsed: cx.now.since(turn.started) });
        if stops {
            self.skip_waiting(cx, counters, ltime);
        }
        if is_last && self.queries[&ltime].waiting.is_empty() {
            self.queries.remove(&ltime);
            cx.notify(Event::Finished(self.id(ltime)));
        } else {
            self.start_turns(cx, ltime);
        }
    }

    fn start_turns(&mut self, cx: &Context<'_, Queries>, ltime: u64) {
        let Some(active) = self.queries.get_mut(&ltime) else { return };
        let limit = active.query.parallel.saturating_add(usize::from(mutant("one member too many runs a query")));
        while active.running < limit
            && let Some((name, member)) = active.waiting.pop_front()
        {
            active.running += 1;
            self.turns.insert((member, ltime), Turn::new(name, cx.now, cx.wall, active.query.timeout));
            self.schedule.set((member, ltime), cx.now);
        }
    }

    fn skip_waiting(&mut self, cx: &mut Context<'_, Queries>, counters: &mut Counters, ltime: u64) {
        let id = self.id(ltime);
        let Some(active) = self.queries.get_mut(&ltime) else { return };
        for (node, _) in active.waiting.drain(..).skip(usize::from(mutant("a skipped member is not reported"))) {
            report(cx, counters, id, Reply { node, outcome: Outcome::Skipped, elapsed: Duration::ZERO });
        }
    }

    /// Sends queued requests and cancellations while there are free slots, and sets the timer.
    fn advance(&mut self, cx: &mut Context<'_, Queries>, counters: &mut Counters) {
        while self.in_flight < MAX_IN_FLIGHT
            && let Some((member, ltime)) = self.queue.pop_front()
        {
            let id = self.id(ltime);
            let Some(turn) = self.turns.get_mut(&(member, ltime)).filter(|turn| turn.stage == Stage::Queued) else { continue };
            if member != id.asker && !cx.peers.contains(member) {
                turn.stage = Stage::Probing;
                self.schedule.set((member, ltime), cx.now);
                continue;
            }
            let (transfer, message, earlier_attempts, due) = if turn.is_cancelled {
                let (earlier_attempts, deadline, due) = turn.send_cancel();
                (Transfer::Cancel(member, ltime), Direct::Cancel { id, deadline }, earlier_attempts, due)
            } else {
                let (query, earlier_attempts) = (&self.queries[&ltime].query, turn.attempts);
                let ((session, deadline), due) = turn.send();
                let request =
                    Request { id, from: self.name.clone(), name: query.name.clone(), payload: query.payload.clone(), deadline };
                let message = Direct::Request { session, round_trip_ms: turn.round_trip_ms, request };
                (Transfer::Request(member, ltime), message, earlier_attempts, due)
            };
            cx.notify(Event::Send(Outgoing::new(transfer, member, &message, earlier_attempts, turn.round_trip_ms)));
            counters.retries += u64::from(earlier_attempts > 0);
            self.schedule.set((member, ltime), due);
            self.in_flight += 1;
        }
        self.set_timer(cx);
    }

    fn set_timer(&self, cx: &mut Context<'_, Queries>) {
        match self.schedule.next() {
            Some(due) => cx.set(Timer::Ask, due.max(self.next_batch).since(cx.now)),
            None => cx.cancel(Timer::Ask),
        }
    }
}

fn report(cx: &mut Context<'_, Queries>, counters: &mut Counters, id: QueryId, reply: Reply) {
    counters.outcomes[reply.outcome.index()] += 1;
    cx.notify(Event::Reply(id, reply));
}
