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

use crate::{Member, Message, NameClaim, Status, Swim, Timer, Update, earlier};
use bruit_proto::{Context, Duration, Origin, Path, PeerId, Record, StreamId, Time, Wire};
use std::net::SocketAddr;
use std::sync::Arc;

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
/// The maximum number of name conflicts being resolved at once.
const MAX_CLAIMS: usize = 64;
/// The current holder of a claimed name is checked this many times, [`CHECK_INTERVAL`] apart.
const MAX_CHECKS: u32 = 3;
const CHECK_INTERVAL: Duration = Duration::from_millis(150);

/// The joins that the local node is handling as a contact.
pub(crate) struct Admission {
    waiting: Vec<QueuedJoin>,
    serving: Vec<StreamId>,
    /// The most recently served joiners, which are the targets of redirects.
    served: Vec<PeerId>,
    next_redirect: usize,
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
    claims: Vec<Claim>,
}

bruit_data_structures::idle!(Admission {
    waiting: Vec::new(),
    serving: Vec::new(),
    served: Vec::new(),
    next_redirect: 0,
    followers: Vec::new(),
    followers_updated_at: Time::ZERO,
    last_join: None,
    burst_size: 0,
    unannounced: Vec::new(),
    claims: Vec::new(),
});

struct QueuedJoin {
    stream: StreamId,
    peer: PeerId,
    since: Time,
    /// Whether the joiner is new here, and has not been broadcast.
    is_unannounced: bool,
}

/// A join under a name that another process holds.
struct Claim {
    path: Path,
    peer: PeerId,
    session: u64,
    address: Option<SocketAddr>,
    seq: u32,
    checks_sent: u32,
    next_check: Time,
    released: bool,
}

impl Admission {
    /// Returns the queued joiners of which no other member is expected to know.
    pub(crate) fn unpublished(&self) -> impl Iterator<Item = PeerId> {
        self.waiting.iter().filter(|join| join.is_unannounced).map(|join| join.peer)
    }

    pub(crate) fn has_stream(&self, stream: StreamId) -> bool {
        let claimed = |c: &Claim| c.path.stream() == Some(stream);
        self.waiting.iter().any(|w| w.stream == stream)
            || self.serving.contains(&stream)
            || self.claims.iter().any(claimed)
    }

    pub(crate) fn remove_stream(&mut self, stream: StreamId) {
        self.waiting.retain(|w| w.stream != stream);
        self.serving.retain(|s| *s != stream);
        self.claims.retain(|c| c.path.stream() != Some(stream));
    }
}

impl Swim {
    /// Handles a join request. The incarnation orders updates about a name; the record's session
    /// identifies the process.
    pub(crate) fn on_join(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        incarnation: u64,
        record: Arc<Record>,
    ) {
        let Some(stream) = from.path.stream() else {
            return cx.reject(from, "join request in a datagram instead of a stream");
        };
        let peer = record.id();
        if peer == self.id() {
            // A seed's hostname may resolve to the local node, so the joiner can be this very
            // process.
            let is_self = record.session() == self.me().record.session();
            let _ = cx.write(
                stream,
                if is_self { Message::Busy { ask: None } } else { Message::NameTaken },
            );
            return cx.close(stream);
        }
        if !self.open_session(stream) {
            let _ = cx.write(stream, Message::Busy { ask: None });
            return cx.close(stream);
        }
        if let Some(held) = self.members.get(peer) {
            if self.is_disputed(held, &record) {
                return self.begin_claim(cx, from.path, &record);
            }
            let old = (held.incarnation, held.status) >= (incarnation, Status::Alive);
            if old && (held.record.digest() != record.digest() || held.status != Status::Alive) {
                let above = Message::StaleIncarnation { incarnation: held.incarnation };
                return self.enqueue(cx, stream, above);
            }
        }
        let serve_now = self.can_serve_now(cx.now);
        self.active.admission.last_join = Some(cx.now);
        self.active.admission.burst_size =
            if serve_now { 1 } else { self.active.admission.burst_size.saturating_add(1) };
        let is_new = !self.members.status(peer).is_some_and(Status::is_live);
        if is_new {
            self.suppress_relaying(stream);
            self.active.admission.unannounced.push(peer);
        }
        self.on_update(cx, from, Update::Alive { incarnation, record });
        let defers_broadcast = self.active.admission.burst_size > MAX_IMMEDIATE_BROADCASTS;
        if defers_broadcast {
            cx.set(Timer::Admission, self.announce_delay());
        } else {
            self.announce_joiners(cx);
        }
        if serve_now {
            self.active.admission.served.clear();
            self.active.admission.followers.clear();
            self.serve(cx, stream, peer, self.config.admit as usize);
        } else {
            let is_unannounced = is_new && defers_broadcast;
            self.enqueue_joiner(cx, QueuedJoin { stream, peer, since: cx.now, is_unannounced });
        }
    }

