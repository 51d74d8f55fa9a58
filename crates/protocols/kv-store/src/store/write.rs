//! The local side of a write: it is checked, applied to the table and saved to the log.

use super::Store;
use crate::item::{KeyVersion, is_valid_key};
use crate::{Cx, KeyHash, MAX_CHANGES, MAX_WRITE, Refused, Row, Version};
use bruit_proto::{Duration, Receipt};
use std::collections::BTreeSet;

/// The number of changes waiting for the disk at which writes are refused as [`Refused::Busy`].
const MAX_UNSAVED: usize = 50_000;
/// The maximum TTL: 100 years.
pub(super) const MAX_TTL: Duration = Duration::from_secs(100 * 366 * 24 * 3600);

/// A put or delete of one key, as part of a write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mutation {
    /// The key to change.
    pub key: String,
    /// The new value, or `None` to delete the key.
    pub value: Option<Vec<u8>>,
    /// The time after which the value expires, or `None` for no expiry.
    pub ttl: Option<Duration>,
    /// A precondition on the key, checked against the local replica only.
    pub only_if: Option<Expected>,
}

impl Mutation {
    pub(crate) fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Vec::len)
    }
}

/// The precondition of a conditional write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// The key must have this version.
    Version(Version),
    /// The key must have no value.
    Nothing,
}

/// The acknowledgements that a write waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The number of nodes that must store the write, including the local node. If that has no disk,
    /// as many of them must have one as [there are](crate::Disks::members_with_disk).
    pub nodes: u32,
    /// How long to wait for the acknowledgements.
    pub within: Duration,
}

/// A write that was applied locally. [`Event::Written`](crate::Event::Written) later reports
/// whether it was acknowledged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Accepted {
    /// The id that identifies the write in its event.
    pub id: u32,
    /// The new version of every key in the write.
    pub stamp: Version,
}

/// A write whose mutations are being applied.
pub(crate) struct LocalWrite {
    /// Whether the timestamp may be wrong, because the wall clock may not have been set.
    is_undated: bool,
    /// The versions that have been stored, and the log position that covers them all.
    stored: Vec<KeyVersion>,
    position: u64,
}

impl LocalWrite {
    pub(super) fn add(&mut self, stored: KeyVersion, position: u64) {
        self.position = self.position.max(position);
        self.stored.push(stored);
    }

    pub(crate) fn stored(&self) -> &[KeyVersion] {
        &self.stored
    }

    pub(crate) fn position(&self) -> u64 {
        self.position
    }
}

// The write enters the table.
impl Store {
    /// Returns the version for a write. The hybrid logical clock gives it a later time than that of
    /// every version that it replaces.
    pub(crate) fn next_version(&mut self, mutations: &[Mutation]) -> Version {
        let replaced = mutations
            .iter()
            .filter_map(|mutation| self.table.version_of(KeyHash::of(&mutation.key)));
        let latest = replaced.map(|version| version.at).fold(self.version_floor(), Ord::max);
        Version { at: self.table.clock.next(latest), by: self.me }
    }

    /// Begins a write. `has_met_replica` says whether this process has reached another replica.
    pub(crate) fn begin_write(&mut self, has_met_replica: bool) -> LocalWrite {
        self.table.set_sender(None);
        LocalWrite {
            is_undated: self.may_lack_clock(has_met_replica),
            stored: Vec::new(),
            position: 0,
        }
    }

    /// Applies one mutation of a write to the table, which queues its key for the disk at a
    /// *position* (`unsaved.rs`). `saver.rs` makes batches of that queue.
    pub(crate) fn store_value_or_tombstone(
        &mut self,
        write: &mut LocalWrite,
        version: Version,
        mutation: &Mutation,
    ) -> KeyVersion {
        let ttl = mutation.ttl.map(|ttl| ttl.as_millis() as u64);
        let (stored, position) = match &mutation.value {
            Some(value) => self.table.put(version, &mutation.key, value, ttl),
            None => self.table.delete(version, &mutation.key),
        };
        if write.is_undated && mutation.value.is_some() {
            self.table.mark_undated(stored.key);
        }
        write.add(stored, position);
        stored
    }

    /// Ends a write, whose keys will reach the disk in one batch.
    pub(crate) fn end_write(&mut self, write: &LocalWrite) {
        self.table.unsaved.tie(write.stored.iter().map(|version| version.key));
        self.saver.set_unreplicated_writes(true);
    }

