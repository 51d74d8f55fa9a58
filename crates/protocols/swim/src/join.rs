//! The joiner's side of a join, and the list of contacts to join through.
//!
//! A *round* tries each contact of a group once. It connects to one contact first, and doubles the
//! number of new connections after every [`HEDGE_DELAY`] without an answer. The join runs on the
//! first connection that opens.
//!
//! The contacts of one [`Swim::join`] call form a group that always gets a result:
//! [`Event::Joined`] for one of them, or [`Event::JoinFailed`] for each. A node without live peers
//! keeps retrying all contacts and restored members until it joins.

use crate::member::is_far_ahead;
use crate::missing::Cause;
use crate::sync::{HEDGE_DELAY, IDLE_TIMEOUT};
use crate::{Event, Member, Message, Swim, Timer};
use bruit_data_structures::Backoff;
use bruit_proto::{
    Class, CloseReason, Context, Duration, Origin, PeerId, Record, Rng, StreamEvent, StreamId, Time,
};
use std::collections::VecDeque;
use std::sync::Arc;

/// The maximum number of explicit contacts retained. The same limit applies separately to resolved
/// seeds.
const MAX_SEEDS: usize = 64;
/// The maximum number of concurrent connection attempts. 256 unresponsive addresses take 8 x
/// [`IDLE_TIMEOUT`] = 40 s.
const MAX_ATTEMPTS: usize = 32;
/// The number of dead members that a round tries, after all other contacts. More would delay the
/// next round.
const MAX_DEAD_CONTACTS: usize = MAX_ATTEMPTS / 2;
/// The limit on concurrent attempts up to which contacts are tried again once all have been tried
/// without an answer. TCP retransmits a lost SYN only after a second, and a new attempt avoids that
/// wait.
const MAX_REPEAT_ATTEMPTS: usize = 4;
/// The maximum number of contact groups queued for a round.
const MAX_QUEUED_GROUPS: usize = 64;
/// The number of redirects after which a round stops following them, so that the join starts over.
const MAX_REDIRECTS: u32 = 16;
/// The delay after a failed round.
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(4));
/// After this many failed rounds, at least two seconds, the contacts count as unreachable. The
/// network may come up late.
const INITIAL_ROUNDS: u32 = 4;

/// The known contacts and the current join round.
pub(crate) struct Join {
    /// The contacts passed to [`Swim::join`], newest first.
    explicit_contacts: Vec<PeerId>,
    /// The contacts that the seed hostnames currently resolve to.
    seeds: Vec<PeerId>,
    /// Groups passed to [`Swim::join`] whose round has not started yet.
    queued: VecDeque<Vec<PeerId>>,
    round: Option<Box<Round>>,
    /// Whether the last round failed and the next one waits for the retry timer.
    backing_off: bool,
    failures: u32,
    pub(crate) joined: bool,
    /// Contacts whose view has not been compared with the local one since the last join.
    unvisited: Vec<PeerId>,
    /// When the first request was sent since [`Swim::take_join_request`] was last called.
    requested_at: Option<Time>,
}

bruit_data_structures::idle!(Join {
    explicit_contacts: Vec::new(),
    seeds: Vec::new(),
    queued: VecDeque::new(),
    round: None,
    backing_off: false,
    failures: 0,
    joined: false,
    unvisited: Vec::new(),
    requested_at: None,
});

/// One attempt to join through a group of contacts.
struct Round {
    /// Whether the group came from [`Swim::join`], so that each failure must be reported.
    explicit: bool,
    /// Whether the local node had no live peers when the round began.
    alone: bool,
    since: Time,
    /// The contacts not tried yet. The last one is tried next.
    untried: Vec<PeerId>,
    attempts: Vec<Attempt>,
    /// The number of attempts started at the last hedge timeout. It doubles at each one.
    batch_size: usize,
    /// The connection that opened first, on which the join runs.
    active_stream: Option<StreamId>,
    /// Redirect targets and retries, which are tried first. Each pair is the peer to connect to and
    /// the original contact.
    retry_first: Vec<(PeerId, PeerId)>,
    /// Contacts that answered `Busy`, and are therefore cluster members.
    busy: Vec<PeerId>,
    redirects: u32,
}

struct Attempt {
    stream: StreamId,
    to: PeerId,
    /// The original contact, which differs from `to` after a redirect.
    contact: PeerId,
}

