//! The data of a replica, and the view of it that anti-entropy compares and repairs.

mod audit;
mod displaced;
mod downtime;
mod entry;
mod horizon;
mod inherited;
mod invariants;
mod merge;
mod mirror;
mod purge;
mod undated;

pub(crate) use displaced::RowId;
pub use displaced::{LossCause, LostWrite};
pub(crate) use purge::SCAN_STEP;

use self::displaced::Displaced;
use self::entry::{Entry, TOMBSTONE_SIZE, tombstone};
use self::horizon::Horizon;
use self::inherited::Inherited;
use crate::changes::{Changes, Cursor, Journal};
use crate::clock::Clock;
use crate::item::{Gone, Item, KeyVersion, key_version};
use crate::key_hash::KeyHash;
use crate::keys::KeyIndex;
use crate::kv::wins_over;
use crate::mirror::CopyOrigin;
use crate::row::{Lifetime, NEVER, Row};
use crate::shared::{LastWrite, SHARED_PREFIX};
use crate::unconfirmed::Unconfirmed;
use crate::unsaved::Unsaved;
use crate::version::Version;
use bruit_data_structures::{
    Checksum, ChecksumIndex, Ledger, MergeOutcome, Order, RatelessIblt, Set, Span, Symbol,
};
use bruit_proto::{PeerId, Wall, mutant};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// The maximum number of entries expired in one turn.
const MAX_EXPIRIES_PER_TURN: usize = 1000;

/// The in-memory data of a replica, indexed by key hash and by key, with its checksums, TTLs and
/// change journal.
#[derive(Debug)]
pub struct Table {
    rows: ChecksumIndex<Entry>,
    sketch: RatelessIblt,
    keys: KeyIndex,
    /// The deadlines of values with a TTL and of expiring tombstones, in node time.
    deadlines: BTreeSet<(u64, KeyHash)>,
    pub(crate) clock: Clock,
    /// Node time in milliseconds, in which deadlines are kept.
    pub(crate) now: u64,
    /// Milliseconds that the entry being received is known to have spent in transit.
    pub(crate) transit: u64,
    pub(crate) unsaved: Unsaved,
    journal: Journal,
    bytes: u64,
    /// The number of shared keys that have a value, and the number of changes to shared keys.
    shared: (usize, u64),
    /// The sizes above which local and replicated writes are refused.
    write_limit: u64,
    replication_limit: u64,
    refused: u64,
    /// Whether a replicated entry did not fit since the last
    /// [`take_overflow`](Table::take_overflow).
    overflowed: bool,
    /// The peers that rows were received from. A row stores a one-based index into this list.
    peers: Vec<PeerId>,
    /// The one-based index of the peer whose message is being handled, or zero for a local write.
    sender: u16,
    /// The keys that the TTL audit has requested, and the copies of their current versions that
    /// have arrived.
    audited: BTreeSet<KeyHash>,
    duplicates: Vec<Item>,
    /// The values whose TTL may include the time that they have spent in a queue.
    pub(crate) unconfirmed: Unconfirmed,
    pub(crate) displaced: Displaced,
    pub(crate) inherited: Inherited,
    provisionally_expired: BTreeMap<KeyHash, Row>,
    /// The entries whose deadline depends on a downtime that no peer has verified yet.
    pub(crate) unverified: BTreeSet<KeyHash>,
    pub(crate) horizon: Horizon,
    /// The node time at which this process wrote each value whose timestamp may be wrong.
    undated: BTreeMap<KeyHash, u64>,
}

impl Table {
    pub(crate) fn new(max: u64) -> Table {
        Table {
            rows: ChecksumIndex::default(),
            sketch: RatelessIblt::default(),
            keys: KeyIndex::default(),
            deadlines: BTreeSet::new(),
            clock: Clock::default(),
            now: 0,
            transit: 0,
            unsaved: Unsaved::default(),
            journal: Journal::default(),
            bytes: 0,
            shared: (0, 0),
            write_limit: max,
            // Nodes that accept writes concurrently can exceed the limit together, and must still
            // converge.
            replication_limit: max.saturating_mul(2),
            refused: 0,
            overflowed: false,
            peers: Vec::new(),
            sender: 0,
            audited: BTreeSet::new(),
            duplicates: Vec::new(),
            unconfirmed: Unconfirmed::default(),
            displaced: Displaced::default(),
            inherited: Inherited::new(),
            provisionally_expired: BTreeMap::new(),
            unverified: BTreeSet::new(),
            horizon: Horizon::default(),
            undated: BTreeMap::new(),
        }
    }

