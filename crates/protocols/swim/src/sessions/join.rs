//! The joiner's side of a join, and the list of contacts to join through.
//!
//! A *round* tries each contact of a group once. It connects to one contact first, and doubles the
//! number of new connections after every [`HEDGE_DELAY`] without an answer. The join runs on the
//! first connection that opens.
//!
//! The contacts of one [`Joiner::join`] call form a group that always gets a result:
//! [`Event::Joined`] for one of them, or [`Event::JoinFailed`] for each. A node without live peers
//! keeps retrying all contacts and restored members until it joins.

use super::sync::Syncs;
use crate::view::View;
use crate::view::missing::Cause;
use crate::{Cx, Event, HEDGE_DELAY, IDLE_TIMEOUT, Member, Message, Timer};
use bruit_data_structures::Backoff;
use bruit_proto::{Class, CloseReason, Duration, PeerId, Record, Rng, StreamEvent, StreamId, Time};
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
pub(crate) struct Joiner {
    /// The contacts passed to [`Joiner::join`], newest first.
    explicit_contacts: Vec<PeerId>,
    /// The contacts that the seed hostnames currently resolve to.
    seeds: Vec<PeerId>,
    /// Groups passed to [`Joiner::join`] whose round has not started yet.
    queued: VecDeque<Vec<PeerId>>,
    round: Option<Box<Round>>,
    /// Whether the last round failed and the next one waits for the retry timer.
    backing_off: bool,
    failures: u32,
    joined: bool,
    /// Contacts whose view has not been compared with the local one since the last join.
    unvisited: Vec<PeerId>,
    /// When the first request was sent since [`Joiner::take_request`] was last called.
    requested_at: Option<Time>,
}