impl Round {
    fn next(&mut self) -> Option<(PeerId, PeerId)> {
        self.retry_first.pop().or_else(|| self.untried.pop().map(|contact| (contact, contact)))
    }
}

impl Round {
    /// Queues another attempt to the peer with the fewest pending ones, unless
    /// [`MAX_REPEAT_ATTEMPTS`] are pending in total.
    fn queue_repeat(&mut self) {
        let attempts = &self.attempts;
        let times =
            |attempt: &&Attempt| attempts.iter().filter(|other| other.to == attempt.to).count();
        if attempts.len() < MAX_REPEAT_ATTEMPTS
            && let Some(Attempt { to, contact, .. }) = attempts.iter().min_by_key(times)
        {
            self.retry_first.push((*to, *contact));
        }
    }

    /// Returns whether a connection attempt to `to` is pending.
    fn has_attempt_to(&self, to: PeerId) -> bool {
        self.attempts.iter().any(|attempt| attempt.to == to)
    }
}

impl Join {
    /// Returns the explicit contacts and the seeds, without duplicates.
    fn contacts(&self) -> impl Iterator<Item = PeerId> {
        self.explicit_contacts
            .iter()
            .copied()
            .chain(self.seeds.iter().copied().filter(|seed| !self.explicit_contacts.contains(seed)))
    }

    pub(crate) fn random_contact(&self, rng: &mut Rng) -> Option<PeerId> {
        let count = self.contacts().count() as u32;
        (count > 0).then(|| {
            self.contacts().nth(rng.below(count) as usize).expect("the index is below the count")
        })
    }

    pub(crate) fn has_unvisited(&self) -> bool {
        !self.unvisited.is_empty()
    }

    /// Takes the next contact that has not been pinged since the last join.
    ///
    /// Nodes that start together may join each other first and form a separate cluster. Pinging the
    /// other contacts merges it with the rest within seconds.
    pub(crate) fn next_unvisited(&mut self) -> Option<PeerId> {
        self.unvisited.pop()
    }

    /// Returns whether a round began less than a second ago, in which case the member table may be
    /// about to grow.
    pub(crate) fn started_recently(&self, now: Time) -> bool {
        self.round.as_ref().is_some_and(|round| now.since(round.since) < Duration::from_secs(1))
    }

    /// Returns whether the current join runs on `stream`.
    fn runs_on(&self, stream: StreamId) -> bool {
        self.round.as_ref().is_some_and(|round| round.active_stream == Some(stream))
    }
}

impl Swim {
    /// Joins a cluster through one of `contacts`, which are ids from the node's address book. They
    /// take priority over seeds.
    ///
    /// The result is an [`Event::Joined`] that names the successful contact, or an
    /// [`Event::JoinFailed`] for each contact. The contacts are retained as seeds and retried
    /// whenever the node has no live peers.
    pub fn join(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        let leaving = self.is_leaving();
        let join = &mut self.active.join;
        let mut group: Vec<PeerId> = Vec::new();
        for contact in contacts.iter() {
            if !group.contains(contact) {
                group.push(*contact)
            }
        }
        if group.is_empty() {
            return;
        }
        if leaving || join.queued.len() >= MAX_QUEUED_GROUPS {
            for contact in group {
                cx.notify(Event::JoinFailed { contact, why: CloseReason::Refused });
            }
            return;
        }
        join.explicit_contacts.retain(|old| !group.contains(old));
        join.explicit_contacts.splice(..0, group.iter().copied());
        join.explicit_contacts.truncate(MAX_SEEDS);
        // Concurrent calls with the same contacts share one round and its result.
        if !join.queued.contains(&group) {
            join.queued.push_back(group);
        }
        self.cancel_automatic_round(cx);
        self.begin_round(cx);
    }

    /// Tries again at once, because the reason for which `failed` or another contact has turned the
    /// node away has ended.
    pub fn retry_join(&mut self, cx: &mut Context<'_, Self>, failed: Option<PeerId>) {
        match failed.filter(|contact| self.active.join.explicit_contacts.contains(contact)) {
            Some(contact) => self.join(cx, &[contact]),
            None => {
                self.cancel_automatic_round(cx);
                self.begin_round(cx);
            }
        }
    }

