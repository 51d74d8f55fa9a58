//! The state that survives a restart: the stamps of received events, so that none is delivered twice, and the point at which the
//! node joined, so that events sent while it was down are delivered or counted as missed. The Lamport clock follows from both.
//!
//! ```text
//! received event   key: ltime 8 | origin 8 | serial 4     value: empty
//! reported event   key: the same                          value: 1
//! join marker      key: ltime 8 | zeros 12                value: empty, or wall time of the join 8 | losses counted up to ltime 8
//! ```
//!
//! Besides the newest stamps, one older or reported stamp is kept for each origin. The next process counts lost serials from it.
//!
//! A stamp is [written ahead](Context::write_ahead) of its delivery, which protects it from a crash of the process, and is
//! persisted with the next batch, which protects it from a power cut.

use crate::config::Config;
use crate::events::{Events, Timer};
use crate::id::{EventId, Stamp};
use crate::losses::Evidence;
use crate::spread::Spread;
use bruit_proto::{Batch, Context, Duration, Lost, PeerId, Reader, Receipt, Restored, Wall, mutant};
use std::collections::{BTreeMap, BTreeSet};

/// Stamps that are kept: as many as the largest window holds events, 20 bytes each.
const MAX_STAMPS: usize = Config::MAX_WINDOW;
/// Origins for which an anchor is kept.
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
    /// For each origin, the newest event that was dropped from `stamps` or that a peer reported.
    anchors: BTreeMap<PeerId, Stamp>,
    /// The join marker. It is above all events that are known to precede the join, and no event has it: its origin is no node.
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
    fn schedule_put<S: Spread>(&mut self, cx: &mut Context<'_, Events<S>>, stamp: Stamp) {
        if self.put.is_empty() {
            cx.set(Timer::Keep, self.flush_delay);
        }
        self.put.insert(stamp);
        self.delete.remove(&stamp);
    }

    fn schedule_delete(&mut self, stamp: Stamp) {
        // A row that was never written needs no delete, which bounds the pending deletes while the disk is failing.
        if !self.put.remove(&stamp) {
            self.delete.insert(stamp);
        }
    }

    fn drop_oldest_stamps(&mut self) {
        while self.stamps.len() > MAX_STAMPS
            && let Some(oldest) = self.stamps.pop_first()
        {
            self.set_anchor(oldest);
        }
    }

    /// Makes a stamp the anchor of its origin unless there is a newer one, and deletes the row that is no longer needed.
    fn set_anchor(&mut self, stamp: Stamp) {
        let anchor = self.anchors.entry(stamp.id.origin).or_insert(stamp);
        let obsolete = if stamp != *anchor {
            Some(std::mem::replace(anchor, stamp.max(*anchor)).min(stamp))
        } else if self.anchors.len() > MAX_ANCHORS {
            self.anchors.values().min().copied().and_then(|oldest| self.anchors.remove(&oldest.id.origin))
        } else {
            None
        };
        if let Some(obsolete) = obsolete.filter(|obsolete| !self.stamps.contains(obsolete)) {
            self.schedule_delete(obsolete);
        }
    }

    fn has_row(&self, stamp: &Stamp) -> bool {
        self.stamps.contains(stamp) || self.marker == Some(*stamp) || self.anchors.get(&stamp.id.origin) == Some(stamp)
    }

    /// The oldest stamp, if older ones may have been dropped.
    fn horizon(&self) -> Option<Stamp> {
        self.stamps.first().copied().filter(|_| self.stamps.len() >= MAX_STAMPS)
    }

    /// Moves the join marker above a Lamport time. `joined_at` applies if there is no marker yet.
    fn raise_marker<S: Spread>(&mut self, cx: &mut Context<'_, Events<S>>, ltime: u64, joined_at: Wall) {
        let marker = Stamp { ltime: ltime + 1, id: EventId { origin: PeerId::NONE, serial: 0 } };
        if self.marker >= Some(marker) {
            return;
        }
        cx.write_ahead(encode_key(&marker));
        self.schedule_put(cx, marker);
        match self.marker.replace(marker) {
            Some(previous) => self.schedule_delete(previous),
            None => self.joined_at = Some(joined_at),
        }
    }

    fn value_of(&self, stamp: &Stamp) -> Vec<u8> {
        if stamp.id.origin != PeerId::NONE {
            return if self.stamps.contains(stamp) { Vec::new() } else { REPORTED.to_vec() };
        }
        [self.joined_at.map_or(u64::MAX, |wall| wall.0), self.losses_counted_to].map(u64::to_be_bytes).concat()
    }

    /// Markers must be restored in ascending order. One that was only written ahead has no value.
    fn restore_marker(&mut self, marker: Stamp, value: &[u8]) {
        self.delete.extend(self.marker.replace(marker));
        let mut input = Reader::new(value);
        if let (Ok(joined_at), Ok(counted_to)) = (input.u64(), input.u64()) {
            self.joined_at = (joined_at != u64::MAX).then_some(Wall(joined_at));
            self.losses_counted_to = counted_to;
        }
    }
}