    pub(crate) fn limit_memory(&mut self, bytes: u64) {
        self.write_limit = self.write_limit.min(bytes - bytes / 10);
        self.replication_limit = self.replication_limit.min(bytes);
    }

    pub(crate) fn write_limit(&self) -> u64 {
        self.write_limit
    }

    pub(crate) fn take_overflow(&mut self) -> bool {
        std::mem::take(&mut self.overflowed)
    }

    /// Sets the peer that subsequently inserted rows are attributed to; `None` for local writes.
    pub(crate) fn set_sender(&mut self, peer: Option<PeerId>) {
        let Some(peer) = peer else { return self.sender = 0 };
        let known = self.peers.iter().position(|known| *known == peer);
        let at = known.unwrap_or(self.peers.len());
        // Peers beyond the first 65,535 get no index, so their rows have no recorded sender.
        self.sender = u16::try_from(at + 1).unwrap_or(0);
        if known.is_none() && self.sender != 0 {
            self.peers.push(peer);
        }
    }

    /// Returns the peer whose message is being handled.
    pub(crate) fn sender(&self) -> Option<PeerId> {
        self.peers.get(usize::from(self.sender).checked_sub(1)?).copied()
    }

    /// Returns the last writer whose timestamp was more than a minute ahead of the local clock, and
    /// its lead in milliseconds. One of the two clocks is wrong.
    pub fn fast_clock(&self) -> Option<(PeerId, u64)> {
        self.clock.fast_writer()
    }

    /// Returns the peer that a row was received from, or `None` if it was written locally or
    /// restored from disk.
    pub fn received_from(&self, row: &Row) -> Option<PeerId> {
        self.peers.get(usize::from(row.sender()).checked_sub(1)?).copied()
    }

    /// Returns a row's remaining TTL in milliseconds, or `None` if it does not expire.
    pub fn remaining_ttl(&self, row: &Row) -> Option<u64> {
        row.lifetime().map(|lifetime| lifetime.until.saturating_sub(self.now))
    }

    /// Restores node time and wall time as they were when the disk was last written.
    pub(crate) fn restore_time(&mut self, now: u64, wall: u64) {
        self.now = now;
        self.clock.restore_wall(Wall(wall));
    }

    /// Advances node time by the downtime, as measured by the wall clock, and returns it in
    /// milliseconds.
    pub(crate) fn start(&mut self, process: u32, wall: Wall) -> u64 {
        let downtime = wall.0.saturating_sub(self.clock.wall().0);
        self.now = self.now.saturating_add(downtime);
        self.clock.set_wall(wall);
        self.journal.begin(process);
        downtime
    }

    /// Returns the number of keys that have a value.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Returns `true` if no key has a value.
    pub fn is_empty(&self) -> bool {
        self.keys.len() == 0
    }

    /// Returns the number of tombstones.
    pub fn tombstones(&self) -> usize {
        self.rows.len() - self.keys.len()
    }

    /// Returns the part of [`bytes`](Table::bytes) that tombstones take.
    pub fn tombstone_bytes(&self) -> u64 {
        self.tombstones() as u64 * TOMBSTONE_SIZE
    }

    /// Returns the accounted size of the data in bytes, which [`Config::max`](crate::Config::max)
    /// limits.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Returns the number of replicated items that were refused because they exceeded the
    /// replication size limit or had a timestamp more than a century ahead.
    pub fn refused(&self) -> u64 {
        self.refused
    }

    /// Returns a checksum of all versions. Replicas with the same data have the same checksum.
    pub fn checksum(&self) -> u64 {
        Ledger::checksum(self, Order::KeyHash, Span::ALL).prints
    }

    fn entry(&self, hash: KeyHash) -> Option<&Entry> {
        self.rows.at(hash.position()).next()
    }

    /// Returns the version of a key's value or tombstone.
    pub(crate) fn version_of(&self, hash: KeyHash) -> Option<KeyVersion> {
        self.entry(hash).map(|entry| key_version(hash, entry.version()))
    }

    /// Returns the row of a key, or `None` if the key has no value.
    pub fn row(&self, key: &str) -> Option<&Row> {
        self.keys.get(key.as_bytes())
    }

    /// Returns the last put or delete of a key, or `None` if the key has neither a value nor a
    /// tombstone.
    pub fn last_write(&self, key: &str) -> Option<LastWrite> {
        let entry = self.entry(KeyHash::of(key))?;
        Some(LastWrite {
            key: key.to_owned(),
            stamp: entry.version(),
            value: entry.row().map(|row| row.value().to_vec()),
        })
    }

    /// Returns the number of [shared keys](SHARED_PREFIX) that have a value, and the number of
    /// changes to shared keys so far.
    pub fn shared(&self) -> (usize, u64) {
        self.shared
    }

