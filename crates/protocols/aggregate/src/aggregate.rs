use crate::config::Config;
use crate::counters::Counters;
use crate::gauge::{GaugeFn, Gauges, Refused};
use crate::message::{Message, Request};
use crate::query::Query;
use crate::replies::Reply;
use crate::standing_query::StandingQuery;
use crate::task::{Requester, Task, TaskContext, digest};
use crate::totals::Totals;
use crate::waves::Waves;
use bruit_data_structures::{Invalid, Schema, Segment, SpanningTree};
use bruit_proto::{
    Change, Context, Duration, Origin, PeerId, Protocol, Record, StreamEvent, StreamId, Time,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The maximum number of concurrent one-off queries that a node can start: 32.
pub const MAX_QUERIES: usize = 32;
/// The maximum number of unfinished queries of peers. Further requests are dropped, and their
/// senders retry.
const MAX_PEER_TASKS: usize = 96;
/// The maximum timeout of a query.
pub const MAX_WAIT: Duration = Duration::from_secs(60);

/// The result of a one-off query.
#[derive(Clone, Debug, PartialEq)]
pub struct Answer {
    /// The id that [`Aggregate::query`] returned.
    pub id: u32,
    /// The query.
    pub question: Arc<Query>,
    /// The nodes that were queried, including the local node. Under partial membership, only its
    /// neighbours are listed.
    pub asked: Vec<PeerId>,
    /// The aggregated values, and the nodes that did not respond.
    pub totals: Totals,
    /// The time from the start of the query to its result.
    pub took: Duration,
}

/// An event reported to the application.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A one-off query has completed or timed out.
    Answered(Box<Answer>),
    /// A standing query has a new result, normally once a second.
    Found {
        /// The standing query.
        question: Arc<Query>,
        /// The result of its latest round.
        totals: Arc<Totals>,
    },
}

/// The protocol's only timer, which fires at the earliest deadline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timer;

/// The aggregation protocol on one node. It holds the local gauges, starts queries and takes part
/// in those of its peers.
#[derive(Debug)]
pub struct Aggregate {
    pub(crate) task_cx: TaskContext,
    /// The local node's record. Its name and tags are matched against a query's filter.
    record: Arc<Record>,
    gauges: Gauges,
    pub(crate) tasks: Vec<Task>,
    /// Cached reports, oldest first.
    pub(crate) replies: VecDeque<Reply>,
    pub(crate) standing: Vec<StandingQuery>,
    /// The wave state; present only under partial membership.
    pub(crate) waves: Option<Waves>,
    pub(crate) counters: Counters,
    /// When the timer is due.
    armed: Option<Time>,
}

pub(crate) type Cx<'a, 'b> = &'a mut Context<'b, Aggregate>;

impl Aggregate {
    /// Creates the protocol for the node that `record` describes.
    ///
    /// # Errors
    /// Returns [`Invalid`] if a setting in `config` is out of range.
    pub fn new(record: Arc<Record>, config: Arc<Config>) -> Result<Aggregate, Invalid> {
        Aggregate::with_id(record.id(), record, config)
    }

    /// Creates the protocol with an explicit id instead of the record's. The simulator uses this to
    /// number its nodes.
    ///
    /// # Errors
    /// Returns [`Invalid`] if a setting in `config` is out of range.
    pub fn with_id(
        me: PeerId,
        record: Arc<Record>,
        config: Arc<Config>,
    ) -> Result<Aggregate, Invalid> {
        config.check()?;
        let gauges = Gauges::new(config.schemas.clone());
        let task_cx = TaskContext::new(me, record.session(), config);
        let tasks = Vec::new();
        let standing = Vec::new();
        let counters = Counters::default();
        Ok(Aggregate {
            task_cx,
            record,
            gauges,
            tasks,
            replies: VecDeque::new(),
            standing,
            waves: None,
            counters,
            armed: None,
        })
    }

    /// Returns the id of the local node.
    pub fn me(&self) -> PeerId {
        self.task_cx.me
    }

