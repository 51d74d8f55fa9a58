use crate::config::Config;
use crate::counters::Counters;
use crate::message::{Ask, Message};
use crate::number::{Numbers, Read, Refused};
use crate::question::Question;
use crate::replies::Reply;
use crate::standing_query::StandingQuery;
use crate::task::{Requester, Task, TaskContext, digest};
use crate::totals::Totals;
use crate::waves::Waves;
use bruit_kit::{Invalid, Ring, Schema, Segment};
use bruit_proto::{Change, Context, Duration, Origin, PeerId, Protocol, Record, StreamId, StreamNews, Time};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The most questions of this node's own at once: 32.
pub const MAX_ASKED: usize = 32;
/// The most unfinished queries of peers. A request beyond that is dropped, and its sender retries.
const MAX_PEER_TASKS: usize = 96;
/// The longest that somebody may wait for an answer.
pub const MAX_WAIT: Duration = Duration::from_secs(60);

/// The answer to a question that was asked once.
#[derive(Clone, Debug, PartialEq)]
pub struct Answer {
    /// The question's number.
    pub id: u32,
    /// What was asked.
    pub question: Arc<Question>,
    /// Who was asked, this node included.
    pub asked: Vec<PeerId>,
    /// What they add up to, and who did not answer.
    pub totals: Totals,
    /// How long it took.
    pub took: Duration,
}

/// What this node's user is told.
#[derive(Clone, Debug, PartialEq)]
pub enum Event {
    /// A question is answered.
    Answered(Box<Answer>),
    /// What a question that is kept has found this second.
    Found {
        /// What is asked.
        question: Arc<Question>,
        /// What all add up to.
        totals: Arc<Totals>,
    },
}

/// The only timer: something is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Timer;

/// One node's numbers, and its part in adding up those of all.
#[derive(Debug)]
pub struct Aggregate {
    pub(crate) task_cx: TaskContext,
    /// Whose name and tags decide in which groups it is.
    record: Arc<Record>,
    numbers: Numbers,
    pub(crate) tasks: Vec<Task>,
    /// Oldest first.
    pub(crate) replies: VecDeque<Reply>,
    pub(crate) kept: Vec<StandingQuery>,
    /// Where its peers are its neighbours alone.
    pub(crate) near: Option<Waves>,
    pub(crate) counters: Counters,
    /// When the timer is due.
    armed: Option<Time>,
}

pub(crate) type Cx<'a, 'b> = &'a mut Context<'b, Aggregate>;

impl Aggregate {
    /// One node.
    ///
    /// # Errors
    /// If `config` is out of its bounds.
    pub fn new(record: Arc<Record>, config: Arc<Config>) -> Result<Aggregate, Invalid> {
        Aggregate::at(record.id(), record, config)
    }

    /// As [`new`](Aggregate::new), under another id than its name's: the lab numbers its nodes.
    ///
    /// # Errors
    /// As there.
    pub fn at(me: PeerId, record: Arc<Record>, config: Arc<Config>) -> Result<Aggregate, Invalid> {
        config.check()?;
        let numbers = Numbers::new(config.schemas.clone());
        let task_cx = TaskContext::new(me, config);
        let (tasks, kept, counters) = (Vec::new(), Vec::new(), Counters::default());
        Ok(Aggregate { task_cx, record, numbers, tasks, replies: VecDeque::new(), kept, near: None, counters, armed: None })
    }

    /// Who it is.
    pub fn me(&self) -> PeerId {
        self.task_cx.me
    }

    /// This node's name or tags may have changed.
    pub fn set_record(&mut self, record: &Arc<Record>) {
        if !Arc::ptr_eq(&self.record, record) {
            self.record = Arc::clone(record);
        }
    }

    /// Says a number of this node's own; it goes when the process ends.
    ///
    /// # Errors
    /// [`Refused`]; the number is what it was.
    pub fn set(&mut self, now: Time, name: &str, value: f64) -> Result<(), Refused> {
        self.numbers.set(now, name, value)
    }

    /// As [`set`](Aggregate::set), read when somebody asks. `read` must return at once: the node does nothing else meanwhile. What
    /// is not finite, or breaks its schema, counts as no number.
    ///
    /// # Errors
    /// [`Refused`]; the number is what it was.
    pub fn offer(&mut self, name: &str, read: Read) -> Result<(), Refused> {
        self.numbers.offer(name, read)
    }

    /// Takes a number back.
    ///
    /// # Errors
    /// [`Refused::Unknown`].
    pub fn remove(&mut self, name: &str) -> Result<(), Refused> {
        self.numbers.remove(name)
    }

