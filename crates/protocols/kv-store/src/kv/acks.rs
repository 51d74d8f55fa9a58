//! Write acknowledgements: the writer's pending writes, and the requests that a replica has yet to
//! answer.
//!
//! The writer lists the versions of a write in [requests](Message::AckRequest) of one packet each.
//! A replica answers a request with an [`Ack`](Message::Ack) once it has received and persisted all
//! of its versions, whether the request or the data arrived first.

use super::{Cx, Event, Kv};
use crate::item::KeyVersion;
use crate::message::Message;
use crate::replicas::choose;
use crate::table::Table;
use crate::tree::Root;
use bruit_data_structures::{Segment, Set};
use bruit_proto::{Context, Duration, PeerId, Time, mutant};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of writes waiting for acknowledgements.
const MAX_PENDING_WRITES: usize = 1024;
/// The maximum number of unanswered requests from peers, of up to 1,000 versions each. Excess
/// requests are dropped, and their senders retry.
const MAX_REQUESTS: usize = 1024;
/// The first and the longest interval at which unanswered requests are sent again.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// After this long, a write tests the paths to the replicas that it still asks, in case they need
/// a [tunnel](crate::tunnels). Most writes are done in milliseconds.
const PATH_TEST_DELAY: Duration = Duration::from_millis(500);
/// The maximum number of requests, of one packet each, that are sent again to one peer at a time.
const MAX_REPEATED_REQUESTS: usize = 4;
/// A request whose data has not arrived is dropped this long after it was last received.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns how many versions fit in a request. Each takes 33 bytes, after a tag, an id of up to 5
/// bytes and a count of up to 2.
pub(super) fn versions_per_request(packet: usize) -> usize {
    ((packet - 8) / 33).min(crate::message::MAX_ITEMS)
}

/// The number of acknowledged copies of a write.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Durability {
    /// Copies on disk.
    pub disks: u32,
    /// Copies in the memory of nodes that have no disk. A writer with a disk does not count them.
    pub memories: u32,
}

impl Durability {
    fn add(&mut self, disk: bool) {
        if disk { self.disks += 1 } else { self.memories += 1 }
    }

    /// Returns the total number of copies.
    pub fn nodes(self) -> u32 {
        self.disks + self.memories
    }
}

/// A write whose caller is waiting.
#[derive(Debug)]
pub(super) struct PendingWrite {
    /// The id of the write and of its first request.
    id: u32,
    /// The write is on the local disk once the log has reached this position.
    position: u64,
    is_persisted: bool,
    durability: Durability,
    /// The number of copies to wait for, including the local one.
    wanted: u32,
    /// How many of them must be on the disks of peers, because this node has none.
    wanted_disks: u32,
    /// The versions of each request.
    requests: Vec<Vec<KeyVersion>>,
    /// The requests that each peer has answered.
    answered: BTreeMap<PeerId, BTreeSet<usize>>,
    /// Whether requests have been sent.
    has_asked: bool,
    /// When the write was made, or a request was last answered.
    active_at: Time,
    deadline: Time,
    retry_at: Time,
    /// When to test the paths, unless that is done.
    test_at: Option<Time>,
}

impl PendingWrite {
    pub(super) fn new(
        id: u32,
        position: u64,
        requests: Vec<Vec<KeyVersion>>,
        now: Time,
        ack: crate::Ack,
    ) -> PendingWrite {
        PendingWrite {
            id,
            position,
            is_persisted: false,
            durability: Durability::default(),
            wanted: ack.nodes,
            wanted_disks: 0,
            requests,
            answered: BTreeMap::new(),
            has_asked: false,
            active_at: now,
            deadline: now + ack.within,
            retry_at: now,
            test_at: Some(now + PATH_TEST_DELAY),
        }
    }

    pub(super) fn with_disks(self, wanted_disks: u32) -> PendingWrite {
        PendingWrite { wanted_disks, ..self }
    }

    fn is_done(&self) -> bool {
        self.is_persisted && self.missing_acks() == 0
    }