    /// Returns the rows whose keys start with `prefix`, in byte order. If `after` is given, only
    /// greater keys are returned.
    pub fn scan<'a>(
        &'a self,
        prefix: &'a str,
        after: Option<&str>,
    ) -> impl Iterator<Item = &'a Row> + use<'a> {
        let from = match after {
            Some(after) if after >= prefix => Bound::Excluded(after.as_bytes()),
            _ => Bound::Included(prefix.as_bytes()),
        };
        let rows = self.keys.range(from, Bound::Unbounded);
        rows.take_while(move |row| row.key_starts_with(prefix))
    }

    /// Returns up to `limit` changes after the cursor `from` to keys that start with `prefix`.
    pub fn changes(&self, from: Cursor, prefix: &str, limit: usize) -> Changes {
        self.journal
            .since(from, prefix, limit, |hash| self.entry(hash).and_then(Entry::row).cloned())
    }

    /// Returns the cursor just after the latest change.
    pub fn cursor(&self) -> Cursor {
        self.journal.end()
    }

    /// Returns by how many bytes the data would grow if `key` had this value, or a tombstone.
    pub(crate) fn growth(&self, key: &str, value: Option<&[u8]>) -> u64 {
        let old = self.entry(KeyHash::of(key)).map_or(0, Entry::cost);
        Entry::cost_of(value.map(|value| (key.as_bytes(), value))).saturating_sub(old)
    }

    /// Applies a local put with a TTL in milliseconds. Returns the new version and its log
    /// position.
    pub(crate) fn put(
        &mut self,
        version: Version,
        key: &str,
        value: &[u8],
        ttl: Option<u64>,
    ) -> (KeyVersion, u64) {
        let lifetime = ttl.map(|ttl| Lifetime { until: self.now.saturating_add(ttl), horizon: 0 });
        let row = Row::new(version, lifetime, key, value);
        let hash = row.key_hash();
        (key_version(hash, version), self.replace(hash, Entry::Value(row)))
    }

    /// Applies a local delete of a key that has a value. Returns the tombstone's version and its
    /// log position.
    pub(crate) fn delete(&mut self, version: Version, key: &str) -> (KeyVersion, u64) {
        let hash = KeyHash::of(key);
        let horizon = self.entry(hash).map_or(NEVER, Entry::horizon);
        (key_version(hash, version), self.replace(hash, tombstone(version, horizon)))
    }

    /// Replaces a key's entry and returns the log position of the change. The new entry inherits
    /// the old one's horizon, so that older versions cannot be resurrected after it expires.
    fn replace(&mut self, hash: KeyHash, mut entry: Entry) -> u64 {
        if let Some(horizon) = self.entry(hash).map(Entry::horizon) {
            entry = match entry {
                Entry::Value(row) => {
                    let lifetime = row.lifetime().map(|lifetime| Lifetime {
                        horizon: lifetime.horizon.max(horizon),
                        ..lifetime
                    });
                    Entry::Value(row.with_lifetime(lifetime))
                }
                Entry::ExpiringTombstone(_) if horizon > entry.horizon() => {
                    tombstone(entry.version(), horizon)
                }
                other => other,
            };
        }
        self.inherited.remove(hash);
        self.unverified.remove(&hash);
        let is_forgotten = entry.row().is_none() && mutant("delete forgotten at once");
        self.set(hash, if is_forgotten { None } else { Some(entry) });
        self.unsaved.add(hash)
    }

    /// Sets or removes a key's entry and updates all indexes.
    fn set(&mut self, hash: KeyHash, entry: Option<Entry>) {
        let row = entry.as_ref().and_then(Entry::row);
        let existed = row.is_some_and(|row| self.keys.replace(row.clone()));
        self.set_unindexed(hash, entry, existed);
    }

    /// Does the rest of [`set`](Table::set), without adding a value to the index by key. Every
    /// change to the data goes through here.
    fn set_unindexed(&mut self, hash: KeyHash, entry: Option<Entry>, existed: bool) {
        let old = match &entry {
            Some(entry) => {
                let fingerprint = key_version(hash, entry.version()).fingerprint(hash.position().0);
                self.sketch.insert(Symbol::new(hash.position().0, fingerprint));
                self.rows.replace(hash.position(), fingerprint, entry.clone())
            }
            None => self.rows.remove(hash.position(), |_, _| true),
        };
        self.undated.remove(&hash);
        self.unconfirmed.remove(hash);
        let value = old.as_ref().and_then(Entry::row);
        let is_shared =
            |row: Option<&Row>| row.is_some_and(|row| row.key_starts_with(SHARED_PREFIX));
        let was_shared = is_shared(value);
        let now_shared = is_shared(entry.as_ref().and_then(Entry::row));
        self.shared = (
            self.shared.0 + usize::from(now_shared) - usize::from(was_shared),
            self.shared.1 + u64::from(was_shared || now_shared),
        );
        if entry.as_ref().and_then(Entry::row).is_none() {
            self.inherited.remove(hash);
        }
        let is_same_expiry = matches!((&old, &entry), (Some(old), Some(new)) if new.row().is_none() && new.version() == old.version());
        if !is_same_expiry {
            self.provisionally_expired.remove(&hash);
        }
        if let Some(old) = &old {
            self.bytes -= if mutant("replaced entry keeps its size") { 0 } else { old.cost() };
            self.sketch.remove(Table::symbol(&key_version(hash, old.version())));
            if let Some(until) = old.until() {
                self.deadlines.remove(&(until, hash));
            }
        }
        match entry.as_ref().map(|entry| (entry.row(), entry.version())) {
            Some((Some(_), version)) => {
                if !(existed && mutant("change of a known key not journaled")) {
                    self.journal.put(hash, version);
                }
            }
            other => {
                if let Some(row) = value {
                    self.keys.remove(row.key_bytes());
                    self.journal.delete(row.key(), other.map_or(row.version(), |other| other.1));
                }
            }
        }
        if let Some(entry) = entry {
            self.bytes += entry.cost();
            if let Some(until) = entry.until() {
                self.deadlines.insert((until, hash));
            }
        }
    }

    /// Returns the milliseconds until the next entry expires.
    pub(crate) fn next_expiry(&self) -> Option<u64> {
        self.deadlines.first().map(|(until, _)| until.saturating_sub(self.now))
    }

    /// Advances node time and expires up to [`MAX_EXPIRIES_PER_TURN`] entries that are due.
    pub(crate) fn expire(&mut self, now: u64) {
        self.now = self.now.max(now);
        self.transit = 0;
        for _ in 0..MAX_EXPIRIES_PER_TURN {
            let Some(&(until, hash)) = self.deadlines.first() else { break };
            if until > self.now {
                break;
            }
            let entry = self.entry(hash).and_then(|entry| match entry {
                Entry::Value(row) if !mutant("expired value forgotten at once") => {
                    Some(tombstone(row.version(), entry.horizon()))
                }
                _ => None,
            });
            self.set(hash, entry);
            self.unsaved.add(hash);
        }
    }

    /// Returns a key's entry in its on-disk form, or `None` if its record must be deleted.
    pub(crate) fn disk_item(&self, hash: KeyHash) -> Option<Item> {
        let provisional = self.provisionally_expired.get(&hash).cloned().map(Item::Value);
        provisional.or_else(|| self.entry(hash).map(|entry| entry.to_disk(hash)))
    }

    /// Indexes the restored values by key.
    pub(crate) fn finish_restore(&mut self) {
        let rows = self.rows.iter(Span::ALL).filter_map(|(_, entry)| entry.row().cloned());
        self.keys = KeyIndex::of(rows.collect());
    }

    /// Inserts an item that was read from disk. Call [`finish_restore`](Table::finish_restore)
    /// after the last one.
    pub(crate) fn restore(&mut self, item: Item) {
        let id = item.version();
        if CopyOrigin::of_writer(id.by).is_none() {
            self.clock.on_restored(id.at);
        }
        self.set_unindexed(id.key, Some(Entry::from_disk(item)), false);
        self.inherit(id.key);
    }

    /// Handles an item whose version, or a later one, is stored already. The item is kept only if
    /// the TTL audit has requested it.
    pub(crate) fn offer_to_audit(&mut self, item: Item) {
        let is_stored = self.insert(item);
        debug_assert!(!is_stored, "an obsolete item replaced a later version");
    }

    /// Stores a received item unless it is superseded or does not fit. Returns whether it did.
    pub(crate) fn store(&mut self, item: Item) -> bool {
        let id = item.version();
        if self.has(id) {
            if self.end_wait_for(id) {
                self.duplicates.push(item);
            }
            return false;
        }
        let entry = self.entry_from_wire(item);
        if mutant("delete ignored after an expiry")
            && entry.row().is_none()
            && matches!(self.entry(id.key), Some(Entry::ExpiringTombstone(_)))
        {
            return false;
        }
        let old = self.entry(id.key);
        let replaced = old.map(|old| old.version().at);
        let growth = entry.cost().saturating_sub(old.map_or(0, Entry::cost));
        let overflows = growth > 0 && self.bytes + growth > self.replication_limit;
        self.overflowed |= overflows;
        if overflows || !self.clock.observe(id.at, id.by, replaced) {
            self.refused += 1;
            return false;
        }
        self.horizon.on_arrival(id);
        self.save_overwritten(id.key, &entry);
        self.replace(id.key, entry);
        true
    }

    /// Converts an entry to its wire form, in which deadlines are remaining durations.
    fn wire_item(&self, hash: KeyHash, entry: &Entry) -> Item {
        let remaining_ms = |until: u64| until.saturating_sub(self.now);
        match entry {
            Entry::Value(row) => {
                let horizon =
                    |horizon| if horizon == NEVER { NEVER } else { remaining_ms(horizon) };
                Item::Value(row.with_lifetime(row.lifetime().map(|lifetime| Lifetime {
                    until: remaining_ms(lifetime.until),
                    horizon: horizon(lifetime.horizon),
                })))
            }
            Entry::Tombstone(version) => Item::Gone(hash, Gone::new(*version, None)),
            Entry::ExpiringTombstone(tombstone) => {
                Item::Gone(hash, Gone::new(tombstone.0, Some(remaining_ms(tombstone.1))))
            }
        }
    }

    /// Converts a received item to an entry with deadlines in node time, deducting the time in
    /// transit.
    fn entry_from_wire(&self, item: Item) -> Entry {
        let now =
            self.now + if bruit_proto::mutant("replication extends a TTL") { 1_500 } else { 0 };
        let until = |remaining_ms: u64| {
            now.saturating_add(remaining_ms.saturating_sub(self.transit)).min(NEVER - 1)
        };
        match item.with_generation(0) {
            Item::Value(row) => {
                let horizon = |horizon| if horizon == NEVER { NEVER } else { until(horizon) };
                let lifetime = row.lifetime().map(|lifetime| Lifetime {
                    until: until(lifetime.until),
                    horizon: horizon(lifetime.horizon),
                });
                Entry::Value(row.with_lifetime(lifetime).with_sender(self.sender))
            }
            Item::Gone(_, Gone { stamp: version, until: None, .. }) => Entry::Tombstone(version),
            Item::Gone(_, Gone { stamp: version, until: Some(remaining_ms), .. }) => {
                Entry::ExpiringTombstone(Box::new((version, until(remaining_ms))))
            }
        }
    }
}

