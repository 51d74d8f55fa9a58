//! The queue in which events wait for their predecessors.
//!
//! No message names an event's predecessors, so an event costs no bytes for its order.
//! They are inferred:
//!
//! | an event waits | because |
//! |---|---|
//! | for the serials that its process has used before | a process numbers its events consecutively, starting after a multiple of [`SERIAL_ALIGNMENT`] |
//! | for lower Lamport times, except under load if it directly follows the last event of its process | every time belongs to an event, which may be one of an earlier process of the origin |
//! | after a restart, for the replay of its predecessor, unless it is old | the first peer that has nothing more to send may itself lack a young event |
//! | until a peer has nothing more to send, if it is part of a backlog | concurrent events share a time, so the other rules do not show that a backlog is complete |
//!
//! The first three waits end early if the origin has nothing more to send, except for the
//! predecessors of a young event. All end after [`MAX_ORDER_WAIT`]. The events of other origins
//! with lower times then leave first, again except for a young one that lacks its predecessor.

use crate::config::Config;
use crate::id::{EventId, Stamp};
use crate::ledger::{Ledger, Moment};
use crate::run::{Run, Runs, SERIAL_ALIGNMENT};
use crate::store::StoredEvent;
use bruit_proto::{Duration, PeerId, Time};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The longest time for which an event waits for earlier ones. It allows for a repair session at
/// 20 % packet loss.
pub const MAX_ORDER_WAIT: Duration = Duration::from_secs(3);
/// An event of an unknown process is taken for one of its first if its serial is at most this far
/// from such a multiple: one burst.
const MAX_INITIAL_SERIAL: u32 = 512;
/// An event that is this old on arrival has missed its dissemination.
const BACKLOG_AGE: Duration = Duration::from_secs(1);
/// The number of origins whose latest event is remembered, about 300 kB in total.
const MAX_ORIGINS: usize = Config::MAX_WINDOW;

#[derive(Debug)]
struct Waiting {
    stored: StoredEvent,
    /// If the event is part of a backlog, the number of the catch-up that it waits for.
    catch_up: Option<u64>,
}

/// The waiting events of one origin.
#[derive(Debug, Default)]
struct Queue {
    events: BTreeMap<Stamp, Waiting>,
    /// The origin has no missing event below this stamp to send.
    complete_to: Option<Stamp>,
    /// The last of its events whose wait has ended.
    expired_to: Option<Stamp>,
}

/// An event that leaves the queue.
pub(crate) struct Released {
    pub(crate) stored: StoredEvent,
    /// Whether a later event of its origin has left the queue before it.
    pub(crate) is_late: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Order {
    queues: BTreeMap<PeerId, Queue>,
    /// The first event of each queue.
    heads: BTreeSet<Stamp>,
    /// The waiting events in the order of arrival, each with the end of its wait. May include some
    /// that have left.
    deadlines: VecDeque<(Time, Stamp)>,
    /// The last event of any origin whose wait has ended.
    expired_to: Option<Stamp>,
    /// For each origin, the event that was sent last among those that have left the queue.
    latest: BTreeMap<PeerId, (Moment, Stamp)>,
    /// No Lamport time up to this one is waited for.
    frontier: u64,
    /// The number of times that a peer has had nothing more to send.
    catch_ups: u64,
    /// The events that arrive before this time wait for the replays of their predecessors.
    replays_end: Option<Time>,
    /// The events that have left the queue while replays are expected.
    replayed: Runs,
}

impl Order {
    pub(crate) fn is_empty(&self) -> bool {
        self.heads.is_empty()
    }

    pub(crate) fn contains(&self, stamp: &Stamp) -> bool {
        self.queues.get(&stamp.id.origin).is_some_and(|queue| queue.events.contains_key(stamp))
    }

    /// Returns the first waiting event.
    pub(crate) fn first(&self) -> Option<Stamp> {
        self.heads.first().copied()
    }

    /// Returns when the longest wait ends.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.deadlines.front().map(|(at, _)| *at)
    }

