//! Persists changes in order, and restores them at start.
//!
//! | row | value |
//! |---|---|
//! | `v` + key hash | an [`Item`](crate::Item), with deadlines in node time. A tombstone that a sweep must spare is followed by the id of that generation |
//! | `h` + key hash | a zero byte and an item that a merge holds back |
//! | `l` + key hash + version | whether it was a delete, and an item that has been discarded. A byte of 1 follows if a purge was the cause, and of 2 if an operator's merge was |
//! | `x` | the timestamp at which the node last learned of an operator's merge |
//! | `m` | present while `v` rows may belong to the database before a merge, and have yet to be held back |
//! | `o` | the [`Origin`]; its age is the creation time in node time, and `whole` means that the log holds a complete copy. The [`Admission`] follows, which earlier releases ignore and omit |
//! | `g` | the [`StoredGeneration`](crate::generation::StoredGeneration), from the first purge on. It is always written together with `o` |
//! | `p` | the wall time of the last comparison that protects the replica from purges, or zero. Each [`Refusal`] follows |
//! | `r` | the [`Rivals`], if there are any: the id of each, and that of its generation |
//! | `c` | a timestamp above all that the clock has issued |
//! | `t` | node time at the last batch, in milliseconds |
//! | `s` | node time and wall time at the last batch, and whether local writes may be unreplicated. Downtime that is not reported yet follows, if there is any |
//! | `d` | present while the log is known to have lost records; written by the storage layer |

mod restore;

use crate::admission::Admission;
use crate::clock::RESERVATION;
use crate::generation::Refusal;
use crate::key_hash::KeyHash;
use crate::origin::Origin;
use crate::sides::Rivals;
use crate::table::{RowId, Table};
use crate::unsaved::DirtyKey;
use bruit_data_structures::{Hlc, Ledger, Order, Span};
use bruit_proto::{Batch, Flush, Receipt, Wall, Wire, mutant};
use std::collections::VecDeque;

/// A batch ends at 256 KiB, which take a millisecond to encode, plus the rest of a write that began
/// in it.
const BATCH_BYTES: usize = 256 << 10;
/// The maximum number of flushes in flight: one that is running and one that waits.
const MAX_FLUSHES: usize = 2;
/// A flush follows after this many batches that nobody waits for, or after [`BATCH_BYTES`] of them.
/// It then adds a hundredth of a page to each.
const MAX_UNFLUSHED: usize = 100;
/// A rewrite queues this many entries at a time, so that it neither doubles the memory nor crowds
/// out writes.
const REWRITE_STEP: usize = 1000;
/// A change of this many milliseconds in the offset between wall time and node time is a clock
/// step.
const CLOCK_STEP_MS: u64 = 500;

const ITEM: u8 = b'v';
const HELD: u8 = b'h';
const LOST: u8 = b'l';
const MERGING: u8 = b'm';
const MERGED_AT: u8 = b'x';
const PROTECTION: u8 = b'p';
const RIVALS: u8 = b'r';
const CLOCK: u8 = b'c';
const ORIGIN: u8 = b'o';
const TIME: u8 = b't';
const STATUS: u8 = b's';
/// The key of the row that the storage layer adds when it drops damaged records.
pub const DAMAGE_KEY: u8 = b'd';
/// The key of the row that marks a purged database, which earlier releases must not open.
pub const GENERATION_KEY: u8 = b'g';

