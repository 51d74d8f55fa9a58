//! Delta sync: reconciles two member tables over a stream, transferring only the differences.
//!
//! ```text
//! initiator                                        responder
//!   RecentMembers                          ->
//!                                          <-  RecentMembers, MemberRequest{missing ones}
//!   members, MemberRequest{missing ones}   ->
//!                                          <-  members, SyncEnd{digest}
//!   if the digests match: SyncEnd, close. Otherwise:
//!   Checksums{of 2^d buckets}              ->
//!                                          <-  DifferingBuckets{their fingerprints}
//!   members that it lacks, MemberRequest   ->
//!                                          <-  members, SyncEnd{digest}
//!   SyncEnd, close                         ->  close
//! ```
//!
//! In the full sync that follows a join, the responder sends all members without a `MemberRequest`,
//! and then `SyncEnd`. A returning node also receives the tombstones of members that left. A node
//! that is sent a member that it lists as dead or left replies with the tombstone. Only members
//! seen within half the tombstone time are sent, so a sync cannot resurrect a member whose
//! tombstone has just expired elsewhere.
//!
//! A fingerprint is four bytes. With about four members per bucket, the sums take 4 B x 2^d, or
//! about n bytes, and each differing bucket takes 16 B. Ten differing members out of 1,000 cost
//! about 1.3 kB, plus their records.

use crate::member::fingerprint;
use crate::message::{MAX_DEPTH, MAX_FINGERPRINTS};
use crate::{Member, Message, Swim, Timer};
use bruit_data_structures::Backoff;
use bruit_proto::{
    Class, Context, Duration, Origin, PeerId, Room, StreamEvent, StreamId, Time, mix, mutant,
};
use std::collections::{BTreeMap, VecDeque};

/// The maximum number of concurrent sessions. It allows a seed to queue or redirect a thousand
/// joiners.
const MAX_SESSIONS: usize = 1200;
/// The time after which a pending connection attempt is hedged with another. It is above a round
/// trip and below the second that TCP takes to retransmit a lost SYN.
pub(crate) const HEDGE_DELAY: Duration = Duration::from_millis(250);
/// The idle timeout of a sync or join stream.
pub(crate) const IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// The number of messages that a session may queue in addition to a full table. Only a peer that
/// does not read the replies requests more.
const MAX_QUEUED_MESSAGES: usize = 64;
/// The length of the recent-update list.
const RECENT_LIST_LEN: usize = 16;
/// The number of updates from one session that are also gossiped. Further ones spread only by sync.
const MAX_RELAYED_UPDATES: u32 = 8;
/// The number of consecutive random members whose digest must match before a joiner considers its
/// view complete.
const REQUIRED_MATCHES: u32 = 4;
/// The target number of members per bucket.
const MEMBERS_PER_BUCKET: u32 = 4;

/// The open sync sessions and the recent-update list.
pub(crate) struct SyncSessions {
    sessions: BTreeMap<StreamId, SyncSession>,
    /// The stream of the session that the local node initiated, if any.
    initiated: Option<StreamId>,
    /// When that stream's connection attempt began. `None` once it is connected.
    connecting_since: Option<Time>,
    recent: VecDeque<PeerId>,
    /// While a new node is settling, the deadline until which it compares digests with random
    /// members.
    settling: Option<Time>,
    /// The number of consecutive matching digests while settling. `settle_seq` is the sequence
    /// number of the last such ping.
    matches: u32,
    settle_seq: u32,
    /// When the next push/pull is due, in the memberlist dialect.
    pub(crate) exchange_at: Option<Time>,
}

bruit_data_structures::idle!(SyncSessions {
    sessions: BTreeMap::new(),
    initiated: None,
    connecting_since: None,
    recent: VecDeque::new(),
    settling: None,
    matches: 0,
    settle_seq: 0,
    exchange_at: None,
});

/// The state of one sync session.
#[derive(Default)]
pub(crate) struct SyncSession {
    out: VecDeque<Outgoing>,
    /// The fingerprints in the peer's recent-update list that the local node lacks.
    missing: Vec<u32>,
    compared_buckets: bool,
    learned: u32,
}

/// An item in a session's send queue.
enum Outgoing {
    Message(Message),
    Member(PeerId),
}

impl SyncSessions {
    pub(crate) fn session(&mut self, stream: StreamId) -> Option<&mut SyncSession> {
        self.sessions.get_mut(&stream)
    }
}