    /// Replaces the contacts that the seed hostnames resolve to.
    ///
    /// If any are new, a node without live peers tries to join immediately. Any other node pings
    /// the new ones to compare views.
    pub fn set_seeds(&mut self, cx: &mut Context<'_, Self>, contacts: &[PeerId]) {
        let resolved: Vec<PeerId> = contacts.iter().take(MAX_SEEDS).copied().collect();
        let join = &mut self.active.join;
        let old = std::mem::replace(&mut join.seeds, resolved);
        join.unvisited.retain(|contact| {
            join.explicit_contacts.contains(contact) || join.seeds.contains(contact)
        });
        let new: Vec<PeerId> =
            join.seeds.iter().filter(|seed| !old.contains(seed)).copied().collect();
        if new.is_empty() {
            return;
        }
        if self.members.live_count() == 0 {
            self.cancel_automatic_round(cx);
            self.begin_round(cx);
        } else {
            self.active.join.unvisited.extend(new);
        }
    }

    /// Returns whether the node has no live peers and is in its first join rounds, through contacts
    /// or restored members.
    pub fn is_joining(&self) -> bool {
        let join = &self.active.join;
        self.members.live_count() == 0
            && join.failures < INITIAL_ROUNDS
            && (join.round.is_some() || join.backing_off)
    }

    /// Returns when the first request to join was sent since the last call. A member may have listed
    /// the node from then on, even if no answer has arrived.
    pub fn take_join_request(&mut self) -> Option<Time> {
        self.active.join.requested_at?;
        self.active.join.requested_at.take()
    }

    /// Counts a message to a node without peers as its request to join. The sender may list an earlier
    /// process of that name, and then lists this one as soon as it answers.
    pub(crate) fn note_caller(&mut self, now: Time) {
        if self.members.live_count() == 0 {
            self.active.join.requested_at.get_or_insert(now);
        }
    }

    /// Starts a join round if the node has lost all its peers, since a seed may be reachable again.
    pub(crate) fn rejoin_when_alone(&mut self, cx: &mut Context<'_, Self>) {
        if self.members.live_count() == 0
            && self.active.join.joined
            && !self.active.join.backing_off
        {
            self.begin_round(cx);
        }
    }

    /// Cancels an automatic round that has no open connection yet, so that newer contacts can be
    /// tried instead.
    fn cancel_automatic_round(&mut self, cx: &mut Context<'_, Self>) {
        if let Some(round) =
            self.active.join.round.take_if(|round| !round.explicit && round.active_stream.is_none())
        {
            for attempt in round.attempts.iter() {
                cx.close(attempt.stream);
            }
        }
    }

    /// Starts a round for the next queued group. If there is none, a node without live peers tries
    /// every known contact.
    pub(crate) fn begin_round(&mut self, cx: &mut Context<'_, Self>) {
        if self.is_leaving() || self.active.join.round.is_some() {
            return;
        }
        let alone = self.members.live_count() == 0;
        let group = self.active.join.queued.pop_front();
        let explicit = group.is_some();
        let mut untried = match group {
            Some(group) => group,
            None if alone => self.all_contacts(),
            None => return,
        };
        if !untried.is_empty() {
            // Start at a random contact, to spread the load of nodes that start together.
            let first = cx.rng.below(untried.len() as u32) as usize;
            untried.rotate_left(first);
        }
        if !explicit {
            let dead = self.ranked(
                self.absent_members(Cause::Failed).filter(|member| member.has_died_earlier()),
                cx.now,
            );
            untried.splice(..0, dead.into_iter().take(MAX_DEAD_CONTACTS).rev().map(Member::id));
        }
        if untried.is_empty() {
            return;
        }
        self.active.join.backing_off = false;
        self.active.join.round = Some(Box::new(Round {
            explicit,
            alone,
            since: cx.now,
            untried,
            attempts: Vec::new(),
            batch_size: 1,
            active_stream: None,
            retry_first: Vec::new(),
            busy: Vec::new(),
            redirects: 0,
        }));
        self.connect(cx, 1);
    }

    /// Returns the contacts and the restored members that are not known to have died, interleaved.
    fn all_contacts(&self) -> Vec<PeerId> {
        let mut contacts = self.active.join.contacts();
        let stored_as_live =
            self.absent_members(Cause::Failed).filter(|member| !member.has_died_earlier());
        let mut restored = stored_as_live.chain(self.absent_members(Cause::Left)).map(Member::id);
        let mut all = Vec::new();
        loop {
            let pair = (contacts.next(), restored.next());
            all.extend(pair.0.into_iter().chain(pair.1));
            if pair == (None, None) {
                return all;
            }
        }
    }