/// Turns unsaved changes into batches. Positions count changes, as in
/// [`Unsaved`](crate::unsaved::Unsaved).
#[derive(Debug, Default)]
pub(crate) struct Saver {
    in_flight: VecDeque<InFlight>,
    /// All changes up to this position are on disk.
    persisted: u64,
    /// Someone waits for the changes up to this position.
    awaited: u64,
    /// The timestamp in the clock row.
    clock: Hlc,
    /// Wall time minus node time in the status row, wrapping.
    wall_offset: u64,
    /// The log holds a complete copy once it has reached this position; `None` while the replica is
    /// incomplete.
    complete_at: Option<u64>,
    /// Whether the origin row marks the log as complete.
    marked_complete: bool,
    admission: Option<Admission>,
    damage: Damage,
    /// The held entries have left their `v` rows once the log has reached this position. `None`
    /// without the merge row.
    held_at: Option<u64>,
    has_unreplicated_writes: bool,
    /// The downtime that handshakes do not report yet, in milliseconds.
    unreported_downtime: u64,
    /// Zero if there has been no comparison.
    compared_at: Wall,
    /// `None` while the log needs no row for them.
    refusals: Option<Vec<Refusal>>,
    /// `None` while the log has no row for them.
    rivals: Option<Rivals>,
    metadata_changed: bool,
    /// Whether the generation has changed since it was last put in a batch.
    generation_changed: bool,
    /// The position that the log must reach for [`has_passed_barrier`](Saver::has_passed_barrier).
    barrier: u64,
    /// Whether a batch was lost, and none has been stored since the retries began.
    is_failing: bool,
    /// No batch is started until [`resume`](Saver::resume).
    is_paused: bool,
}

/// The state of the damage row.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Damage {
    #[default]
    None,
    /// The entries in this range must still be queued for writing.
    Rewriting(Span),
    /// The row can be deleted once the log is complete and has reached this position.
    RepairedAt(u64),
}

/// A batch that has been handed to the disk.
#[derive(Debug)]
pub(crate) struct InFlight {
    receipt: Receipt,
    /// The position of its last change.
    position: u64,
    size: usize,
    flush: Flush,
    hashes: Vec<KeyHash>,
    displaced: Vec<RowId>,
    ends_holding: bool,
    clears_damage: bool,
    changes_generation: bool,
    is_done: bool,
}

impl InFlight {
    pub(crate) fn flush(&self) -> Flush {
        self.flush
    }
}

impl Saver {
    pub(crate) fn persisted(&self) -> u64 {
        self.persisted
    }

    pub(crate) fn is_failing(&self) -> bool {
        self.is_failing
    }

    pub(crate) fn is_damaged(&self) -> bool {
        self.damage != Damage::None
    }

    /// Returns `true` if this node has accepted or taken over writes since its copy last matched a
    /// peer's.
    pub(crate) fn has_unreplicated_writes(&self) -> bool {
        self.has_unreplicated_writes
    }

    pub(crate) fn set_unreplicated_writes(&mut self, unreplicated: bool) {
        self.metadata_changed |=
            std::mem::replace(&mut self.has_unreplicated_writes, unreplicated) != unreplicated;
    }

    pub(crate) fn unreported_downtime(&self) -> u64 {
        self.unreported_downtime
    }

    pub(crate) fn set_unreported_downtime(&mut self, millis: u64) {
        self.metadata_changed |= std::mem::replace(&mut self.unreported_downtime, millis) != millis;
    }

    pub(crate) fn compared_at(&self) -> Wall {
        self.compared_at
    }

    pub(crate) fn on_compared(&mut self, at: Wall) {
        self.metadata_changed |= at > self.compared_at;
        self.compared_at = self.compared_at.max(at);
    }

    pub(crate) fn refusals(&self) -> &[Refusal] {
        self.refusals.as_deref().unwrap_or_default()
    }

    pub(crate) fn set_refusals(&mut self, refusals: Vec<Refusal>) {
        self.refusals = Some(refusals);
        self.metadata_changed = true;
    }

    pub(crate) fn rivals(&self) -> Rivals {
        self.rivals.clone().unwrap_or_default()
    }

    pub(crate) fn set_rivals(&mut self, rivals: Rivals) {
        self.rivals = Some(rivals);
        self.metadata_changed = true;
    }

    pub(crate) fn admission(&self) -> Option<Admission> {
        self.admission
    }

    pub(crate) fn set_admission(&mut self, admission: Admission) {
        self.metadata_changed |= self.admission.replace(admission) != Some(admission);
    }

    pub(crate) fn save_metadata(&mut self) {
        self.metadata_changed = true;
    }

    pub(crate) fn save_generation(&mut self) {
        self.metadata_changed = true;
        self.generation_changed = true;
    }

    /// Has the changes so far flushed at once.
    pub(crate) fn request_flush(&mut self, table: &Table) {
        self.awaited = table.unsaved.last();
    }

