//! How this node gets into a cluster, and stays in touch with those through whom it can.
//!
//! A *round* asks a group of contacts: one at first, twice as many with each moment that passes without an answer, each once.
//! Whoever answers first carries the join. Contacts that somebody names are a group of their own, and each is answered for:
//! [`Event::Joined`] through one of them, or [`Event::JoinFailed`] for each. A node that is alone goes on with all contacts that
//! it has, and those whom an earlier process knew, until somebody lets it in.

use crate::member::is_far_ahead;
use crate::sync::{HEDGE, SILENCE};
use crate::{Event, Message, Swim, Timer};
use bruit_proto::{Class, Context, Duration, Origin, PeerId, Record, Rng, StreamId, StreamNews, Time, Why};
use std::collections::VecDeque;
use std::sync::Arc;

/// Contacts remembered of those that were named, and as many behind the names of seeds.
const MAX_SEEDS: usize = 64;
/// Dials at once: 256 addresses that nobody answers at take eight times [`SILENCE`], 40 s.
const MAX_DIALS: usize = 32;
/// Dials at once when all contacts have been dialled and none has answered: TCP sends a lost first segment again after a second,
/// and another dial need not wait for it.
const DIALS_AGAIN: usize = 4;
/// Groups that wait for their round.
const MAX_WAITING: usize = 64;
/// Sent on more often than this, a join begins anew.
const MAX_HOPS: u32 = 16;
/// The first pause after a join that failed, doubled up to the second.
const RETRY: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(4));
/// After this many failed rounds, at least two seconds, the contacts count as unreachable. The network may come up late.
const FIRST_ROUNDS: u32 = 4;

/// Contacts, and the round under way.
pub(crate) struct Join {
    /// Contacts that somebody named, the newest first.
    named: Vec<PeerId>,
    /// What the names of seeds lead to now.
    seeds: Vec<PeerId>,
    /// Groups that somebody waits for.
    waiting: VecDeque<Vec<PeerId>>,
    round: Option<Box<Round>>,
    /// The last round failed, and the next one begins by the timer.
    pausing: bool,
    failures: u32,
    pub(crate) joined: bool,
    /// Contacts that were not asked for their view since the last join.
    unasked: Vec<PeerId>,
}

bruit_kit::idle!(Join {
    named: Vec::new(),
    seeds: Vec::new(),
    waiting: VecDeque::new(),
    round: None,
    pausing: false,
    failures: 0,
    joined: false,
    unasked: Vec::new(),
});

/// A group of contacts that is asked.
struct Round {
    /// Somebody waits for the answer of each.
    named: bool,
    /// Nobody else was known when it began.
    alone: bool,
    since: Time,
    /// Not dialled yet, the next one last.
    left: Vec<PeerId>,
    dials: Vec<Dial>,
    /// How many more are dialled when another moment has passed.
    more: usize,
    /// The dial that was answered first.
    carrier: Option<StreamId>,
    /// Members in whose hands contacts put us.
    sent_to: Vec<(PeerId, PeerId)>,
    /// Contacts that did: they are of the cluster.
    busy: Vec<PeerId>,
    hops: u32,
}

struct Dial {
    stream: StreamId,
    to: PeerId,
    /// The contact that is asked, here or where it sent us.
    contact: PeerId,
}

impl Round {
    fn next(&mut self) -> Option<(PeerId, PeerId)> {
        self.sent_to.pop().or_else(|| self.left.pop().map(|contact| (contact, contact)))
    }
}

impl Round {
    /// Whoever was dialled least is dialled again, if few are.
    fn again(&mut self) {
        let dials = &self.dials;
        let times = |dial: &&Dial| dials.iter().filter(|other| other.to == dial.to).count();
        if let Some(Dial { to, contact, .. }) = dials.iter().min_by_key(times).filter(|_| dials.len() < DIALS_AGAIN) {
            self.sent_to.push((*to, *contact));
        }
    }

    /// Whether another dial to the same one is under way.
    fn dials(&self, to: PeerId) -> bool {
        self.dials.iter().any(|dial| dial.to == to)
    }
}

impl Join {
    /// All contacts, each once.
    fn contacts(&self) -> impl Iterator<Item = PeerId> {
        self.named.iter().copied().chain(self.seeds.iter().copied().filter(|seed| !self.named.contains(seed)))
    }