impl<S: Spread> Events<S> {
    /// Enables persistence, starting from the rows that earlier processes of this node left. Unreadable rows are counted.
    pub fn keep(mut self, restored: &Restored) -> Self {
        let mut kept = Persistence { flush_delay: FLUSH_DELAY, ..Persistence::default() };
        let mut clock = 0;
        for (key, value) in restored.iter() {
            match decode_key(key) {
                Some(marker) if marker.id.origin == PeerId::NONE => {
                    clock = clock.max(marker.ltime.saturating_sub(1));
                    kept.restore_marker(marker, value);
                }
                Some(stamp) if value == REPORTED => {
                    clock = clock.max(stamp.ltime);
                    kept.set_anchor(stamp);
                }
                Some(stamp) => {
                    clock = clock.max(stamp.ltime);
                    kept.stamps.insert(stamp);
                }
                None => self.counters.unreadable += 1,
            }
        }
        self.clock.approach(clock);
        kept.drop_oldest_stamps();
        if let Some(marker) = kept.marker {
            kept.restored_marker = Some(marker);
            let horizon = kept.horizon().map_or(0, |oldest| oldest.ltime);
            let examined = marker.ltime.saturating_sub(1).max(horizon).max(kept.losses_counted_to).min(self.clock.now());
            let anchors = kept.anchors.values().map(|stamp| (*stamp, Evidence::Reported(None)));
            let known = anchors.chain(kept.stamps.iter().map(|stamp| (*stamp, Evidence::Received(None))));
            self.store.losses.resume(examined, known.filter(|(stamp, _)| stamp.ltime <= self.clock.now()));
            self.loss_detection.suspected = true;
        }
        self.kept = Some(Box::new(kept));
        self
    }

    /// Whether an event that is older than this process was sent after an earlier process had joined.
    pub(crate) fn was_sent_while_down(&self, stamp: &Stamp, age: Duration, now: Wall) -> bool {
        let Some(kept) = &self.kept else { return false };
        let Some(marker) = kept.restored_marker else { return false };
        if Some(*stamp) < kept.horizon() {
            return false;
        }
        // The stamp is below the marker if the sender's clock was behind, as after a restart of the whole cluster. The age decides
        // then. A jump of the wall clock cannot revive an event from before the join that was received, because it has a stamp here.
        let is_younger_than_join = |joined_at: Wall| age < Duration::from_millis(now.0.saturating_sub(joined_at.0));
        *stamp > marker || (!kept.stamps.contains(stamp) && kept.joined_at.is_some_and(is_younger_than_join))
    }

    /// Records an event that is new to this process. Returns false if an earlier process has received it.
    pub(crate) fn record_received(&mut self, cx: &mut Context<'_, Self>, stamp: Stamp, sent_to_member: bool) -> bool {
        let joined_at = self.joined_at(cx);
        let Some(kept) = &mut self.kept else { return true };
        if !sent_to_member {
            kept.raise_marker(cx, stamp.ltime, joined_at);
        }
        if !kept.stamps.insert(stamp) {
            return false;
        }
        if sent_to_member && !mutant("event delivered before it is recorded") {
            cx.write_ahead(encode_key(&stamp));
        }
        kept.schedule_put(cx, stamp);
        kept.drop_oldest_stamps();
        true
    }

