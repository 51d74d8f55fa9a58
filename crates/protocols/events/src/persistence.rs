//! The state that survives a restart: the stamps of received events, so that none is delivered
//! twice, and the point at which the node joined, so that events sent while it was down are
//! delivered or counted as missed. The Lamport clock follows from both.
//!
//! ```text
//! received event   key: ltime 8 | origin 8 | serial 4   value: [wall time of sending 8]
//! reported event   key: the same                        value: 1 [| wall time of sending 8]
//! join marker      key: ltime 8 | zeros 12              value: empty, or join wall time 8
//!                                                       | losses counted up to ltime 8
//!                                                       [| stamps 8]
//! early marker     key: zeros 16 | join wall time 4, s  value: that of the join marker
//! ```
//!
//! The early marker stands for the join marker until the node has the cluster's clock, which a bad
//! link can delay for long. Only ages then show which events precede the join.
//!
//! The stamps of a full window are kept, and at least 4,096. If there are more than that, the
//! marker records their number, so that a process with another window size knows how far back they
//! are complete.
//!
//! Besides the newest stamps, one older or reported stamp is kept for each origin. The next process
//! counts lost serials from it. The newest stamp of an origin has the time of sending, without which
//! later members could not tell the event of a lagging sender from one before their join.
//!
//! A stamp is [written ahead](Context::write_ahead) of its delivery, which protects it from a crash
//! of the process, and is persisted with the next batch, which protects it from a power cut.

use crate::config::Config;
use crate::events::{Events, Timer};
use crate::id::{EventId, Stamp};
use crate::ledger::Moment;
use crate::losses::Resumed;
use crate::store::StoredEvent;
use bruit_proto::{
    Batch, Context, Duration, PeerId, PersistError, Reader, Receipt, Restored, Wall, mutant,
};
use std::collections::{BTreeMap, BTreeSet};

/// The number of stamps that are persisted unless the window is larger, 20 bytes each.
const MIN_STAMPS: usize = Config::MAX_WINDOW;
/// Maximum number of origins for which an anchor is stored.
const MAX_ANCHORS: usize = Config::MAX_WINDOW;
/// The value of the row of an event that was not received.
const REPORTED: [u8; 1] = [1];
/// How long changes are collected into one batch. This limits events to five fsyncs a second.
const FLUSH_DELAY: Duration = Duration::from_millis(200);

/// The persisted state, and the changes to it that are not on the disk yet.
#[derive(Debug, Default)]
pub(crate) struct Persistence {
    /// The newest events that this or an earlier process received.
    stamps: BTreeSet<Stamp>,
    /// The oldest stamp, if older ones may have been dropped. Whether an event below it was
    /// received is unknown.
    horizon: Option<Stamp>,
    /// The number of stamps that the marker records, or [`MIN_STAMPS`] if it records none.
    recorded_len: usize,
    /// Whether this process has persisted the restored stamps and marker again.
    has_rewritten: bool,
    /// For each origin, the newest event that was dropped from `stamps` or that a peer reported.
    anchors: BTreeMap<PeerId, Stamp>,
    /// For each origin, the newest event that has a row, and when it was sent.
    sent_at: BTreeMap<PeerId, (Stamp, Wall)>,
    /// The join marker, a stamp above all events known to precede the join. Its origin is
    /// `PeerId::NONE`, so no event has it.
    marker: Option<Stamp>,
    /// The wall time of the join. Earlier releases did not record it.
    joined_at: Option<Wall>,
    /// The marker as an earlier process left it.
    restored_marker: Option<Stamp>,
    /// The Lamport time up to which losses have been reported.
    losses_counted_to: u64,
    /// The value of [`Events::missed`] at that point.
    losses_counted: u64,
    put: BTreeSet<Stamp>,
    delete: BTreeSet<Stamp>,
    /// The batch in flight: its receipt, puts and deletes.
    writing: Option<(Receipt, BTreeSet<Stamp>, BTreeSet<Stamp>)>,
    flush_delay: Duration,
}

