//! The keys that may differ between the sides. Each has its own time and its own backoff, so one
//! that cannot pass delays no other.

use super::channel::fitting_lookup;
use super::report::KeySample;
use bruit::kv::{MAX_CHANGES, Version};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The limit on the keys from streams, which take at most 12 MB. A pass finds the others.
const MAX_KEYS: usize = 10_000;
/// A pass waits while this many of its keys have not been tried.
const MAX_UNTRIED: usize = 2 * MAX_CHANGES;
/// The pause after a key's first failure, which doubles up to the second value.
pub(super) const FIRST_PAUSE: Duration = Duration::from_secs(5);
pub(super) const MAX_PAUSE: Duration = Duration::from_secs(600);
/// For how long a lookup is repeated that is older than an event, as through a load balancer. The
/// version may also have vanished, like the tombstone of an expired value.
const WANTED_TIME: Duration = Duration::from_secs(120);
const MIN_WANTED_PAUSE: Duration = Duration::from_millis(100);

pub(super) type Key = Arc<str>;

/// The ways in which keys travel. Each has its own connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LaneKind {
    Batches,
    /// One large value at a time.
    Large,
    /// One key at a time whose request has failed.
    Retries,
}

impl LaneKind {
    pub(super) const ALL: [LaneKind; 3] = [LaneKind::Batches, LaneKind::Large, LaneKind::Retries];

    /// Returns its queues, the most urgent first. Deletes may make room for the others.
    fn queues(self) -> &'static [Queue] {
        match self {
            LaneKind::Batches => &[Queue::Deletes, Queue::Values, Queue::Rejected],
            LaneKind::Large => &[Queue::Large],
            LaneKind::Retries => &[Queue::Failed],
        }
    }
}

/// Where a key waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Queue {
    Deletes,
    Values,
    Large,
    /// The destination has rejected it in a batch, probably for lack of room.
    Rejected,
    /// A request with only this key has failed.
    Failed,
}

/// How an attempt to copy a key has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Attempt {
    /// The destination has dealt with this version, which the source has reported.
    Done(Option<Version>),
    /// The key was not tried, or shares the blame with others.
    Postponed,
    /// Its value is too large for a batch.
    Large,
    /// See [`Queue::Rejected`].
    Rejected,
    /// See [`Queue::Failed`]. The flag is set if the request was refused, and did not merely break.
    Failed(bool),
}

/// What has changed for a key with the end of an attempt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Settled {
    /// It belongs to the tally of a pass.
    pub(super) is_compared: bool,
    /// The source has yet to report the version of its event.
    pub(super) is_behind: bool,
    pub(super) has_begun_to_fail: bool,
    pub(super) has_recovered: bool,
}

struct Entry {
    /// Its queue, and from when it may be tried. `None` while an attempt covers all that is known.
    next: Option<(Queue, Instant)>,
    /// Its last place in a queue, while an attempt is running.
    taken: Option<(Queue, Instant)>,
    /// Since when the destination may have lacked its state.
    since: Instant,
    /// The version of the last event, and when that arrived.
    wanted: Option<(Version, Instant)>,
    failure: Option<Failing>,
    /// Whether a pass has found it.
    is_compared: bool,
}

#[derive(Clone, Copy)]
struct Failing {
    pause: Duration,
    is_refused: bool,
}

impl Entry {
    /// Returns its place in a queue. A key is in only one request at a time.
    fn place(&self) -> Option<(Queue, Instant)> {
        self.next.filter(|_| self.taken.is_none())
    }

    fn is_untried(&self) -> bool {
        self.is_compared && self.failure.is_none()
    }

    fn settle(&mut self, attempt: Attempt, now: Instant) -> Settled {
        let place = self.taken.take().expect("only a taken key is settled");
        let mut settled = Settled::default();
        let retry = match attempt {
            Attempt::Postponed => Some(place),
            Attempt::Large => Some((Queue::Large, now)),
            Attempt::Rejected | Attempt::Failed(_) => {
                settled.has_begun_to_fail = self.failure.is_none();
                let pause = self.failure.map_or(FIRST_PAUSE, |it| MAX_PAUSE.min(2 * it.pause));
                self.failure =
                    Some(Failing { pause, is_refused: attempt != Attempt::Failed(false) });
                let queue =
                    if attempt == Attempt::Rejected { Queue::Rejected } else { Queue::Failed };
                Some((queue, now + pause))
            }
            Attempt::Done(version) => {
                settled.has_recovered = self.failure.take().is_some();
                settled.is_compared = std::mem::take(&mut self.is_compared);
                self.wanted.take_if(|(it, at)| Some(*it) <= version || now >= *at + WANTED_TIME);
                settled.is_behind = self.wanted.is_some();
                let pending =
                    self.wanted.map(|it| it.1).into_iter().chain(self.next.map(|it| it.1));
                self.since = pending.fold(now, Ord::min);
                self.wanted.map(|(_, at)| (Queue::Values, now + MIN_WANTED_PAUSE.max(now - at)))
            }
        };
        // A change that has arrived meanwhile may pass where this attempt has not.
        self.next = self.next.or(retry);
        settled
    }
}

#[derive(Default)]
pub(super) struct DueKeys {
    entries: BTreeMap<Key, Entry>,
    /// The places of the entries, for each [`Queue`].
    queues: [BTreeSet<(Instant, Key)>; 5],
    /// The number of keys that a pass has found, and that have neither passed nor failed.
    untried: usize,
    /// Whether the destination may have gained room since it last rejected a key.
    has_room: bool,
}

