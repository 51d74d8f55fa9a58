//! Saves and restores the [rows](crate::rows): the ledger, and the local events in the window.
//!
//! One batch is in flight at a time, so concurrent events share an fsync. A local event and the
//! starting point are saved at once, and all other changes after a delay. Meanwhile, the stamp that
//! is [written ahead](Context::write_ahead) of a delivery protects it from a crash of the process.

use crate::events::{Events, Timer};
use crate::id::EventId;
use crate::ledger::Ledger;
use crate::rows::{self, Change, Contents, EventRow, Header, Key};
use crate::run::Run;
use crate::store::{Arrival, StoredEvent};
use crate::user_event::UserEvent;
use crate::window::Section;
use bruit_data_structures::Seen;
use bruit_proto::{Context, Duration, PersistError, Receipt, Restored, Time, mutant};
use std::collections::BTreeMap;
use std::sync::Arc;

/// How long changes are collected into one batch. This limits a receiver to five fsyncs a second.
const FLUSH_DELAY: Duration = Duration::from_millis(200);
/// A disk that takes this long for a batch counts as failing.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);

/// The changes that are not on the disk yet.
#[derive(Debug, Default)]
pub(crate) struct Persistence {
    pending: BTreeMap<Key, Option<Vec<u8>>>,
    writing: Option<Writing>,
    /// The header and the marker, including the changes in `pending` and `writing`.
    header: Option<Header>,
    marker: Option<u64>,
    /// The number of this process's events that are on the disk.
    saved_events: u64,
    /// The number of batches that have succeeded.
    saved_batches: u64,
    has_saved_join: bool,
    is_failing: bool,
    /// Whether a caller waits for the pending changes.
    is_urgent: bool,
    /// When the changes that no caller waits for are due.
    due: Option<Time>,
    is_scheduled: bool,
    is_leaving: bool,
    /// The local events of earlier processes, until this one starts.
    restored: Vec<EventRow>,
}

/// The batch in flight.
#[derive(Debug)]
struct Writing {
    receipt: Receipt,
    since: Time,
    changes: BTreeMap<Key, Option<Vec<u8>>>,
    events: u64,
    has_join: bool,
}

impl Persistence {
    pub(crate) fn saved_events(&self) -> u64 {
        self.saved_events
    }

    pub(crate) fn saved_batches(&self) -> u64 {
        self.saved_batches
    }

    /// Returns the value of [`saved_batches`](Persistence::saved_batches) once the pending changes
    /// are on the disk.
    pub(crate) fn next_batch(&self) -> u64 {
        self.saved_batches + 1 + u64::from(self.writing.is_some())
    }

    pub(crate) fn has_saved_join(&self) -> bool {
        self.has_saved_join
    }

    /// Returns whether the last batch has failed, or the current one hangs.
    pub(crate) fn is_failing(&self) -> bool {
        self.is_failing
    }

    fn change(&mut self, (key, value): Change) {
        self.pending.insert(key, value);
    }

    /// Deletes a row. One that was never written needs no delete, which bounds the pending changes
    /// while the disk fails.
    fn delete(&mut self, key: Key) {
        if self.pending.remove(&key).flatten().is_none() {
            self.pending.insert(key, None);
        }
    }

    /// Adds the changes of the ledger to the next batch.
    fn add_ledger(&mut self, ledger: &mut Ledger, header: Header) {
        self.due = None;
        for (segment, record) in ledger.take_changes() {
            self.change(rows::segment_row(segment, &record));
        }
        if self.header.replace(header) != Some(header) {
            self.change(header.row());
        }
        let Some(joined) = header.bounds.joined else { return };
        let marker = joined.max(header.bounds.floor).max(ledger.gone_until()) + 1;
        let previous = self.marker.replace(marker);
        if previous != Some(marker) {
            self.change((rows::marker_key(marker), Some(Vec::new())));
            previous.into_iter().for_each(|previous| self.delete(rows::marker_key(previous)));
        }
    }

