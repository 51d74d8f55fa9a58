//! The record of which events exist, and of what has become of each on this node.
//!
//! | set | its events | shared with peers |
//! |---|---|---|
//! | `gone` | have left the window of this node or of a peer, and are never accepted again | yes |
//! | `have` | are gone or in the window | yes |
//! | `known` | are in `have`, or are *absent*: a restart has dropped them from a window | yes |
//! | `done` | were delivered, are gone, or precede this node's join | no |
//!
//! Two nodes with the same `have` and `known` have nothing to exchange, whatever their windows
//! hold. An event is missed if this node learns of it only as gone or absent.

use crate::id::{EventId, Stamp};
use crate::run::{Run, Runs, SERIAL_ALIGNMENT, Segment};
use crate::table::{Buckets, Table};
use bruit_proto::{Duration, PeerId, Time, mutant};
use std::collections::BTreeSet;

/// Maximum number of runs in a set, about 1 MB. The older half is then forgotten.
pub(crate) const MAX_RUNS: usize = 16_384;
/// For how long other peers are tried for the events that one reports as absent. A node that has
/// just restarted reports its whole window as absent.
const ABSENCE_GRACE: Duration = Duration::from_secs(10);

/// A time on the local clock, in microseconds. Unlike a [`Time`], it can precede the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment(i64);

impl Moment {
    /// Returns the time at which something of this age happened.
    pub(crate) fn ago(age: Duration, now: Time) -> Moment {
        let age = i64::try_from(age.as_micros()).unwrap_or(i64::MAX);
        Moment((now.0 as i64).saturating_sub(age))
    }

    pub(crate) fn age(self, now: Time) -> Duration {
        Duration::from_micros((now.0 as i64).saturating_sub(self.0).try_into().unwrap_or(0))
    }
}

/// The Lamport times that bound the ledger.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Bounds {
    /// The clock at which the node got its starting point, if it has one.
    pub(crate) joined: Option<u64>,
    /// The runs that end up to this time are forgotten by all nodes, and its events are dropped.
    pub(crate) horizon: u64,
    /// The events up to this time are done, although no run says so. It comes from release 0.8.0,
    /// which has no runs.
    pub(crate) floor: u64,
}

/// What is stored of one segment.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) gone: Vec<Run>,
    pub(crate) done: Vec<Run>,
    /// The known events, except those that wait for their delivery.
    pub(crate) known: Vec<Run>,
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    gone: Runs,
    have: Runs,
    known: Runs,
    done: Runs,
    bounds: Bounds,
    /// The highest Lamport time in `gone`.
    gone_until: u64,
    /// A time after which no event that is gone or absent was sent.
    last_loss: Option<Moment>,
    /// The absent events that peers have reported, and the time at which they count as missed.
    suspects: Option<(Time, Vec<Run>)>,
    missed: u64,
    /// The segments whose [`Record`] has changed.
    changed: BTreeSet<Segment>,
}

impl Ledger {
    /// Continues after an earlier process. The events that were in its window are absent.
    pub(crate) fn restore(bounds: Bounds, records: Vec<Record>) -> Ledger {
        let mut ledger = Ledger { bounds, ..Ledger::default() };
        for Record { gone, done, known } in records {
            ledger.done.extend(done);
            ledger.known.extend(known);
            // An event can leave the window while it waits for its delivery.
            ledger.missed += ledger.done.lacking(gone.clone()).iter().map(Run::events).sum::<u64>();
            for run in gone {
                ledger.add_gone(run);
                ledger.finish(run);
            }
        }
        if ledger.missed == 0 {
            ledger.changed.clear();
        }
        ledger
    }

    pub(crate) fn on_start(&mut self, now: Time) {
        self.last_loss = (!self.known.is_empty()).then(|| Moment::ago(Duration::ZERO, now));
    }

    pub(crate) fn bounds(&self) -> Bounds {
        self.bounds
    }

    pub(crate) fn gone(&self) -> &Runs {
        &self.gone
    }

    pub(crate) fn have(&self) -> &Runs {
        &self.have
    }

    pub(crate) fn done(&self) -> &Runs {
        &self.done
    }

    pub(crate) fn gone_until(&self) -> u64 {
        self.gone_until
    }

    pub(crate) fn missed(&self) -> u64 {
        self.missed
    }