    /// Returns the number of peers that must still acknowledge the write.
    fn missing_acks(&self) -> u32 {
        let awaited_locally = if self.is_persisted { 0 } else { 1 };
        let copies = self.wanted.saturating_sub(self.durability.nodes() + awaited_locally);
        copies.max(self.wanted_disks.saturating_sub(self.durability.disks))
    }

    fn next_timeout(&self) -> Time {
        if self.missing_acks() > 0 { self.retry_at.min(self.deadline) } else { self.deadline }
    }

    /// Returns `true` if `peer` has now answered all requests.
    fn on_ack(&mut self, now: Time, peer: PeerId, id: u32) -> bool {
        let index = id.wrapping_sub(self.id) as usize;
        if index >= self.requests.len() || !self.answered.entry(peer).or_default().insert(index) {
            return false;
        }
        self.active_at = now;
        self.has_answered_all(peer)
    }

    fn has_answered_all(&self, peer: PeerId) -> bool {
        self.answered.get(&peer).is_some_and(|all| all.len() == self.requests.len())
    }

    /// Chooses the peers to send the unanswered requests to, with a preference for the first
    /// list of `candidates`.
    fn choose_peers(&self, cx: Cx<'_, '_>, candidates: [&[PeerId]; 2]) -> Vec<PeerId> {
        // Peers that have answered in part come first. One extra peer is contacted in case another
        // is slow.
        let partial = self.answered.keys().copied().filter(|peer| !self.has_answered_all(*peer));
        let mut peers: Vec<PeerId> = partial.take(self.missing_acks() as usize).collect();
        for replicas in candidates {
            let count = (self.missing_acks() as usize).saturating_add(1) - peers.len();
            let skip = |peer| peers.contains(&peer) || self.has_answered_all(peer);
            peers.extend(choose(cx.rng, replicas, count, skip));
        }
        peers
    }

    /// Schedules the next requests.
    fn on_requests_sent(&mut self, cx: Cx<'_, '_>, peers: &[PeerId]) {
        let round_trip = peers.iter().map(|peer| cx.peers.round_trip(*peer)).min();
        let backoff = (cx.now.since(self.active_at) / 4).clamp(RETRY_INTERVAL, MAX_RETRY_INTERVAL);
        self.retry_at = cx.now + backoff.max(round_trip.unwrap_or_default());
        self.has_asked |= !peers.is_empty();
    }

    /// Returns the ids and versions of the requests that `peer` has not answered, or only the first
    /// few if they are repetitions.
    fn unanswered(&self, peer: PeerId) -> impl Iterator<Item = (u32, Vec<KeyVersion>)> {
        let answered = self.answered.get(&peer);
        let limit = if self.has_asked { MAX_REPEATED_REQUESTS } else { usize::MAX };
        self.requests
            .iter()
            .enumerate()
            .filter(move |(index, _)| answered.is_none_or(|all| !all.contains(index)))
            .map(|(index, versions)| (self.id.wrapping_add(index as u32), versions.clone()))
            .take(limit)
    }
}

/// A peer's request that cannot be answered yet.
#[derive(Debug)]
struct Request {
    peer: PeerId,
    id: u32,
    waits_for: WaitsFor,
}

#[derive(Debug)]
enum WaitsFor {
    /// The versions that have not arrived yet, and the deadline for them.
    Data(Vec<KeyVersion>, Time),
    /// The position that the log must reach.
    Disk(u64),
}

impl Request {
    /// Returns whether the request can be answered. `persisted` is the position that the log has
    /// reached.
    fn advance(&mut self, table: &Table, persisted: u64) -> bool {
        if let WaitsFor::Data(missing, _) = &mut self.waits_for {
            while missing.pop_if(|version| table.has(*version)).is_some() {}
            if missing.is_empty() {
                self.waits_for = WaitsFor::Disk(table.unsaved.last());
            }
        }
        let WaitsFor::Disk(position) = self.waits_for else { return false };
        position <= persisted || mutant("kept said before the disk has it")
    }
}