    /// Queues the changes of a failed batch again, before those that were made meanwhile.
    fn retry(&mut self, failed: BTreeMap<Key, Option<Vec<u8>>>) {
        for (key, value) in std::mem::replace(&mut self.pending, failed) {
            match value {
                Some(_) => self.change((key, value)),
                None => self.delete(key),
            }
        }
    }
}

impl Events {
    /// Enables persistence, starting from the rows that earlier processes of this node left. The
    /// rows of another node are discarded, and unreadable ones are counted.
    pub fn with_persistence(mut self, restored: &Restored) -> Self {
        let contents = Contents::read(restored, self.me);
        self.counters.unreadable += contents.unreadable;
        let bounds = contents.header.map(|header| header.bounds).unwrap_or_default();
        let mut ledger = Ledger::restore(bounds, contents.records);
        for stamp in contents.stamps.into_iter().filter(|stamp| stamp.ltime > bounds.horizon) {
            if !ledger.done().contains(&stamp) {
                ledger.finish(Run::single(stamp));
            }
        }
        if let Some(floor) = contents.floor {
            ledger.join(floor, floor);
        }
        self.clock.witness_clamped(ledger.latest_time());
        self.delivery.order.skip_to(self.clock.now());
        self.persistence = Some(Box::new(Persistence {
            // The obsolete rows must go in the batch that replaces them.
            due: (!contents.obsolete.is_empty()).then_some(Time::ZERO),
            pending: contents.obsolete.into_iter().map(|key| (key, None)).collect(),
            header: contents.header,
            marker: contents.marker,
            has_saved_join: ledger.bounds().joined.is_some(),
            restored: contents.events,
            ..Persistence::default()
        }));
        self.store.ledger = ledger;
        self
    }

    /// Disables persistence again, for a node whose driver has no disk.
    #[must_use]
    pub fn without_persistence(mut self) -> Self {
        self.persistence = None;
        self
    }

    /// Returns the local events of earlier processes to the window, or defers them again.
    pub(crate) fn restore_events(&mut self, cx: &mut Context<'_, Self>) {
        let Some(persistence) = &mut self.persistence else { return };
        let confirmed = persistence.header.map_or(0, |header| header.confirmed);
        let mut rows = std::mem::take(&mut persistence.restored);
        rows.sort_unstable_by_key(|row| (row.position, row.event.stamp));
        let is_confirmed = |row: &EventRow| row.position == 0 && row.event.stamp.ltime <= confirmed;
        // Without this limit, each restart would keep them for another window.
        let excess = rows.partition_point(is_confirmed).saturating_sub(self.config.window);
        for (index, row) in rows.into_iter().enumerate() {
            let stamp = row.event.stamp;
            let is_confirmed = is_confirmed(&row);
            if row.position > 0 {
                self.deferred.push(row.event);
            } else if index < excess || self.store.seen(&stamp) != Seen::New {
                self.delete_event(stamp.id);
            } else {
                let age = Duration::from_millis(cx.wall.0.saturating_sub(row.sent.0));
                let stored = StoredEvent {
                    event: Arc::new(row.event),
                    arrival: Arrival::restored(age),
                    received_at: cx.now,
                    is_due: !self.store.ledger.done().contains(&stamp),
                };
                self.clock.witness_clamped(stamp.ltime);
                self.confirmation.on_restored(stamp.ltime, is_confirmed);
                self.store.insert(stored.clone(), Section::Restored, !is_confirmed);
                self.deliver_later(cx, stored);
            }
        }
        self.shrink(cx, 0);
        self.save(cx);
    }

    /// Adds a local event to the next batch. `position` is its place among the events that have no
    /// Lamport time yet, or zero.
    pub(crate) fn save_event(&mut self, cx: &Context<'_, Self>, event: &UserEvent, position: u64) {
        if let Some(persistence) = &mut self.persistence
            && !mutant("own events not stored")
        {
            persistence.change(rows::event_row(event, cx.wall, position));
        }
    }

    pub(crate) fn delete_event(&mut self, id: EventId) {
        if let Some(persistence) = &mut self.persistence {
            persistence.delete(rows::event_key(id));
        }
    }

    /// Saves the changes without delay, unless the disk is failing.
    pub(crate) fn save_now(&mut self, cx: &mut Context<'_, Self>) {
        if let Some(persistence) = &mut self.persistence {
            persistence.is_urgent = true;
        }
        self.save(cx);
    }