impl Swim {
    /// Creates a session for `stream` unless it has one. Returns `false` if the session limit is
    /// reached.
    pub(crate) fn open_session(&mut self, stream: StreamId) -> bool {
        if !self.active.sync.sessions.contains_key(&stream)
            && self.active.sync.sessions.len() >= MAX_SESSIONS
        {
            self.active.counters.talks_refused += 1;
            return false;
        }
        self.active.sync.sessions.entry(stream).or_default();
        true
    }

    /// Appends a message to a session's send queue. Closes the session if the queue is full.
    pub(crate) fn enqueue(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        message: Message,
    ) {
        let limit = self.members.len() + MAX_QUEUED_MESSAGES;
        let Some(session) = self.active.sync.sessions.get_mut(&stream) else { return };
        if session.out.len() >= limit {
            self.active.counters.talks_refused += 1;
            self.active.sync.sessions.remove(&stream);
            return cx.close(stream);
        }
        session.out.push_back(Outgoing::Message(message));
        cx.wake(stream);
    }

    /// Writes a session's queued messages, as far as the stream's credit allows.
    pub(crate) fn fill_stream(&mut self, stream: StreamId, room: &mut Room<'_, Message>) {
        let Some(session) = self.active.sync.sessions.get_mut(&stream) else { return };
        while let Some(item) = session.out.pop_front() {
            let message = match item {
                Outgoing::Message(message) => message,
                Outgoing::Member(peer) => match self.members.get(peer) {
                    Some(m) => Message::Update(m.alive()),
                    None => continue,
                },
            };
            if let Err(message) = room.offer(message) {
                session.out.push_front(Outgoing::Message(message));
                return;
            }
        }
    }

    /// Returns whether `member` may be sent in a sync: it is live, and was seen within half the
    /// tombstone time and after any long local pause.
    ///
    /// The receiver counts the member as seen. So one that is dead elsewhere is not sent, or a
    /// series of joiners could hand it on for longer than its tombstones last.
    pub(crate) fn may_sync(&self, member: &Member, now: Time) -> bool {
        let seen_recently = !self.predates_long_pause(member)
            && now.since(member.heard) < self.config.tombstone / 2;
        let is_dead_elsewhere =
            self.active.suspicions.get(member.id()).is_some_and(|it| it.is_dead_elsewhere);
        let fresh = member.id() == self.id() || (seen_recently && !is_dead_elsewhere);
        member.is_live() && (fresh || mutant("sync passes on an old alive"))
    }

    /// Starts a delta sync with `peer`, unless the local node is already running one.
    pub(crate) fn start_delta(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if self.is_leaving() || !self.abandon_slow_connect(cx) || !self.admit_delta(cx.now) {
            return;
        }
        let stream =
            cx.open(peer, Class::Bulk, IDLE_TIMEOUT + self.excess(self.config.probe_every));
        cx.label(stream, "membership sync");
        if self.open_session(stream) {
            self.active.sync.initiated = Some(stream);
            self.active.sync.connecting_since = Some(cx.now);
            self.active.counters.deltas += 1;
            let fingerprints = self.recent_fingerprints();
            self.enqueue(cx, stream, Message::RecentMembers { is_request: true, fingerprints });
        }
    }

    /// Abandons the locally initiated session if it is slow to connect. Returns whether a new
    /// session may be initiated.
    fn abandon_slow_connect(&mut self, cx: &mut Context<'_, Self>) -> bool {
        let Some(stream) = self.active.sync.initiated else { return true };
        let slow = self
            .active
            .sync
            .connecting_since
            .is_some_and(|at| cx.now.since(at) > self.paced(HEDGE_DELAY));
        if slow {
            self.active.sync.initiated = None;
            self.active.sync.sessions.remove(&stream);
            cx.close(stream);
        }
        slow
    }

    fn recent_fingerprints(&self) -> Vec<u32> {
        self.active
            .sync
            .recent
            .iter()
            .filter_map(|p| self.members.get(*p))
            .filter(|m| m.is_live())
            .map(short_fingerprint)
            .collect()
    }

    /// Moves `peer` to the front of the recent-update list (Demers et al. 1987, section 1.3).
    pub(crate) fn note_recent_change(&mut self, peer: PeerId) {
        self.active.sync.recent.retain(|p| *p != peer);
        self.active.sync.recent.push_front(peer);
        self.active.sync.recent.truncate(RECENT_LIST_LEN);
    }

