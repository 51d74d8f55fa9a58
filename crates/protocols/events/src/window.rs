//! The cache of recent events, from which peers are repaired.
//!
//! An evicted event is lost to every node that still lacks it, so events leave in the order in
//! which they became available, and only after a whole window of others. A backlog does not count
//! towards that until the cache has twice its size, or it would push out what its sender still
//! lacks. A local event stays until a peer has it.

use crate::id::{EventId, Stamp};
use crate::progress::BACKLOG_AGE;
use crate::store::StoredEvent;
use bruit_proto::{Time, mutant};
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

/// The part of the eviction order that an event belongs to. Earlier parts are evicted first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Section {
    /// The event precedes the join, or an earlier process has received it. A peer has sent it in
    /// its own order.
    Earlier,
    /// An earlier process has sent the event, and has stored it.
    Restored,
    /// The event is new to this node.
    Arrived,
    /// The event is due for eviction, but no peer has it yet.
    Overdue,
}

/// A number of events, and their encoded size.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Size {
    pub(crate) events: usize,
    pub(crate) bytes: usize,
}

impl Size {
    fn add(&mut self, stored: &StoredEvent) {
        self.events += 1;
        self.bytes += stored.event.size();
    }

    fn remove(&mut self, stored: &StoredEvent) {
        self.events -= 1;
        self.bytes -= stored.event.size();
    }

    /// Returns whether the size exceeds this many halves of `limit`.
    fn exceeds(self, halves: usize, limit: Size) -> bool {
        2 * self.events > halves * limit.events || 2 * self.bytes > halves * limit.bytes
    }
}

type Position = (Section, u64);

#[derive(Debug)]
struct Entry {
    stored: StoredEvent,
    position: Position,
    /// Whether the event counts towards the size of the window.
    counts: bool,
    is_unconfirmed: bool,
}

#[derive(Debug)]
pub(crate) struct Window {
    /// Most lookups are for the greatest stamps, and the map searches each node from its start.
    entries: BTreeMap<Reverse<Stamp>, Entry>,
    /// The Lamport time of each event.
    ltimes: BTreeMap<EventId, u64>,
    order: BTreeMap<Position, Stamp>,
    arrivals: u64,
    /// The local events that no peer is known to have, oldest first.
    unconfirmed: VecDeque<Stamp>,
    limit: Size,
    total: Size,
    counted: Size,
    unconfirmed_size: Size,
}

impl Window {
    pub(crate) fn new(mut limit: Size) -> Window {
        if mutant("window evicts too early") {
            limit.events = limit.events * 3 / 4;
        }
        Window {
            entries: BTreeMap::new(),
            ltimes: BTreeMap::new(),
            order: BTreeMap::new(),
            arrivals: 0,
            unconfirmed: VecDeque::new(),
            limit,
            total: Size::default(),
            counted: Size::default(),
            unconfirmed_size: Size::default(),
        }
    }

    pub(crate) fn limit(&self) -> Size {
        self.limit
    }

    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(crate) fn get(&self, stamp: &Stamp) -> Option<&StoredEvent> {
        self.entries.get(&Reverse(*stamp)).map(|entry| &entry.stored)
    }

    pub(crate) fn find(&self, id: EventId) -> Option<&StoredEvent> {
        self.get(&Stamp { ltime: *self.ltimes.get(&id)?, id })
    }

    /// Returns the next lower serial among the events of the same origin.
    pub(crate) fn previous_serial(&self, id: EventId) -> Option<u32> {
        let (previous, _) = self.ltimes.range(..id).next_back()?;
        (previous.origin == id.origin).then_some(previous.serial)
    }