    /// Schedules a batch if anything has changed.
    pub(crate) fn save(&mut self, cx: &mut Context<'_, Self>) {
        let header = self.header();
        let Some(persistence) = &mut self.persistence else {
            return self.store.ledger.clear_changes();
        };
        let has_changes = self.store.ledger.has_changes()
            || !persistence.pending.is_empty()
            || persistence.header.is_some_and(|saved| saved != header);
        if has_changes || persistence.is_urgent {
            let factor = if mutant("event ids synced late") { 20 } else { 1 };
            persistence.due.get_or_insert(cx.now + FLUSH_DELAY * factor);
        }
        if persistence.writing.is_some() {
            return;
        }
        let is_urgent = persistence.is_urgent || (has_changes && persistence.is_leaving);
        if is_urgent && !persistence.is_failing {
            self.flush(cx);
        } else if let Some(due) = persistence.due
            && !std::mem::replace(&mut persistence.is_scheduled, true)
        {
            cx.set(Timer::Persist, due.since(cx.now));
        }
    }

    fn header(&self) -> Header {
        let oldest = self.store.window.unconfirmed().front();
        let confirmed = oldest.map_or(self.confirmation.latest(), |stamp| stamp.ltime - 1);
        Header { owner: self.me, bounds: self.store.ledger.bounds(), confirmed }
    }

    /// Prepares for a graceful leave by sending the waiting events, and by persisting pending and
    /// future changes without delay.
    pub fn leave(&mut self, cx: &mut Context<'_, Self>) {
        self.stop_batching(cx);
        if let Some(persistence) = &mut self.persistence {
            persistence.is_leaving = true;
        }
        self.save(cx);
    }

    pub(crate) fn on_persist_timer(&mut self, cx: &mut Context<'_, Self>) {
        let Some(persistence) = &mut self.persistence else { return };
        match &persistence.writing {
            None => self.flush(cx),
            Some(writing) => {
                persistence.is_failing |= cx.now.since(writing.since) >= STALL_TIMEOUT;
                self.on_disk_progress(cx);
            }
        }
    }

    fn flush(&mut self, cx: &mut Context<'_, Self>) {
        let header = self.header();
        let events = self.submitted();
        let Some(persistence) = &mut self.persistence else { return };
        let has_new_bounds = persistence.header.is_none_or(|saved| saved.bounds != header.bounds);
        if has_new_bounds
            || persistence.is_leaving
            || persistence.due.is_some_and(|at| at <= cx.now)
        {
            persistence.add_ledger(&mut self.store.ledger, header);
        }
        let changes = std::mem::take(&mut persistence.pending);
        let receipt = cx.persist(changes.clone().into_iter().collect());
        let has_join = header.bounds.joined.is_some();
        persistence.writing = Some(Writing { receipt, since: cx.now, changes, events, has_join });
        persistence.is_urgent = false;
        persistence.is_scheduled = false;
        cx.set(Timer::Persist, STALL_TIMEOUT);
    }

    /// Handles the outcome of a batch. The changes of a failed batch are queued again.
    pub(crate) fn on_batch_stored(
        &mut self,
        cx: &mut Context<'_, Self>,
        receipt: Receipt,
        outcome: Result<(), PersistError>,
    ) {
        let Some(persistence) = &mut self.persistence else { return };
        let Some(writing) = persistence.writing.take_if(|it| it.receipt == receipt) else { return };
        cx.cancel(Timer::Persist);
        persistence.is_failing = outcome.is_err();
        if outcome.is_ok() {
            persistence.saved_batches += 1;
            persistence.saved_events = writing.events;
            persistence.has_saved_join |= writing.has_join;
        } else {
            self.counters.unsaved += 1;
            persistence.is_urgent = true;
            persistence.retry(writing.changes);
        }
        self.on_disk_progress(cx);
        self.save(cx);
    }

    fn on_disk_progress(&mut self, cx: &mut Context<'_, Self>) {
        self.publish_stamped(cx);
        self.advance_acceptance(cx);
    }
}
