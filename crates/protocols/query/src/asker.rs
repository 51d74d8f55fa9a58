//! The asking side: gives each member its turn, and collects the outcomes.

mod hello_cache;
mod turn;

use crate::query::Member;
use crate::schedule::Schedule;
use crate::{
    Cause, Counters, Delivery, Direct, Event, Hello, InvalidQuery, MAX_QUERIES, Outcome, Outgoing,
    Queries, Query, QueryId, Reply, Request, Timer, Transfer,
};
use bruit_proto::{Context, Duration, PeerId, Record, Time, mutant};
use hello_cache::{CachedHello, HelloCache};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use turn::{Stage, Step, Turn};

pub(crate) use turn::Sighting;

/// The maximum number of requests in flight, which take up to 3 MB. A thousand members need 11
/// rounds.
const MAX_IN_FLIGHT: usize = 96;
/// The turns that are handled before a pause of [`BATCH_INTERVAL`]. The replies to their probes
/// fill a quarter of a default socket buffer.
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
    hello_cache: HelloCache,
}

#[derive(Debug)]
struct Active {
    query: Query,
    /// The members whose turn has not started, in order.
    waiting: VecDeque<Member>,
    /// Whether each of them has left the cluster.
    has_left: BTreeMap<PeerId, bool>,
    running: usize,
    /// The members that have an outcome but may still be running the query. Each keeps its turn
    /// until it is due in the schedule.
    held: BTreeSet<PeerId>,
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
            hello_cache: HelloCache::default(),
        }
    }

    pub(crate) fn in_progress(&self) -> usize {
        self.queries.len()
    }

    pub(crate) fn start(
        &mut self,
        cx: &mut Context<'_, Queries>,
        query: Query,
        members: Vec<Member>,
    ) -> Result<QueryId, InvalidQuery> {
        if self.queries.len() >= MAX_QUERIES {
            return Err(InvalidQuery::TooManyQueries);
        }
        self.last.ltime = cx.wall.0.max(self.last.ltime + 1);
        let has_left = members.iter().map(|member| (member.id, false)).collect();
        let active =
            Active { query, waiting: members.into(), has_left, running: 0, held: BTreeSet::new() };
        self.queries.insert(self.last.ltime, active);
        self.start_turns(cx, self.last.ltime);
        self.set_timer(cx);
        Ok(self.last)
    }

    pub(crate) fn cancel(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        id: QueryId,
    ) {
        if id != self.id(id.ltime) || !self.queries.contains_key(&id.ltime) {
            return;
        }
        self.skip_waiting(cx, counters, id.ltime);
        let turns: Vec<TurnId> =
            self.turns.keys().copied().filter(|(_, ltime)| *ltime == id.ltime).collect();
        for turn in turns {
            self.update(cx, counters, turn, Turn::cancel);
        }
        self.proceed(cx, id.ltime);
        self.advance(cx, counters);
    }

    pub(crate) fn on_timer(&mut self, cx: &mut Context<'_, Queries>, counters: &mut Counters) {
        let now = cx.now;
        let wall = cx.wall;
        for handled in 1..=BATCH_SIZE {
            let Some(id) = self.schedule.take_due(now) else { break };
            if self.queries.get_mut(&id.1).is_some_and(|active| active.held.remove(&id.0)) {
                self.proceed(cx, id.1);
            }
            let is_live = id.0 == self.last.asker || cx.peers.contains(id.0);
            self.update(cx, counters, id, |turn| turn.on_due(now, wall, is_live));
            if handled == BATCH_SIZE {
                self.next_batch = now + BATCH_INTERVAL;
            }
        }
        self.advance(cx, counters);
    }

    pub(crate) fn on_hello(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        member: PeerId,
        hello: Hello,
    ) {
        let now = cx.now;
        let wall = cx.wall;
        let probing = self.probing(member);
        for id in &probing {
            self.update(cx, counters, *id, |turn| turn.on_hello(now, wall, hello));
        }
        if let Some(round_trip_ms) =
            probing.iter().filter_map(|id| Some(self.turns.get(id)?.round_trip_ms)).max()
        {
            self.hello_cache.insert(now, member, CachedHello { hello, round_trip_ms });
        }
        self.advance(cx, counters);
    }

    pub(crate) fn on_member(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        member: PeerId,
        sighting: Sighting,
    ) {
        self.hello_cache.forget(member);
        if self.queries.is_empty() {
            return;
        }
        for has_left in
            self.queries.values_mut().filter_map(|active| active.has_left.get_mut(&member))
        {
            *has_left = sighting.has_left;
        }
        let turns: Vec<TurnId> = self.turns_of(member).map(|(id, _)| *id).collect();
        for id in turns {
            self.update(cx, counters, id, |turn| turn.on_member(sighting));
        }
        self.advance(cx, counters);
    }

    pub(crate) fn on_unsupported(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        member: PeerId,
    ) {
        for id in self.probing(member) {
            self.update(cx, counters, id, |turn| turn.stop_sending(Outcome::Unsupported));
        }
        self.advance(cx, counters);
    }

    pub(crate) fn on_sent(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        id: TurnId,
        delivery: Delivery,
    ) {
        let now = cx.now;
        self.in_flight -= 1;
        if delivery != Delivery::Accepted {
            self.hello_cache.forget(id.0);
        }
        self.update(cx, counters, id, |turn| turn.on_sent(now, delivery));
        self.advance(cx, counters);
    }

    pub(crate) fn on_unsent(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        id: TurnId,
    ) {
        let now = cx.now;
        self.in_flight -= 1;
        self.hello_cache.forget(id.0);
        self.update(cx, counters, id, |turn| turn.on_unsent(now));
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
        let is_awaited = id == self.id(id.ltime)
            && self.turns.get(&(member, id.ltime)).is_some_and(Turn::may_have_run);
        if is_awaited {
            self.update(cx, counters, (member, id.ltime), |_| Step::Finish(outcome, None));
            self.advance(cx, counters);
        }
        is_awaited
    }

    fn id(&self, ltime: u64) -> QueryId {
        QueryId { ltime, ..self.last }
    }

    fn turns_of(&self, member: PeerId) -> impl Iterator<Item = (&TurnId, &Turn)> {
        self.turns.range((member, 0)..=(member, u64::MAX))
    }

    /// Returns the turns that wait for a reply to a probe of `member`.
    fn probing(&self, member: PeerId) -> Vec<TurnId> {
        self.turns_of(member)
            .filter(|(_, turn)| turn.stage == Stage::Probing)
            .map(|(id, _)| *id)
            .collect()
    }

    /// Changes a turn, unless it has finished, and carries out its next step.
    fn update(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        id: TurnId,
        f: impl FnOnce(&mut Turn) -> Step,
    ) {
        let Some(turn) = self.turns.get_mut(&id) else { return };
        match f(turn) {
            Step::Wait(due) => self.schedule.set(id, due),
            Step::Probe(_) if id.0 == self.last.asker => self.greet_locally(cx, counters, id),
            Step::Probe(due) => {
                match self.hello_cache.get(cx.now, id.0).filter(|cached| turn.can_reuse(cached)) {
                    Some(cached) => self.reuse(cx, counters, id, cached),
                    None => {
                        cx.notify(Event::Probe(id.0));
                        self.schedule.set(id, due);
                    }
                }
            }
            Step::Queue(due) => {
                self.queue.push_back(id);
                self.schedule.set(id, due);
            }
            Step::Continue => {}
            Step::Finish(outcome, cause) => {
                self.schedule.remove(id);
                self.finish(cx, counters, id, outcome, cause);
            }
            Step::Hold(due) => {
                let due = if mutant("a restarted member gives up its turn") { cx.now } else { due };
                self.schedule.set(id, due);
                self.queries.get_mut(&id.1).expect("a turn belongs to a query").held.insert(id.0);
                self.finish(cx, counters, id, Outcome::Silent, Some(Cause::Restarted));
            }
        }
    }

    fn reuse(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        id: TurnId,
        cached: CachedHello,
    ) {
        let now = cx.now;
        let wall = cx.wall;
        self.update(cx, counters, id, |turn| turn.reuse(now, wall, cached));
    }

    /// Takes the place of the probe and its reply if the member is this node.
    fn greet_locally(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        id: TurnId,
    ) {
        let hello = Hello::new(cx, self.last.session);
        self.update(cx, counters, id, |turn| turn.on_hello(hello.now, hello.wall, hello));
    }

    fn finish(
        &mut self,
        cx: &mut Context<'_, Queries>,
        counters: &mut Counters,
        id: TurnId,
        outcome: Outcome,
        cause: Option<Cause>,
    ) {
        let turn = self.turns.remove(&id).expect("the turn is in progress");
        let ltime = id.1;
        let active = self.queries.get_mut(&ltime).expect("a turn belongs to a query");
        active.running -= 1;
        let stops = active.query.stop_on_failure && !outcome.is_ok();
        report(
            cx,
            counters,
            self.id(ltime),
            Reply { node: turn.name, outcome, cause, elapsed: cx.now.since(turn.started) },
        );
        if stops {
            self.skip_waiting(cx, counters, ltime);
        }
        self.proceed(cx, ltime);
    }

    /// Ends a query if all of its members have an outcome, and otherwise starts the turns that are
    /// free.
    fn proceed(&mut self, cx: &mut Context<'_, Queries>, ltime: u64) {
        let Some(active) = self.queries.get(&ltime) else { return };
        if active.running > 0 || !active.waiting.is_empty() {
            return self.start_turns(cx, ltime);
        }
        for member in &active.held {
            self.schedule.remove((*member, ltime));
        }
        self.queries.remove(&ltime);
        cx.notify(Event::Finished(self.id(ltime)));
    }

    fn start_turns(&mut self, cx: &Context<'_, Queries>, ltime: u64) {
        let Some(active) = self.queries.get_mut(&ltime) else { return };
        let limit = active
            .query
            .parallel
            .saturating_add(usize::from(mutant("one member too many runs a query")));
        while active.running + active.held.len() < limit
            && let Some(member) = active.waiting.pop_front()
        {
            active.running += 1;
            let id = (member.id, ltime);
            let has_left = active.has_left.remove(&member.id) == Some(true);
            self.turns.insert(id, Turn::new(member, has_left, cx.now, cx.wall, &active.query));
            self.schedule.set(id, cx.now);
        }
    }

    fn skip_waiting(&mut self, cx: &mut Context<'_, Queries>, counters: &mut Counters, ltime: u64) {
        let id = self.id(ltime);
        let Some(active) = self.queries.get_mut(&ltime) else { return };
        for member in
            active.waiting.drain(..).skip(usize::from(mutant("a skipped member is not reported")))
        {
            report(
                cx,
                counters,
                id,
                Reply {
                    node: member.name,
                    outcome: Outcome::Skipped,
                    cause: None,
                    elapsed: Duration::ZERO,
                },
            );
        }
    }

    /// Sends queued requests and cancellations while there are free slots, and sets the timer.
    fn advance(&mut self, cx: &mut Context<'_, Queries>, counters: &mut Counters) {
        while self.in_flight < MAX_IN_FLIGHT
            && let Some((member, ltime)) = self.queue.pop_front()
        {
            let id = self.id(ltime);
            let Some(turn) =
                self.turns.get_mut(&(member, ltime)).filter(|turn| turn.stage == Stage::Queued)
            else {
                continue;
            };
            if member != id.asker && !cx.peers.contains(member) {
                turn.stage = Stage::Probing;
                self.schedule.set((member, ltime), cx.now);
                continue;
            }
            let (transfer, message, earlier_attempts, due) = if turn.is_cancelled {
                let (earlier_attempts, deadline, due) = turn.send_cancel();
                (
                    Transfer::Cancel { member, ltime },
                    Direct::Cancel { id, deadline },
                    earlier_attempts,
                    due,
                )
            } else {
                let query = &self.queries[&ltime].query;
                let earlier_attempts = turn.attempts;
                let ((session, deadline), due) = turn.send();
                let request = Request {
                    id,
                    from: self.name.clone(),
                    name: query.name.clone(),
                    payload: query.payload.clone(),
                    deadline,
                };
                let message =
                    Direct::Request { session, round_trip_ms: turn.round_trip_ms, request };
                (Transfer::Request { member, ltime }, message, earlier_attempts, due)
            };
            cx.notify(Event::Send(Outgoing::new(
                transfer,
                member,
                &message,
                earlier_attempts,
                turn.round_trip_ms,
            )));
            counters.retries += u64::from(earlier_attempts > 0);
            self.schedule.set((member, ltime), due);
            self.in_flight += 1;
        }
        self.set_timer(cx);
    }

    fn set_timer(&self, cx: &mut Context<'_, Queries>) {
        match self.schedule.next() {
            Some(due) => cx.set(Timer::Asker, due.max(self.next_batch).since(cx.now)),
            None => cx.cancel(Timer::Asker),
        }
    }
}

fn report(cx: &mut Context<'_, Queries>, counters: &mut Counters, id: QueryId, reply: Reply) {
    counters.outcomes[reply.outcome.index()] += 1;
    cx.notify(Event::Reply(id, reply));
}