    /// Iterates over the events in the order of their stamps.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &StoredEvent> {
        self.entries.values().rev().map(|entry| &entry.stored)
    }

    /// Returns the stamps of the events whose ids lie between two.
    pub(crate) fn between(&self, first: EventId, last: EventId) -> impl Iterator<Item = Stamp> {
        self.ltimes.range(first..=last).map(|(&id, &ltime)| Stamp { ltime, id })
    }

    /// Sorts events into the order in which they became available. That of restored events among
    /// the earlier ones is known only by their stamps.
    pub(crate) fn sort_by_arrival(&self, stamps: &mut [Stamp]) {
        let position =
            |stamp: &Stamp| self.entries.get(&Reverse(*stamp)).map(|entry| entry.position);
        stamps.sort_by_cached_key(position);
        let end = |section| stamps.partition_point(|it| position(it) < Some((section, 0)));
        let (restored, arrived) = (end(Section::Restored), end(Section::Arrived));
        if restored < arrived {
            stamps[..arrived].sort_unstable();
        }
    }

    /// Adds a new event. Call [`pop_excess`](Window::pop_excess) next.
    pub(crate) fn insert(&mut self, stored: StoredEvent, section: Section, is_unconfirmed: bool) {
        let stamp = stored.event.stamp;
        let is_live = stored.arrival.age < BACKLOG_AGE || mutant("backlog evicts like live events");
        let counts = section == Section::Earlier || (section == Section::Arrived && is_live);
        self.total.add(&stored);
        if counts {
            self.counted.add(&stored);
        }
        if is_unconfirmed {
            self.unconfirmed.push_back(stamp);
            self.unconfirmed_size.add(&stored);
        }
        self.arrivals += 1;
        let position = (section, self.arrivals);
        self.order.insert(position, stamp);
        self.ltimes.insert(stamp.id, stamp.ltime);
        self.entries.insert(Reverse(stamp), Entry { stored, position, counts, is_unconfirmed });
    }

    /// Evicts the next event, if the window is too large.
    pub(crate) fn pop_excess(&mut self) -> Option<StoredEvent> {
        while self.counted.exceeds(2, self.limit) || self.total.exceeds(4, self.limit) {
            let (_, &stamp) = self.order.range(..(Section::Overdue, 0)).next()?;
            if !self.entries[&Reverse(stamp)].is_unconfirmed || mutant("unconfirmed event evicted")
            {
                return self.remove(&stamp);
            }
            self.move_to_end(stamp, Section::Overdue);
        }
        None
    }

    /// Evicts the event with the lowest stamp, if its Lamport time is at most `ltime`.
    pub(crate) fn pop_until(&mut self, ltime: u64) -> Option<StoredEvent> {
        let Reverse(stamp) = *self.entries.keys().next_back().filter(|it| it.0.ltime <= ltime)?;
        self.remove(&stamp)
    }

    fn remove(&mut self, stamp: &Stamp) -> Option<StoredEvent> {
        let Entry { stored, position, counts, is_unconfirmed } =
            self.entries.remove(&Reverse(*stamp))?;
        self.order.remove(&position);
        self.ltimes.remove(&stamp.id);
        self.total.remove(&stored);
        if counts {
            self.counted.remove(&stored);
        }
        if is_unconfirmed && let Ok(index) = self.unconfirmed.binary_search(stamp) {
            self.unconfirmed.remove(index);
            self.unconfirmed_size.remove(&stored);
        }
        Some(stored)
    }

    fn move_to_end(&mut self, stamp: Stamp, section: Section) {
        let Some(entry) = self.entries.get_mut(&Reverse(stamp)) else { return };
        if std::mem::take(&mut entry.counts) {
            self.counted.remove(&entry.stored);
        }
        self.order.remove(&entry.position);
        self.arrivals += 1;
        entry.position = (section, self.arrivals);
        self.order.insert(entry.position, stamp);
    }

    /// Returns the local events that no peer is known to have, oldest first.
    pub(crate) fn unconfirmed(&self) -> &VecDeque<Stamp> {
        &self.unconfirmed
    }

    /// Returns whether the unconfirmed events leave room for another of this size.
    pub(crate) fn has_room_for_local(&self, bytes: usize) -> bool {
        let Size { events, bytes: held } = self.unconfirmed_size;
        !Size { events: events + 1, bytes: held + bytes }.exceeds(2, self.limit)
    }

    pub(crate) fn is_half_unconfirmed(&self) -> bool {
        self.unconfirmed_size.exceeds(1, self.limit)
    }

    /// Allows the eviction of the local events up to a Lamport time. One that gossip has not spread
    /// becomes available only now, like a backlog.
    pub(crate) fn confirm(&mut self, ltime: u64, now: Time) {
        while let Some(&stamp) = self.unconfirmed.front().filter(|stamp| stamp.ltime <= ltime) {
            self.unconfirmed.pop_front();
            let Some(entry) = self.entries.get_mut(&Reverse(stamp)) else { continue };
            entry.is_unconfirmed = false;
            self.unconfirmed_size.remove(&entry.stored);
            if entry.position.0 != Section::Arrived || entry.stored.age(now) >= BACKLOG_AGE {
                self.move_to_end(stamp, Section::Arrived);
            }
        }
    }
}