bruit_data_structures::idle!(Joiner {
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
    /// Whether the group came from [`Joiner::join`], so that each failure must be reported.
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

impl Joiner {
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

    /// Takes the next contact that has not been pinged since the last join.
    ///
    /// Nodes that start together may join each other first and form a separate cluster. Pinging the
    /// other contacts merges it with the rest within seconds.
    pub(crate) fn next_unvisited(&mut self) -> Option<PeerId> {
        self.unvisited.pop()
    }

    /// Returns whether a round began less than a second ago, in which case the member table may be
    /// about to grow.
    pub(super) fn started_recently(&self, now: Time) -> bool {
        self.round.as_ref().is_some_and(|round| now.since(round.since) < Duration::from_secs(1))
    }

    /// Returns whether the current join runs on `stream`.
    fn runs_on(&self, stream: StreamId) -> bool {
        self.round.as_ref().is_some_and(|round| round.active_stream == Some(stream))
    }

    pub(super) fn has_joined(&self) -> bool {
        self.joined
    }

    /// Queues a round through `contacts`, and retains them.
    pub(crate) fn join(&mut self, cx: Cx, view: &View, contacts: &[PeerId]) {
        let mut group: Vec<PeerId> = Vec::new();
        for contact in contacts.iter() {
            if !group.contains(contact) {
                group.push(*contact)
            }
        }
        if group.is_empty() {
            return;
        }
        if view.is_leaving() || self.queued.len() >= MAX_QUEUED_GROUPS {
            for contact in group {
                cx.notify(Event::JoinFailed { contact, why: CloseReason::Refused });
            }
            return;
        }
        self.explicit_contacts.retain(|old| !group.contains(old));
        self.explicit_contacts.splice(..0, group.iter().copied());
        self.explicit_contacts.truncate(MAX_SEEDS);
        // Concurrent calls with the same contacts share one round and its result.
        if !self.queued.contains(&group) {
            self.queued.push_back(group);
        }
        self.cancel_automatic_round(cx);
        self.begin_round(cx, view);
    }

    /// Tries again at once, through `failed` if that is an explicit contact.
    pub(crate) fn retry(&mut self, cx: Cx, view: &View, failed: Option<PeerId>) {
        match failed.filter(|contact| self.explicit_contacts.contains(contact)) {
            Some(contact) => self.join(cx, view, &[contact]),
            None => {
                self.cancel_automatic_round(cx);
                self.begin_round(cx, view);
            }
        }
    }

    /// Replaces the seeds, and joins through the new ones or visits them.
    pub(crate) fn set_seeds(&mut self, cx: Cx, view: &View, contacts: &[PeerId]) {
        let resolved: Vec<PeerId> = contacts.iter().take(MAX_SEEDS).copied().collect();
        let old = std::mem::replace(&mut self.seeds, resolved);
        self.unvisited.retain(|contact| {
            self.explicit_contacts.contains(contact) || self.seeds.contains(contact)
        });
        let new: Vec<PeerId> =
            self.seeds.iter().filter(|seed| !old.contains(seed)).copied().collect();
        if new.is_empty() {
            return;
        }
        if view.members().live_count() == 0 {
            self.cancel_automatic_round(cx);
            self.begin_round(cx, view);
        } else {
            self.unvisited.extend(new);
        }
    }

    pub(crate) fn is_in_first_rounds(&self) -> bool {
        self.failures < INITIAL_ROUNDS && (self.round.is_some() || self.backing_off)
    }

    pub(crate) fn take_request(&mut self) -> Option<Time> {
        self.requested_at.take()
    }

    /// Counts a message to a node without peers as its request to join. The sender may list an
    /// earlier process of that name, and then lists this one as soon as it answers.
    pub(crate) fn note_caller(&mut self, now: Time) {
        self.requested_at.get_or_insert(now);
    }

    /// Starts a round for a node that has lost all its peers, since a seed may be reachable again.
    pub(crate) fn rejoin(&mut self, cx: Cx, view: &View) {
        if self.joined && !self.backing_off {
            self.begin_round(cx, view);
        }
    }

    /// Cancels an automatic round that has no open connection yet, so that newer contacts can be
    /// tried instead.
    fn cancel_automatic_round(&mut self, cx: Cx) {
        if let Some(round) =
            self.round.take_if(|round| !round.explicit && round.active_stream.is_none())
        {
            for attempt in round.attempts.iter() {
                cx.close(attempt.stream);
            }
        }
    }

    /// Starts a round for the next queued group. If there is none, a node without live peers tries
    /// every known contact.
    pub(crate) fn begin_round(&mut self, cx: Cx, view: &View) {
        if view.is_leaving() || self.round.is_some() {
            return;
        }
        let alone = view.members().live_count() == 0;
        let group = self.queued.pop_front();
        let explicit = group.is_some();
        let mut untried = match group {
            Some(group) => group,
            None if alone => self.all_contacts(view),
            None => return,
        };
        if !untried.is_empty() {
            // Start at a random contact, to spread the load of nodes that start together.
            let first = cx.rng.below(untried.len() as u32) as usize;
            untried.rotate_left(first);
        }
        if !explicit {
            let failed = view.missing().absent_members(Cause::Failed);
            let dead = view.missing().ranked(failed.filter(|it| it.has_died_earlier()), cx.now);
            untried.splice(..0, dead.into_iter().take(MAX_DEAD_CONTACTS).rev().map(Member::id));
        }
        if untried.is_empty() {
            return;
        }
        self.backing_off = false;
        self.round = Some(Box::new(Round {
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
    fn all_contacts(&self, view: &View) -> Vec<PeerId> {
        let mut contacts = self.contacts();
        let stored_as_live = view
            .missing()
            .absent_members(Cause::Failed)
            .filter(|member| !member.has_died_earlier());
        let mut restored =
            stored_as_live.chain(view.missing().absent_members(Cause::Left)).map(Member::id);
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
    fn connect(&mut self, cx: Cx, count: usize) {
        let Some(round) = &mut self.round else { return };
        for _ in 0..count.min(MAX_ATTEMPTS.saturating_sub(round.attempts.len())) {
            let Some((to, contact)) = round.next() else { break };
            let stream = cx.open(to, Class::Bulk, IDLE_TIMEOUT);
            cx.label(stream, "join");
            round.attempts.push(Attempt { stream, to, contact });
        }
        cx.set(Timer::Join, HEDGE_DELAY);
    }

    /// Hedges slow connection attempts with further ones, or starts the next round after a backoff.
    pub(super) fn on_timer(&mut self, cx: Cx, view: &View) {
        match &mut self.round {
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
                self.backing_off = false;
                self.begin_round(cx, view);
            }
        }
    }

    /// Handles an event on any stream. Returns whether the node has joined.
    pub(super) fn on_stream(
        &mut self,
        cx: Cx,
        view: &View,
        syncs: &mut Syncs,
        stream: StreamId,
        event: StreamEvent,
    ) -> bool {
        let Some(round) = &mut self.round else { return false };
        if view.is_leaving() {
            self.cancel_round(cx);
            return false;
        }
        let Some(i) = round.attempts.iter().position(|attempt| attempt.stream == stream) else {
            return false;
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
                if syncs.open(stream) {
                    syncs.set_initiated(stream);
                    self.send_request(cx, view, syncs, stream);
                }
            }
            StreamEvent::Closed(why) => {
                let Attempt { contact, .. } = round.attempts.swap_remove(i);
                let was_active =
                    round.active_stream.take_if(|active_stream| *active_stream == stream).is_some();
                return self.on_attempt_failed(cx, view, contact, why, was_active);
            }
        }
        false
    }

    pub(super) fn send_request(
        &mut self,
        cx: Cx,
        view: &View,
        syncs: &mut Syncs,
        stream: StreamId,
    ) {
        self.requested_at.get_or_insert(cx.now);
        let me = view.me();
        let message = Message::Join { incarnation: me.incarnation, record: me.record.clone() };
        syncs.enqueue(cx, view, stream, message);
    }

    /// Handles a failed attempt: tries the next contact, or ends the round. `was_active` is whether
    /// the join ran on it. Returns whether the node has joined nevertheless.
    fn on_attempt_failed(
        &mut self,
        cx: Cx,
        view: &View,
        contact: PeerId,
        why: CloseReason,
        was_active: bool,
    ) -> bool {
        let Some(round) = &mut self.round else { return false };
        if !was_active && round.attempts.iter().any(|attempt| attempt.contact == contact) {
            return false; // another attempt for this contact may still succeed
        }
        let exhausted = round.active_stream.is_none()
            && round.attempts.is_empty()
            && round.untried.is_empty()
            && round.retry_first.is_empty();
        // The contact gossiped the local node's record before the stream broke, so other members
        // completed the join.
        if was_active && round.alone && view.members().live_count() > 0 {
            self.complete_join(cx, contact);
            return true;
        }
        if !round.busy.contains(&contact) && (round.explicit || exhausted) {
            // A clean close without a completed join counts as a refusal.
            let why = if why == CloseReason::Done { CloseReason::Refused } else { why };
            cx.notify(Event::JoinFailed { contact, why });
        }
        if exhausted {
            return self.end_round(cx, view);
        }
        if round.active_stream.is_none() {
            self.connect(cx, 1);
        }
        false
    }

    /// Ends a round in which no contact completed the join, and schedules the next round.
    fn end_round(&mut self, cx: Cx, view: &View) -> bool {
        let Some(round) = self.round.take() else { return false };
        if let Some(contact) = round.busy.first() {
            // A busy contact is a cluster member. With live peers the join has succeeded; otherwise
            // the contact is retried.
            if view.members().live_count() > 0 {
                self.complete_join(cx, *contact);
                return true;
            }
            if round.explicit {
                self.queued.push_back(round.busy);
            }
        } else if !self.queued.is_empty() {
            self.begin_round(cx, view);
            return false;
        }
        let backoff = RETRY_BACKOFF.delay(self.failures);
        self.failures += 1;
        self.backing_off = true;
        let backoff = cx.rng.between(backoff / 2, backoff);
        cx.set(Timer::Join, backoff);
        false
    }

    /// Handles `NameTaken`. Returns whether it answers the current join.
    pub(super) fn on_name_taken(&mut self, cx: Cx, stream: StreamId) -> bool {
        let is_answer = self.runs_on(stream);
        if is_answer {
            self.cancel_round(cx);
        }
        is_answer
    }

    /// Handles `Busy`: closes the stream and, during a join, queues the member that the contact
    /// redirects to.
    pub(super) fn on_busy(
        &mut self,
        cx: Cx,
        view: &View,
        stream: StreamId,
        ask: Option<Arc<Record>>,
    ) {
        cx.close(stream);
        if !self.runs_on(stream) {
            return;
        }
        let record = ask.filter(|record| record.id() != view.id());
        if let Some(record) =
            record.as_ref().filter(|record| view.members().status(record.id()).is_none())
        {
            cx.set_peer_record(record.id(), Some(record));
        }
        let Some(round) = &mut self.round else { return };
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

    /// Completes the join if it runs on `stream`, whose full sync has finished. Returns whether it
    /// did.
    pub(super) fn on_full_sync(&mut self, cx: Cx, stream: StreamId) -> bool {
        let round = self.round.as_mut().filter(|round| round.active_stream == Some(stream));
        let Some(round) = round else { return false };
        // Remove the attempt so that its stream stays open for the rest of the sync.
        let Some(i) = round.attempts.iter().position(|attempt| attempt.stream == stream) else {
            return false;
        };
        let contact = round.attempts.swap_remove(i).contact;
        self.complete_join(cx, contact);
        true
    }

    /// Completes a join through `contact`, or through a member that it led to.
    fn complete_join(&mut self, cx: Cx, contact: PeerId) {
        self.cancel_round(cx);
        self.failures = 0;
        self.backing_off = false;
        self.joined = true;
        self.unvisited = self.contacts().filter(|other| *other != contact).collect();
        cx.notify(Event::Joined { contact });
    }

    /// Ends the current round and closes its pending connections.
    fn cancel_round(&mut self, cx: Cx) {
        if let Some(round) = self.round.take() {
            for attempt in round.attempts.iter() {
                cx.close(attempt.stream);
            }
        }
        cx.cancel(Timer::Join);
    }
}
