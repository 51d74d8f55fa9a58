//! Validates local writes, and holds the details of [applying](super::replicate) them.

use super::acks::{PendingWrite, versions_per_request};
use super::{Cx, Kv};
use crate::item::{KeyVersion, is_valid_key};
use crate::key_hash::KeyHash;
use crate::refused::{MAX_CHANGES, MAX_WRITE, Refused};
use crate::row::Row;
use crate::tree::Root;
use crate::version::Version;
use bruit_data_structures::Hlc;
use bruit_proto::{Context, Duration, Time};
use std::collections::BTreeSet;

/// The number of changes waiting for the disk at which writes are refused as [`Refused::Busy`].
const MAX_UNSAVED: usize = 50_000;
/// A larger write crosses into each zone only once. A smaller one takes the fewest hops.
const MAX_SMALL_WRITE: usize = 8 << 10;
/// How long a write that needs no other node waits for the local disk.
const DISK_TIMEOUT: Duration = Duration::from_secs(60);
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
    /// as many of them must have one as [there are](Kv::members_with_disk).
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
pub(super) struct LocalWrite {
    /// The root of the tree that carries the write.
    pub(super) root: Root,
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

    pub(super) fn is_empty(&self) -> bool {
        self.stored.is_empty()
    }
}

impl Mutation {
    pub(super) fn size(&self) -> usize {
        self.key.len() + self.value.as_ref().map_or(0, Vec::len)
    }
}

impl Kv {
    /// Applies the mutations atomically to the local replica. Other replicas apply them
    /// individually.
    ///
    /// # Errors
    /// Returns [`Refused`] if the write is invalid, a precondition fails or the replica cannot
    /// accept it. Nothing is written.
    pub fn write(
        &mut self,
        cx: &mut Context<'_, Self>,
        mutations: &[Mutation],
        ack: Option<Ack>,
    ) -> Result<Accepted, Refused> {
        self.expire(cx);
        let accepted = self.accept(cx, mutations, ack);
        // Flush even after a refusal, to report the entries that have just expired.
        self.flush(cx);
        accepted
    }

    /// Checks whether [`write`](Kv::write) would accept the mutations now.
    ///
    /// # Errors
    /// Returns the reason for which the write would be refused.
    pub fn check_write(&self, mutations: &[Mutation]) -> Result<(), Refused> {
        self.check_writable()?;
        self.check(mutations)?;
        self.check_backlog()
    }

    /// Requests an [`Event::Written`](crate::Event::Written) for an [adopted](Kv::adopt) write of
    /// `key`, which reports whether it reached the local disk. Returns `None`, and no event
    /// follows, if all changes are stored already.
    pub fn confirm_adopted(&mut self, cx: &mut Context<'_, Self>, key: &str) -> Option<Accepted> {
        let position = self.table().unsaved.last();
        if position <= self.saver.persisted() {
            return None;
        }
        let id = self.acks.take_ids(1);
        let stamp = self.table().last_write(key).map(|write| write.stamp).unwrap_or_default();
        self.acks.add(PendingWrite::new(
            id,
            position,
            Vec::new(),
            cx.now,
            Ack { nodes: 1, within: DISK_TIMEOUT },
        ));
        self.flush(cx);
        Some(Accepted { id, stamp })
    }

    /// Returns the timestamp that a write of these keys must exceed.
    pub(super) fn latest_replaced(&self, mutations: &[Mutation]) -> Hlc {
        let replaced = mutations
            .iter()
            .filter_map(|mutation| self.table().version_of(KeyHash::of(&mutation.key)));
        replaced.map(|version| version.at).fold(self.version_floor(), Ord::max)
    }

    /// Begins a write whose keys and values have `size` bytes.
    pub(super) fn begin_write(&mut self, cx: Cx<'_, '_>, size: usize) -> LocalWrite {
        self.table_mut().set_sender(None);
        let is_undated = self.may_lack_clock();
        let tree = self.tree(cx.peers, Root::Writer(self.me));
        let root = if size > MAX_SMALL_WRITE { tree.root_for_bulk() } else { tree.root };
        LocalWrite { root, is_undated, stored: Vec::new(), position: 0 }
    }

    /// Applies one mutation of a write to the table.
    pub(super) fn store_value_or_tombstone(
        &mut self,
        write: &mut LocalWrite,
        version: Version,
        mutation: &Mutation,
    ) -> KeyVersion {
        let ttl = mutation.ttl.map(|ttl| ttl.as_millis() as u64);
        let (stored, position) = match &mutation.value {
            Some(value) => self.table_mut().put(version, &mutation.key, value, ttl),
            None => self.table_mut().delete(version, &mutation.key),
        };
        if write.is_undated && mutation.value.is_some() {
            self.table_mut().mark_undated(stored.key);
        }
        write.add(stored, position);
        stored
    }

    /// Registers an applied write as waiting for the disk and for acknowledgements. Returns its id.
    pub(super) fn await_acks(&mut self, now: Time, write: LocalWrite, ack: Option<Ack>) -> u32 {
        let LocalWrite { stored, position, .. } = write;
        self.table_mut().unsaved.tie(stored.iter().map(|version| version.key));
        self.counters.written += stored.len() as u64;
        self.saver.set_unreplicated_writes(true);
        let requests: Vec<_> = stored
            .chunks(versions_per_request(self.config.repair.packet))
            .map(<[_]>::to_vec)
            .collect();
        let id = self.acks.take_ids(requests.len());
        let disks = ack.map_or(0, |ack| self.disks_needed(ack.nodes));
        let ack = ack.unwrap_or(Ack { nodes: 1, within: DISK_TIMEOUT });
        self.acks.add(PendingWrite::new(id, position, requests, now, ack).with_disks(disks));
        id
    }

    /// Returns `true` if the wall clock may not have been set: it is far behind the data, or this
    /// process has yet to reach the other replicas. Restamping any other value would undo its
    /// delete if all clocks have jumped ahead.
    fn may_lack_clock(&self) -> bool {
        self.admission().is_replicated
            && (!self.discovery.has_met_replica() || self.table().clock.is_behind())
    }

    pub(super) fn check_writable(&self) -> Result<(), Refused> {
        self.check_readable()?;
        if self.is_leaving() { Err(Refused::ReplicaUnavailable) } else { Ok(()) }
    }

    pub(super) fn check_backlog(&self) -> Result<(), Refused> {
        let is_busy = self.table().unsaved.len() >= MAX_UNSAVED || self.acks.is_full();
        if is_busy { Err(Refused::Busy) } else { Ok(()) }
    }

    /// Checks that the data may grow by `growth` bytes. Deletes are accepted while the disk is
    /// failing, since they may free space. They are not durable until it recovers.
    pub(super) fn check_room(&self, growth: u64, adds_data: bool) -> Result<(), Refused> {
        let table = self.table();
        if growth > 0 && table.bytes() + growth > table.write_limit() {
            return Err(Refused::Full(table.bytes()));
        }
        if self.saver.is_failing() && adds_data { Err(Refused::Disk) } else { Ok(()) }
    }

    fn check(&self, mutations: &[Mutation]) -> Result<(), Refused> {
        if !(1..=MAX_CHANGES).contains(&mutations.len()) {
            return Err(Refused::TooMany(mutations.len()));
        }
        let size: usize =
            mutations.iter().filter_map(|mutation| mutation.value.as_ref()).map(Vec::len).sum();
        if size > MAX_WRITE {
            return Err(Refused::TooLarge(size));
        }
        let table = self.table();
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