    /// The names of this node's numbers.
    pub fn names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.numbers.names()
    }

    /// What this node's number of this name was when it was last said or read; nothing if there is none, or none was read yet.
    pub fn last(&self, name: &str) -> Option<f64> {
        self.numbers.last(name)
    }

    /// Other schemas hold from now on.
    pub fn set_schemas(&mut self, schemas: BTreeMap<Arc<str>, Schema>) {
        self.numbers.set_schemas(schemas);
    }

    /// What it did so far.
    pub fn counters(&self) -> Counters {
        Counters { sent: self.task_cx.sent, ..self.counters }
    }

    /// What it is busy with: questions, and nodes that were asked.
    pub fn holds(&self) -> usize {
        let waves = self.near.as_ref().map_or(0, |waves| waves.seen.len());
        self.tasks.len() + self.replies.len() + self.task_cx.open + self.kept.len() + waves
    }

    /// Asks all peers once. [`Event::Answered`] comes with this number when all have answered, or after `wait`, of which
    /// [`MAX_WAIT`] is the most.
    ///
    /// # Errors
    /// [`Refused::Busy`]; nobody was asked.
    pub fn ask(&mut self, cx: &mut Context<'_, Self>, question: Question, wait: Duration) -> Result<u32, Refused> {
        if self.tasks.iter().filter(|task| matches!(task.whose, Requester::User(_))).count() >= MAX_ASKED {
            return Err(Refused::Busy);
        }
        self.task_cx.last = self.task_cx.last.wrapping_add(1);
        let id = self.task_cx.last;
        let times = (cx.now, cx.now + wait.min(MAX_WAIT));
        self.set_out(cx, Task::new(Requester::User(id), Arc::new(question), self.task_cx.me, cx.now, times));
        self.counters.asked += 1;
        self.go_on(cx);
        Ok(id)
    }

    /// Cancels a query that [`ask`](Aggregate::ask) started, and frees its slot. No [`Event::Answered`] follows. Does nothing if
    /// the query has ended.
    pub fn cancel(&mut self, cx: &mut Context<'_, Self>, id: u32) {
        if let Some(task) = self.tasks.iter_mut().find(|task| task.whose == Requester::User(id)) {
            task.abandon(&mut self.task_cx);
            self.go_on(cx);
        }
    }

    /// Whether there is a slot for another query of a peer. A full table drops a query that its sender no longer retries, because
    /// it was cancelled or the sender has failed.
    pub(crate) fn make_room(&mut self, now: Time) -> bool {
        let of_peer = |task: &Task| matches!(task.whose, Requester::Peer(..)) && !task.over;
        if self.tasks.iter().filter(|task| of_peer(task)).count() < MAX_PEER_TASKS {
            return true;
        }
        let idlest = self.tasks.iter_mut().filter(|task| of_peer(task)).min_by_key(|task| task.requested);
        let Some(task) = idlest.filter(|task| now.since(task.requested) >= self.task_cx.idle_timeout()) else {
            self.counters.refused += 1;
            return false;
        };
        task.abandon(&mut self.task_cx);
        let wave = task.wave.map(|(wave, _)| wave);
        self.forget_wave(wave);
        true
    }

    fn on_ask(&mut self, cx: Cx<'_, '_>, peer: PeerId, ask: Ask) {
        if self.answer_retry(cx, peer, &ask, None) || !self.make_room(cx.now) {
            return;
        }
        let wait = ask.kept.as_ref().map_or(0, |round| round.due);
        let due = cx.now + Duration::from_millis(wait.into()).min(MAX_WAIT);
        let until = due + Duration::from_millis(ask.within.into()).min(MAX_WAIT);
        let root = ask.below.map_or(self.task_cx.me, |below| below.root);
        let mut task = Task::new(Requester::Peer(peer, ask.id), ask.question, root, cx.now, (due, until));
        if let Some(round) = ask.kept {
            self.on_round(cx, &task.question, &round);
            task.round = Some(round);
        }
        if let Some(below) = ask.below {
            let last = below.last.0.wrapping_sub(root.0);
            let table = Ring { peers: cx.peers, me: self.task_cx.me, root, fan_out: self.task_cx.config.fan_out };
            if let Some(segment) = Segment::between(table.offset(self.task_cx.me), last) {
                let mut members: Vec<PeerId> = table.among(segment, self.task_cx.me).take(below.count as usize + 1).collect();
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

    /// Adds this node's own number to a task that is due.
    fn sample(&mut self, now: Time, i: usize) {
        let (task, me) = (&mut self.tasks[i], self.task_cx.me);
        let inside = task.question.group().matches(self.record.name(), self.record.tags());
        let value = task.question.number().filter(|_| inside).and_then(|name| self.numbers.read(now, name));
        let mut own = Totals::of(me, inside, value, &task.question);
        if inside && task.question.number().is_none() {
            own.names = self.numbers.names().map(|name| (name.clone(), 1)).collect();
        }
        if task.wave.is_some() && value.is_some() {
            own.called.insert(me, self.record.name().into());
        }
        task.totals.add(&own, &task.question.clone());
        task.sampled = true;
    }

    fn on_report(&mut self, cx: Cx<'_, '_>, from: Origin, (peer, id): (PeerId, u32), totals: &Totals) {
        for task in &mut self.tasks {
            match task.on_report(cx, &mut self.task_cx, (peer, id), totals) {
                Ok(true) => return,
                Ok(false) => {}
                Err(why) => {
                    self.counters.rejected += 1;
                    return cx.reject(from, why);
                }
            }
        }
        // What was asked again may be answered twice.
        if (1..=self.task_cx.last).contains(&id) {
            self.counters.late += 1;
        } else {
            self.counters.rejected += 1;
            cx.reject(from, "an answer to no question");
        }
    }

    /// All that is due, then the timer. Every entry ends here.
    pub(crate) fn go_on(&mut self, cx: Cx<'_, '_>) {
        for i in 0..self.tasks.len() {
            if self.tasks[i].over {
                continue;
            }
            self.start_wave(cx, i);
            let task = &self.tasks[i];
            if cx.now >= task.due && !task.sampled {
                self.sample(cx.now, i);
                self.tasks[i].spread(cx, &mut self.task_cx);
            }
            let task = &mut self.tasks[i];
            task.press(cx, &mut self.task_cx);
            if task.is_complete() {
                self.finish(cx, i);
            }
        }
        self.tasks.retain(|task| !task.over);
        self.replies.retain(|reply| reply.expiry() > cx.now);
        self.tend(cx);
        let next = self.tasks.iter().map(Task::next).chain(self.replies.iter().map(Reply::expiry));
        let next = next.chain(self.kept.iter().filter_map(|kept| kept.next())).min();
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
        match task.whose {
            Requester::Peer(peer, id) => {
                task.over = true;
                let reply = Reply::new(peer, id, task, totals.renamed(self.task_cx.me, PeerId::NONE));
                self.reply(cx, reply);
            }
            Requester::User(id) => {
                let mut asked = std::mem::take(&mut task.members);
                asked.push(self.task_cx.me);
                let answer = Answer { id, question: task.question.clone(), asked, totals, took: cx.now.since(task.begun) };
                task.over = true;
                cx.notify(Event::Answered(Box::new(answer)));
            }
            Requester::All(home) => {
                let due = task.due;
                task.over = true;
                self.end_round(cx, home, due, totals);
            }
        }
    }
}

/// All peers, in order of their ids.
pub(crate) fn everybody(cx: Cx<'_, '_>) -> Vec<PeerId> {
    let mut members: Vec<PeerId> = (0..cx.peers.len()).map(|i| cx.peers.get(i)).collect();
    members.sort_unstable();
    members
}

impl Protocol for Aggregate {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.go_on(cx);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        // Neighbours change while a question is under way.
        let peer = from.peer.filter(|peer| *peer != self.task_cx.me && (self.near.is_some() || cx.peers.is_member(*peer)));
        if let Some(stream) = from.path.stream() {
            cx.close(stream);
            if !matches!(message, Message::Report(..)) {
                return cx.reject(from, "a question on a stream");
            }
        }
        // Who has just joined is not known to all: it asks again.
        let Some(peer) = peer else { return self.counters.strangers += 1 };
        self.task_cx.excuse(peer);
        match message {
            Message::Ask(ask) => self.on_ask(cx, peer, ask),
            Message::Report(id, totals) => self.on_report(cx, from, (peer, id), &totals),
            Message::Heard(id) => self.tasks.iter_mut().for_each(|task| task.on_heard(cx.now, &mut self.task_cx, (peer, id))),
            Message::Keep(question) => self.on_keep(cx, question),
            Message::Wave(wave, ask) => self.on_wave(cx, peer, wave, ask),
        }
        self.go_on(cx);
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, _: Timer) {
        self.armed = None;
        self.go_on(cx);
    }

    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        // A former neighbour may still be alive, so a wave keeps waiting for its report.
        if matches!(change, Change::Down | Change::Left) && self.near.is_none() {
            self.tasks.iter_mut().for_each(|task| task.on_gone(cx, &mut self.task_cx, peer));
        }
        if matches!(change, Change::Up | Change::Down | Change::Left) {
            self.task_cx.excuse(peer);
        }
        self.go_on(cx);
    }

    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, what: StreamNews) {
        self.on_reply_stream(cx, stream, what);
    }
}