    pub(crate) fn some_seed(&self, rng: &mut Rng) -> Option<PeerId> {
        let count = self.contacts().count() as u32;
        (count > 0).then(|| self.contacts().nth(rng.below(count) as usize).expect("counted"))
    }

    pub(crate) fn has_unasked(&self) -> bool {
        !self.unasked.is_empty()
    }

    /// The next contact that was not asked since the last join. Nodes that start together find each other first and may be an
    /// island; whom else the seeds know is found within seconds so.
    pub(crate) fn next_unasked(&mut self) -> Option<PeerId> {
        self.unasked.pop()
    }

    /// A join that began less than a second ago may still bring more than this node knows.
    pub(crate) fn is_young(&self, now: Time) -> bool {
        self.round.as_ref().is_some_and(|round| now.since(round.since) < Duration::from_secs(1))
    }

    /// Whether somebody is being asked on this stream to let us in.
    fn asks_on(&self, stream: StreamId) -> bool {
        self.round.as_ref().is_some_and(|round| round.carrier == Some(stream))
    }
}

impl Swim {
    /// Joins through one of these contacts, which come from the node's book, before any other. [`Event::Joined`] names the one
    /// that let us in, or [`Event::JoinFailed`] follows for each. They are remembered as seeds, and tried again as long as nobody
    /// else is known.
    pub fn join(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        let leaving = self.is_leaving();
        let join = &mut self.active.join;
        let mut group: Vec<PeerId> = Vec::new();
        contacts.iter().for_each(|contact| {
            if !group.contains(contact) {
                group.push(*contact)
            }
        });
        if group.is_empty() {
            return;
        }
        if leaving || join.waiting.len() >= MAX_WAITING {
            return group.into_iter().for_each(|contact| cx.notify(Event::JoinFailed { contact, why: Why::Refused }));
        }
        join.named.retain(|old| !group.contains(old));
        join.named.splice(..0, group.iter().copied());
        join.named.truncate(MAX_SEEDS);
        // Whoever asks for the same meanwhile hears the same answer.
        if !join.waiting.contains(&group) {
            join.waiting.push_back(group);
        }
        self.give_way(cx);
        self.begin_round(cx);
    }

    /// What the names of seeds lead to now, in place of what they led to before. Of a node that is alone they are asked at once;
    /// else the new ones are asked for their view.
    pub fn set_seeds(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        let join = &mut self.active.join;
        let now: Vec<PeerId> = contacts.iter().take(MAX_SEEDS).copied().collect();
        let old = std::mem::replace(&mut join.seeds, now);
        join.unasked.retain(|contact| join.named.contains(contact) || join.seeds.contains(contact));
        let new: Vec<PeerId> = join.seeds.iter().filter(|seed| !old.contains(seed)).copied().collect();
        if new.is_empty() {
            return;
        }
        if self.members.live_count() == 0 {
            self.give_way(cx);
            self.begin_round(cx);
        } else {
            self.active.join.unasked.extend(new);
        }
    }

    /// Whether the node is alone and still in its first rounds of joining, through its contacts or the members of an earlier process.
    pub fn is_joining(&self) -> bool {
        let join = &self.active.join;
        self.members.live_count() == 0 && join.failures < FIRST_ROUNDS && (join.round.is_some() || join.pausing)
    }

    /// Everybody else is gone: the way back leads through the seeds, one of which may be there again.
    pub(crate) fn rejoin_when_alone(&mut self, cx: &mut Context<'_, Self>) {
        if self.members.live_count() == 0 && self.active.join.joined && !self.active.join.pausing {
            self.begin_round(cx);
        }
    }

    /// A round that nobody waits for and that nobody has answered ends: there is something better to ask.
    fn give_way(&mut self, cx: &mut Context<'_, Self>) {
        if let Some(round) = self.active.join.round.take_if(|round| !round.named && round.carrier.is_none()) {
            round.dials.iter().for_each(|dial| cx.close(dial.stream));
        }
    }