    /// Starts up to `count` more connection attempts.
    fn connect(&mut self, cx: &mut Context<'_, Self>, count: usize) {
        let Some(round) = &mut self.active.join.round else { return };
        for _ in 0..count.min(MAX_ATTEMPTS.saturating_sub(round.attempts.len())) {
            let Some((to, contact)) = round.next() else { break };
            let stream = cx.open(to, Class::Bulk, IDLE_TIMEOUT);
            cx.label(stream, "join");
            round.attempts.push(Attempt { stream, to, contact });
        }
        cx.set(Timer::Join, HEDGE_DELAY);
    }

    /// Hedges slow connection attempts with further ones, or starts the next round after a backoff.
    pub(crate) fn on_join_timer(&mut self, cx: &mut Context<'_, Self>) {
        match &mut self.active.join.round {
            Some(round) if round.active_stream.is_none() => {
                round.batch_size = (round.batch_size * 2).min(MAX_ATTEMPTS);
                let batch_size = round.batch_size;
                if round.untried.is_empty() && round.retry_first.is_empty() {
                    round.queue_repeat();
                }
                if !round.untried.is_empty() || !round.retry_first.is_empty() {
                    self.connect(cx, batch_size);
                }
            }
            Some(_) => {}
            None => {
                self.active.join.backing_off = false;
                self.begin_round(cx);
            }
        }
    }

    pub(crate) fn join_stream(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        event: StreamEvent,
    ) {
        if self.active.join.round.is_none() {
            return;
        }
        if self.is_leaving() {
            return self.cancel_round(cx);
        }
        let Some(round) = &mut self.active.join.round else { return };
        let Some(i) = round.attempts.iter().position(|attempt| attempt.stream == stream) else {
            return;
        };
        match event {
            StreamEvent::Opened if round.active_stream.is_some() => {
                // Another connection opened first. Keep this peer as a fallback in case that join
                // fails.
                let Attempt { to, contact, .. } = round.attempts.swap_remove(i);
                if !round.has_attempt_to(to) {
                    round.retry_first.push((to, contact));
                }
                cx.close(stream);
            }
            StreamEvent::Opened => {
                round.active_stream = Some(stream);
                cx.cancel(Timer::Join);
                if self.open_session(stream) {
                    self.set_initiated(stream);
                    self.send_join(cx, stream);
                }
            }
            StreamEvent::Closed(why) => {
                let Attempt { contact, .. } = round.attempts.swap_remove(i);
                let was_active =
                    round.active_stream.take_if(|active_stream| *active_stream == stream).is_some();
                self.on_attempt_failed(cx, contact, why, was_active);
            }
        }
    }

    fn send_join(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) {
        self.active.join.requested_at.get_or_insert(cx.now);
        let me = self.me();
        let message = Message::Join { incarnation: me.incarnation, record: me.record.clone() };
        self.enqueue(cx, stream, message);
    }

    /// Handles a failed attempt: tries the next contact, or ends the round. `was_active` is whether
    /// the join ran on it.
    fn on_attempt_failed(
        &mut self,
        cx: &mut Context<'_, Self>,
        contact: PeerId,
        why: CloseReason,
        was_active: bool,
    ) {
        let Some(round) = &mut self.active.join.round else { return };
        if !was_active && round.attempts.iter().any(|attempt| attempt.contact == contact) {
            return; // another attempt for this contact may still succeed
        }
        let exhausted = round.active_stream.is_none()
            && round.attempts.is_empty()
            && round.untried.is_empty()
            && round.retry_first.is_empty();
        // The contact gossiped the local node's record before the stream broke, so other members
        // completed the join.
        if was_active && round.alone && self.members.live_count() > 0 {
            return self.complete_join(cx, contact);
        }
        if !round.busy.contains(&contact) && (round.explicit || exhausted) {
            // A clean close without a completed join counts as a refusal.
            let why = if why == CloseReason::Done { CloseReason::Refused } else { why };
            cx.notify(Event::JoinFailed { contact, why });
        }
        if exhausted {
            self.end_round(cx);
        } else if round.active_stream.is_none() {
            self.connect(cx, 1);
        }
    }