impl Persistence {
    fn schedule_put(&mut self, cx: &mut Context<'_, Events>, stamp: Stamp) {
        if self.put.is_empty() {
            let factor = if mutant("event ids synced late") { 20 } else { 1 };
            cx.set(Timer::Persist, self.flush_delay * factor);
        }
        self.put.insert(stamp);
        self.delete.remove(&stamp);
    }

    fn schedule_delete(&mut self, stamp: Stamp) {
        // A row that was never written needs no delete, which bounds the pending deletes while the
        // disk is failing.
        if !self.put.remove(&stamp) {
            self.delete.insert(stamp);
        }
    }

    /// Keeps the newest `max` stamps, and none below the horizon.
    fn drop_oldest_stamps(&mut self, max: usize) {
        while let Some(oldest) = self.stamps.first().copied()
            && (self.stamps.len() > max || Some(oldest) < self.horizon)
        {
            self.stamps.pop_first();
            self.set_anchor(oldest);
        }
        if self.stamps.len() == max {
            self.horizon = self.stamps.first().copied();
        }
    }

    /// Makes a stamp the anchor of its origin unless there is a newer one, and deletes the row that
    /// is no longer needed.
    fn set_anchor(&mut self, stamp: Stamp) {
        let anchor = self.anchors.entry(stamp.id.origin).or_insert(stamp);
        let obsolete = if stamp != *anchor {
            Some(std::mem::replace(anchor, stamp.max(*anchor)).min(stamp))
        } else if self.anchors.len() > MAX_ANCHORS {
            self.anchors
                .values()
                .min()
                .copied()
                .and_then(|oldest| self.anchors.remove(&oldest.id.origin))
        } else {
            None
        };
        if let Some(obsolete) = obsolete.filter(|obsolete| !self.stamps.contains(obsolete)) {
            self.schedule_delete(obsolete);
        }
    }

    fn note_sent(&mut self, stamp: Stamp, at: Wall) {
        let newest = self.sent_at.entry(stamp.id.origin).or_insert((stamp, at));
        *newest = (stamp, at).max(*newest);
    }

    fn has_row(&self, stamp: &Stamp) -> bool {
        self.stamps.contains(stamp)
            || self.marker == Some(*stamp)
            || self.anchors.get(&stamp.id.origin) == Some(stamp)
    }

    /// Moves the join marker above a Lamport time. `joined_at` applies if there is no marker yet.
    fn raise_marker(&mut self, cx: &mut Context<'_, Events>, ltime: u64, joined_at: Wall) {
        let marker = Stamp { ltime: ltime + 1, id: EventId { origin: PeerId::NONE, serial: 0 } };
        if self.marker < Some(marker) {
            self.set_marker(cx, marker, joined_at);
        }
    }

    fn set_marker(&mut self, cx: &mut Context<'_, Events>, marker: Stamp, joined_at: Wall) {
        cx.write_ahead(encode_key(&marker));
        self.schedule_put(cx, marker);
        match self.marker.replace(marker) {
            Some(previous) => self.schedule_delete(previous),
            None => self.joined_at = Some(joined_at),
        }
    }

    /// Adds to the next batch what is needed to restore more than [`MIN_STAMPS`].
    fn record_len(&mut self) {
        let len = self.stamps.len().max(MIN_STAMPS);
        if let Some(marker) = self.marker
            && len != self.recorded_len
        {
            self.recorded_len = len;
            self.put.insert(marker);
        }
    }

    /// Adds the restored rows to the first batch. Some may only have been written ahead, and a
    /// driver overwrites such keys.
    fn rewrite_restored(&mut self) {
        if !std::mem::replace(&mut self.has_rewritten, true) {
            self.put.extend(self.stamps.iter().chain(&self.marker));
        }
    }

    fn value_of(&self, stamp: &Stamp) -> Vec<u8> {
        if stamp.id.origin != PeerId::NONE {
            let mut value =
                if self.stamps.contains(stamp) { Vec::new() } else { REPORTED.to_vec() };
            if let Some((_, at)) = self.sent_at.get(&stamp.id.origin).filter(|it| it.0 == *stamp) {
                value.extend(at.0.to_be_bytes());
            }
            return value;
        }
        let len = (self.recorded_len > MIN_STAMPS).then_some(self.recorded_len as u64);
        let fields = [self.joined_at.map_or(u64::MAX, |wall| wall.0), self.losses_counted_to];
        fields.into_iter().chain(len).flat_map(u64::to_be_bytes).collect()
    }