    /// Asks the next group that somebody waits for; whoever is alone asks everybody.
    pub(crate) fn begin_round(&mut self, cx: &mut Context<'_, Self>) {
        if self.is_leaving() || self.active.join.round.is_some() {
            return;
        }
        let alone = self.members.live_count() == 0;
        let group = self.active.join.waiting.pop_front();
        let named = group.is_some();
        let mut left = match group {
            Some(group) => group,
            None if alone => self.whoever(),
            None => return,
        };
        if left.is_empty() {
            return;
        }
        // Those who start together begin at different ones.
        let first = cx.rng.below(left.len() as u32) as usize;
        left.rotate_left(first);
        self.active.join.pausing = false;
        self.active.join.round = Some(Box::new(Round {
            named,
            alone,
            since: cx.now,
            left,
            dials: Vec::new(),
            more: 1,
            carrier: None,
            sent_to: Vec::new(),
            busy: Vec::new(),
            hops: 0,
        }));
        self.dial(cx, 1);
    }

    /// Contacts and those whom an earlier process knew, in turn.
    fn whoever(&self) -> Vec<PeerId> {
        let (mut contacts, mut recalled) = (self.active.join.contacts(), self.recalled().map(crate::Member::id));
        let mut all = Vec::new();
        loop {
            let pair = (contacts.next(), recalled.next());
            all.extend(pair.0.into_iter().chain(pair.1));
            if pair == (None, None) {
                return all;
            }
        }
    }

    /// Dials so many more.
    fn dial(&mut self, cx: &mut Context<'_, Self>, count: usize) {
        let Some(round) = &mut self.active.join.round else { return };
        for _ in 0..count.min(MAX_DIALS.saturating_sub(round.dials.len())) {
            let Some((to, contact)) = round.next() else { break };
            let stream = cx.open(to, Class::Bulk, SILENCE);
            cx.label(stream, "join");
            round.dials.push(Dial { stream, to, contact });
        }
        cx.set(Timer::Join, HEDGE);
    }

    /// Dials are slow, or it is time to try again.
    pub(crate) fn go_on_joining(&mut self, cx: &mut Context<'_, Self>) {
        match &mut self.active.join.round {
            Some(round) if round.carrier.is_none() => {
                round.more = (round.more * 2).min(MAX_DIALS);
                let more = round.more;
                if round.left.is_empty() && round.sent_to.is_empty() {
                    round.again();
                }
                if !round.left.is_empty() || !round.sent_to.is_empty() {
                    self.dial(cx, more);
                }
            }
            Some(_) => {}
            None => {
                self.active.join.pausing = false;
                self.begin_round(cx);
            }
        }
    }