impl DueKeys {
    /// Changes an entry, and keeps the indexes in step. One that is left without work is removed.
    fn change<T>(&mut self, key: &str, since: Instant, change: impl FnOnce(&mut Entry) -> T) -> T {
        let (key, mut entry) = self.remove(key).unwrap_or_else(|| {
            let (next, taken, wanted, failure) = Default::default();
            (key.into(), Entry { next, taken, since, wanted, failure, is_compared: false })
        });
        let result = change(&mut entry);
        if entry.next.is_some() || entry.taken.is_some() {
            if let Some((queue, at)) = entry.place() {
                self.queues[queue as usize].insert((at, Arc::clone(&key)));
            }
            self.untried += usize::from(entry.is_untried());
            self.entries.insert(key, entry);
        }
        result
    }

    fn remove(&mut self, key: &str) -> Option<(Key, Entry)> {
        let (key, entry) = self.entries.remove_entry(key)?;
        if let Some((queue, at)) = entry.place() {
            self.queues[queue as usize].remove(&(at, Arc::clone(&key)));
        }
        self.untried -= usize::from(entry.is_untried());
        Some((key, entry))
    }

    /// Returns whether the set has no room for `key`.
    pub(super) fn is_full_for(&self, key: &str) -> bool {
        self.entries.len() - self.untried >= MAX_KEYS && !self.entries.contains_key(key)
    }

    /// Forgets the failed key that would wait longest. Returns since when it was due.
    pub(super) fn forget_failed(&mut self) -> Option<Instant> {
        let failed = [Queue::Rejected, Queue::Failed].map(|it| self.queues[it as usize].last());
        let (_, key) = failed.into_iter().max()??.clone();
        self.remove(&key).map(|(_, entry)| entry.since)
    }

    /// Records a change at the source.
    pub(super) fn on_change(
        &mut self,
        key: &str,
        to: Queue,
        wanted: Option<Version>,
        now: Instant,
    ) {
        self.change(key, now, |entry| {
            entry.next = Some((to, entry.next.map_or(now, |(_, at)| at.min(now))));
            entry.wanted = wanted.map(|version| (version, now));
        });
    }

    /// Records a change at the destination, which is undone at the time `at`.
    pub(super) fn on_edit(&mut self, key: &str, at: Instant, now: Instant) {
        self.change(key, now, |entry| _ = entry.next.get_or_insert((Queue::Values, at)));
    }

    /// Records a key that a pass has found to differ. One that has failed keeps its backoff.
    pub(super) fn on_difference(&mut self, key: &str, to: Queue, since: Instant, now: Instant) {
        self.change(key, since, |entry| {
            entry.is_compared = true;
            if entry.failure.is_none() {
                entry.next.get_or_insert((to, now));
            }
        });
    }

    /// Forgets the versions that events have announced. The source may have been restored.
    pub(super) fn on_gap(&mut self) {
        for entry in self.entries.values_mut() {
            entry.wanted = None;
        }
    }

    /// Records that there may be room. The rejected keys are due until one is rejected again.
    pub(super) fn on_room(&mut self) {
        self.has_room = true;
    }

    /// Starts an attempt for up to `limit` keys. If none is due, returns when one will be.
    pub(super) fn take(
        &mut self,
        lane: LaneKind,
        limit: usize,
        now: Instant,
    ) -> Result<Vec<Key>, Option<Instant>> {
        let queues = lane.queues().iter().map(|queue| (*queue, &self.queues[*queue as usize]));
        let due = queues.clone().flat_map(|(queue, keys)| {
            let is_waived = queue == Queue::Rejected && self.has_room;
            keys.iter().take_while(move |(at, _)| *at <= now || is_waived)
        });
        let mut keys: Vec<Key> = due.map(|(_, key)| Arc::clone(key)).take(limit).collect();
        keys.truncate(fitting_lookup(&keys));
        if keys.is_empty() {
            return Err(queues.filter_map(|(_, keys)| Some(keys.first()?.0)).min());
        }
        for key in &keys {
            self.change(key, now, |entry| entry.taken = entry.next.take());
        }
        Ok(keys)
    }

    pub(super) fn settle(&mut self, key: &str, attempt: Attempt, now: Instant) -> Settled {
        self.has_room &= attempt != Attempt::Rejected;
        self.change(key, now, |entry| entry.settle(attempt, now))
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn has_untried(&self) -> bool {
        self.untried > 0
    }

    pub(super) fn has_room_for_page(&self) -> bool {
        self.untried < MAX_UNTRIED
    }

    /// Returns whether waiting is unlikely to get any of the keys across.
    pub(super) fn are_all_refused(&self) -> bool {
        let may_fit = self.has_room && !self.queues[Queue::Rejected as usize].is_empty();
        let is_refused = |entry: &Entry| {
            entry.failure.is_some_and(|it| it.is_refused)
                && matches!(entry.place(), Some((Queue::Rejected | Queue::Failed, _)))
        };
        !may_fit && self.entries.values().all(is_refused)
    }

    pub(super) fn failed(&self) -> KeySample {
        let mut failed = KeySample::default();
        failed.extend(self.entries.iter().filter(|it| it.1.failure.is_some()).map(|it| it.0));
        failed
    }

    pub(super) fn oldest(&self) -> Option<Instant> {
        self.entries.values().map(|entry| entry.since).min()
    }
}

#[cfg(test)]
mod tests;