    /// Returns whether a join can be served immediately: there is no burst, and the local node has
    /// not just begun to join.
    fn can_serve_now(&self, now: Time) -> bool {
        let quiet = self
            .active
            .admission
            .last_join
            .is_none_or(|last_join| now.since(last_join) > BURST_WINDOW);
        quiet && self.active.admission.waiting.is_empty() && !self.active.join.started_recently(now)
    }

    fn enqueue_joiner(&mut self, cx: &mut Context<'_, Self>, join: QueuedJoin) {
        if self.active.admission.waiting.len() < MAX_QUEUED_JOINS {
            self.active.admission.waiting.push(join);
            self.schedule_admission(cx);
        } else {
            self.redirect(cx, join.stream, join.peer);
        }
    }

    fn schedule_admission(&mut self, cx: &mut Context<'_, Self>) {
        let Some(first) = self.active.admission.waiting.first() else { return };
        let waited = cx.now.since(first.since);
        let queued = self.active.admission.waiting.len() as u32;
        let is_dense = queued >= DENSE_BURST_SIZE && waited <= DENSE_BURST_GAP * queued;
        let idle_time = if is_dense { DENSE_BURST_IDLE_TIME } else { BURST_IDLE_TIME };
        cx.set(Timer::Admission, idle_time.min(MAX_QUEUE_DELAY.saturating_sub(waited)));
    }

    /// Serves or redirects the queued joiners, once a burst has ended or [`MAX_QUEUE_DELAY`] has
    /// passed.
    pub(crate) fn admit_waiting(&mut self, cx: &mut Context<'_, Self>) {
        if self.active.join.started_recently(cx.now) {
            return cx.set(Timer::Admission, BURST_IDLE_TIME);
        }
        let waiting = std::mem::take(&mut self.active.admission.waiting);
        if waiting.is_empty() {
            return self.announce_joiners(cx);
        }
        cx.set(Timer::Admission, self.announce_delay());
        let limit = self.full_sync_limit();
        let capacity = limit.saturating_sub(self.active.admission.serving.len());
        if capacity > 0 {
            let earlier_batch = std::mem::take(&mut self.active.admission.served);
            if !self.active.admission.unannounced.is_empty() && !self.update_followers(cx) {
                self.prompt_sync(cx, &earlier_batch, waiting.len(), capacity);
            }
        }
        for (i, joiner) in waiting.into_iter().enumerate() {
            if i < capacity {
                self.serve(cx, joiner.stream, joiner.peer, limit);
            } else {
                self.redirect(cx, joiner.stream, joiner.peer);
            }
        }
    }

    /// Returns how many full syncs may run at once: the configured number, or more if the member
    /// list is small.
    fn full_sync_limit(&self) -> usize {
        let bytes: usize = self
            .members
            .iter()
            .filter(|m| m.is_live())
            .map(|m| Message::Update(m.alive()).size())
            .sum();
        let admit = self.config.admit as usize;
        admit.max(admit.saturating_mul(FULL_SYNC_BYTES) / bytes.max(1))
    }