    /// Returns `true` if the wall clock may not have been set: it is far behind the data, or this
    /// process has yet to reach the other replicas. Restamping any other value would undo its
    /// delete if all clocks have jumped ahead.
    fn may_lack_clock(&self, has_met_replica: bool) -> bool {
        self.admission().is_replicated && (!has_met_replica || self.table.clock.is_behind())
    }
}

// The table's changes reach the disk. Each has a position in the log, which the writer waits for.
impl Store {
    /// Hands the unsaved changes to the disk. Returns the position of the last, if there were any.
    pub(crate) fn save(&mut self, cx: Cx) -> Option<u64> {
        let mut position = None;
        let origin = || self.origin.to_stored(self.set_aside, self.created_at);
        while let Some((batch, pending)) = self.saver.next_batch(&mut self.table, origin) {
            let receipt = cx.persist_with(batch, pending.flush());
            position = Some(self.saver.begin(pending, receipt));
        }
        position
    }

    /// Has the changes so far flushed at once, because someone waits for them. Others reach the log
    /// at once too, but are flushed within a second.
    pub(crate) fn request_flush(&mut self) {
        self.saver.request_flush(&self.table);
    }

    /// Handles the disk's answer to a batch. Returns the position that the log has reached.
    pub(crate) fn on_stored(&mut self, receipt: Receipt, is_stored: bool) -> u64 {
        self.saver.on_stored(&mut self.table, receipt, is_stored);
        self.saver.persisted()
    }
}

// The checks that precede a write.
impl Store {
    /// Checks the limits and preconditions of a write.
    pub(crate) fn check_mutations(&self, mutations: &[Mutation]) -> Result<(), Refused> {
        if !(1..=MAX_CHANGES).contains(&mutations.len()) {
            return Err(Refused::TooMany(mutations.len()));
        }
        let size: usize =
            mutations.iter().filter_map(|mutation| mutation.value.as_ref()).map(Vec::len).sum();
        if size > MAX_WRITE {
            return Err(Refused::TooLarge(size));
        }
        let table = &self.table;
        let mut growth = 0;
        let mut keys = BTreeSet::new();
        for mutation in mutations {
            if !keys.insert(&mutation.key) {
                return Err(Refused::Twice(mutation.key.clone()));
            }
            check_entry(&mutation.key, mutation.ttl)?;
            let version = || table.row(&mutation.key).map(Row::version);
            let is_satisfied = match mutation.only_if {
                None => true,
                Some(Expected::Nothing) => version().is_none(),
                Some(Expected::Version(expected)) => version() == Some(expected),
            };
            if !is_satisfied {
                return Err(Refused::Changed(mutation.key.clone(), version()));
            }
            if mutation.value.is_none() && version().is_none() {
                return Err(Refused::Unknown(mutation.key.clone()));
            }
            growth += table.growth(&mutation.key, mutation.value.as_deref());
        }
        self.check_room(growth, mutations.iter().any(|mutation| mutation.value.is_some()))
    }

    /// Checks that the data may grow by `growth` bytes. Deletes are accepted while the disk is
    /// failing, since they may free space. They are not durable until it recovers.
    pub(super) fn check_room(&self, growth: u64, adds_data: bool) -> Result<(), Refused> {
        let table = &self.table;
        if growth > 0 && table.bytes() + growth > table.write_limit() {
            return Err(Refused::Full(table.bytes()));
        }
        if self.saver.is_failing() && adds_data { Err(Refused::Disk) } else { Ok(()) }
    }

    /// Returns `true` if too many changes are waiting for the disk.
    pub(crate) fn is_backlogged(&self) -> bool {
        self.table.unsaved.len() >= MAX_UNSAVED
    }
}

/// Checks a key and its TTL against the limits of every replica.
///
/// # Errors
/// Returns the reason for which a write would be refused.
pub fn check_entry(key: &str, ttl: Option<Duration>) -> Result<(), Refused> {
    if !is_valid_key(key) {
        return Err(Refused::Key(key.into()));
    }
    let is_valid = ttl.is_none_or(|ttl| (Duration::from_millis(1)..=MAX_TTL).contains(&ttl));
    if is_valid { Ok(()) } else { Err(Refused::Life) }
}