    /// Returns `true` if someone waits for a change that no flush covers yet.
    fn needs_flush(&self) -> bool {
        let repaired_at = if let Damage::RepairedAt(at) = self.damage { Some(at) } else { None };
        let own = self.complete_at.max(self.held_at).max(repaired_at).unwrap_or_default();
        let covered = self.flushes().next_back().map_or(self.persisted, |batch| batch.position);
        covered < self.awaited.max(self.barrier).max(own)
    }

    fn flushes(&self) -> impl DoubleEndedIterator<Item = &InFlight> {
        self.in_flight.iter().filter(|batch| batch.flush == Flush::Now)
    }

    /// Returns `true` if a further batch of this size may stay unflushed.
    fn has_room_unflushed(&self, size: usize) -> bool {
        let unflushed = self.in_flight.iter().rev().take_while(|it| it.flush == Flush::Later);
        let (count, bytes) = unflushed.fold((1, size), |(n, sum), it| (n + 1, sum + it.size));
        count < MAX_UNFLUSHED && bytes < BATCH_BYTES
    }

    pub(crate) fn set_barrier(&mut self, table: &Table) {
        self.barrier = table.unsaved.last();
    }

    /// Returns `true` if the generation and all changes before the barrier are on disk.
    pub(crate) fn has_passed_barrier(&self) -> bool {
        self.barrier <= self.persisted
            && !self.generation_changed
            && !self.in_flight.iter().any(|batch| batch.changes_generation)
    }

    /// Records that the entries of `table` have just been held back. That takes many batches, so
    /// each of them carries the merge row and the new origin, from which the next process can
    /// finish it.
    pub(crate) fn begin_holding(&mut self, table: &Table) {
        self.held_at = Some(table.unsaved.last());
        self.metadata_changed = true;
    }

    /// Returns `true` until the held entries are on disk.
    pub(crate) fn is_holding(&self) -> bool {
        self.held_at.is_some()
    }

    pub(crate) fn set_complete_at(&mut self, position: Option<u64>) {
        self.complete_at = position;
    }

    /// Persists every entry again.
    pub(crate) fn rewrite(&mut self) {
        self.damage = Damage::Rewriting(Span::ALL);
    }

    /// Retries after a lost batch.
    pub(crate) fn resume(&mut self) {
        self.is_paused = false;
    }

    /// Returns whether the wall clock has been stepped. The next process needs the new offset to
    /// measure its downtime.
    pub(crate) fn detect_clock_step(&mut self, table: &Table) -> bool {
        let offset = table.clock.wall().0.wrapping_sub(table.now);
        let stepped = (offset.wrapping_sub(self.wall_offset) as i64).unsigned_abs() > CLOCK_STEP_MS;
        if stepped {
            self.wall_offset = offset;
            self.metadata_changed = true;
        }
        stepped
    }