    /// Sends the earlier joiners of the burst the members that have come up since. If that is too
    /// much for datagrams, forgets those joiners and returns `false`.
    fn update_followers(&mut self, cx: &mut Context<'_, Self>) -> bool {
        let mut followers = std::mem::take(&mut self.active.admission.followers);
        followers.retain(|peer| self.members.status(*peer).is_some_and(Status::is_live));
        let since = std::mem::replace(&mut self.active.admission.followers_updated_at, cx.now);
        let recent: Vec<&Member> =
            self.members.iter().filter(|m| m.since >= since && self.may_sync(m, cx.now)).collect();
        let bytes: usize = recent.iter().map(|m| Message::Update(m.alive()).size()).sum();
        if bytes > MAX_FOLLOW_UP_BYTES || bytes * followers.len() > MAX_TOTAL_FOLLOW_UP_BYTES {
            return false;
        }
        for follower in &followers {
            for member in recent.iter().filter(|m| m.id() != *follower) {
                cx.send(*follower, Message::Update(member.alive()));
            }
        }
        self.active.admission.followers = followers;
        true
    }

    /// Pings the `joiners` of the previous batch. The digest in the ping makes them fetch the new
    /// batch now, instead of waiting for its broadcast. Their syncs use the `capacity` that the new
    /// batch leaves, but at least one runs.
    fn prompt_sync(
        &mut self,
        cx: &mut Context<'_, Self>,
        joiners: &[PeerId],
        batch_size: usize,
        capacity: usize,
    ) {
        if batch_size < MIN_PROMPTING_BATCH {
            return;
        }
        for peer in joiners.iter().take(capacity.saturating_sub(batch_size).max(1)) {
            let seq = self.next_seq();
            self.send_ping(cx, *peer, seq);
        }
    }

    /// Returns how long the joiners of a burst get to discover each other before they are
    /// broadcast.
    fn announce_delay(&self) -> Duration {
        self.config.gossip_every * 2
    }

    /// Broadcasts the pending joiners. After a burst they already have each other's records, so the
    /// updates spread only among the existing members.
    fn announce_joiners(&mut self, cx: &mut Context<'_, Self>) {
        for peer in std::mem::take(&mut self.active.admission.unannounced) {
            if let Some(update) = self.members.get(peer).filter(|m| m.is_live()).map(Member::alive)
            {
                self.broadcast(cx, update, Some(peer));
            }
        }
    }

    /// Sends a full sync to `peer`, and keeps it among the last `limit` targets of redirects.
    fn serve(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, peer: PeerId, limit: usize) {
        self.active.counters.full_syncs += 1;
        let admission = &mut self.active.admission;
        admission.serving.push(stream);
        push_bounded(&mut admission.served, peer, limit);
        if admission.followers.is_empty() {
            admission.followers_updated_at = cx.now;
        }
        push_bounded(&mut admission.followers, peer, MAX_FOLLOWERS);
        self.send_full_sync(cx, stream, peer);
    }

    /// Redirects a joiner to one of the recently served joiners, round-robin, or else to a random
    /// live member.
    fn redirect(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, joiner: PeerId) {
        self.active.counters.sent_on += 1;
        self.active.admission.next_redirect += 1;
        let served = &self.active.admission.served;
        let to = (!served.is_empty())
            .then(|| served[self.active.admission.next_redirect % served.len()]);
        let to = to.or_else(|| {
            crate::pick_live(&self.members, cx.rng, 1, |p| p == joiner).first().copied()
        });
        let ask =
            to.filter(|p| *p != joiner).and_then(|p| self.members.get(p)).map(|m| m.record.clone());
        let _ = cx.write(stream, Message::Busy { ask });
        cx.close(stream);
    }
}

