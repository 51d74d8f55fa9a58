//! The window of recent events, used for deduplication and repair.

use crate::id::{EventId, Stamp};
use crate::ledger::{Moment, Run};
use crate::losses::Losses;
use crate::message::Message;
use crate::rate::{RATE_DIVISOR, Throttle};
use crate::user_event::{UserEvent, Wait};
use bruit_data_structures::{DedupWindow, Seen};
use bruit_proto::{PeerId, Time, mutant};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// An event in the window, with the circumstances of its arrival.
#[derive(Clone, Debug)]
pub(crate) struct StoredEvent {
    pub(crate) event: Arc<UserEvent>,
    pub(crate) arrival: Arrival,
    pub(crate) received_at: Time,
    /// Whether the event was sent while the local node was a member, or is treated as such because
    /// of `Config::replay`.
    pub(crate) sent_to_member: bool,
}

/// The path by which a copy of an event arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(crate) struct Arrival {
    /// The age of the event on arrival.
    pub(crate) age: Duration,
    /// The peer that sent the copy, or `None` at the origin.
    pub(crate) via: Option<PeerId>,
    /// The number of hops from the origin. It is zero only at the origin.
    pub(crate) hop: u8,
}

/// The transport by which a copy of an event arrived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    /// A local publish or a unicast datagram.
    Direct,
    /// An IP multicast datagram.
    Group,
    /// A carrier protocol.
    Carried,
    /// A repair session. Repaired events are relayed only under load.
    Repair,
}

impl StoredEvent {
    fn sent(&self) -> Moment {
        Moment::ago(self.arrival.age, self.received_at)
    }

    pub(crate) fn age(&self, now: Time) -> Duration {
        self.arrival.age + now.since(self.received_at)
    }

    /// Returns whether the local node should send the event by IP multicast.
    ///
    /// Only the origin and its direct receivers, which may be on another link, do so. This bounds
    /// the number of multicasts even if many nodes cannot receive them. Events with coverage
    /// tracking are never multicast: the infection tree would be flat, and all reports would reach
    /// the origin at once.
    pub(crate) fn should_multicast(&self, transport: Transport) -> bool {
        let Arrival { via, hop, .. } = self.arrival;
        let first = transport == Transport::Direct
            && hop <= 1
            && via.is_none_or(|via| via == self.event.stamp.id.origin);
        first && self.event.wait == Wait::No
    }

    /// Returns the message that forwards the event to a peer.
    pub(crate) fn message(&self, now: Time) -> Message {
        Message::Event {
            age: millis(self.age(now)),
            hop: self.arrival.hop.saturating_add(1),
            event: self.event.clone(),
        }
    }
}

/// A bounded window of the events with the highest stamps, and their digest.
#[derive(Debug)]
pub struct Store {
    window: DedupWindow<Stamp, StoredEvent>,
    /// The Lamport time of each stored event.
    ltimes: BTreeMap<EventId, u64>,
    /// The wrapping sum of the hashes of all stored stamps.
    sum: u64,
    evicted: u64,
    /// The stamps of the events that were evicted last, in ascending order. They cover 250 ms at
    /// the highest rate.
    last_evicted: VecDeque<Stamp>,
    pub(crate) losses: Losses,
    throttle: Throttle,
    max_len: usize,
}

impl Store {
    pub(crate) fn new(max_len: usize, max_bytes: usize) -> Store {
        let max_len = if mutant("window evicts too early") { max_len * 3 / 4 } else { max_len };
        Store {
            window: DedupWindow::new(max_len, max_bytes),
            ltimes: BTreeMap::new(),
            sum: 0,
            evicted: 0,
            last_evicted: VecDeque::new(),
            losses: Losses::default(),
            throttle: Throttle::new(max_len, max_bytes),
            max_len,
        }
    }

    pub(crate) fn max_len(&self) -> usize {
        self.max_len
    }

    pub(crate) fn insert(&mut self, stored: StoredEvent) -> Seen {
        let stamp = stored.event.stamp;
        let cost = stored.event.size();
        let now = stored.received_at;
        let age = stored.arrival.age;
        let seen = self.window.insert(stamp, stored, cost);
        if seen == Seen::New {
            self.ltimes.insert(stamp.id, stamp.ltime);
            self.throttle.record(now, age, cost);
            self.sum = self.sum.wrapping_add(stamp.hash());
            self.shrink();
        }
        seen
    }

    /// Raises the floor to a peer's, so that windows of different sizes converge. Returns whether
    /// this evicted any event.
    pub(crate) fn raise(&mut self, floor: Stamp) -> bool {
        let before = self.evicted;
        self.window.raise(floor);
        self.shrink();
        self.evicted > before
    }