    /// Builds the next batch, if there are changes and the disk can take one. Pass its receipt to
    /// [`begin`](Saver::begin).
    pub(crate) fn next_batch(
        &mut self,
        table: &mut Table,
        origin: impl FnOnce() -> Origin,
    ) -> Option<(Batch, InFlight)> {
        if self.is_paused || self.flushes().count() >= MAX_FLUSHES {
            return None;
        }
        self.continue_rewrite(table);
        let mut position = self.in_flight.back().map_or(self.persisted, |batch| batch.position);
        let mut batch = Batch::new();
        let mut hashes = Vec::new();
        let mut size = 0;
        let mut must_reach = 0;
        let mut displaced = Vec::new();
        while (size < BATCH_BYTES || position < must_reach)
            && let Some((next, DirtyKey { hash, batch_end })) = table.unsaved.pop()
        {
            position = next;
            must_reach = batch_end.max(must_reach);
            hashes.push(hash);
            let value = table.disk_item(hash).map(|item| {
                let mut row = encoded(Vec::with_capacity(item.size()), &item);
                if let Some(generation) = table.retained_in(hash) {
                    row.extend_from_slice(&generation.to_be_bytes());
                }
                row
            });
            size += 17 + value.as_ref().map_or(0, Vec::len);
            // The stack adds a prefix to the key.
            let mut key = Vec::with_capacity(24);
            key.push(ITEM);
            batch.push((encoded(key, &hash), value));
            while let Some((id, value)) = table.displaced.take_dirty(hash) {
                size += value.as_ref().map_or(0, Vec::len);
                batch.push((displaced_key(id), value));
                displaced.push(id);
            }
        }
        // An earlier batch can still be lost while this one is kept.
        let reached = if self.in_flight.is_empty() { position } else { self.persisted };
        let entries = batch.len();
        let ends_holding = self.held_at.take_if(|at| *at <= self.persisted).is_some();
        if ends_holding || (self.is_holding() && (self.metadata_changed || !batch.is_empty())) {
            batch.push((vec![MERGING], (!ends_holding).then(Vec::new)));
            self.metadata_changed = true;
        }
        let is_complete = !self.is_holding() && self.complete_at.is_some_and(|at| at <= reached);
        let clears_damage =
            is_complete && matches!(self.damage, Damage::RepairedAt(at) if at <= reached);
        if clears_damage {
            self.damage = Damage::None;
            batch.push((vec![DAMAGE_KEY], None));
        }
        if std::mem::take(&mut self.metadata_changed) || self.marked_complete != is_complete {
            self.marked_complete = is_complete;
            let origin = Origin { whole: is_complete, ..origin() };
            if let Some(stored) = table.horizon.stored_generation(origin.id) {
                batch.push((vec![GENERATION_KEY], Some(encoded(Vec::new(), &stored))));
            }
            if let Some(at) = table.displaced.merged_at() {
                batch.push((vec![MERGED_AT], Some(at.0.to_be_bytes().to_vec())));
            }
            if self.compared_at.0 > 0 || self.refusals.is_some() {
                let time = self.compared_at.0.to_be_bytes().to_vec();
                batch.push((vec![PROTECTION], Some(self.refusals().iter().fold(time, encoded))));
            }
            batch.extend(self.rivals.iter().map(|rivals| (vec![RIVALS], rivals.to_row())));
            let mut row = encoded(Vec::new(), &origin);
            if let Some(admission) = self.admission {
                admission.encode(&mut row);
            }
            batch.push((vec![ORIGIN], Some(row)));
        }
        // Metadata is rare, and the next process depends on it. A batch of only the clocks flushes
        // the earlier ones.
        let is_urgent = self.needs_flush() || batch.len() > entries;
        if batch.is_empty() && !is_urgent {
            return None;
        }
        let can_wait = !is_urgent && self.has_room_unflushed(size);
        self.add_clocks(table, &mut batch);
        Some((
            batch,
            InFlight {
                receipt: Receipt::default(),
                position,
                size,
                flush: if can_wait { Flush::Later } else { Flush::Now },
                hashes,
                displaced,
                ends_holding,
                clears_damage,
                changes_generation: std::mem::take(&mut self.generation_changed),
                is_done: false,
            },
        ))
    }

    fn add_clocks(&mut self, table: &Table, batch: &mut Batch) {
        let clock = table.clock.now();
        if clock > self.clock || self.clock.0 - clock.0 > RESERVATION {
            self.clock = Hlc(clock.0.saturating_add(RESERVATION));
            batch.push((vec![CLOCK], Some(self.clock.0.to_be_bytes().to_vec())));
        }
        let now = table.now.to_be_bytes();
        let wall = table.clock.wall().0.to_be_bytes();
        batch.push((vec![TIME], Some(now.to_vec())));
        let mut status = [&now[..], &wall, &[self.has_unreplicated_writes.into()]].concat();
        if self.unreported_downtime > 0 {
            status.extend_from_slice(&self.unreported_downtime.to_be_bytes());
        }
        batch.push((vec![STATUS], Some(status)));
    }

