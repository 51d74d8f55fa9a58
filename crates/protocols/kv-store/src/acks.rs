//! Write acknowledgements: the writer's pending writes, and the requests that a replica has yet to
//! answer.
//!
//! The writer lists the versions of a write in [requests](Message::AckRequest) of one packet each.
//! A replica answers a request with an [`Ack`](Message::Ack) once it has persisted each of its
//! versions or a later one of the same key, whether the request or the data arrived first. A
//! [`Receipt`](Message::Receipt), in contrast, only says that a packet has arrived.

use crate::item::KeyVersion;
use crate::replicas::choose;
use crate::store::LocalWrite;
use crate::{Ack, Cx, Event, Links, Message, Root, Store, Table};
use bruit_data_structures::{Segment, Set};
use bruit_proto::{Duration, PeerId, Time, mutant};
use std::collections::{BTreeMap, BTreeSet};

/// The maximum number of writes waiting for acknowledgements.
const MAX_PENDING_WRITES: usize = 1024;
/// The maximum number of unanswered requests from peers, of up to 1,000 versions each. Excess
/// requests are dropped, and their senders retry.
const MAX_REQUESTS: usize = 1024;
/// A request whose data has not arrived is dropped this long after it was last received.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a write that needs no other node waits for the local disk.
const DISK_TIMEOUT: Duration = Duration::from_secs(60);
/// The first and the longest interval at which unanswered requests are sent again.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const MAX_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// After this long, a write tests the paths to the replicas that it still asks, in case they need
/// a [tunnel](crate::tunnels). Most writes are done in milliseconds.
const PATH_TEST_DELAY: Duration = Duration::from_millis(500);
/// The maximum number of requests, of one packet each, that are sent again to one peer at a time.
const MAX_REPEATED_REQUESTS: usize = 4;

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

/// Returns how many versions fit in a request. Each takes 33 bytes, after a tag, an id of up to 5
/// bytes and a count of up to 2.
pub(crate) fn versions_per_request(packet: usize) -> usize {
    ((packet - 8) / 33).min(crate::message::MAX_ITEMS)
}

/// The local writes that wait for acknowledgements, and the requests of peers that wait for an
/// answer.
#[derive(Debug, Default)]
pub(crate) struct Acks {
    writes: Vec<PendingWrite>,
    requests: Vec<Request>,
}

// 1. The writer waits for its disk, and asks the replicas.
impl Acks {
    /// Registers an applied write as waiting for the disk and for acknowledgements. Returns its id.
    pub(crate) fn add(
        &mut self,
        store: &Store,
        links: &mut Links,
        now: Time,
        write: &LocalWrite,
        ack: Option<Ack>,
    ) -> u32 {
        let per_request = versions_per_request(store.config().repair.packet);
        let requests: Vec<_> = write.stored().chunks(per_request).map(<[_]>::to_vec).collect();
        let id = links.take_request_ids(requests.len());
        let wanted_disks = ack.map_or(0, |ack| links.disks().disks_needed(ack.nodes));
        let ack = ack.unwrap_or(Ack { nodes: 1, within: DISK_TIMEOUT });
        let pending = PendingWrite::new(id, write.position(), requests, now, ack);
        self.writes.push(PendingWrite { wanted_disks, ..pending });
        id
    }

    /// Registers a write that waits only for the log to reach `position`. Returns its id.
    pub(crate) fn add_local(&mut self, links: &mut Links, now: Time, position: u64) -> u32 {
        let id = links.take_request_ids(1);
        let ack = Ack { nodes: 1, within: DISK_TIMEOUT };
        self.writes.push(PendingWrite::new(id, position, Vec::new(), now, ack));
        id
    }

    /// Marks the pending writes up to log position `position` as stored locally.
    pub(crate) fn on_persisted(&mut self, position: u64, disk: bool) {
        for write in &mut self.writes {
            if !write.is_persisted && write.position <= position {
                write.is_persisted = true;
                write.durability.add(disk);
            }
        }
    }