    pub(crate) fn join_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, what: StreamNews) {
        if self.active.join.round.is_none() {
            return;
        }
        if self.is_leaving() {
            return self.give_up_joining(cx);
        }
        let Some(round) = &mut self.active.join.round else { return };
        let Some(i) = round.dials.iter().position(|dial| dial.stream == stream) else { return };
        match what {
            StreamNews::Opened if round.carrier.is_some() => {
                // Another was faster; this one is asked if that comes to nothing.
                let Dial { to, contact, .. } = round.dials.swap_remove(i);
                if !round.dials(to) {
                    round.sent_to.push((to, contact));
                }
                cx.close(stream);
            }
            StreamNews::Opened => {
                round.carrier = Some(stream);
                cx.cancel(Timer::Join);
                if self.talk_on(stream) {
                    self.asks_on(stream);
                    self.ask_to_join(cx, stream);
                }
            }
            StreamNews::Closed(why) => {
                let Dial { contact, .. } = round.dials.swap_remove(i);
                let carried = round.carrier.take_if(|carrier| *carrier == stream).is_some();
                self.not_let_in(cx, contact, why, carried);
            }
        }
    }

    fn ask_to_join(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) {
        let me = self.me();
        let message = Message::Join { incarnation: me.incarnation, record: me.record.clone() };
        self.say(cx, stream, message);
    }

    /// A dial came to nothing: on to the next, or to the end of the round.
    fn not_let_in(&mut self, cx: &mut Context<'_, Self>, contact: PeerId, why: Why, carried: bool) {
        let Some(round) = &mut self.active.join.round else { return };
        if !carried && round.dials.iter().any(|dial| dial.contact == contact) {
            return; // another dial to it may be answered
        }
        let over = round.carrier.is_none() && round.dials.is_empty() && round.left.is_empty() && round.sent_to.is_empty();
        // Who was asked has told others of us before it broke off, and they let us in.
        if carried && round.alone && self.members.live_count() > 0 {
            return self.let_in(cx, contact);
        }
        if !round.busy.contains(&contact) && (round.named || over) {
            // It closed without a word of why.
            let why = if why == Why::Done { Why::Refused } else { why };
            cx.notify(Event::JoinFailed { contact, why });
        }
        if over {
            self.end_round(cx);
        } else if round.carrier.is_none() {
            self.dial(cx, 1);
        }
    }

    /// All were asked, and nobody has let us in.
    fn end_round(&mut self, cx: &mut Context<'_, Self>) {
        let Some(round) = self.active.join.round.take() else { return };
        if let Some(contact) = round.busy.first() {
            // It is of the cluster, and so are we; or it has too many to serve, and is asked again.
            if self.members.live_count() > 0 {
                return self.let_in(cx, *contact);
            }
            if round.named {
                self.active.join.waiting.push_back(round.busy);
            }
        } else if !self.active.join.waiting.is_empty() {
            return self.begin_round(cx);
        }
        let join = &mut self.active.join;
        let pause = (RETRY.0 * 2u32.saturating_pow(join.failures.min(8))).min(RETRY.1);
        join.failures += 1;
        join.pausing = true;
        let pause = cx.rng.between(pause / 2, pause);
        cx.set(Timer::Join, pause);
    }

    /// My name is known: announce above it.
    pub(crate) fn on_above(&mut self, cx: &mut Context<'_, Self>, from: Origin, incarnation: u64) {
        let Some(stream) = from.path.stream().filter(|s| self.is_asking_on(*s)) else { return };
        if is_far_ahead(incarnation, self.me().incarnation) && self.active.join.joined {
            return cx.reject(from, "incarnation far ahead");
        }
        let Some(next) = incarnation.checked_add(1) else { return cx.reject(from, "incarnation far ahead") };
        let me = self.id();
        self.members.update(me, |m| m.incarnation = m.incarnation.max(next));
        self.ask_to_join(cx, stream);
    }

    pub(crate) fn on_taken(&mut self, cx: &mut Context<'_, Self>, from: Origin) {
        if from.path.stream().is_some_and(|stream| self.active.join.asks_on(stream)) {
            self.give_up_joining(cx);
            self.lose_name(cx);
        }
    }

    /// Too many ask there: ask this member instead.
    pub(crate) fn on_busy(&mut self, cx: &mut Context<'_, Self>, from: Origin, ask: Option<Arc<Record>>) {
        let Some(stream) = from.path.stream() else { return };
        cx.close(stream);
        if !self.active.join.asks_on(stream) {
            return;
        }
        let record = ask.filter(|record| record.id() != self.id());
        if let Some(record) = record.as_ref().filter(|record| self.members.status(record.id()).is_none()) {
            cx.know(record.id(), Some(record));
        }
        let Some(round) = &mut self.active.join.round else { return };
        let Some(contact) = round.dials.iter().find(|dial| dial.stream == stream).map(|dial| dial.contact) else { return };
        if !round.busy.contains(&contact) {
            round.busy.push(contact);
        }
        round.hops += 1;
        round.sent_to.extend(record.filter(|_| round.hops < MAX_HOPS).map(|record| (record.id(), contact)));
    }

    /// The first full sync is done.
    pub(crate) fn join_done(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) {
        if !self.active.join.asks_on(stream) {
            return;
        }
        let Some(round) = &mut self.active.join.round else { return };
        // What else is to be said there goes on.
        let Some(i) = round.dials.iter().position(|dial| dial.stream == stream) else { return };
        let contact = round.dials.swap_remove(i).contact;
        self.let_in(cx, contact);
    }

    /// This node is in the cluster: a contact let it in, or others to whom it led.
    fn let_in(&mut self, cx: &mut Context<'_, Self>, contact: PeerId) {
        self.give_up_joining(cx);
        let join = &mut self.active.join;
        (join.failures, join.pausing, join.joined) = (0, false, true);
        join.unasked = join.contacts().filter(|other| *other != contact).collect();
        cx.notify(Event::Joined { contact });
        self.flush(cx);
        self.begin_settling(cx);
        self.begin_round(cx);
    }

    /// The round is over, whoever might still answer.
    fn give_up_joining(&mut self, cx: &mut Context<'_, Self>) {
        if let Some(round) = self.active.join.round.take() {
            round.dials.iter().for_each(|dial| cx.close(dial.stream));
        }
        cx.cancel(Timer::Join);
    }
}
