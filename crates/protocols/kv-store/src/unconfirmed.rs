//! Tracks the values whose TTL may be too long, because they may have waited in a queue.
//!
//! A deadline is confirmed by a prompt answer to an audit, from a peer whose own is confirmed. The
//! values are audited in batches, less and less often while that confirms none. Without any sign of
//! a delay, one batch stands for all, so that a copy over a fast link costs almost nothing more.

use crate::key_hash::KeyHash;
use bruit_proto::{Duration, Time};
use std::collections::BTreeSet;
use std::ops::Bound;

const MIN_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(240);

#[derive(Debug, Default)]
pub(crate) struct Unconfirmed {
    keys: BTreeSet<KeyHash>,
    /// Whether a value or an answer has been late since all deadlines were last confirmed.
    has_seen_delay: bool,
    /// The end of the last batch. Keys for which nobody answers must not hold up the others.
    last: Option<KeyHash>,
    interval: Duration,
    next_batch: Time,
}

impl Unconfirmed {
    pub(crate) fn add(&mut self, hash: KeyHash) {
        self.keys.insert(hash);
    }

    pub(crate) fn add_delayed(&mut self, hash: KeyHash) {
        self.add(hash);
        self.has_seen_delay = true;
    }

    pub(crate) fn contains(&self, hash: KeyHash) -> bool {
        self.keys.contains(&hash)
    }

    pub(crate) fn remove(&mut self, hash: KeyHash) {
        if self.keys.remove(&hash) && self.keys.is_empty() {
            *self = Unconfirmed::default();
        }
    }

    /// Returns when the next batch is due, if there is one.
    pub(crate) fn due(&self) -> Option<Time> {
        (!self.keys.is_empty()).then_some(self.next_batch)
    }

    pub(crate) fn start_batch(&mut self, size: usize) -> Vec<KeyHash> {
        let from = self.last.map_or(Bound::Unbounded, Bound::Excluded);
        let rotated = self.keys.range((from, Bound::Unbounded)).chain(&self.keys);
        let batch: Vec<KeyHash> = rotated.take(size.min(self.keys.len())).copied().collect();
        self.last = batch.last().copied();
        batch
    }

    pub(crate) fn end_batch(&mut self, now: Time, has_confirmed: bool) {
        if self.keys.is_empty() || (has_confirmed && !self.has_seen_delay) {
            *self = Unconfirmed { next_batch: now + MIN_INTERVAL, ..Unconfirmed::default() };
            return;
        }
        self.has_seen_delay = true;
        self.interval = if has_confirmed {
            Duration::ZERO
        } else {
            (self.interval * 2).clamp(MIN_INTERVAL, MAX_INTERVAL)
        };
        self.next_batch = now + self.interval;
    }
}