    /// Restores a join marker. Markers must be restored in ascending order. One that was only
    /// written ahead has no value.
    fn restore_marker(&mut self, marker: Stamp, value: &[u8]) {
        self.delete.extend(self.marker.replace(marker));
        if is_early(marker) {
            self.joined_at = Some(Wall(u64::from(marker.id.serial) * 1_000));
        }
        let mut input = Reader::new(value);
        if let (Ok(joined_at), Ok(counted_to)) = (input.u64(), input.u64()) {
            self.joined_at = (joined_at != u64::MAX).then_some(Wall(joined_at));
            self.losses_counted_to = counted_to;
            self.recorded_len = input
                .u64()
                .ok()
                .and_then(|len| usize::try_from(len).ok())
                .unwrap_or(0)
                .max(MIN_STAMPS);
        }
    }
}

impl Events {
    /// Enables persistence, starting from the rows that earlier processes of this node left.
    /// Unreadable rows are counted.
    pub fn with_persistence(mut self, restored: &Restored) -> Self {
        let mut persistence = Persistence {
            flush_delay: FLUSH_DELAY,
            recorded_len: MIN_STAMPS,
            ..Persistence::default()
        };
        let mut clock = 0;
        for (key, value) in restored.iter() {
            match decode_key(key) {
                Some(marker) if marker.id.origin == PeerId::NONE => {
                    clock = clock.max(marker.ltime.saturating_sub(1));
                    persistence.restore_marker(marker, value);
                }
                Some(stamp) => {
                    clock = clock.max(stamp.ltime);
                    if value.starts_with(&REPORTED) {
                        persistence.set_anchor(stamp);
                    } else {
                        persistence.stamps.insert(stamp);
                    }
                    if let Some(at) = value.last_chunk() {
                        persistence.note_sent(stamp, Wall(u64::from_be_bytes(*at)));
                    }
                }
                None => self.counters.unreadable += 1,
            }
        }
        self.clock.witness_clamped(clock);
        // Fewer stamps than recorded were left by an earlier release, which keeps only the minimum.
        let is_complete = persistence.stamps.len() >= persistence.recorded_len;
        persistence.drop_oldest_stamps(if is_complete {
            persistence.recorded_len
        } else {
            MIN_STAMPS
        });
        for stamp in persistence.stamps.iter().filter(|stamp| stamp.ltime <= self.clock.now()) {
            self.delivery.order.restore(*stamp);
        }
        self.delivery.order.skip_to(self.clock.now());
        if let Some(marker) = persistence.marker {
            persistence.restored_marker = Some(marker);
            let horizon = persistence.horizon.map_or(0, |oldest| oldest.ltime);
            let clock = self.clock.now();
            let joined = marker.ltime.checked_sub(1).map(|ltime| ltime.min(clock));
            let counted = horizon.max(persistence.losses_counted_to).min(clock);
            // Release 0.1.0 dropped stamps without leaving anchors.
            let lacks_anchors = persistence.anchors.len() >= MAX_ANCHORS
                || (persistence.anchors.is_empty() && horizon > 0);
            let is_valid = |stamp: &Stamp| stamp.ltime <= clock;
            self.store.losses.resume(Resumed {
                joined,
                examined: joined.unwrap_or(clock).max(counted),
                received: persistence.stamps.iter().copied().filter(is_valid).collect(),
                anchors: persistence.anchors.values().copied().filter(is_valid).collect(),
                lacks_anchors,
            });
            self.loss_detection.suspected = true;
        }
        self.persistence = Some(Box::new(persistence));
        self
    }