    /// Evicts events until the window is within its limits and above its floor.
    fn shrink(&mut self) {
        while let Some((stamp, stored)) = self.window.shrink() {
            self.sum = self.sum.wrapping_sub(stamp.hash());
            self.ltimes.remove(&stamp.id);
            self.evicted += 1;
            if self.last_evicted.len() >= self.max_len.div_ceil(RATE_DIVISOR) {
                self.last_evicted.pop_front();
            }
            self.last_evicted.push_back(stamp);
            self.losses.examine(stamp, Some(stored.sent()), stored.sent_to_member);
        }
    }

    /// Counts all events that are known to be missing as lost, without waiting for evictions.
    pub(crate) fn count_gaps_as_lost(&mut self) {
        for (stamp, stored) in self.window.iter() {
            self.losses.examine(*stamp, Some(stored.sent()), stored.sent_to_member);
        }
        self.losses.examine_pending(|_| true);
    }

    /// Records a run of a peer's ledger. Returns whether it reveals a new loss.
    pub(crate) fn report(&mut self, run: Run) -> bool {
        // A run that ends in the window may still contain events that never arrived.
        let has_gap = self.get(&run.last).is_some()
            && self.losses.next_unexamined(&run.last).is_some_and(|id| self.find(id).is_none());
        self.losses.report(run, |stamp| self.window.get(stamp).is_some()) || has_gap
    }

    /// Returns how long to wait until the rate limit allows another event, or `None` if it allows
    /// one now.
    pub(crate) fn throttle_delay(&self, now: Time) -> Option<Duration> {
        self.throttle.delay(now)
    }

    /// Returns the digest of the window: the upper 32 bits of the sum of all stamp hashes. It is
    /// zero for an empty window.
    pub fn digest(&self) -> u32 {
        digest(self.sum)
    }

    /// Returns whether a stamp is new, in the window, or at or below the floor.
    pub fn seen(&self, stamp: &Stamp) -> Seen {
        self.window.seen(stamp)
    }

    /// Returns the floor of the window. Events at or below this stamp are discarded.
    pub fn floor(&self) -> Option<Stamp> {
        self.window.floor()
    }

    /// Iterates over the stored events, oldest first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<UserEvent>> {
        self.window.iter().map(|(_, stored)| &stored.event)
    }

    /// Iterates over the stored stamps, oldest first.
    pub fn stamps(&self) -> impl DoubleEndedIterator<Item = &Stamp> {
        self.window.iter().map(|(stamp, _)| stamp)
    }

    /// Returns the number of stored events.
    pub fn len(&self) -> usize {
        self.window.len()
    }

    /// Returns whether the window is empty.
    pub fn is_empty(&self) -> bool {
        self.window.is_empty()
    }

    pub(crate) fn get(&self, stamp: &Stamp) -> Option<&StoredEvent> {
        self.window.get(stamp)
    }

    pub(crate) fn find(&self, id: EventId) -> Option<&StoredEvent> {
        self.get(&Stamp { ltime: *self.ltimes.get(&id)?, id })
    }

    /// Returns the next lower serial among the stored events of the same origin.
    pub(crate) fn previous_serial(&self, id: EventId) -> Option<u32> {
        let (previous, _) = self.ltimes.range(..id).next_back()?;
        (previous.origin == id.origin).then_some(previous.serial)
    }

    pub(crate) fn entries(&self) -> impl DoubleEndedIterator<Item = &StoredEvent> {
        self.window.iter().map(|(_, stored)| stored)
    }

    pub(crate) fn evicted(&self) -> u64 {
        self.evicted
    }

    /// Returns the digest of the events whose Lamport time is below `ltime`.
    pub(crate) fn digest_before(&self, ltime: u64) -> u32 {
        digest(self.sum_before(ltime))
    }

    /// Returns whether a peer's digest of its events below `ltime` shows no difference that could
    /// be repaired.
    ///
    /// Under load, the window moves while the digest is in flight. So the digest also matches if it
    /// includes the events above the peer's `floor` that were just evicted here.
    pub(crate) fn matches_before(
        &self,
        ltime: u64,
        floor: Option<Stamp>,
        peer_digest: u32,
    ) -> bool {
        let stored = self.sum_before(ltime);
        let evicted = self.last_evicted.iter().rev().take_while(|stamp| Some(**stamp) > floor);
        let with_evicted = evicted
            .filter(|stamp| stamp.ltime < ltime)
            .fold(stored, |sum, stamp| sum.wrapping_add(stamp.hash()));
        [stored, with_evicted].map(digest).contains(&peer_digest)
    }

    fn sum_before(&self, ltime: u64) -> u64 {
        let newer = self.stamps().rev().take_while(|stamp| stamp.ltime >= ltime);
        newer.fold(self.sum, |sum, stamp| sum.wrapping_sub(stamp.hash()))
    }
}

/// Converts a duration to whole milliseconds for the wire, saturating at about 49 days.
pub(crate) fn millis(age: Duration) -> u32 {
    u32::try_from(age.as_millis()).unwrap_or(u32::MAX)
}

fn digest(sum: u64) -> u32 {
    (sum >> 32) as u32
}