    /// Returns the highest Lamport time that the ledger mentions.
    pub(crate) fn latest_time(&self) -> u64 {
        let Bounds { joined, horizon, floor } = self.bounds;
        let ends = self.known.iter().chain(self.done.iter()).map(|run| run.last.ltime);
        ends.chain(joined).fold(horizon.max(floor), u64::max)
    }

    /// Returns whether a known process of `origin` has used the serials that follow `start`.
    pub(crate) fn has_used(&self, origin: PeerId, start: u32) -> bool {
        let segment = Segment::of(EventId { origin, serial: start });
        self.known.in_segment(segment).any(|run| {
            run.last.id.serial > start && run.first.id.serial <= start | (SERIAL_ALIGNMENT - 1)
        })
    }

    /// Returns the sum that represents the shared sets.
    pub(crate) fn sum(&self) -> u64 {
        let horizon = self.bounds.horizon;
        self.have.sum().wrapping_add(self.known.sum().wrapping_mul(2)).wrapping_add(horizon)
    }

    /// Returns the same for each of a number of buckets that suits the size of the ledger, unless
    /// `count` is given.
    pub(crate) fn bucket_sums(&self, count: Option<usize>) -> Vec<u64> {
        let mut sums = vec![0_u64; count.unwrap_or(Buckets::count_for(self.known.len()))];
        for (runs, weight) in [(&self.have, 1), (&self.known, 2)] {
            for run in runs.iter() {
                let index = Buckets::index(run.segment(), sums.len());
                sums[index] = sums[index].wrapping_add(run.hash().wrapping_mul(weight));
            }
        }
        sums
    }

    /// Returns the shared sets, as far as they lie in these buckets.
    pub(crate) fn table(&self, buckets: &Buckets, now: Time) -> Table {
        let select = |runs: &Runs| -> Vec<Run> {
            runs.iter().filter(|run| buckets.contains(run.segment())).collect()
        };
        Table {
            gone: select(&self.gone),
            held: self.gone.lacking(select(&self.have)),
            absent: self.have.lacking(select(&self.known)),
            loss_age: self.last_loss.map_or(Duration::MAX, |at| at.age(now)),
        }
    }

    /// Records an event that has entered the window.
    pub(crate) fn on_stored(&mut self, stamp: Stamp) {
        self.have.insert(Run::single(stamp));
        self.known.insert(Run::single(stamp));
        self.changed.insert(Segment::of(stamp.id));
    }

    /// Records an event that has left the window, and was sent no later than `sent`.
    pub(crate) fn on_evicted(&mut self, stamp: Stamp, sent: Moment) {
        self.gone.insert(Run::single(stamp));
        self.gone_until = self.gone_until.max(stamp.ltime);
        self.last_loss = self.last_loss.max(Some(sent));
        self.changed.insert(Segment::of(stamp.id));
    }

    /// Records events that need no delivery, or no further one.
    pub(crate) fn finish(&mut self, run: Run) {
        self.done.insert(run);
        self.changed.insert(run.segment());
    }

    /// Sets the starting point, unless there is one. All events up to `floor` precede it.
    pub(crate) fn join(&mut self, clock: u64, floor: u64) {
        self.bounds.joined.get_or_insert(clock);
        self.raise_floor(floor);
    }

    pub(crate) fn raise_floor(&mut self, floor: u64) {
        self.bounds.floor = self.bounds.floor.max(floor);
    }

    /// Adopts the events that a peer no longer holds, and counts the missed ones, unless they all
    /// `precede_join`. Returns whether anything was new, or is still to be looked for.
    pub(crate) fn merge(&mut self, table: &Table, now: Time, precede_join: bool) -> bool {
        let before = self.sum();
        let floor = self.bounds.floor.max(self.bounds.horizon);
        let gone = self.have.lacking(table.gone.iter().copied());
        if !precede_join && !mutant("evicted events not counted") {
            self.count(&gone, floor);
        }
        for run in gone {
            self.add_gone(run);
            self.finish(run);
        }
        // Whole runs also settle where two processes with the same serials were taken for one.
        self.have.extend(table.gone.iter().copied());
        for run in self.known.lacking(table.absent.iter().copied()) {
            if precede_join {
                self.finish(run);
            }
            if self.owed([run], floor).is_empty() {
                self.add_known(run);
            }
        }
        self.suspect(&table.absent, floor, now);
        let has_news = self.sum() != before;
        if has_news {
            self.last_loss = self.last_loss.max(Some(Moment::ago(table.loss_age, now)));
        }
        has_news || self.suspects.is_some()
    }