    /// Records that this process is a member from now on.
    pub(crate) fn begin_membership(&mut self, cx: &Context<'_, Self>) {
        self.member_since = cx.now;
        let losses = &mut self.store.losses;
        losses.process_joined_at = Moment::ago(Duration::ZERO, cx.now);
        losses.node_joined_at = losses.process_joined_at;
        let Some(persistence) = &self.persistence else { return };
        for (stamp, at) in persistence.sent_at.values().filter(|(_, at)| *at <= cx.wall) {
            losses
                .restore_time(*stamp, Moment::ago(Duration::from_millis(cx.wall.0 - at.0), cx.now));
        }
        if let (Some(_), Some(at)) = (persistence.restored_marker, persistence.joined_at) {
            let age = Duration::from_millis(cx.wall.0.saturating_sub(at.0));
            losses.node_joined_at = Moment::ago(age, cx.now);
        }
    }

    /// Records that the node has met its first peer, unless it has joined before.
    pub(crate) fn record_first_peer(&mut self, cx: &mut Context<'_, Self>) {
        if let Some(persistence) = &mut self.persistence
            && persistence.marker.is_none()
        {
            // The time is part of the key, because only keys are written ahead.
            let serial = u32::try_from(cx.wall.0.div_ceil(1_000)).unwrap_or(u32::MAX);
            let marker = Stamp { ltime: 0, id: EventId { origin: PeerId::NONE, serial } };
            persistence.set_marker(cx, marker, cx.wall);
            // After a power cut, the node must not remember its members but forget its join.
            if !mutant("event ids synced late") {
                self.flush(cx);
            }
        }
    }

    /// Returns whether an event that is older than this process was sent after an earlier process
    /// had joined.
    pub(crate) fn was_sent_while_down(&self, stamp: &Stamp, age: Duration, now: Wall) -> bool {
        let Some(persistence) = &self.persistence else { return false };
        let Some(marker) = persistence.restored_marker else { return false };
        if Some(*stamp) < persistence.horizon {
            return false;
        }
        // The stamp is below the marker if the sender's clock was behind, as after a restart of the
        // whole cluster. In that case the age decides. A jump of the wall clock cannot revive a
        // received event from before the join, because its stamp is persisted.
        let is_younger_than_join =
            |joined_at: Wall| age < Duration::from_millis(now.0.saturating_sub(joined_at.0));
        (*stamp > marker && !is_early(marker))
            || (!persistence.stamps.contains(stamp)
                && persistence.joined_at.is_some_and(is_younger_than_join))
    }

    /// Records an event that is new to this process. Returns false if an earlier process has
    /// received it.
    pub(crate) fn record_received(
        &mut self,
        cx: &mut Context<'_, Self>,
        stored: &StoredEvent,
    ) -> bool {
        let stamp = stored.event.stamp;
        let sent_to_member = stored.sent_to_member;
        let joined_at = self.joined_at(cx);
        let Some(persistence) = &mut self.persistence else { return true };
        if !sent_to_member {
            persistence.raise_marker(cx, stamp.ltime, joined_at);
        }
        if !persistence.stamps.insert(stamp) {
            return false;
        }
        if sent_to_member && !mutant("event delivered before it is recorded") {
            cx.write_ahead(encode_key(&stamp));
        }
        persistence.schedule_put(cx, stamp);
        persistence.note_sent(stamp, ago(cx.wall, stored.age(cx.now)));
        persistence.drop_oldest_stamps(self.config.window.max(MIN_STAMPS));
        true
    }

    /// Returns whether an earlier process of this node had joined, and had the cluster's clock.
    pub(crate) fn was_member_before(&self) -> bool {
        let marker = self.persistence.as_ref().and_then(|persistence| persistence.restored_marker);
        marker.is_some_and(|marker| !is_early(marker))
    }

    pub(crate) fn has_join_marker(&self) -> bool {
        let marker = self.persistence.as_ref().and_then(|persistence| persistence.marker);
        marker.is_some_and(|marker| !is_early(marker))
    }

    /// Records that all events up to the current clock precede the join.
    pub(crate) fn record_join(&mut self, cx: &mut Context<'_, Self>) {
        let joined_at = self.joined_at(cx);
        if let Some(persistence) = &mut self.persistence {
            persistence.raise_marker(cx, self.clock.now(), joined_at);
        }
    }

