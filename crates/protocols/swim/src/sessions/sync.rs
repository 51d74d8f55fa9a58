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
use crate::view::View;
use crate::{Counters, Cx, HEDGE_DELAY, IDLE_TIMEOUT, Member, Message, Status};
use bruit_proto::{Class, Origin, PeerId, Room, StreamId, Time, mix};
use std::collections::{BTreeMap, VecDeque};

/// The maximum number of concurrent sessions. It allows a seed to queue or redirect a thousand
/// joiners.
const MAX_SESSIONS: usize = 1200;
/// The number of messages that a session may queue in addition to a full table. Only a peer that
/// does not read the replies requests more.
const MAX_QUEUED_MESSAGES: usize = 64;
/// The number of updates from one session that are also gossiped. Further ones spread only by sync.
const MAX_RELAYED_UPDATES: u32 = 8;
/// The target number of members per bucket.
const MEMBERS_PER_BUCKET: u32 = 4;

/// The open sync sessions.
pub(crate) struct Syncs {
    sessions: BTreeMap<StreamId, Session>,
    /// The stream of the session that the local node initiated, if any.
    initiated: Option<StreamId>,
    /// When that stream's connection attempt began. `None` once it is connected.
    connecting_since: Option<Time>,
    /// No delta sync begins before this time.
    next_delta: Time,
    deltas: u64,
    /// The number of sessions that were refused or closed for lack of room.
    refused: u64,
}

bruit_data_structures::idle!(Syncs {
    sessions: BTreeMap::new(),
    initiated: None,
    connecting_since: None,
    next_delta: Time::ZERO,
    deltas: 0,
    refused: 0,
});

/// The state of one sync session.
#[derive(Default)]
struct Session {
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

// The sessions and their queues.
impl Syncs {
    /// Creates a session for `stream` unless it has one. Returns `false` if the session limit is
    /// reached.
    pub(super) fn open(&mut self, stream: StreamId) -> bool {
        if !self.sessions.contains_key(&stream) && self.sessions.len() >= MAX_SESSIONS {
            self.refused += 1;
            return false;
        }
        self.sessions.entry(stream).or_default();
        true
    }

    /// Appends a message to a session's send queue. Closes the session if the queue is full.
    pub(crate) fn enqueue(&mut self, cx: Cx, view: &View, stream: StreamId, message: Message) {
        let limit = view.members().len() + MAX_QUEUED_MESSAGES;
        let Some(session) = self.sessions.get_mut(&stream) else { return };
        if session.out.len() >= limit {
            self.refused += 1;
            self.sessions.remove(&stream);
            return cx.close(stream);
        }
        session.out.push_back(Outgoing::Message(message));
        cx.wake(stream);
    }