    /// Updates the local node's record after its name or tags have changed.
    pub fn set_record(&mut self, record: &Arc<Record>) {
        if !Arc::ptr_eq(&self.record, record) {
            self.record = Arc::clone(record);
        }
    }

    /// Sets a local gauge. Gauges are not persisted.
    ///
    /// # Errors
    /// Returns [`Refused`] if the name or value is invalid or there are too many gauges. The gauge
    /// is unchanged.
    pub fn set(&mut self, now: Time, name: &str, value: f64) -> Result<(), Refused> {
        self.gauges.set(now, name, value)
    }

    /// Registers a gauge whose value is obtained by calling `read` for each query.
    ///
    /// `read` must return immediately, because it blocks the node. A value that is not finite or
    /// violates the gauge's schema is treated as absent.
    ///
    /// # Errors
    /// Returns [`Refused`] if the name is invalid or there are too many gauges. The gauge is
    /// unchanged.
    pub fn set_with(&mut self, name: &str, read: GaugeFn) -> Result<(), Refused> {
        self.gauges.set_with(name, read)
    }

    /// Removes a local gauge.
    ///
    /// # Errors
    /// Returns [`Refused::Unknown`] if there is no such gauge.
    pub fn remove(&mut self, name: &str) -> Result<(), Refused> {
        self.gauges.remove(name)
    }