    /// Declares that the restored events are delivered again. Only the first call counts.
    pub(crate) fn expect_replays(&mut self, now: Time) {
        self.replays_end.get_or_insert(now + MAX_ORDER_WAIT);
    }

    /// Stops waiting for the Lamport times up to `ltime`.
    pub(crate) fn skip_to(&mut self, ltime: u64) {
        self.frontier = self.frontier.max(ltime);
    }

    /// Adds a new event. Unless it `is_recent`, it is part of a backlog whatever its age.
    pub(crate) fn push(&mut self, stored: StoredEvent, is_recent: bool) {
        let stamp = stored.event.stamp;
        let catch_up =
            (!is_recent || stored.arrival.age >= BACKLOG_AGE).then_some(self.catch_ups + 1);
        self.deadlines.push_back((stored.received_at + MAX_ORDER_WAIT, stamp));
        let events = &mut self.queues.entry(stamp.id.origin).or_default().events;
        let head = events.keys().next().copied();
        events.insert(stamp, Waiting { stored, catch_up });
        if head.is_none_or(|head| stamp < head) {
            if let Some(head) = head {
                self.heads.remove(&head);
            }
            self.heads.insert(stamp);
        }
    }

    /// Records that a peer has nothing more to send.
    pub(crate) fn on_caught_up(&mut self) {
        self.catch_ups += 1;
    }

    pub(crate) fn has_caught_up(&self) -> bool {
        self.catch_ups > 0
    }

    /// Records that no event is to be expected before the waiting ones of `origin`.
    pub(crate) fn on_complete(&mut self, origin: PeerId) {
        if let Some(queue) = self.queues.get_mut(&origin) {
            queue.complete_to = queue.events.keys().next_back().copied();
        }
    }

    /// Ends the waits that have lasted too long, and the longest ones while more than `capacity`
    /// events have arrived since.
    pub(crate) fn expire(&mut self, now: Time, capacity: usize) {
        while let Some((at, stamp)) = self.deadlines.front().copied() {
            if self.contains(&stamp) {
                if now < at && self.deadlines.len() <= capacity {
                    return;
                }
                self.expired_to = self.expired_to.max(Some(stamp));
                if let Some(queue) = self.queues.get_mut(&stamp.id.origin) {
                    queue.expired_to = queue.expired_to.max(Some(stamp));
                }
            }
            self.deadlines.pop_front();
        }
    }

    /// Takes the first event that need not wait. The caller records it as done.
    pub(crate) fn pop(&mut self, ledger: &Ledger, is_under_load: bool) -> Option<Released> {
        let Some(stamp) = self.find_ready(ledger, is_under_load) else {
            self.expired_to = None;
            return None;
        };
        let queue = self.queues.get_mut(&stamp.id.origin)?;
        let stored = queue.events.remove(&stamp)?.stored;
        queue.expired_to.take_if(|expired| *expired == stamp);
        self.heads.remove(&stamp);
        match queue.events.keys().next() {
            Some(next) => _ = self.heads.insert(*next),
            None => _ = self.queues.remove(&stamp.id.origin),
        }
        if self.heads.is_empty() {
            self.deadlines.clear();
        }
        if Some(stored.received_at) < self.replays_end {
            self.replayed.insert(Run::single(stamp));
        }
        self.skip_to(stamp.ltime);
        let is_overtaken = self.remember(&stored);
        let is_late = is_overtaken || ledger.done().has_successor(&stamp);
        Some(Released { stored, is_late })
    }

