//! Admission of joining nodes: the contact's side of a join.
//!
//! Each joiner needs a full sync. A node serves as many at once as fit in a byte budget, and
//! redirects the remaining joiners to the ones it is serving. During a burst of joins it waits
//! briefly first, so that the member list it sends includes nearly all joiners. The served joiners
//! then serve the others, and a burst of N joins costs each node about one copy of the list.
//!
//! A longer burst is served in batches. Two rules keep the views of its joiners equal meanwhile,
//! since every difference would cost each of them a delta sync: the contact sends each batch to the
//! earlier joiners, and leaves the queued ones out of the digest in its pings and acks.

use super::sync::Syncs;
use crate::pings::Pings;
use crate::view::View;
use crate::{Counters, Cx, Member, Message, Timer};
use bruit_proto::{Duration, PeerId, StreamId, Time, Wire};

/// The maximum number of queued joiners. Further joiners are redirected immediately.
const MAX_QUEUED_JOINS: usize = 1024;
/// Joins that arrive within this time of each other form a burst.
const BURST_WINDOW: Duration = Duration::from_millis(500);
/// The first joins of a burst, up to this number, are broadcast immediately, so that a few nodes
/// started together see each other without delay.
const MAX_IMMEDIATE_BROADCASTS: u32 = 4;
/// Queued joiners are served once no join has arrived for this long.
const BURST_IDLE_TIME: Duration = Duration::from_millis(30);
/// A burst is dense if at least this many joiners are queued, and they arrived at most
/// [`DENSE_BURST_GAP`] apart on average.
const DENSE_BURST_SIZE: u32 = 16;
const DENSE_BURST_GAP: Duration = Duration::from_millis(1);
/// Replaces [`BURST_IDLE_TIME`] in a dense burst, whose end is evident sooner.
const DENSE_BURST_IDLE_TIME: Duration = Duration::from_millis(15);
/// The size of the member list that [`Config::admit`](crate::Config::admit) counts as one full
/// sync: 1,000 members without tags.
const FULL_SYNC_BYTES: usize = 28_000;
/// The smallest batch of joiners that is worth a sync for each joiner of the previous batch.
const MIN_PROMPTING_BATCH: usize = 3;
/// The longest time that the first queued joiner waits for a burst to end. Each batch makes the
/// protocols above membership rearrange their trees and neighbours, so batches should be few.
const MAX_QUEUE_DELAY: Duration = Duration::from_millis(300);
/// The most that one earlier joiner is sent in datagrams. Eight packets are fewer than a delta sync
/// takes.
const MAX_FOLLOW_UP_BYTES: usize = 9_000;
/// The same for all earlier joiners together. That is at most 5,000 records, half of the effects
/// that a turn may have.
const MAX_TOTAL_FOLLOW_UP_BYTES: usize = 80_000;
/// The number of earlier joiners that are sent later batches. Older ones rely on delta syncs.
const MAX_FOLLOWERS: usize = 256;

/// The joins that the local node is handling as a contact.
pub(super) struct Admission {
    waiting: Vec<QueuedJoin>,
    serving: Vec<StreamId>,
    /// The most recently served joiners, which are the targets of redirects.
    served: Vec<PeerId>,
    /// The served joiners of the current burst. They were sent the members that had come up before
    /// `followers_updated_at`.
    followers: Vec<PeerId>,
    followers_updated_at: Time,
    last_join: Option<Time>,
    /// The number of joins in the current burst.
    burst_size: u32,
    /// Joiners that have not been broadcast yet. Those of a burst are broadcast after it has been
    /// served.
    unannounced: Vec<PeerId>,
    full_syncs: u64,
    redirects: u64,
}

bruit_data_structures::idle!(Admission {
    waiting: Vec::new(),
    serving: Vec::new(),
    served: Vec::new(),
    followers: Vec::new(),
    followers_updated_at: Time::ZERO,
    last_join: None,
    burst_size: 0,
    unannounced: Vec::new(),
    full_syncs: 0,
    redirects: 0,
});

struct QueuedJoin {
    stream: StreamId,
    peer: PeerId,
    since: Time,
    /// Whether the joiner is new here, and has not been broadcast.
    is_unannounced: bool,
}