    /// Answers the client once a write has enough copies or has timed out, and until then keeps
    /// asking for acknowledgements. A write that times out is not rolled back.
    ///
    /// The first requests share packets with the updates, which leave at `send_at`.
    pub(crate) fn advance_writes(
        &mut self,
        cx: Cx,
        store: &Store,
        links: &mut Links,
        send_at: Option<Time>,
    ) {
        let now = cx.now;
        for write in self.writes.extract_if(.., |write| write.is_done() || now >= write.deadline) {
            cx.notify(write.outcome());
        }
        for write in &mut self.writes {
            let first = send_at.unwrap_or(now);
            if now >= *write.ask_at.get_or_insert(first) && write.missing_acks() > 0 {
                send_requests(cx, store, links, write);
            }
        }
    }
}

/// Asks one more replica than it needs whether they have the write's versions.
fn send_requests(cx: Cx, store: &Store, links: &mut Links, write: &mut PendingWrite) {
    if write.has_asked {
        links.search_disks(cx);
    }
    let peers = choose_peers_to_ask(cx, store, links, write);
    let tests_paths = write.test_at.take_if(|at| cx.now >= *at).is_some();
    for peer in &peers {
        if tests_paths {
            links.send_handshake(cx, store, *peer);
        }
        for (id, versions) in write.unanswered(*peer) {
            links.send_to_replica(cx, *peer, Message::AckRequest { id, versions });
        }
    }
    write.on_requests_sent(cx, &peers);
}

/// Chooses the replicas that are asked to acknowledge a write.
fn choose_peers_to_ask(cx: Cx, store: &Store, links: &Links, write: &PendingWrite) -> Vec<PeerId> {
    // This node's children in the tree receive the write first.
    let children = if write.has_asked {
        Vec::new()
    } else {
        links.tree(cx.peers, Root::Writer(store.me())).children(Segment::ALL, store.me())
    };
    let children: Vec<PeerId> = children.into_iter().map(|(child, _)| child).collect();
    let has_enough = children.len() > write.missing_acks() as usize;
    let others = if has_enough { &children } else { links.replicas().all() };
    write.choose_peers(cx, [&links.disks().preferred_disks(links.replicas().all()), others])
}

// 2. A replica answers once it has received and persisted the write.
impl Acks {
    /// Keeps a request, which may have overtaken its data, until it can be answered. One without
    /// versions is a barrier, which waits until the disk has everything that the table holds now.
    pub(crate) fn on_request(
        &mut self,
        store: &mut Store,
        now: Time,
        peer: PeerId,
        id: u32,
        versions: Vec<KeyVersion>,
    ) {
        // A replica that is still bootstrapping must hand this copy over if it leaves.
        store.mark_copy_as_needed();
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

    /// Acknowledges each request whose versions have all arrived and been persisted, and drops
    /// those that have timed out.
    pub(crate) fn answer_requests(&mut self, cx: Cx, store: &Store, links: &Links) {
        self.requests.retain_mut(|request| {
            if request.advance(store.table(), store.saver().persisted()) {
                let ack = Message::Ack { id: request.id, on_disk: store.config().disk };
                links.send(cx, request.peer, ack);
                return false;
            }
            !matches!(request.waits_for, WaitsFor::Data(_, deadline) if deadline <= cx.now)
        });
    }
}

/// A peer's request that cannot be answered yet.
#[derive(Debug)]
struct Request {
    peer: PeerId,
    id: u32,
    waits_for: WaitsFor,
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

#[derive(Debug)]
enum WaitsFor {
    /// The versions that have not arrived yet, and the deadline for them.
    Data(Vec<KeyVersion>, Time),
    /// The position that the log must reach.
    Disk(u64),
}

// 3. The writer counts the answers.
impl Acks {
    /// Counts a replica's acknowledgement towards the copies of its write. A writer with a disk
    /// counts only disks.
    pub(crate) fn on_ack(&mut self, cx: Cx, store: &Store, peer: PeerId, id: u32, on_disk: bool) {
        for write in &mut self.writes {
            if write.on_ack(cx.now, peer, id) && (on_disk || !store.config().disk) {
                write.durability.add(on_disk);
            }
        }
    }

    /// Fails the writes and drops the requests that were waiting for the disk. The entries of a
    /// lost batch are rewritten at later positions, so reaching an earlier position no longer
    /// proves that they are stored.
    pub(crate) fn on_batch_lost(&mut self, cx: Cx) {
        self.drop_requests();
        for write in self.writes.extract_if(.., |write| !write.is_persisted) {
            cx.notify(write.outcome());
        }
    }