    /// Ends a round in which no contact completed the join, and schedules the next round.
    fn end_round(&mut self, cx: &mut Context<'_, Self>) {
        let Some(round) = self.active.join.round.take() else { return };
        if let Some(contact) = round.busy.first() {
            // A busy contact is a cluster member. With live peers the join has succeeded; otherwise
            // the contact is retried.
            if self.members.live_count() > 0 {
                return self.complete_join(cx, *contact);
            }
            if round.explicit {
                self.active.join.queued.push_back(round.busy);
            }
        } else if !self.active.join.queued.is_empty() {
            return self.begin_round(cx);
        }
        let join = &mut self.active.join;
        let backoff = RETRY_BACKOFF.delay(join.failures);
        join.failures += 1;
        join.backing_off = true;
        let backoff = cx.rng.between(backoff / 2, backoff);
        cx.set(Timer::Join, backoff);
    }

    /// Handles `StaleIncarnation`: the cluster has the local name at `incarnation`, so the join is
    /// repeated with a higher one.
    pub(crate) fn on_stale_incarnation(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        incarnation: u64,
    ) {
        let Some(stream) = from.path.stream().filter(|s| self.is_initiated(*s)) else { return };
        if is_far_ahead(incarnation, self.me().incarnation) && self.active.join.joined {
            return cx.reject(from, "incarnation far ahead");
        }
        let Some(next) = incarnation.checked_add(1) else {
            return cx.reject(from, "incarnation far ahead");
        };
        let me = self.id();
        self.members.update(me, |m| m.incarnation = m.incarnation.max(next));
        self.send_join(cx, stream);
    }

    pub(crate) fn on_name_taken(&mut self, cx: &mut Context<'_, Self>, from: Origin) {
        if from.path.stream().is_some_and(|stream| self.active.join.runs_on(stream)) {
            self.cancel_round(cx);
            self.lose_name(cx);
        }
    }

    /// Handles `Busy`: closes the stream and, during a join, queues the member that the contact
    /// redirects to.
    pub(crate) fn on_busy(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        ask: Option<Arc<Record>>,
    ) {
        let Some(stream) = from.path.stream() else { return };
        cx.close(stream);
        if !self.active.join.runs_on(stream) {
            return;
        }
        let record = ask.filter(|record| record.id() != self.id());
        if let Some(record) =
            record.as_ref().filter(|record| self.members.status(record.id()).is_none())
        {
            cx.set_peer_record(record.id(), Some(record));
        }
        let Some(round) = &mut self.active.join.round else { return };
        let Some(contact) = round
            .attempts
            .iter()
            .find(|attempt| attempt.stream == stream)
            .map(|attempt| attempt.contact)
        else {
            return;
        };
        if !round.busy.contains(&contact) {
            round.busy.push(contact);
        }
        round.redirects += 1;
        if round.redirects < MAX_REDIRECTS
            && let Some(record) = record
        {
            round.retry_first.push((record.id(), contact));
        }
    }

    /// Completes the join when the full sync on its stream has finished.
    pub(crate) fn join_done(&mut self, cx: &mut Context<'_, Self>, stream: StreamId) {
        if !self.active.join.runs_on(stream) {
            return;
        }
        let Some(round) = &mut self.active.join.round else { return };
        // Remove the attempt so that its stream stays open for the rest of the sync.
        let Some(i) = round.attempts.iter().position(|attempt| attempt.stream == stream) else {
            return;
        };
        let contact = round.attempts.swap_remove(i).contact;
        self.complete_join(cx, contact);
    }

    /// Completes a join through `contact`, or through a member that it led to.
    fn complete_join(&mut self, cx: &mut Context<'_, Self>, contact: PeerId) {
        self.cancel_round(cx);
        let join = &mut self.active.join;
        join.failures = 0;
        join.backing_off = false;
        join.joined = true;
        join.unvisited = join.contacts().filter(|other| *other != contact).collect();
        cx.notify(Event::Joined { contact });
        self.flush(cx);
        self.begin_settling(cx);
        self.begin_round(cx);
    }

    /// Ends the current round and closes its pending connections.
    fn cancel_round(&mut self, cx: &mut Context<'_, Self>) {
        if let Some(round) = self.active.join.round.take() {
            for attempt in round.attempts.iter() {
                cx.close(attempt.stream);
            }
        }
        cx.cancel(Timer::Join);
    }
}