/// A joiner whose request is in order.
#[derive(Clone, Copy)]
pub(crate) struct Applicant {
    pub(super) stream: StreamId,
    pub(super) peer: PeerId,
    /// Whether it was not a live member before.
    pub(super) is_new: bool,
}

impl Admission {
    /// Serves or queues a joiner. It waits during a burst, and while the local node `is_joining`
    /// itself.
    pub(super) fn on_join(
        &mut self,
        cx: Cx,
        view: &mut View,
        syncs: &mut Syncs,
        applicant: Applicant,
        is_joining: bool,
    ) {
        let Applicant { stream, peer, is_new } = applicant;
        let is_quiet = self.last_join.is_none_or(|at| cx.now.since(at) > BURST_WINDOW);
        let serves_now = is_quiet && self.waiting.is_empty() && !is_joining;
        self.last_join = Some(cx.now);
        self.burst_size = if serves_now { 1 } else { self.burst_size.saturating_add(1) };
        if is_new {
            self.unannounced.push(peer);
        }
        let defers_broadcast = self.burst_size > MAX_IMMEDIATE_BROADCASTS;
        if defers_broadcast {
            cx.set(Timer::Admission, announce_delay(view));
        } else {
            self.announce_joiners(cx, view);
        }
        if serves_now {
            self.served.clear();
            self.followers.clear();
            self.note_served(stream, peer, view.config().admit as usize, cx.now);
            syncs.send_all(cx, view, stream, peer);
        } else if self.waiting.len() < MAX_QUEUED_JOINS {
            let is_unannounced = is_new && defers_broadcast;
            self.waiting.push(QueuedJoin { stream, peer, since: cx.now, is_unannounced });
            self.withhold_queued(view);
            self.schedule(cx);
        } else {
            self.redirect(cx, view, stream, peer);
        }
    }

    /// Keeps the queued joiners of which no other member is expected to know out of the digest.
    fn withhold_queued(&self, view: &mut View) {
        view.set_unpublished(self.waiting.iter().filter(|it| it.is_unannounced).map(|it| it.peer));
    }

    fn schedule(&self, cx: Cx) {
        let Some(first) = self.waiting.first() else { return };
        let waited = cx.now.since(first.since);
        let queued = self.waiting.len() as u32;
        let is_dense = queued >= DENSE_BURST_SIZE && waited <= DENSE_BURST_GAP * queued;
        let idle_time = if is_dense { DENSE_BURST_IDLE_TIME } else { BURST_IDLE_TIME };
        cx.set(Timer::Admission, idle_time.min(MAX_QUEUE_DELAY.saturating_sub(waited)));
    }

    /// Lets the queued joiners wait a little longer, because the member table is about to grow.
    pub(super) fn postpone(cx: Cx) {
        cx.set(Timer::Admission, BURST_IDLE_TIME);
    }

    /// Serves or redirects the queued joiners, once a burst has ended or [`MAX_QUEUE_DELAY`] has
    /// passed.
    pub(super) fn on_timer(
        &mut self,
        cx: Cx,
        view: &mut View,
        pings: &mut Pings,
        syncs: &mut Syncs,
    ) {
        let waiting = std::mem::take(&mut self.waiting);
        self.withhold_queued(view);
        if waiting.is_empty() {
            return self.announce_joiners(cx, view);
        }
        cx.set(Timer::Admission, announce_delay(view));
        let limit = full_sync_limit(view);
        let capacity = limit.saturating_sub(self.serving.len());
        if capacity > 0 {
            let earlier_batch = std::mem::take(&mut self.served);
            if !self.unannounced.is_empty() && !self.update_followers(cx, view) {
                prompt_sync(cx, view, pings, &earlier_batch, waiting.len(), capacity);
            }
        }
        for (i, joiner) in waiting.into_iter().enumerate() {
            if i < capacity {
                self.note_served(joiner.stream, joiner.peer, limit, cx.now);
                syncs.send_all(cx, view, joiner.stream, joiner.peer);
            } else {
                self.redirect(cx, view, joiner.stream, joiner.peer);
            }
        }
    }