    /// Prevents the updates received in this session from being gossiped.
    pub(crate) fn suppress_relaying(&mut self, stream: StreamId) {
        if let Some(session) = self.active.sync.session(stream) {
            session.learned = MAX_RELAYED_UPDATES;
        }
    }

    /// Counts an update received in this session, and returns whether there have been few enough to
    /// gossip it.
    pub(crate) fn worth_relaying(&mut self, stream: StreamId) -> bool {
        let Some(session) = self.active.sync.session(stream) else { return true };
        session.learned += 1;
        session.learned <= MAX_RELAYED_UPDATES
    }

    pub(crate) fn on_recent_members(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        is_request: bool,
        fingerprints: &[u32],
    ) {
        let Some(stream) = from.path.stream() else {
            return cx.reject(from, "membership sync message in a datagram instead of a stream");
        };
        if is_request && (self.is_leaving() || !self.open_session(stream)) {
            self.write_leave_update(cx, stream);
            return cx.reply(from.path, Message::Busy { ask: None });
        }
        let missing = self.missing_fingerprints(fingerprints, |_| true);
        if is_request {
            let mine = self.recent_fingerprints();
            self.enqueue(
                cx,
                stream,
                Message::RecentMembers { is_request: false, fingerprints: mine },
            );
            self.enqueue(cx, stream, Message::MemberRequest { fingerprints: missing });
        } else if let Some(session) = self.active.sync.session(stream) {
            session.missing = missing;
        }
    }

    /// Returns the `fingerprints` that match none of the live local members selected by `within`.
    fn missing_fingerprints(
        &self,
        fingerprints: &[u32],
        within: impl Fn(&Member) -> bool,
    ) -> Vec<u32> {
        let mut mine: Vec<u32> = self
            .members
            .iter()
            .filter(|m| m.is_live() && within(m))
            .map(short_fingerprint)
            .collect();
        mine.sort_unstable();
        fingerprints.iter().filter(|f| mine.binary_search(f).is_err()).copied().collect()
    }

    pub(crate) fn on_member_request(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        fingerprints: &[u32],
    ) {
        let Some(stream) = from.path.stream() else {
            return cx.reject(from, "membership sync message in a datagram instead of a stream");
        };
        let now = cx.now;
        let mut wanted: Vec<u32> = fingerprints.to_vec();
        wanted.sort_unstable();
        let members = self.members.iter().filter(|m| {
            wanted.binary_search(&short_fingerprint(m)).is_ok() && self.may_sync(m, now)
        });
        let ids: Vec<PeerId> = members.map(Member::id).collect();
        let initiated = self.active.sync.initiated == Some(stream);
        let digest = self.members.digest();
        let clock = self.active.clock.now();
        let Some(session) = self.active.sync.session(stream) else { return };
        if session.out.len() < MAX_QUEUED_MESSAGES {
            session.out.extend(ids.into_iter().map(Outgoing::Member));
        }
        let next = if initiated {
            Message::MemberRequest { fingerprints: std::mem::take(&mut session.missing) }
        } else {
            Message::SyncEnd { digest, clock }
        };
        self.enqueue(cx, stream, next);
    }

    /// Handles `SyncEnd`: finishes the sync, or starts a bucket comparison if the digests differ
    /// and none has run yet.
    pub(crate) fn on_sync_end(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        digest: u32,
        clock: u64,
    ) {
        let Some(stream) = from.path.stream() else {
            return cx.reject(from, "membership sync message in a datagram instead of a stream");
        };
        self.active.clock.witness_clamped(clock);
        if self.active.sync.initiated != Some(stream) {
            return cx.close(stream); // the initiator's final message
        }
        self.join_done(cx, stream);
        let equal = digest == self.members.digest();
        if equal {
            self.unconfirmed_deaths = 0;
        }
        let Some(session) = self.active.sync.session(stream) else { return };
        if !equal && !std::mem::replace(&mut session.compared_buckets, true) {
            let depth = depth_for(self.members.count());
            let sums = self.sums(depth);
            return self.enqueue(cx, stream, Message::Checksums { depth, sums });
        }
        // The tombstones that answer the last members are still queued. Without them, those members
        // would not learn that they have a death to refute.
        for queued in session.out.drain(..).take(MAX_QUEUED_MESSAGES) {
            if let Outgoing::Message(message) = queued {
                _ = cx.write(stream, message);
            }
        }
        let last =
            Message::SyncEnd { digest: self.members.digest(), clock: self.active.clock.now() };
        if cx.write(stream, last).is_ok() {
            cx.close(stream);
        }
        self.active.sync.initiated = None;
        self.repeat_tcp_answer(from.peer);
        self.schedule_settling(cx);
    }