    fn continue_rewrite(&mut self, table: &mut Table) {
        let Damage::Rewriting(rest) = self.damage else { return };
        if table.unsaved.len() >= REWRITE_STEP {
            return;
        }
        let hashes: Vec<KeyHash> = table
            .versions(Order::KeyHash, rest)
            .take(REWRITE_STEP + 1)
            .map(|version| version.key)
            .collect();
        for hash in hashes.iter().take(REWRITE_STEP) {
            table.unsaved.add(*hash);
        }
        self.damage = match hashes.get(REWRITE_STEP) {
            Some(next) => Damage::Rewriting(Span { from: next.position(), ..rest }),
            None => {
                self.metadata_changed = true;
                Damage::RepairedAt(table.unsaved.last())
            }
        };
    }

    /// Records that the disk has been given a batch, and returns the position of its last change.
    pub(crate) fn begin(&mut self, batch: InFlight, receipt: Receipt) -> u64 {
        let position = batch.position;
        if batch.flush == Flush::Later
            && mutant("unflushed batch counts as stored")
            && self.flushes().next().is_none()
        {
            self.persisted = position;
            return position;
        }
        self.in_flight.push_back(InFlight { receipt, ..batch });
        position
    }

    /// Records the outcome of a batch. The entries of a lost one are queued again.
    pub(crate) fn on_stored(&mut self, table: &mut Table, receipt: Receipt, is_stored: bool) {
        let Some(i) = self.in_flight.iter().position(|batch| batch.receipt == receipt) else {
            return;
        };
        // A small batch that was already waiting behind a lost one may fit on a full disk.
        self.is_failing = !is_stored || self.is_paused;
        if is_stored {
            self.in_flight[i].is_done = true;
        } else if let Some(lost) = self.in_flight.remove(i) {
            self.requeue(table, &lost);
        }
        while self.in_flight.front().is_some_and(|batch| batch.is_done) {
            self.persisted =
                self.in_flight.pop_front().map_or(self.persisted, |batch| batch.position);
        }
    }

    fn requeue(&mut self, table: &mut Table, lost: &InFlight) {
        for hash in &lost.hashes {
            table.unsaved.add(*hash);
        }
        for id in &lost.displaced {
            table.displaced.mark_dirty(*id, &mut table.unsaved);
        }
        if lost.ends_holding || self.is_holding() {
            self.begin_holding(table);
        }
        table.unsaved.tie(lost.hashes.iter().copied());
        if lost.clears_damage && self.damage == Damage::None {
            self.damage = Damage::RepairedAt(lost.position);
        }
        let repaired_at =
            if let Damage::RepairedAt(at) = &mut self.damage { Some(at) } else { None };
        for at in [self.complete_at.as_mut(), repaired_at, Some(&mut self.barrier)]
            .into_iter()
            .flatten()
            .filter(|at| **at > self.persisted)
        {
            *at = table.unsaved.last();
        }
        self.is_paused = true;
        self.generation_changed |= lost.changes_generation;
        self.metadata_changed = true;
        self.clock = Hlc::default();
    }
}

fn displaced_key((hash, version): RowId) -> Vec<u8> {
    match version {
        None => encoded(vec![HELD], &hash),
        Some(version) => [
            &encoded(vec![LOST], &hash)[..],
            &version.at.0.to_be_bytes(),
            &version.by.0.to_be_bytes(),
        ]
        .concat(),
    }
}

fn encoded(mut out: Vec<u8>, value: &impl Wire) -> Vec<u8> {
    value.encode(&mut out);
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_retry_ends_a_disk_failure() {
        let mut table = Table::new(1 << 20);
        let mut saver = Saver::default();
        let receipt = Receipt::default();
        let save = |saver: &mut Saver, table: &mut Table, key| {
            table.unsaved.add(KeyHash::of(key));
            let origin = Origin { id: 1, age: 0, filled: true, whole: true, merged: Vec::new() };
            let (_, batch) = saver.next_batch(table, || origin).unwrap();
            saver.begin(batch, receipt);
        };
        save(&mut saver, &mut table, "large");
        save(&mut saver, &mut table, "small");
        saver.on_stored(&mut table, receipt, false);
        saver.on_stored(&mut table, receipt, true);
        assert!(saver.is_failing());

        saver.resume();
        save(&mut saver, &mut table, "large");
        saver.on_stored(&mut table, receipt, true);
        assert!(!saver.is_failing());
    }
}