    /// Returns the wall time at which this process became a member.
    fn joined_at(&self, cx: &Context<'_, Self>) -> Wall {
        ago(cx.wall, cx.now.since(self.member_since))
    }

    /// Records how far losses have been counted, if there are new ones, so that the next process
    /// does not report them again.
    pub(crate) fn record_losses(&mut self, cx: &mut Context<'_, Self>) {
        let losses = &mut self.store.losses;
        let reported = losses.take_reported();
        let Some(persistence) = &mut self.persistence else { return };
        for (stamp, sent) in reported {
            if let Some(sent) = sent {
                persistence.note_sent(stamp, ago(cx.wall, sent.age(cx.now)));
            }
            persistence.schedule_put(cx, stamp);
            persistence.set_anchor(stamp);
        }
        let Some(marker) = persistence.marker else { return };
        if persistence.losses_counted >= losses.count() {
            return;
        }
        persistence.losses_counted = losses.count();
        persistence.losses_counted_to = losses.examined();
        persistence.schedule_put(cx, marker);
    }

    /// Prepares for a graceful leave by sending the waiting events, and by persisting pending and
    /// future changes without delay.
    pub fn leave(&mut self, cx: &mut Context<'_, Self>) {
        self.stop_batching(cx);
        if let Some(persistence) = &mut self.persistence {
            persistence.flush_delay = Duration::ZERO;
        }
        self.flush(cx);
    }

    /// Persists the pending changes, unless a batch is in flight.
    pub(crate) fn flush(&mut self, cx: &mut Context<'_, Self>) {
        let Some(persistence) = self
            .persistence
            .as_mut()
            .filter(|persistence| persistence.writing.is_none() && !persistence.put.is_empty())
        else {
            return;
        };
        let mut sent_at = std::mem::take(&mut persistence.sent_at);
        sent_at.retain(|_, (stamp, _)| persistence.has_row(stamp));
        persistence.sent_at = sent_at;
        persistence.record_len();
        persistence.rewrite_restored();
        let put = std::mem::take(&mut persistence.put);
        let delete = std::mem::take(&mut persistence.delete);
        let mut batch: Batch = put
            .iter()
            .map(|stamp| (encode_key(stamp), Some(persistence.value_of(stamp))))
            .collect();
        batch.extend(delete.iter().map(|stamp| (encode_key(stamp), None)));
        persistence.writing = Some((cx.persist(batch), put, delete));
    }

    /// Handles the outcome of a batch. The changes of a failed batch are queued again.
    pub(crate) fn on_batch_stored(
        &mut self,
        cx: &mut Context<'_, Self>,
        receipt: Receipt,
        outcome: Result<(), PersistError>,
    ) {
        let Some(persistence) = &mut self.persistence else { return };
        let Some((_, put, delete)) = persistence.writing.take_if(|writing| writing.0 == receipt)
        else {
            return;
        };
        if outcome.is_err() {
            self.counters.unsaved += 1;
            let unsaved: Vec<Stamp> =
                put.into_iter().filter(|stamp| persistence.has_row(stamp)).collect();
            persistence.put.extend(unsaved);
            persistence.delete.extend(delete);
        }
        if !persistence.put.is_empty() {
            cx.set(Timer::Persist, persistence.flush_delay);
        }
    }
}

fn ago(now: Wall, age: Duration) -> Wall {
    Wall(now.0.saturating_sub(age.as_millis() as u64))
}

fn is_early(marker: Stamp) -> bool {
    marker.ltime == 0
}

/// Encodes a stamp as a key. Keys sort in the same order as stamps.
fn encode_key(stamp: &Stamp) -> Vec<u8> {
    [
        &stamp.ltime.to_be_bytes()[..],
        &stamp.id.origin.0.to_be_bytes(),
        &stamp.id.serial.to_be_bytes(),
    ]
    .concat()
}

fn decode_key(key: &[u8]) -> Option<Stamp> {
    let mut input = Reader::new(key);
    let ltime = input.u64().ok()?;
    let origin = PeerId(input.u64().ok()?);
    let serial = input.u32().ok()?;
    input.is_empty().then_some(Stamp { ltime, id: EventId { origin, serial } })
}