    fn sums(&self, depth: u8) -> Vec<u32> {
        let mut sums = vec![0u32; 1 << depth];
        for member in self.members.iter().filter(|m| m.is_live()) {
            let sum = &mut sums[usize::from(bucket(member.id(), depth))];
            *sum = sum.wrapping_add(short_fingerprint(member));
        }
        sums
    }

    pub(crate) fn on_checksums(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        depth: u8,
        sums: &[u32],
    ) {
        let Some(stream) = from.path.stream() else {
            return cx.reject(from, "membership sync message in a datagram instead of a stream");
        };
        if depth > MAX_DEPTH || sums.len() != 1 << depth {
            return cx.reject(from, "wrong number of bucket checksums");
        }
        let mine = self.sums(depth);
        let buckets: Vec<u16> =
            (0..1u16 << depth).filter(|b| mine[usize::from(*b)] != sums[usize::from(*b)]).collect();
        let within =
            |m: &&Member| m.is_live() && buckets.binary_search(&bucket(m.id(), depth)).is_ok();
        let fingerprints = self
            .members
            .iter()
            .filter(within)
            .map(short_fingerprint)
            .take(MAX_FINGERPRINTS)
            .collect();
        self.enqueue(cx, stream, Message::DifferingBuckets { depth, buckets, fingerprints });
    }

    pub(crate) fn on_differing_buckets(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        depth: u8,
        buckets: &[u16],
        fingerprints: &[u32],
    ) {
        let Some(stream) = from.path.stream() else {
            return cx.reject(from, "membership sync message in a datagram instead of a stream");
        };
        let mut buckets = buckets.to_vec();
        buckets.sort_unstable();
        let within = |m: &Member| buckets.binary_search(&bucket(m.id(), depth)).is_ok();
        let missing = self.missing_fingerprints(fingerprints, within);
        let mut theirs = fingerprints.to_vec();
        theirs.sort_unstable();
        let now = cx.now;
        let surplus = |m: &&Member| {
            within(m)
                && theirs.binary_search(&short_fingerprint(m)).is_err()
                && self.may_sync(m, now)
        };
        let ids: Vec<PeerId> = self.members.iter().filter(surplus).map(Member::id).collect();
        let Some(session) =
            self.active.sync.session(stream).filter(|t| t.out.len() < MAX_QUEUED_MESSAGES)
        else {
            return;
        };
        session.out.extend(ids.into_iter().map(Outgoing::Member));
        self.enqueue(cx, stream, Message::MemberRequest { fingerprints: missing });
    }

    /// Queues a full sync for `joiner`: all other members, followed by `SyncEnd`.
    pub(crate) fn send_full_sync(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        joiner: PeerId,
    ) {
        let now = cx.now;
        let ids: Vec<PeerId> = self
            .members
            .iter()
            .filter(|m| m.id() != joiner && self.may_sync(m, now))
            .map(Member::id)
            .collect();
        // A returning node may have stored members that have left since, so it also gets their
        // tombstones.
        let is_returning = self.members.get(joiner).is_some_and(|m| m.incarnation > 0);
        let left = self
            .members
            .tombstones()
            .filter(|m| is_returning && m.status == crate::Status::Left && m.id() != joiner);
        let left: Vec<Outgoing> =
            left.map(|m| Outgoing::Message(Message::Update(self.tombstone(m)))).collect();
        let last =
            Message::SyncEnd { digest: self.members.digest(), clock: self.active.clock.now() };
        if let Some(session) =
            self.active.sync.session(stream).filter(|t| t.out.len() < MAX_QUEUED_MESSAGES)
        {
            session.out.extend(left);
            session.out.extend(ids.into_iter().map(Outgoing::Member));
            self.enqueue(cx, stream, last);
        }
    }