    /// Returns the names of the local gauges.
    pub fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.gauges.names()
    }

    /// Returns the value that a local gauge had when it was last set or read, or `None` if it is
    /// unknown or has not been read.
    pub fn last(&self, name: &str) -> Option<f64> {
        self.gauges.last(name)
    }

    /// Replaces the schemas that gauge values are validated against.
    pub fn set_schemas(&mut self, schemas: BTreeMap<Arc<str>, Schema>) {
        self.gauges.set_schemas(schemas);
    }

    /// Returns the protocol's counters.
    pub fn counters(&self) -> Counters {
        Counters { sent: self.task_cx.sent, ..self.counters }
    }

    /// Returns the number of tracked queries, requests, cached reports and waves. Conformance tests
    /// check that it stays bounded.
    pub fn tracked_entries(&self) -> usize {
        let waves = self.waves.as_ref().map_or(0, |waves| waves.seen.len());
        self.tasks.len()
            + self.replies.len()
            + self.task_cx.outstanding
            + self.standing.len()
            + waves
    }

    /// Starts a one-off query and returns its id.
    ///
    /// [`Event::Answered`] is emitted when all nodes have responded, or after `wait`, which is
    /// capped at [`MAX_WAIT`].
    ///
    /// # Errors
    /// Returns [`Refused::Busy`] if [`MAX_QUERIES`] queries are already running.
    pub fn query(
        &mut self,
        cx: &mut Context<'_, Self>,
        query: Query,
        wait: Duration,
    ) -> Result<u32, Refused> {
        if self.tasks.iter().filter(|task| matches!(task.requester, Requester::User(_))).count()
            >= MAX_QUERIES
        {
            return Err(Refused::Busy);
        }
        self.task_cx.last_id = self.task_cx.last_id.wrapping_add(1);
        let id = self.task_cx.last_id;
        let times = (cx.now, cx.now + wait.min(MAX_WAIT));
        self.start_task(
            cx,
            Task::new(Requester::User(id), Arc::new(query), self.task_cx.me, cx.now, times),
        );
        self.counters.asked += 1;
        self.flush(cx);
        Ok(id)
    }

    /// Cancels a query that [`query`](Aggregate::query) started, and frees its slot. No
    /// [`Event::Answered`] follows. Does nothing if the query has ended.
    pub fn cancel(&mut self, cx: &mut Context<'_, Self>, id: u32) {
        if let Some(task) = self.tasks.iter_mut().find(|task| task.requester == Requester::User(id))
        {
            task.abandon(&mut self.task_cx);
            self.flush(cx);
        }
    }

    /// Returns `true` if there is a slot for another query of a peer. A full table evicts a query
    /// that its sender no longer retries, because it was cancelled or the sender has failed.
    pub(crate) fn make_room(&mut self, now: Time) -> bool {
        let of_peer =
            |task: &Task| matches!(task.requester, Requester::Peer(..)) && !task.is_finished;
        if self.tasks.iter().filter(|task| of_peer(task)).count() < MAX_PEER_TASKS {
            return true;
        }
        let idlest =
            self.tasks.iter_mut().filter(|task| of_peer(task)).min_by_key(|task| task.requested);
        let Some(task) =
            idlest.filter(|task| now.since(task.requested) >= self.task_cx.idle_timeout())
        else {
            self.counters.refused += 1;
            return false;
        };
        task.abandon(&mut self.task_cx);
        let wave = task.wave.map(|(wave, _)| wave);
        self.forget_wave(wave);
        true
    }

    fn on_request(&mut self, cx: Cx<'_, '_>, peer: PeerId, request: Request) {
        if self.answer_retry(cx, peer, &request, None) || !self.make_room(cx.now) {
            return;
        }
        let wait = request.round.as_ref().map_or(0, |round| round.due);
        let due = cx.now + Duration::from_millis(wait.into()).min(MAX_WAIT);
        let deadline = due + Duration::from_millis(request.timeout_ms.into()).min(MAX_WAIT);
        let root = request.subtree.map_or(self.task_cx.me, |below| below.root);
        let mut task = Task::new(
            Requester::Peer(peer, request.id),
            request.query,
            root,
            cx.now,
            (due, deadline),
        );
        if let Some(round) = request.round {
            self.on_round(cx, &task.query, &round);
            task.round = Some(round);
        }
        if let Some(below) = request.subtree {
            let last = below.last.0.wrapping_sub(root.0);
            let table = SpanningTree {
                peers: cx.peers,
                me: self.task_cx.me,
                root,
                fan_out: self.task_cx.config.fan_out,
            };
            if let Some(segment) = Segment::between(table.offset(self.task_cx.me), last) {
                let mut members: Vec<PeerId> = table
                    .descendants(segment, self.task_cx.me)
                    .take(below.count as usize + 1)
                    .collect();
                if digest(members.iter().copied()) == (below.count, below.digest) {
                    members.sort_unstable();
                    task.members = members;
                    task.begin(cx, &mut self.task_cx, segment);
                } else {
                    self.counters.differing += 1;
                }
            }
        }
        self.tasks.push(task);
    }

    /// Adds the local gauge value to a task that is due.
    fn sample(&mut self, now: Time, i: usize) {
        let task = &mut self.tasks[i];
        let me = self.task_cx.me;
        let matches_filter = task.query.group().matches(self.record.name(), self.record.tags());
        let value = match task.query.gauge() {
            Some(name) if matches_filter => self.gauges.read(now, name),
            _ => None,
        };
        let mut own = Totals::of(me, matches_filter, value, &task.query);
        if matches_filter && task.query.gauge().is_none() {
            own.names = self.gauges.names().map(|name| (name.clone(), 1)).collect();
        }
        if task.wave.is_some() && value.is_some() {
            own.called.insert(me, self.record.name().into());
        }
        task.totals.add(&own, &task.query.clone());
        task.sampled = true;
    }

    fn on_report(
        &mut self,
        cx: Cx<'_, '_>,
        from: Origin,
        (peer, id): (PeerId, u32),
        totals: &Totals,
    ) {
        for task in &mut self.tasks {
            match task.on_report(cx, &mut self.task_cx, (peer, id), totals) {
                Ok(true) => return,
                Ok(false) => {}
                Err(reason) => {
                    self.counters.rejected += 1;
                    return cx.reject(from, reason);
                }
            }
        }
        // A retransmitted request may be answered twice.
        if self.task_cx.has_assigned(id) {
            self.counters.late += 1;
            self.task_cx.on_late_report(cx.peers.len());
        } else {
            self.counters.rejected += 1;
            cx.reject(from, "unexpected aggregate report");
        }
    }

    /// Runs everything that is due and sets the timer. Every turn ends here.
    pub(crate) fn flush(&mut self, cx: Cx<'_, '_>) {
        for i in 0..self.tasks.len() {
            if self.tasks[i].is_finished {
                continue;
            }
            self.start_wave(cx, i);
            let task = &self.tasks[i];
            if cx.now >= task.due && !task.sampled {
                self.sample(cx.now, i);
                self.tasks[i].flood(cx, &mut self.task_cx);
            }
            let task = &mut self.tasks[i];
            task.retry_or_expire(cx, &mut self.task_cx);
            if task.is_complete() {
                self.finish(cx, i);
            }
        }
        self.tasks.retain(|task| !task.is_finished);
        self.replies.retain(|reply| reply.expiry() > cx.now);
        self.maintain_standing_queries(cx);
        let next = self.tasks.iter().map(Task::next).chain(self.replies.iter().map(Reply::expiry));
        let next = next.chain(self.standing.iter().filter_map(|standing| standing.next())).min();
        if next != self.armed {
            self.armed = next;
            match next {
                Some(at) => cx.set(Timer, at.since(cx.now)),
                None => cx.cancel(Timer),
            }
        }
    }

    fn finish(&mut self, cx: Cx<'_, '_>, i: usize) {
        let task = &mut self.tasks[i];
        let totals = task.take_totals(self.task_cx.me);
        match task.requester {
            Requester::Peer(peer, id) => {
                task.is_finished = true;
                let reply = Reply::new(
                    peer,
                    id,
                    task,
                    totals.with_id_replaced(self.task_cx.me, PeerId::NONE),
                );
                self.reply(cx, reply);
            }
            Requester::User(id) => {
                let mut asked = std::mem::take(&mut task.members);
                asked.push(self.task_cx.me);
                let answer = Answer {
                    id,
                    question: task.query.clone(),
                    asked,
                    totals,
                    took: cx.now.since(task.started),
                };
                task.is_finished = true;
                cx.notify(Event::Answered(Box::new(answer)));
            }
            Requester::Standing(hash) => {
                let due = task.due;
                task.is_finished = true;
                self.end_round(cx, hash, due, totals);
            }
        }
    }
}