impl Set for Table {
    type Id = KeyVersion;
    type Item = Item;

    fn id(item: &Item) -> KeyVersion {
        item.version()
    }

    /// A later version of the key counts too.
    fn has(&self, id: KeyVersion) -> bool {
        self.version_of(id.key)
            .is_some_and(|stored| !wins_over(id, stored) || mutant("earlier of two writes wins"))
    }

    fn get(&self, id: KeyVersion) -> Option<Item> {
        let entry = self
            .entry(id.key)
            .filter(|entry| entry.version() == Version { at: id.at, by: id.by })?;
        let item = self.wire_item(id.key, self.aged_entry(id.key).as_ref().unwrap_or(entry));
        Some(self.horizon.with_generation(item, id.at))
    }

    fn insert(&mut self, item: Item) -> bool {
        if self.horizon.is_receiving_copy() {
            return self.insert_copied(item);
        }
        // The TTL audit needs duplicates, whatever their generation.
        (self.horizon.passes_horizon(&item) || self.has(item.version())) && self.store(item)
    }
}

impl Ledger for Table {
    type Key = KeyHash;

    fn key_hash(hash: KeyHash) -> u64 {
        hash.position().0
    }

    /// The table has no time index. Only the total can be requested in time order; comparisons use
    /// key hash order.
    fn checksum(&self, order: Order, span: Span) -> Checksum {
        if order == Order::KeyHash || span == Span::ALL {
            self.rows.sum(span)
        } else {
            Checksum::default()
        }
    }

    fn versions(&self, order: Order, span: Span) -> impl DoubleEndedIterator<Item = KeyVersion> {
        let spans = (order == Order::KeyHash).then_some(span).into_iter();
        spans
            .flat_map(|span| self.rows.iter(span))
            .map(|(position, entry)| key_version(KeyHash::at(position), entry.version()))
    }

    fn iblt(&self) -> Option<&RatelessIblt> {
        Some(&self.sketch)
    }

    fn merge(&mut self, item: Item, _: Wall) -> MergeOutcome<Item> {
        let hash = item.version().key;
        if !self.insert(item) {
            return MergeOutcome::Known;
        }
        self.inherit(hash);
        if self.has_ttl(hash) {
            self.unconfirmed.add(hash);
        }
        MergeOutcome::New
    }
}
