//! Decides when the changes that others have made at the destination are undone.
//!
//! If the source is partitioned, two mirrors can read from its two sides, and each takes the other's
//! writes for edits. So while the source has dead members, a key that returns right after it was
//! undone is *contested*, and is left alone for a while. The mirror with the older value undoes
//! first, and therefore also yields first.

use super::cursor::KeySample;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;
use tokio::time::Instant;

/// How long an edit stays. It may be that of another mirror, whose source agent was a little ahead.
const UNDO_DELAY: Duration = Duration::from_secs(10);
/// A key is contested if it is due again within this time. Another mirror takes two delays.
const CONTEST_WINDOW: Duration = Duration::from_secs(40);
/// How long a contested key is left alone at most.
pub(super) const CONTESTED_DELAY: Duration = Duration::from_secs(600);
/// The limit on the keys that wait to be undone, which take at most 10 MB.
const MAX_KEYS: usize = 10_000;
/// The number of writes whose return on the destination's stream is awaited. One that is forgotten
/// is checked like an edit.
const MAX_OWN_WRITES: usize = 1000;

#[derive(Default)]
pub(super) struct Edits {
    /// The versions of the mirror's last writes, oldest first.
    own_writes: VecDeque<String>,
    edited: Delayed,
    contested: Delayed,
    /// When each key was undone, within the last [`CONTEST_WINDOW`].
    undone: BTreeMap<String, Instant>,
}

/// Keys that are due together.
#[derive(Default)]
struct Delayed {
    keys: BTreeSet<String>,
    due: Option<Instant>,
}

impl Delayed {
    /// Returns whether the key is new.
    fn insert(&mut self, key: String, due: Instant) -> bool {
        self.due.get_or_insert(due);
        self.keys.insert(key)
    }

    fn take_due(&mut self, now: Instant) -> BTreeSet<String> {
        let is_due = self.due.is_some_and(|due| due <= now);
        if is_due { std::mem::take(self).keys } else { BTreeSet::new() }
    }
}

impl Edits {
    pub(super) fn on_own_write(&mut self, version: String) {
        if self.own_writes.len() == MAX_OWN_WRITES {
            self.own_writes.pop_front();
        }
        self.own_writes.push_back(version);
    }

    /// Records a change at the destination, unless it is the mirror's own.
    pub(super) fn on_change(&mut self, key: String, version: &str, now: Instant) {
        match self.own_writes.iter().position(|own| own == version) {
            Some(index) => _ = self.own_writes.drain(..index),
            None => _ = self.edited.insert(key, now + UNDO_DELAY),
        }
    }

    /// Records a change at the source, which makes this mirror's value the newer one.
    pub(super) fn on_source_change(&mut self, key: &str) {
        self.undone.remove(key);
        self.contested.keys.remove(key);
    }

    /// Forgets all keys if there are too many, and returns whether it has.
    pub(super) fn take_overflow(&mut self) -> bool {
        let has_overflowed = self.edited.keys.len() + self.contested.keys.len() > MAX_KEYS;
        if has_overflowed {
            self.edited = Delayed::default();
            self.contested = Delayed::default();
        }
        has_overflowed
    }

    pub(super) fn is_empty(&self) -> bool {
        self.edited.keys.is_empty() && self.contested.keys.is_empty()
    }

    pub(super) fn next_due(&self) -> Option<Instant> {
        self.edited.due.into_iter().chain(self.contested.due).min()
    }

    /// Returns the keys to undo now, and those that have become contested.
    pub(super) fn take_due(
        &mut self,
        now: Instant,
        has_dead_members: bool,
    ) -> (Vec<String>, KeySample) {
        self.undone.retain(|_, at| now < *at + CONTEST_WINDOW);
        let mut due = self.contested.take_due(now);
        let mut contested = KeySample::default();
        for key in self.edited.take_due(now) {
            let is_contested = self.undone.contains_key(&key) || self.contested.keys.contains(&key);
            if !has_dead_members || !is_contested {
                due.insert(key);
            } else if self.contested.insert(key.clone(), now + CONTESTED_DELAY) {
                contested.add(&key);
            }
        }
        self.undone.extend(due.iter().map(|key| (key.clone(), now)));
        (Vec::from_iter(due), contested)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs two mirrors whose sources disagree on a key that the first has just written. Returns the
    /// second and the mirror of each further write.
    fn fight(has_dead_members: bool, seconds: u64) -> Vec<(u64, usize)> {
        let start = Instant::now();
        let mut mirrors = [Edits::default(), Edits::default()];
        mirrors[1].on_change("k".into(), "1", start);
        let mut writes = Vec::new();
        for second in 0..=seconds {
            let now = start + Duration::from_secs(second);
            for index in [0, 1] {
                if !mirrors[index].take_due(now, has_dead_members).0.is_empty() {
                    writes.push((second, index));
                    mirrors[1 - index].on_change("k".into(), "2", now);
                }
            }
        }
        writes
    }

    #[test]
    fn the_mirror_with_the_older_value_yields_while_its_source_may_be_partitioned() {
        assert_eq!(fight(true, 700), [(10, 1), (20, 0), (630, 1), (640, 0)]);
        assert_eq!(fight(false, 40), [(10, 1), (20, 0), (30, 1), (40, 0)]);
    }

    #[test]
    fn own_writes_are_no_edits_and_too_many_edits_overflow() {
        let mut edits = Edits::default();
        edits.on_own_write("1".into());
        edits.on_change("k".into(), "1", Instant::now());
        assert!(edits.is_empty() && edits.next_due().is_none());
        for key in 0..=MAX_KEYS {
            assert!(!edits.take_overflow());
            edits.on_change(key.to_string(), "2", Instant::now());
        }
        assert!(edits.take_overflow() && edits.is_empty());
    }
}