    /// Sends the earlier joiners of the burst the members that have come up since. If that is too
    /// much for datagrams, forgets those joiners and returns `false`.
    fn update_followers(&mut self, cx: Cx, view: &View) -> bool {
        let mut followers = std::mem::take(&mut self.followers);
        followers.retain(|peer| view.members().is_live_peer(*peer));
        let since = std::mem::replace(&mut self.followers_updated_at, cx.now);
        let recent: Vec<&Member> = view
            .members()
            .iter()
            .filter(|m| m.since >= since && view.may_sync(m, cx.now))
            .collect();
        let bytes: usize = recent.iter().map(|m| Message::Update(m.alive()).size()).sum();
        if bytes > MAX_FOLLOW_UP_BYTES || bytes * followers.len() > MAX_TOTAL_FOLLOW_UP_BYTES {
            return false;
        }
        for follower in &followers {
            for member in recent.iter().filter(|m| m.id() != *follower) {
                cx.send(*follower, Message::Update(member.alive()));
            }
        }
        self.followers = followers;
        true
    }

    /// Broadcasts the pending joiners. After a burst they already have each other's records, so the
    /// updates spread only among the existing members.
    fn announce_joiners(&mut self, cx: Cx, view: &mut View) {
        for peer in std::mem::take(&mut self.unannounced) {
            if let Some(update) =
                view.members().get(peer).filter(|m| m.is_live()).map(Member::alive)
            {
                view.broadcast(cx, update, Some(peer));
            }
        }
    }

    /// Redirects a joiner to one of the recently served joiners, round-robin, or else to a random
    /// live member.
    fn redirect(&mut self, cx: Cx, view: &View, stream: StreamId, joiner: PeerId) {
        self.redirects += 1;
        let served = &self.served;
        let to = (!served.is_empty()).then(|| served[self.redirects as usize % served.len()]);
        let to = to.or_else(|| view.members().pick_live(cx.rng, 1, |p| p == joiner).pop());
        let ask = to
            .filter(|p| *p != joiner)
            .and_then(|p| view.members().get(p))
            .map(|m| m.record.clone());
        _ = cx.write(stream, Message::Busy { ask });
        cx.close(stream);
    }

    /// Notes a full sync to `peer`, and keeps it among the last `limit` targets of redirects.
    fn note_served(&mut self, stream: StreamId, peer: PeerId, limit: usize, now: Time) {
        self.full_syncs += 1;
        self.serving.push(stream);
        push_bounded(&mut self.served, peer, limit);
        if self.followers.is_empty() {
            self.followers_updated_at = now;
        }
        push_bounded(&mut self.followers, peer, MAX_FOLLOWERS);
    }

    pub(super) fn on_closed(&mut self, view: &mut View, stream: StreamId) {
        self.serving.retain(|other| *other != stream);
        if self.waiting.extract_if(.., |join| join.stream == stream).count() > 0 {
            self.withhold_queued(view);
        }
    }

    pub(super) fn count(&self, counters: &mut Counters) {
        counters.full_syncs = self.full_syncs;
        counters.sent_on = self.redirects;
    }
}

/// Returns how many full syncs may run at once: the configured number, or more if the member
/// list is small.
fn full_sync_limit(view: &View) -> usize {
    let bytes: usize = view
        .members()
        .iter()
        .filter(|m| m.is_live())
        .map(|m| Message::Update(m.alive()).size())
        .sum();
    let admit = view.config().admit as usize;
    admit.max(admit.saturating_mul(FULL_SYNC_BYTES) / bytes.max(1))
}

/// Pings the `joiners` of the previous batch. The digest in the ping makes them fetch the new
/// batch now, instead of waiting for its broadcast. Their syncs use the `capacity` that the new
/// batch leaves, but at least one runs.
fn prompt_sync(
    cx: Cx,
    view: &mut View,
    pings: &mut Pings,
    joiners: &[PeerId],
    batch_size: usize,
    capacity: usize,
) {
    if batch_size < MIN_PROMPTING_BATCH {
        return;
    }
    for peer in joiners.iter().take(capacity.saturating_sub(batch_size).max(1)) {
        view.ping(cx, *peer, pings.next());
    }
}

/// Returns how long the joiners of a burst get to discover each other before they are
/// broadcast.
fn announce_delay(view: &View) -> Duration {
    view.config().gossip_every * 2
}

/// Appends `peer`, and keeps only the last `limit` peers.
fn push_bounded(peers: &mut Vec<PeerId>, peer: PeerId, limit: usize) {
    peers.push(peer);
    peers.drain(..peers.len().saturating_sub(limit));
}