/// Returns all peers, sorted by id.
pub(crate) fn sorted_peers(cx: Cx<'_, '_>) -> Vec<PeerId> {
    let mut members: Vec<PeerId> = (0..cx.peers.len()).map(|i| cx.peers.get(i)).collect();
    members.sort_unstable();
    members
}

impl Protocol for Aggregate {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.flush(cx);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        // Under partial membership the sender need not be a peer, since neighbours change while a
        // query is in flight.
        let peer = from.peer.filter(|peer| {
            *peer != self.task_cx.me && (self.waves.is_some() || cx.peers.is_member(*peer))
        });
        if let Some(stream) = from.path.stream() {
            cx.close(stream);
            if !matches!(message, Message::Report { .. }) {
                return cx.reject(from, "aggregate query on a stream");
            }
        }
        // A node that has just joined may be unknown here. It will retry.
        let Some(peer) = peer else { return self.counters.strangers += 1 };
        self.task_cx.mark_responsive(peer);
        match message {
            Message::Request(request) => self.on_request(cx, peer, request),
            Message::Report { id, totals } => self.on_report(cx, from, (peer, id), &totals),
            Message::Ack { id } => {
                for task in self.tasks.iter_mut() {
                    task.on_ack(cx.now, &mut self.task_cx, (peer, id));
                }
            }
            Message::Subscribe(query) => self.on_renewal(cx, query),
            Message::Wave { wave, request } => self.on_wave(cx, peer, wave, request),
        }
        self.flush(cx);
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, _: Timer) {
        self.armed = None;
        self.flush(cx);
    }

    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        // A former neighbour may still be alive, so a wave keeps waiting for its report.
        if matches!(change, Change::Down | Change::Left) && self.waves.is_none() {
            for task in self.tasks.iter_mut() {
                task.on_peer_down(cx, &mut self.task_cx, peer);
            }
        }
        if matches!(change, Change::Up | Change::Down | Change::Left) {
            self.task_cx.mark_responsive(peer);
        }
        self.flush(cx);
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        self.on_reply_stream(cx, stream, event);
    }
}