    /// Stops waiting for other nodes to acknowledge a write. Returns `false` if it is complete.
    pub(crate) fn cancel(&mut self, id: u32) -> bool {
        let Some(write) = self.writes.iter_mut().find(|it| it.id == id) else { return false };
        write.wanted = 1;
        write.wanted_disks = 0;
        true
    }

    pub(crate) fn drop_requests(&mut self) {
        self.requests.clear();
    }

    pub(crate) fn next_timeout(&self) -> Option<Time> {
        self.writes.iter().map(PendingWrite::next_timeout).min()
    }

    /// Returns `true` if a client or a peer waits for the local disk.
    pub(crate) fn waits_for_disk(&self) -> bool {
        !self.requests.is_empty() || self.writes.iter().any(|write| !write.is_persisted)
    }

    pub(crate) fn is_full(&self) -> bool {
        self.writes.len() >= MAX_PENDING_WRITES
    }

    pub(crate) fn pending_writes(&self) -> usize {
        self.writes.len()
    }

    /// Returns the number of pending writes and requests.
    pub(crate) fn len(&self) -> usize {
        self.writes.len() + self.requests.len()
    }
}

/// A write whose caller is waiting.
#[derive(Debug)]
struct PendingWrite {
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
    /// When to send requests next. It is set at the end of the write's first turn.
    ask_at: Option<Time>,
    /// When to test the paths, unless that is done.
    test_at: Option<Time>,
}

impl PendingWrite {
    fn new(
        id: u32,
        position: u64,
        requests: Vec<Vec<KeyVersion>>,
        now: Time,
        ack: Ack,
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
            ask_at: None,
            test_at: Some(now + PATH_TEST_DELAY),
        }
    }

    /// Returns the answer to the client.
    fn outcome(&self) -> Event {
        Event::Written { id: self.id, safe: self.durability, done: self.is_done() }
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
        let ask_at = self.ask_at.filter(|_| self.missing_acks() > 0);
        ask_at.map_or(self.deadline, |at| at.min(self.deadline))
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
    fn choose_peers(&self, cx: Cx, candidates: [&[PeerId]; 2]) -> Vec<PeerId> {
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
    fn on_requests_sent(&mut self, cx: Cx, peers: &[PeerId]) {
        let round_trip = peers.iter().map(|peer| cx.peers.round_trip(*peer)).min();
        let backoff = (cx.now.since(self.active_at) / 4).clamp(RETRY_INTERVAL, MAX_RETRY_INTERVAL);
        self.ask_at = Some(cx.now + backoff.max(round_trip.unwrap_or_default()));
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::Node;

    #[test]
    fn a_write_waits_for_the_local_disk_and_for_those_of_replicas() {
        let mut node = Node::synced(&[2, 3, 4]);
        let mut acks = Acks::default();
        let write = node.put("a", 1, None).unwrap();
        let ack = Ack { nodes: 2, within: Duration::from_secs(1) };
        let id = acks.add(&node.store, &mut node.links, node.now, &write, Some(ack));
        let asked = node.turn(0, |cx, store, links| acks.advance_writes(cx, store, links, None));
        assert_eq!(asked.matches("kv.ack-request").count(), 2);
        acks.on_persisted(write.position(), true);
        for (peer, on_disk, expected) in [(2, false, ""), (3, true, "done:2")] {
            node.turn(1, |cx, store, _| acks.on_ack(cx, store, PeerId(peer), id, on_disk));
            let answer = node.turn(0, |cx, it, links| acks.advance_writes(cx, it, links, None));
            assert_eq!(answer, expected);
        }
    }

    #[test]
    fn a_replica_acknowledges_only_what_its_disk_has() {
        let mut node = Node::synced(&[2]);
        let mut acks = Acks::default();
        let versions = node.put("a", 1, None).unwrap().stored().to_vec();
        acks.on_request(&mut node.store, node.now, PeerId(2), 7, versions);
        for expected in ["", "kv.ack>2"] {
            assert_eq!(node.turn(1, |cx, it, links| acks.answer_requests(cx, it, links)), expected);
            node.turn(0, |cx, store, _| _ = store.save(cx));
            node.store.on_stored(Default::default(), true);
        }
    }
}