/// Appends `peer`, and keeps only the last `limit` peers.
fn push_bounded(peers: &mut Vec<PeerId>, peer: PeerId, limit: usize) {
    peers.push(peer);
    peers.drain(..peers.len().saturating_sub(limit));
}

/// Resolution of name conflicts at join time.
impl Swim {
    /// Returns whether a live member with another session and other addresses holds the joiner's
    /// name, and must be checked.
    ///
    /// Two processes cannot share an address, so a restart at the same address replaces the old
    /// record without a check.
    fn is_disputed(&self, held: &Member, record: &Record) -> bool {
        let other = held.record.session() != record.session();
        let elsewhere = held.record.addresses() != record.addresses();
        let is_released =
            |c: &Claim| c.peer == held.id() && c.session == record.session() && c.released;
        other
            && elsewhere
            && held.is_live()
            && !self.active.admission.claims.iter().any(is_released)
    }

    fn begin_claim(&mut self, cx: &mut Context<'_, Self>, path: Path, record: &Record) {
        if self.active.admission.claims.len() >= MAX_CLAIMS {
            self.active.admission.claims.remove(0);
        }
        let seq = self.next_seq();
        let claim = Claim {
            path,
            peer: record.id(),
            session: record.session(),
            address: record.addresses().first().copied(),
            seq,
            checks_sent: 0,
            next_check: cx.now,
            released: false,
        };
        self.active.admission.claims.push(claim);
        self.check_claims(cx);
    }

    /// Sends the checks that are due. If the holder of a name has answered none of them, the
    /// claimant may take the name.
    pub(crate) fn check_claims(&mut self, cx: &mut Context<'_, Self>) {
        let now = cx.now;
        let mut next = None;
        let mut claims = std::mem::take(&mut self.active.admission.claims);
        for claim in claims.iter_mut().filter(|c| !c.released) {
            if claim.next_check <= now {
                let held = self.members.get(claim.peer);
                // The claimant may have become the holder meanwhile, by refuting a suspicion. It
                // must not testify against itself.
                if claim.checks_sent == MAX_CHECKS
                    || held.is_none_or(|m| m.record.session() == claim.session)
                {
                    claim.released = true;
                    let above = Message::StaleIncarnation {
                        incarnation: held.map_or(0, |m| m.incarnation),
                    };
                    if let Some(stream) = claim.path.stream() {
                        self.enqueue(cx, stream, above);
                    }
                    continue;
                }
                let session = held.map_or(0, |m| m.record.session());
                cx.send(claim.peer, Message::NameCheck { seq: claim.seq, session });
                claim.checks_sent += 1;
                claim.next_check = now + self.paced(CHECK_INTERVAL);
            }
            next = earlier(next, Some(claim.next_check));
        }
        self.active.admission.claims = claims;
        if let Some(next_check) = next {
            cx.set(Timer::Claim, next_check.since(now));
        }
    }

    pub(crate) fn on_name_check(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        seq: u32,
        session: u64,
    ) {
        if session == self.me().record.session() && !self.is_leaving() {
            cx.reply(from.path, Message::NameCheckAck { seq });
        }
    }

    /// Handles the holder's reply to a check: the holder keeps its name and the claimant is
    /// rejected.
    pub(crate) fn on_name_check_ack(&mut self, cx: &mut Context<'_, Self>, from: Origin, seq: u32) {
        let claims = &mut self.active.admission.claims;
        let Some(i) =
            claims.iter().position(|c| c.seq == seq && Some(c.peer) == from.peer && !c.released)
        else {
            return;
        };
        let claim = claims.swap_remove(i);
        if let Some(address) = claim.address {
            self.record_name_claim(cx.now, NameClaim { holder: claim.peer, address });
        }
        if let Some(stream) = claim.path.stream() {
            let _ = cx.write(stream, Message::NameTaken);
            cx.close(stream);
        }
    }
}