/// The local writes that wait for acknowledgements, and the requests of peers that wait for an
/// answer.
#[derive(Debug, Default)]
pub(super) struct Acks {
    writes: Vec<PendingWrite>,
    requests: Vec<Request>,
    next_id: u32,
}

impl Acks {
    /// Sets the first request id. It is random, so that late answers to the previous process do not
    /// match.
    pub(super) fn start_ids_at(&mut self, id: u32) {
        self.next_id = id;
    }

    /// Allocates `count` consecutive request ids and returns the first.
    pub(super) fn take_ids(&mut self, count: usize) -> u32 {
        let first = self.next_id;
        self.next_id = first.wrapping_add(count as u32);
        first
    }

    /// Returns the number of pending writes and requests.
    pub(super) fn len(&self) -> usize {
        self.writes.len() + self.requests.len()
    }

    pub(super) fn is_full(&self) -> bool {
        self.writes.len() >= MAX_PENDING_WRITES
    }

    pub(super) fn add(&mut self, write: PendingWrite) {
        self.writes.push(write);
    }

    pub(super) fn next_timeout(&self) -> Option<Time> {
        self.writes.iter().map(PendingWrite::next_timeout).min()
    }

    fn on_request(&mut self, now: Time, peer: PeerId, id: u32, versions: Vec<KeyVersion>) {
        let known =
            self.requests.iter_mut().find(|request| (request.peer, request.id) == (peer, id));
        match known.map(|request| &mut request.waits_for) {
            Some(WaitsFor::Data(_, deadline)) => *deadline = now + REQUEST_TIMEOUT,
            Some(WaitsFor::Disk(_)) => {}
            None => {
                if self.requests.len() < MAX_REQUESTS {
                    self.requests.push(Request {
                        peer,
                        id,
                        waits_for: WaitsFor::Data(versions, now + REQUEST_TIMEOUT),
                    });
                }
            }
        }
    }

    pub(super) fn drop_requests(&mut self) {
        self.requests.clear();
    }

    /// Passes the sender and id of each request whose versions are in the log up to position
    /// `persisted` to `answer`. Drops those requests, and those that have timed out.
    fn take_stored(
        &mut self,
        now: Time,
        table: &Table,
        persisted: u64,
        mut answer: impl FnMut(PeerId, u32),
    ) {
        self.requests.retain_mut(|request| {
            if request.advance(table, persisted) {
                answer(request.peer, request.id);
                return false;
            }
            !matches!(request.waits_for, WaitsFor::Data(_, deadline) if deadline <= now)
        });
    }

    pub(super) fn pending_writes(&self) -> usize {
        self.writes.len()
    }

    /// Marks the pending writes up to log position `position` as stored locally.
    pub(super) fn on_persisted(&mut self, position: u64, disk: bool) {
        for write in
            self.writes.iter_mut().filter(|write| !write.is_persisted && write.position <= position)
        {
            write.is_persisted = true;
            write.durability.add(disk);
        }
    }

    /// Fails the writes and drops the requests that were waiting for the disk. The entries of a
    /// lost batch are rewritten at later positions, so reaching an earlier position no longer
    /// proves that they are stored.
    pub(super) fn on_batch_lost(&mut self, cx: Cx<'_, '_>) {
        self.drop_requests();
        for write in self.writes.extract_if(.., |write| !write.is_persisted) {
            cx.notify(Event::Written { id: write.id, safe: write.durability, done: false });
        }
    }
}

impl Kv {
    /// On the writer: answers the client once a write has enough copies or has timed out, and until
    /// then keeps asking for acknowledgements. A write that times out is not rolled back.
    pub(super) fn advance_writes(&mut self, cx: Cx<'_, '_>) {
        let now = cx.now;
        let mut writes = std::mem::take(&mut self.acks.writes);
        for write in writes.extract_if(.., |write| write.is_done() || now >= write.deadline) {
            let done = write.is_done();
            cx.notify(Event::Written { id: write.id, safe: write.durability, done });
        }
        for write in &mut writes {
            if write.missing_acks() > 0 && now >= write.retry_at {
                self.send_requests(cx, write);
            }
        }
        self.acks.writes = writes;
    }