    /// Writes a session's queued messages, as far as the stream's credit allows.
    pub(crate) fn fill(&mut self, view: &View, stream: StreamId, room: &mut Room<'_, Message>) {
        let Some(session) = self.sessions.get_mut(&stream) else { return };
        while let Some(item) = session.out.pop_front() {
            let message = match item {
                Outgoing::Message(message) => message,
                Outgoing::Member(peer) => match view.members().get(peer) {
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

    /// Prevents the updates received in this session from being gossiped.
    pub(super) fn suppress_relaying(&mut self, stream: StreamId) {
        if let Some(session) = self.sessions.get_mut(&stream) {
            session.learned = MAX_RELAYED_UPDATES;
        }
    }

    /// Counts an update received in this session, and returns whether there have been few enough to
    /// gossip it.
    pub(super) fn worth_relaying(&mut self, stream: StreamId) -> bool {
        let Some(session) = self.sessions.get_mut(&stream) else { return true };
        session.learned += 1;
        session.learned <= MAX_RELAYED_UPDATES
    }

    /// Makes the connected `stream` the locally initiated session.
    pub(super) fn set_initiated(&mut self, stream: StreamId) {
        self.connecting_since = None;
        self.initiated = Some(stream);
    }

    pub(super) fn is_initiated(&self, stream: StreamId) -> bool {
        self.initiated == Some(stream)
    }

    /// Queues `items` and then `last`, unless the peer has not been reading.
    fn enqueue_all(
        &mut self,
        cx: Cx,
        view: &View,
        stream: StreamId,
        items: impl Iterator<Item = Outgoing>,
        last: Message,
    ) {
        let session = self.sessions.get_mut(&stream);
        if let Some(session) = session.filter(|it| it.out.len() < MAX_QUEUED_MESSAGES) {
            session.out.extend(items);
            self.enqueue(cx, view, stream, last);
        }
    }

    pub(super) fn on_opened(&mut self, stream: StreamId) {
        if self.is_initiated(stream) {
            self.connecting_since = None;
        }
    }

    /// Ends the session on `stream`. Returns whether the local node had initiated it.
    pub(super) fn on_closed(&mut self, stream: StreamId) -> bool {
        self.sessions.remove(&stream);
        self.initiated.take_if(|initiated| *initiated == stream).is_some()
    }

    pub(super) fn count(&self, counters: &mut Counters) {
        counters.deltas = self.deltas;
        counters.talks_refused = self.refused;
    }
}

// The exchange, in the order of the diagram.
impl Syncs {
    /// Starts a delta sync with `peer`, unless the local node is already running one. On a slow
    /// network, it also keeps a pause after the last one.
    pub(crate) fn start_delta(&mut self, cx: Cx, view: &View, peer: PeerId) {
        if view.is_leaving() || !self.abandon_slow_connect(cx, view) {
            return;
        }
        let pause = view.timing().excess(view.config().probe_every);
        if !pause.is_zero() {
            if cx.now < self.next_delta {
                return;
            }
            self.next_delta = cx.now + pause;
        }
        let stream = cx.open(peer, Class::Bulk, IDLE_TIMEOUT + pause);
        cx.label(stream, "membership sync");
        if self.open(stream) {
            self.initiated = Some(stream);
            self.connecting_since = Some(cx.now);
            self.deltas += 1;
            self.enqueue(cx, view, stream, recent_members(view, true));
        }
    }

    /// Abandons the locally initiated session if it is slow to connect. Returns whether a new
    /// session may be initiated.
    fn abandon_slow_connect(&mut self, cx: Cx, view: &View) -> bool {
        let Some(stream) = self.initiated else { return true };
        let slow = self
            .connecting_since
            .is_some_and(|at| cx.now.since(at) > view.timing().paced(HEDGE_DELAY));
        if slow {
            self.initiated = None;
            self.sessions.remove(&stream);
            cx.close(stream);
        }
        slow
    }

    /// Handles any message of a sync other than a member or `SyncEnd`.
    pub(super) fn on_message(
        &mut self,
        cx: Cx,
        view: &View,
        from: Origin,
        stream: StreamId,
        message: Message,
    ) {
        match message {
            Message::RecentMembers { is_request: true, fingerprints } => {
                if view.is_leaving() || !self.open(stream) {
                    view.write_leave_update(cx, stream);
                    return cx.reply(from.path, Message::Busy { ask: None });
                }
                let fingerprints = missing_fingerprints(view, &fingerprints, |_| true);
                self.enqueue(cx, view, stream, recent_members(view, false));
                self.enqueue(cx, view, stream, Message::MemberRequest { fingerprints });
            }
            Message::RecentMembers { is_request: false, fingerprints } => {
                if let Some(session) = self.sessions.get_mut(&stream) {
                    session.missing = missing_fingerprints(view, &fingerprints, |_| true);
                }
            }
            Message::MemberRequest { fingerprints } => {
                self.on_member_request(cx, view, stream, fingerprints)
            }
            Message::Checksums { depth, sums } if depth > MAX_DEPTH || sums.len() != 1 << depth => {
                cx.reject(from, "wrong number of bucket checksums")
            }
            Message::Checksums { depth, sums } => {
                self.enqueue(cx, view, stream, differing_buckets(view, depth, &sums))
            }
            Message::DifferingBuckets { depth, mut buckets, fingerprints } => {
                buckets.sort_unstable();
                let within = |m: &Member| buckets.binary_search(&bucket(m.id(), depth)).is_ok();
                self.on_differing_buckets(cx, view, stream, within, fingerprints);
            }
            _ => unreachable!("not a message of a sync"),
        }
    }

    fn on_member_request(&mut self, cx: Cx, view: &View, stream: StreamId, mut wanted: Vec<u32>) {
        let Some(session) = self.sessions.get_mut(&stream) else { return };
        wanted.sort_unstable();
        if session.out.len() < MAX_QUEUED_MESSAGES {
            let is_wanted = |m: &Member| wanted.binary_search(&short_fingerprint(m)).is_ok();
            session.out.extend(syncable(view, cx.now, is_wanted));
        }
        let next = if self.initiated == Some(stream) {
            Message::MemberRequest { fingerprints: std::mem::take(&mut session.missing) }
        } else {
            sync_end(view)
        };
        self.enqueue(cx, view, stream, next);
    }

    /// Handles `SyncEnd` as the initiator: finishes the sync, or starts a bucket comparison if the
    /// digests differ and none has run yet. Returns whether the sync has finished.
    pub(super) fn on_end(&mut self, cx: Cx, view: &View, stream: StreamId, is_equal: bool) -> bool {
        let Some(session) = self.sessions.get_mut(&stream) else { return false };
        if !is_equal && !std::mem::replace(&mut session.compared_buckets, true) {
            let depth = depth_for(view.members().count());
            self.enqueue(cx, view, stream, Message::Checksums { depth, sums: sums(view, depth) });
            return false;
        }
        // The tombstones that answer the last members are still queued. Without them, those members
        // would not learn that they have a death to refute.
        for queued in session.out.drain(..).take(MAX_QUEUED_MESSAGES) {
            if let Outgoing::Message(message) = queued {
                _ = cx.write(stream, message);
            }
        }
        if cx.write(stream, sync_end(view)).is_ok() {
            cx.close(stream);
        }
        self.initiated = None;
        true
    }

    fn on_differing_buckets(
        &mut self,
        cx: Cx,
        view: &View,
        stream: StreamId,
        within: impl Fn(&Member) -> bool,
        mut theirs: Vec<u32>,
    ) {
        let fingerprints = missing_fingerprints(view, &theirs, &within);
        theirs.sort_unstable();
        let lacks = |m: &Member| within(m) && theirs.binary_search(&short_fingerprint(m)).is_err();
        let surplus = syncable(view, cx.now, lacks);
        self.enqueue_all(cx, view, stream, surplus, Message::MemberRequest { fingerprints });
    }

    /// Queues a full sync for `joiner`: all other members, followed by `SyncEnd`.
    pub(super) fn send_all(&mut self, cx: Cx, view: &View, stream: StreamId, joiner: PeerId) {
        let members = view.members();
        // A returning node may have stored members that have left since, so it also gets their
        // tombstones.
        let is_returning = members.get(joiner).is_some_and(|m| m.incarnation > 0);
        let left = members
            .tombstones()
            .filter(|m| is_returning && m.status == Status::Left && m.id() != joiner)
            .map(|m| Outgoing::Message(Message::Update(members.tombstone(m))));
        let live = syncable(view, cx.now, |m| m.id() != joiner);
        self.enqueue_all(cx, view, stream, left.chain(live), sync_end(view));
    }
}

/// Returns the members that `select` accepts and that [may be sent](View::may_sync).
fn syncable(
    view: &View,
    now: Time,
    select: impl Fn(&Member) -> bool,
) -> impl Iterator<Item = Outgoing> {
    let members = view.members().iter().filter(move |m| select(m) && view.may_sync(m, now));
    members.map(|member| Outgoing::Member(member.id()))
}

fn recent_members(view: &View, is_request: bool) -> Message {
    let fingerprints = view.recently_changed().map(short_fingerprint).collect();
    Message::RecentMembers { is_request, fingerprints }
}

fn sync_end(view: &View) -> Message {
    Message::SyncEnd { digest: view.members().digest(), clock: view.clock() }
}

/// Returns the `fingerprints` that match none of the live local members selected by `within`.
fn missing_fingerprints(
    view: &View,
    fingerprints: &[u32],
    within: impl Fn(&Member) -> bool,
) -> Vec<u32> {
    let mut mine: Vec<u32> =
        view.members().iter().filter(|m| m.is_live() && within(m)).map(short_fingerprint).collect();
    mine.sort_unstable();
    fingerprints.iter().filter(|f| mine.binary_search(f).is_err()).copied().collect()
}

fn sums(view: &View, depth: u8) -> Vec<u32> {
    let mut sums = vec![0u32; 1 << depth];
    for member in view.members().iter().filter(|m| m.is_live()) {
        let sum = &mut sums[usize::from(bucket(member.id(), depth))];
        *sum = sum.wrapping_add(short_fingerprint(member));
    }
    sums
}

/// Returns the reply to the checksums `theirs`.
fn differing_buckets(view: &View, depth: u8, theirs: &[u32]) -> Message {
    let mine = sums(view, depth);
    let buckets: Vec<u16> =
        (0..1u16 << depth).filter(|b| mine[usize::from(*b)] != theirs[usize::from(*b)]).collect();
    let within = |m: &&Member| m.is_live() && buckets.binary_search(&bucket(m.id(), depth)).is_ok();
    let fingerprints = view
        .members()
        .iter()
        .filter(within)
        .map(short_fingerprint)
        .take(MAX_FINGERPRINTS)
        .collect();
    Message::DifferingBuckets { depth, buckets, fingerprints }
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