    /// Notes events that exist, to count those that no peer supplies. Further reports are ignored
    /// meanwhile, because they are repeated for as long as the digests differ.
    pub(crate) fn suspect(&mut self, runs: &[Run], floor: u64, now: Time) {
        if self.suspects.is_none() {
            let owed = self.owed(runs.iter().copied(), floor);
            self.suspects = (!owed.is_empty()).then_some((now + ABSENCE_GRACE, owed));
        }
    }

    /// Returns when [`count_suspects`](Ledger::count_suspects) is due.
    pub(crate) fn suspects_due(&self) -> Option<Time> {
        self.suspects.as_ref().map(|(due, _)| *due)
    }

    pub(crate) fn count_suspects(&mut self, now: Time) {
        let Some((_, runs)) = self.suspects.take() else { return };
        if !mutant("forgotten events not counted") {
            self.count(&runs, self.bounds.horizon);
        }
        for run in self.known.lacking(runs) {
            self.add_known(run);
            self.last_loss = Some(Moment::ago(Duration::ZERO, now));
        }
    }

    /// Returns the events that this node has neither received nor counted, and that follow `floor`.
    /// Of a run that spans it, that is known only if the run has a known predecessor.
    fn owed(&self, runs: impl IntoIterator<Item = Run>, floor: u64) -> Vec<Run> {
        let mut owed = self.done.lacking(self.known.lacking(runs));
        owed.retain(|Run { first, last }| {
            let has_predecessor =
                || self.known.has_predecessor(first) || self.done.has_predecessor(first);
            first.ltime > floor || (last.ltime > floor && has_predecessor())
        });
        owed
    }

    fn count(&mut self, runs: &[Run], floor: u64) {
        let owed = self.owed(runs.iter().copied(), floor);
        self.missed = owed.iter().map(Run::events).fold(self.missed, u64::saturating_add);
    }

    fn add_gone(&mut self, run: Run) {
        self.gone.insert(run);
        self.gone_until = self.gone_until.max(run.last.ltime);
        self.have.insert(run);
        self.add_known(run);
    }

    fn add_known(&mut self, run: Run) {
        self.known.insert(run);
        self.changed.insert(run.segment());
    }

    /// Returns the horizon that halves the largest set, if that is too large.
    pub(crate) fn required_horizon(&self) -> Option<u64> {
        let sets = [&self.gone, &self.have, &self.known, &self.done];
        let largest = sets.into_iter().find(|runs| runs.len() > MAX_RUNS)?;
        let mut ends: Vec<u64> = largest.iter().map(|run| run.last.ltime).collect();
        let index = ends.len() - MAX_RUNS / 2;
        Some(*ends.select_nth_unstable(index).1)
    }

    /// Forgets the runs that end up to `horizon`. Their events must have left the window, which
    /// holds the events `held`.
    pub(crate) fn forget(&mut self, horizon: u64, held: impl Iterator<Item = Stamp>) {
        self.bounds.horizon = self.bounds.horizon.max(horizon);
        for runs in [&mut self.gone, &mut self.known, &mut self.done] {
            self.changed.extend(runs.remove_until(horizon).iter().map(Run::segment));
        }
        self.have = self.gone.iter().chain(held.map(Run::single)).collect();
    }

    pub(crate) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    pub(crate) fn clear_changes(&mut self) {
        self.changed.clear();
    }

    /// Returns the records that have changed since the last call.
    pub(crate) fn take_changes(&mut self) -> Vec<(Segment, Record)> {
        let record = |segment| {
            let waiting: Runs =
                self.done.lacking(self.have.in_segment(segment)).into_iter().collect();
            let record = Record {
                gone: self.gone.in_segment(segment).collect(),
                done: self.done.in_segment(segment).collect(),
                known: waiting.lacking(self.known.in_segment(segment)),
            };
            (segment, record)
        };
        let records = self.changed.iter().copied().map(record).collect();
        self.changed.clear();
        records
    }
}
