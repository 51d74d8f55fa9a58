use crate::id::Stamp;
use crate::ledger::{Run, time_of};
use crate::losses::Losses;
use crate::message::Message;
use crate::user_event::{UserEvent, Wait};
use bruit_kit::{Seen, Window};
use bruit_proto::{PeerId, Time};
use std::sync::Arc;
use std::time::Duration;

/// A window must outlast the time that news takes to reach all: a second until a gap counts as one under load, and another for
/// the conversation that closes it.
const OUTLAST: Duration = Duration::from_secs(2);
/// The part of a window, and of that time, for which the rate is measured: 512 events in 250 ms by default.
const PART: u32 = 8;

/// One event as this node holds it.
#[derive(Clone, Debug)]
pub(crate) struct StoredEvent {
    pub(crate) event: Arc<UserEvent>,
    /// How it came here.
    pub(crate) arrival: Arrival,
    /// When.
    pub(crate) heard: Time,
    /// Whether it was said in this node's time, and not before it came.
    pub(crate) timely: bool,
}

/// How a copy came.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub(crate) struct Arrival {
    /// How old it was.
    pub(crate) age: Duration,
    /// Who handed it over; nobody at its origin.
    pub(crate) via: Option<PeerId>,
    /// How often it was handed over: zero at its origin, which is the only node where it is.
    pub(crate) hop: u8,
}

/// Which way a copy came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Transport {
    /// From this node's user, or by a datagram to this node.
    Told,
    /// By a datagram to a group.
    Group,
    /// By another protocol.
    Carried,
    /// In a conversation; it is not told on.
    Repair,
}

impl StoredEvent {
    /// Returns when the event was sent, unless that was before this process started.
    fn sent(&self) -> Option<Time> {
        time_of(self.arrival.age, self.heard)
    }

    pub(crate) fn age(&self, now: Time) -> Duration {
        self.arrival.age + now.since(self.heard)
    }

    /// Whether it is said to all on the link: by the origin and by those whom it told itself, who may be on another link. No
    /// others, so that it is said a few times at most, however many do not hear the group. One that is waited for goes by the
    /// tree alone: reports go up it, and all at once to the origin they would be too many.
    pub(crate) fn goes_to_group(&self, how: Transport) -> bool {
        let Arrival { via, hop, .. } = self.arrival;
        let first = how == Transport::Told && hop <= 1 && via.is_none_or(|via| via == self.event.stamp.id.origin);
        first && self.event.wait == Wait::No
    }

    /// A copy for somebody else.
    pub(crate) fn message(&self, now: Time) -> Message {
        Message::Event { age: millis(self.age(now)), hop: self.arrival.hop.saturating_add(1), event: self.event.clone() }
    }
}

/// The most recent events by stamp, and the digest over them.
#[derive(Debug)]
pub struct Store {
    window: Window<Stamp, StoredEvent>,
    sum: u64,
    evicted: u64,
    pub(crate) losses: Losses,
    max_len: usize,
    max_bytes: usize,
}

impl Store {
    pub(crate) fn new(max_len: usize, max_bytes: usize) -> Store {
        Store { window: Window::new(max_len, max_bytes), sum: 0, evicted: 0, losses: Losses::default(), max_len, max_bytes }
    }

    pub(crate) fn insert(&mut self, held: StoredEvent) -> Seen {
        let (stamp, cost) = (held.event.stamp, held.event.size());
        let seen = self.window.insert(stamp, held, cost);
        if seen == Seen::New {
            self.sum = self.sum.wrapping_add(stamp.hash());
            self.shrink();
        }
        seen
    }

    /// Takes a peer's floor, so that windows of different bounds agree; whether anything was below it.
    pub(crate) fn raise(&mut self, floor: Stamp) -> bool {
        let before = self.evicted;
        self.window.raise(floor);
        self.shrink();
        self.evicted > before
    }

    fn shrink(&mut self) {
        while let Some((stamp, held)) = self.window.shrink() {
            self.sum = self.sum.wrapping_sub(stamp.hash());
            self.evicted += 1;
            self.losses.examine(stamp, held.sent(), held.timely);
        }
    }

    /// Counts all events that are known to be missing as lost, without waiting for evictions.
    pub(crate) fn count_gaps_as_lost(&mut self) {
        for (stamp, held) in self.window.iter() {
            self.losses.examine(*stamp, held.sent(), held.timely);
        }
        self.losses.examine_pending(|_| true);
    }

    /// Notes a run of a peer's ledger. Returns whether it shows a loss that was not known.
    pub(crate) fn report(&mut self, run: Run) -> bool {
        self.losses.report(run, |stamp| self.window.get(stamp).is_some())
    }

    /// How long to wait until one more event would leave all the time to reach everybody; nothing if it does now.
    pub(crate) fn pause(&self, now: Time) -> Option<Duration> {
        let (mut len, mut bytes) = (0, 0);
        for held in self.held().rev() {
            let left = (OUTLAST / PART).checked_sub(held.age(now)).filter(|left| !left.is_zero())?;
            (len, bytes) = (len + PART as usize, bytes + PART as usize * held.event.size());
            if len >= self.max_len || bytes >= self.max_bytes {
                return Some(left);
            }
        }
        None
    }

    /// The sum of the hashes of all stamps: 32 of its bits. Zero when nothing is held.
    pub fn digest(&self) -> u32 {
        digest(self.sum)
    }

    /// Whether an event is held or was.
    pub fn seen(&self, stamp: &Stamp) -> Seen {
        self.window.seen(stamp)
    }

    /// Nothing at or below this stamp comes in.
    pub fn floor(&self) -> Option<Stamp> {
        self.window.floor()
    }

    /// All events, oldest stamp first.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = &Arc<UserEvent>> {
        self.window.iter().map(|(_, held)| &held.event)
    }

    /// All stamps, oldest first.
    pub fn stamps(&self) -> impl DoubleEndedIterator<Item = &Stamp> {
        self.window.iter().map(|(stamp, _)| stamp)
    }

    /// How many events are held.
    pub fn len(&self) -> usize {
        self.window.len()
    }

    /// Whether none is.
    pub fn is_empty(&self) -> bool {
        self.window.is_empty()
    }

    pub(crate) fn get(&self, stamp: &Stamp) -> Option<&StoredEvent> {
        self.window.get(stamp)
    }

    pub(crate) fn held(&self) -> impl DoubleEndedIterator<Item = &StoredEvent> {
        self.window.iter().map(|(_, held)| held)
    }

    pub(crate) fn evicted(&self) -> u64 {
        self.evicted
    }

    /// The digest of all that is older than this Lamport time.
    pub(crate) fn digest_before(&self, ltime: u64) -> u32 {
        let newer = self.stamps().rev().take_while(|stamp| stamp.ltime >= ltime);
        digest(newer.fold(self.sum, |sum, stamp| sum.wrapping_sub(stamp.hash())))
    }
}

/// A duration as it travels: whole milliseconds, at most 49 days.
pub(crate) fn millis(age: Duration) -> u32 {
    u32::try_from(age.as_millis()).unwrap_or(u32::MAX)
}

fn digest(sum: u64) -> u32 {
    (sum >> 32) as u32
}