    fn find_ready(&self, ledger: &Ledger, is_under_load: bool) -> Option<Stamp> {
        for stamp in &self.heads {
            let queue = &self.queues[&stamp.id.origin];
            let catch_up = queue.events[stamp].catch_up;
            let has_lower_times = stamp.ltime <= self.frontier.saturating_add(1);
            let stored = &queue.events[stamp].stored;
            let is_old = stored.arrival.age >= MAX_ORDER_WAIT;
            let serials = serials_since_done(stamp, ledger);
            let lacks_predecessor = match serials {
                _ if !is_old && self.awaits_replay(stored, ledger) => true,
                Some(serials) => serials != 1,
                // The first events of a process in a backlog have often left all windows. Those
                // before a young event may still be on their way.
                None => !is_old && serials_since_start(stamp) > Some(1),
            };
            if Some(*stamp) <= self.expired_to {
                if Some(*stamp) <= queue.expired_to || is_old || !lacks_predecessor {
                    return Some(*stamp);
                }
                continue;
            }
            let ignores_times = is_under_load && catch_up.is_none() && serials.is_some();
            let has_no_gap = !lacks_predecessor && (has_lower_times || ignores_times);
            // The event may be from an earlier process of the origin. The current one has then got
            // it from others, and may lack the same young predecessors as this node. A process's
            // first live event here is exempt, since its predecessors have often left all windows.
            let is_first_live_event = catch_up.is_none() && serials.is_none();
            let origin_may_lack_it = lacks_predecessor && !is_old && !is_first_live_event;
            let is_complete = Some(*stamp) <= queue.complete_to && !origin_may_lack_it;
            if catch_up <= Some(self.catch_ups) && (has_no_gap || is_complete) {
                return Some(*stamp);
            }
            if catch_up.is_some() {
                // Nothing overtakes a backlog.
                return None;
            }
        }
        None
    }

    /// Returns whether the predecessor of an event has left the queue only in an earlier process.
    fn awaits_replay(&self, stored: &StoredEvent, ledger: &Ledger) -> bool {
        let stamp = &stored.event.stamp;
        Some(stored.received_at) < self.replays_end
            && ledger.done().has_predecessor(stamp)
            && !ledger.gone().has_predecessor(stamp)
            && !self.replayed.has_predecessor(stamp)
    }

    /// Records an event that leaves the queue, and returns whether a later one of its origin has
    /// left before it. A process that has lost its disk may start with a lower Lamport time than
    /// its predecessor, so ages decide between processes.
    fn remember(&mut self, stored: &StoredEvent) -> bool {
        let (sent, stamp) = (stored.sent(), stored.event.stamp);
        if self.latest.len() >= MAX_ORIGINS && !self.latest.contains_key(&stamp.id.origin) {
            let mut all: Vec<(Moment, Stamp)> = self.latest.values().copied().collect();
            let median = *all.select_nth_unstable(MAX_ORIGINS / 2).1;
            self.latest.retain(|_, latest| *latest > median);
        }
        let latest = self.latest.entry(stamp.id.origin).or_insert((sent, stamp));
        let is_overtaken = latest.1.serials_since(&stamp).is_some()
            || (stamp.serials_since(&latest.1).is_none() && latest.0 > sent);
        if !is_overtaken {
            *latest = (sent, stamp);
        }
        is_overtaken
    }
}

/// Returns the ids of the events that the process of `stamp` is known to have sent before it, and
/// that are not done.
pub(crate) fn predecessors(stamp: Stamp, ledger: &Ledger) -> impl Iterator<Item = EventId> + use<> {
    let serials = serials_since_done(&stamp, ledger).or(serials_since_start(&stamp)).unwrap_or(1);
    (1..serials)
        .rev()
        .map(move |back| EventId { serial: stamp.id.serial.wrapping_sub(back), ..stamp.id })
}

/// Returns by how many serials an event follows the nearest one of its process that is done. An
/// event that starts a block of serials is more likely to be the first of a process than to follow
/// a long gap.
fn serials_since_done(stamp: &Stamp, ledger: &Ledger) -> Option<u32> {
    let starts_block = stamp.id.serial % SERIAL_ALIGNMENT == 1;
    let serials = ledger.done().serials_before(stamp);
    serials.filter(|serials| !starts_block || *serials <= MAX_INITIAL_SERIAL)
}

/// Returns the probable number of an event in a process of which no earlier event is known.
fn serials_since_start(stamp: &Stamp) -> Option<u32> {
    Some(stamp.id.serial % SERIAL_ALIGNMENT).filter(|it| (1..=MAX_INITIAL_SERIAL).contains(it))
}