    /// Whether an earlier process of this node had joined.
    pub(crate) fn was_member_before(&self) -> bool {
        self.kept.as_ref().is_some_and(|kept| kept.restored_marker.is_some())
    }

    pub(crate) fn has_join_marker(&self) -> bool {
        self.kept.as_ref().is_some_and(|kept| kept.marker.is_some())
    }

    /// Records that all events up to the current clock precede the join.
    pub(crate) fn record_join(&mut self, cx: &mut Context<'_, Self>) {
        let joined_at = self.joined_at(cx);
        if let Some(kept) = &mut self.kept {
            kept.raise_marker(cx, self.clock.now(), joined_at);
        }
    }

    /// The wall time at which this process became a member.
    fn joined_at(&self, cx: &Context<'_, Self>) -> Wall {
        Wall(cx.wall.0.saturating_sub(cx.now.since(self.since).as_millis() as u64))
    }

    /// Records how far losses have been counted, if there are new ones, so that the next process does not report them again.
    pub(crate) fn record_losses(&mut self, cx: &mut Context<'_, Self>) {
        let losses = &mut self.store.losses;
        let reported = losses.take_reported();
        let Some(kept) = &mut self.kept else { return };
        for stamp in reported {
            kept.schedule_put(cx, stamp);
            kept.set_anchor(stamp);
        }
        let Some(marker) = kept.marker.filter(|_| kept.losses_counted < losses.count()) else { return };
        (kept.losses_counted, kept.losses_counted_to) = (losses.count(), losses.examined());
        kept.schedule_put(cx, marker);
    }

    /// The node is leaving: pending changes are persisted without further delay.
    pub fn leave(&mut self, cx: &mut Context<'_, Self>) {
        if let Some(kept) = &mut self.kept {
            kept.flush_delay = Duration::ZERO;
        }
        self.flush(cx);
    }

    /// Persists the pending changes, unless a batch is in flight.
    pub(crate) fn flush(&mut self, cx: &mut Context<'_, Self>) {
        let Some(kept) = self.kept.as_mut().filter(|kept| kept.writing.is_none() && !kept.put.is_empty()) else { return };
        let (put, delete) = (std::mem::take(&mut kept.put), std::mem::take(&mut kept.delete));
        let mut batch: Batch = put.iter().map(|stamp| (encode_key(stamp), Some(kept.value_of(stamp)))).collect();
        batch.extend(delete.iter().map(|stamp| (encode_key(stamp), None)));
        kept.writing = Some((cx.persist(batch), put, delete));
    }

    pub(crate) fn stored(&mut self, cx: &mut Context<'_, Self>, receipt: Receipt, outcome: Result<(), Lost>) {
        let Some(kept) = &mut self.kept else { return };
        let Some((_, put, delete)) = kept.writing.take_if(|writing| writing.0 == receipt) else { return };
        if outcome.is_err() {
            self.counters.unsaved += 1;
            let unsaved: Vec<Stamp> = put.into_iter().filter(|stamp| kept.has_row(stamp)).collect();
            kept.put.extend(unsaved);
            kept.delete.extend(delete);
        }
        if !kept.put.is_empty() {
            cx.set(Timer::Keep, kept.flush_delay);
        }
    }
}

/// Keys sort as stamps do.
fn encode_key(stamp: &Stamp) -> Vec<u8> {
    [&stamp.ltime.to_be_bytes()[..], &stamp.id.origin.0.to_be_bytes(), &stamp.id.serial.to_be_bytes()].concat()
}

fn decode_key(key: &[u8]) -> Option<Stamp> {
    let mut input = Reader::new(key);
    let (ltime, origin, serial) = (input.u64().ok()?, PeerId(input.u64().ok()?), input.u32().ok()?);
    input.is_empty().then_some(Stamp { ltime, id: EventId { origin, serial } })
}