    /// On the writer: asks one more replica than it needs whether they have the write's versions.
    fn send_requests(&mut self, cx: Cx<'_, '_>, write: &mut PendingWrite) {
        if write.has_asked {
            self.search_disks(cx);
        }
        let peers = self.choose_peers_to_ask(cx, write);
        let tests_paths = write.test_at.take_if(|at| cx.now >= *at).is_some();
        for peer in &peers {
            if tests_paths {
                self.send_handshake(cx, *peer);
            }
            for (id, versions) in write.unanswered(*peer) {
                self.send_to_replica(cx, *peer, Message::AckRequest { id, versions });
            }
        }
        write.on_requests_sent(cx, &peers);
    }

    /// On a replica: keeps a request, which may have overtaken its data, until it can be
    /// answered.
    pub(super) fn on_ack_request(
        &mut self,
        now: Time,
        writer: PeerId,
        id: u32,
        versions: Vec<KeyVersion>,
    ) {
        // A replica that is leaving the cluster does not count as a copy.
        if !self.is_leaving() {
            self.accept_request(now, writer, id, versions);
        }
    }

    /// On a replica: keeps a barrier until the disk has everything that the table holds now.
    pub(super) fn on_barrier(&mut self, now: Time, peer: PeerId, id: u32) {
        if self.admit_barrier(peer) {
            self.accept_request(now, peer, id, Vec::new());
        }
    }

    fn accept_request(&mut self, now: Time, writer: PeerId, id: u32, versions: Vec<KeyVersion>) {
        // A replica that is still bootstrapping must hand this copy over if it leaves.
        self.mark_copy_as_needed();
        self.acks.on_request(now, writer, id, versions);
    }

    /// On a replica: acknowledges each request whose versions have all arrived and been persisted.
    pub(super) fn answer_requests(&mut self, cx: Cx<'_, '_>) {
        // This is `self.table()`: anti-entropy (`repair`) owns the table, and calls it its ledger.
        let table = self.repair.ledger();
        self.acks.take_stored(cx.now, table, self.saver.persisted(), |writer, id| {
            // `tunnels` sends it by UDP, unless UDP is blocked.
            self.tunnels.send(cx, writer, Message::Ack { id, on_disk: self.config.disk });
        });
    }

    /// On the writer: counts a replica's acknowledgement towards the copies of its write.
    pub(super) fn on_ack(&mut self, now: Time, replica: PeerId, id: u32, is_on_disk: bool) {
        for write in &mut self.acks.writes {
            if write.on_ack(now, replica, id) && (is_on_disk || !self.config.disk) {
                write.durability.add(is_on_disk);
            }
        }
    }

    /// Stops waiting for other nodes to acknowledge a write, which frees its slot once it is on the
    /// local disk. The write keeps replicating. Does nothing if the write is complete.
    pub fn cancel_acks(&mut self, cx: &mut Context<'_, Self>, id: u32) {
        if let Some(write) = self.acks.writes.iter_mut().find(|write| write.id == id) {
            write.wanted = 1;
            write.wanted_disks = 0;
            self.flush(cx);
        }
    }

    /// Chooses the replicas that are asked to acknowledge a write.
    fn choose_peers_to_ask(&self, cx: Cx<'_, '_>, write: &PendingWrite) -> Vec<PeerId> {
        // This node's children in the tree receive the write first.
        let children = if write.has_asked {
            Vec::new()
        } else {
            self.tree(cx.peers, Root::Writer(self.me)).children(Segment::ALL, self.me)
        };
        let children: Vec<PeerId> = children.into_iter().map(|(child, _)| child).collect();
        let has_enough = children.len() > write.missing_acks() as usize;
        let others = if has_enough { &children } else { self.replicas() };
        write.choose_peers(cx, [&self.preferred_disks(self.replicas()), others])
    }
}