    /// Makes the connected `stream` the locally initiated session.
    pub(crate) fn set_initiated(&mut self, stream: StreamId) {
        self.active.sync.connecting_since = None;
        self.active.sync.initiated = Some(stream);
    }

    pub(crate) fn is_initiated(&self, stream: StreamId) -> bool {
        self.active.sync.initiated == Some(stream)
    }

    pub(crate) fn sync_stream(
        &mut self,
        cx: &mut Context<'_, Self>,
        stream: StreamId,
        event: StreamEvent,
    ) {
        if event == StreamEvent::Opened && self.active.sync.initiated == Some(stream) {
            self.active.sync.connecting_since = None;
        }
        if event != StreamEvent::Opened {
            self.active.sync.sessions.remove(&stream);
            if self.active.sync.initiated == Some(stream) {
                self.active.sync.initiated = None;
                self.schedule_settling(cx);
            }
        }
    }
}

/// Settling: after a join, a node compares digests with random members until several in a row
/// match.
impl Swim {
    /// The maximum duration of settling.
    const SETTLE_TIMEOUT: Duration = Duration::from_secs(30);

    pub(crate) fn is_settling(&self) -> bool {
        self.active.sync.settling.is_some()
    }

    /// Returns whether the node has just begun to join or is still settling.
    pub(crate) fn is_new(&self, now: Time) -> bool {
        self.is_settling() || self.active.join.started_recently(now)
    }

    pub(crate) fn begin_settling(&mut self, cx: &mut Context<'_, Self>) {
        self.active.sync.settling = Some(cx.now + Self::SETTLE_TIMEOUT);
        self.active.sync.matches = 0;
        self.schedule_settling(cx);
    }

    fn schedule_settling(&mut self, cx: &mut Context<'_, Self>) {
        if self.is_settling() {
            // Start at a quarter of the gossip interval and double with each match. Jitter spreads
            // out simultaneous joiners.
            let base_delay =
                Backoff::with_doublings(self.paced(self.config.gossip_every) / 4, REQUIRED_MATCHES)
                    .delay(self.active.sync.matches);
            let wait = cx.rng.between(base_delay, base_delay * 3);
            cx.set(Timer::Settle, wait);
        }
    }

    /// Pings a random member to compare digests.
    pub(crate) fn settle(&mut self, cx: &mut Context<'_, Self>) {
        if self.active.sync.settling.is_none_or(|until| cx.now >= until) {
            self.active.sync.settling = None;
            return;
        }
        // One ping at a time, so that many joiners do not fill a slow link. Its ack also gives a
        // joiner its first round trip.
        if !self.awaits_ack(cx.now, self.active.sync.settle_seq)
            && let Some(peer) = crate::pick_live(&self.members, cx.rng, 1, |_| false).first()
        {
            let seq = self.next_seq();
            self.active.sync.settle_seq = seq;
            self.expect_late_ack(*peer, seq, cx.now);
            cx.send(*peer, Message::Ping { seq, digest: self.advertised_digest() });
        }
        self.schedule_settling(cx);
    }

    /// Resets the count of matches after a digest mismatch.
    pub(crate) fn on_digest_mismatch(&mut self) {
        if self.is_settling() {
            self.active.sync.matches = 0;
        }
    }

    /// Counts an ack with a matching digest if it answers the settling ping, and ends settling
    /// after enough of them.
    pub(crate) fn on_digest_match(&mut self, cx: &mut Context<'_, Self>, seq: u32) {
        if !self.is_settling() || seq != self.active.sync.settle_seq {
            return;
        }
        self.active.sync.matches += 1;
        if self.active.sync.matches >= REQUIRED_MATCHES {
            self.active.sync.settling = None;
            cx.cancel(Timer::Settle);
        }
    }
}

fn short_fingerprint(member: &Member) -> u32 {
    let f = fingerprint(member.id(), member.incarnation, member.record.digest());
    (f ^ f >> 32) as u32
}

/// Returns the bucket of `id`. Ids may be dense, so they are hashed first.
fn bucket(id: PeerId, depth: u8) -> u16 {
    (mix(id.0) >> 48) as u16 & ((1u16 << depth) - 1)
}

/// Returns the depth that gives about four of `n` members per bucket.
fn depth_for(n: u32) -> u8 {
    (n / MEMBERS_PER_BUCKET).max(1).next_power_of_two().ilog2().min(u32::from(MAX_DEPTH)) as u8
}
