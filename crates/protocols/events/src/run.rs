//! Sets of events, stored as runs of consecutive serials.
//!
//! A process numbers its events consecutively, so one run stands for any number of them. Two
//! processes of one origin may use the same serials, but not at the same Lamport times, so a run
//! has a range of both.

use crate::id::{EventId, Stamp};
use bruit_proto::{Malformed, PeerId, Reader, Wire, mix, put_varint, varint_size};
use std::collections::BTreeMap;

/// The serials of a process start after a random multiple of this number, by which a receiver
/// recognises its first events.
pub(crate) const SERIAL_ALIGNMENT: u32 = 16_384;
/// The low bits of a serial, which vary within a [`Segment`].
const SEGMENT_MASK: u32 = (1 << 24) - 1;

/// Consecutive events of one process, from `first` to `last` inclusive.
///
/// The Lamport times are bounds: a run that was cut from another ends at its neighbour's time, plus
/// or minus one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Run {
    /// The first event.
    pub first: Stamp,
    /// The last event, which has the same origin.
    pub last: Stamp,
}

/// A 256th of an origin's serials. No run of a set crosses its end, so serials never wrap around in
/// one, and a lookup scans only the runs of one segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Segment(EventId);

impl Segment {
    pub(crate) fn of(id: EventId) -> Segment {
        Segment(EventId { serial: id.serial & !SEGMENT_MASK, ..id })
    }

    pub(crate) fn start(self) -> EventId {
        self.0
    }

    fn end(self) -> EventId {
        EventId { serial: self.0.serial | SEGMENT_MASK, ..self.0 }
    }
}

impl Run {
    /// Returns the run of one event.
    pub fn single(stamp: Stamp) -> Run {
        Run { first: stamp, last: stamp }
    }

    /// Returns whether the run has this event.
    pub fn contains(&self, stamp: &Stamp) -> bool {
        stamp.id.origin == self.first.id.origin
            && (self.first.ltime..=self.last.ltime).contains(&stamp.ltime)
            && self.offset(stamp) <= self.offset(&self.last)
    }

    /// Returns the smallest run that has the events of both, if `later` does not start first.
    #[must_use]
    pub fn joined(self, later: Run) -> Run {
        let last = if self.offset(&later.last) > self.offset(&self.last) { later } else { self };
        Run {
            first: Stamp { ltime: self.first.ltime.min(later.first.ltime), ..self.first },
            last: Stamp { ltime: self.last.ltime.max(later.last.ltime), ..last.last },
        }
    }

    pub(crate) fn events(&self) -> u64 {
        u64::from(self.offset(&self.last)) + 1
    }

    pub(crate) fn segment(&self) -> Segment {
        Segment::of(self.first.id)
    }

    /// Returns the part of the run that lies in the segment of its last event.
    pub(crate) fn in_last_segment(self) -> Run {
        let id = Segment::of(self.last.id).start();
        let first = Stamp { id, ..self.first };
        if self.contains(&first) { Run { first, ..self } } else { self }
    }

    /// Returns the run's share of a digest. Each event contributes the difference between the
    /// hashes of its two ends, so a sum does not depend on how the events are divided into runs.
    pub(crate) fn hash(&self) -> u64 {
        let hash = |serial: u64| mix(self.first.id.origin.0 ^ mix(serial));
        let serial = |stamp: Stamp| u64::from(stamp.id.serial);
        hash(serial(self.last) + 1).wrapping_sub(hash(serial(self.first)))
    }

    fn offset(&self, stamp: &Stamp) -> u32 {
        stamp.id.serial.wrapping_sub(self.first.id.serial)
    }

    fn overlaps(&self, other: &Run) -> bool {
        self.first.id <= other.last.id
            && other.first.id <= self.last.id
            && self.first.ltime <= other.last.ltime
            && other.first.ltime <= self.last.ltime
    }

    /// Returns the Lamport time between two runs that overlap or adjoin.
    fn distance(&self, other: &Run) -> Option<u64> {
        let until = |earlier: &Run, later: &Run| {
            (earlier.last.id.serial.checked_add(1) == Some(later.first.id.serial)
                && earlier.first.ltime < later.last.ltime)
                .then(|| later.first.ltime.saturating_sub(earlier.last.ltime))
        };
        self.overlaps(other).then_some(0).or(until(self, other)).or(until(other, self))
    }

    /// Returns the part of the run that precedes an event.
    fn before(self, next: Stamp) -> Option<Run> {
        let serial = next.id.serial.checked_sub(1).filter(|it| *it >= self.first.id.serial)?;
        let ltime = next.ltime.saturating_sub(1).clamp(self.first.ltime, self.last.ltime);
        Some(Run { last: Stamp { ltime, id: EventId { serial, ..next.id } }, ..self })
    }

    /// Returns the part of the run that follows an event.
    fn after(self, previous: Stamp) -> Option<Run> {
        let serial = previous.id.serial.checked_add(1).filter(|it| *it <= self.last.id.serial)?;
        let ltime = previous.ltime.saturating_add(1).clamp(self.first.ltime, self.last.ltime);
        Some(Run { first: Stamp { ltime, id: EventId { serial, ..previous.id } }, ..self })
    }
}

/// Encoding: `first stamp | further serials varint | further Lamport times varint`.
impl Wire for Run {
    fn encode(&self, out: &mut Vec<u8>) {
        self.first.encode(out);
        put_varint(out, self.events() - 1);
        put_varint(out, self.last.ltime - self.first.ltime);
    }

    fn decode(input: &mut Reader<'_>) -> Result<Run, Malformed> {
        let first = Stamp::decode(input)?;
        let serials = u32::try_from(input.varint()?)
            .ok()
            .filter(|serials| *serials <= SEGMENT_MASK - (first.id.serial & SEGMENT_MASK));
        let (Some(serials), Some(ltime)) = (serials, first.ltime.checked_add(input.varint()?))
        else {
            return Err(Malformed("invalid run of events"));
        };
        let id = EventId { serial: first.id.serial + serials, ..first.id };
        Ok(Run { first, last: Stamp { ltime, id } })
    }

    fn size(&self) -> usize {
        self.first.size()
            + varint_size(self.events() - 1)
            + varint_size(self.last.ltime - self.first.ltime)
    }
}

/// A set of events.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Runs {
    /// The first event of each run, by the id and the Lamport time of its last.
    runs: BTreeMap<(EventId, u64), Stamp>,
    sum: u64,
}

impl Runs {
    /// Returns the number of runs.
    pub(crate) fn len(&self) -> usize {
        self.runs.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// Returns the sum of the [hashes](Run::hash) of all runs.
    pub(crate) fn sum(&self) -> u64 {
        self.sum
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = Run> {
        self.runs.iter().map(to_run)
    }

    pub(crate) fn of_origin(&self, origin: PeerId) -> impl Iterator<Item = Run> {
        self.ending(EventId { origin, serial: 0 }, EventId { origin, serial: u32::MAX })
    }

    pub(crate) fn in_segment(&self, segment: Segment) -> impl Iterator<Item = Run> {
        self.ending(segment.start(), segment.end())
    }

    pub(crate) fn contains(&self, stamp: &Stamp) -> bool {
        self.ending(stamp.id, Segment::of(stamp.id).end()).any(|run| run.contains(stamp))
    }

    /// Returns whether the set has the event that the process of `stamp` sent just before it.
    pub(crate) fn has_predecessor(&self, stamp: &Stamp) -> bool {
        let id = EventId { serial: stamp.id.serial.wrapping_sub(1), ..stamp.id };
        self.ending(id, Segment::of(id).end())
            .any(|run| run.first.id <= id && run.first.ltime < stamp.ltime)
    }

    /// Returns by how many serials `stamp` follows the nearest earlier event of its process in the
    /// set.
    pub(crate) fn serials_before(&self, stamp: &Stamp) -> Option<u32> {
        if self.has_predecessor(stamp) {
            return Some(1);
        }
        let (&(id, ltime), _) = self.runs.range(..(stamp.id, 0)).next_back()?;
        stamp.serials_since(&Stamp { ltime, id })
    }

    /// Returns whether the set has an event that the process of `stamp` sent after it, in the same
    /// block of serials.
    pub(crate) fn has_successor(&self, stamp: &Stamp) -> bool {
        let next = self.ending(stamp.id, EventId { serial: u32::MAX, ..stamp.id }).next();
        let serials = next.and_then(|run| run.first.serials_since(stamp));
        serials.is_some_and(|it| it <= SERIAL_ALIGNMENT - stamp.id.serial % SERIAL_ALIGNMENT)
    }

    pub(crate) fn insert(&mut self, mut run: Run) {
        let segment = run.segment();
        loop {
            let serial = run.first.id.serial.saturating_sub(1).max(segment.start().serial);
            let near = self.ending(EventId { serial, ..run.first.id }, segment.end());
            // If two processes have used the same serials, the nearer one is that of the run.
            let Some((_, other)) = near.filter_map(|it| Some((run.distance(&it)?, it))).min()
            else {
                break;
            };
            self.runs.remove(&(other.last.id, other.last.ltime));
            self.sum = self.sum.wrapping_sub(other.hash());
            run = if other.first.id < run.first.id { other.joined(run) } else { run.joined(other) };
        }
        self.runs.insert((run.last.id, run.last.ltime), run.first);
        self.sum = self.sum.wrapping_add(run.hash());
    }

    /// Returns the parts of `runs` that are not in the set.
    pub(crate) fn lacking(&self, runs: impl IntoIterator<Item = Run>) -> Vec<Run> {
        let mut parts = Vec::new();
        for run in runs {
            let mut rest = Some(run);
            for held in self.ending(run.first.id, run.segment().end()) {
                let Some(part) = rest else { break };
                if held.overlaps(&part) {
                    parts.extend(part.before(held.first));
                    rest = part.after(held.last);
                }
            }
            parts.extend(rest);
        }
        parts
    }

    /// Removes the runs that end at or before a Lamport time, and returns them.
    pub(crate) fn remove_until(&mut self, ltime: u64) -> Vec<Run> {
        let (old, new): (Vec<Run>, Vec<Run>) = self.iter().partition(|run| run.last.ltime <= ltime);
        *self = new.into_iter().collect();
        old
    }

    /// Iterates over the runs whose last event has an id from `from` to `to`.
    fn ending(&self, from: EventId, to: EventId) -> impl Iterator<Item = Run> + use<'_> {
        self.runs.range((from, 0)..=(to, u64::MAX)).map(to_run)
    }
}

fn to_run((&(id, ltime), &first): (&(EventId, u64), &Stamp)) -> Run {
    Run { first, last: Stamp { ltime, id } }
}

impl Extend<Run> for Runs {
    fn extend<I: IntoIterator<Item = Run>>(&mut self, runs: I) {
        runs.into_iter().for_each(|run| self.insert(run));
    }
}

impl FromIterator<Run> for Runs {
    fn from_iter<I: IntoIterator<Item = Run>>(runs: I) -> Runs {
        let mut set = Runs::default();
        set.extend(runs);
        set
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Rng;
    use std::collections::BTreeSet;

    fn stamp(ltime: u64, serial: u32) -> Stamp {
        Stamp { ltime, id: EventId { origin: PeerId(1), serial } }
    }

    /// The events of three processes. The first crosses the end of the serials.
    fn events() -> Vec<Stamp> {
        let process = |ltime: u64, serial: u32| {
            (0..40).map(move |n| stamp(ltime + 3 * u64::from(n), serial.wrapping_add(n)))
        };
        process(1, u32::MAX - 20).chain(process(200, 16_385)).chain(process(5, 49_153)).collect()
    }

    fn set_of(stamps: impl IntoIterator<Item = Stamp>) -> Runs {
        stamps.into_iter().map(Run::single).collect()
    }

    #[test]
    fn sets_behave_like_sets_of_stamps() {
        for seed in 0..200 {
            let mut rng = Rng::named(seed, PeerId(1), "runs");
            let all = events();
            let mut draw = || -> Vec<Stamp> {
                (0..seed).map(|_| all[rng.below(all.len() as u32) as usize]).collect()
            };
            let (a, b) = (draw(), draw());
            let (mut ours, theirs) = (set_of(a.clone()), set_of(b.clone()));
            let only_theirs: BTreeSet<&Stamp> = b.iter().filter(|it| !a.contains(it)).collect();
            let lacking: Runs = ours.lacking(theirs.iter()).into_iter().collect();
            assert_eq!(
                lacking.iter().map(|run| run.events()).sum::<u64>(),
                only_theirs.len() as u64
            );
            for stamp in &all {
                assert_eq!(ours.contains(stamp), a.contains(stamp), "seed {seed}");
                assert_eq!(lacking.contains(stamp), only_theirs.contains(stamp), "seed {seed}");
            }
            ours.extend(lacking.iter());
            let union = set_of(a.into_iter().chain(b));
            assert_eq!((ours.sum(), ours.len()), (union.sum(), union.len()), "seed {seed}");
        }
    }

    #[test]
    fn processes_with_the_same_serials_stay_apart() {
        let process =
            |ltime: u64, events: u32| (1..=events).map(move |n| stamp(ltime + u64::from(n), n));
        let mut set = set_of(process(0, 5));
        for stamp in process(100, 9) {
            assert!(!set.contains(&stamp));
            set.insert(Run::single(stamp));
        }
        assert_eq!(set.iter().map(|run| run.events()).collect::<Vec<_>>(), [5, 9]);
    }

    #[test]
    fn neighbours_are_found_only_in_the_same_process() {
        let set = set_of([stamp(10, 1), stamp(11, 2), stamp(30, 7)]);
        assert_eq!(set.serials_before(&stamp(12, 3)), Some(1));
        assert_eq!(set.serials_before(&stamp(20, 5)), Some(3));
        assert_eq!(set.serials_before(&stamp(31, 16_385)), None);
        assert!(set.has_successor(&stamp(20, 5)) && !set.has_successor(&stamp(40, 5)));
    }

    #[test]
    fn run_that_leaves_its_segment_is_refused() {
        let mut bytes = Vec::new();
        let run = Run { first: stamp(1, SEGMENT_MASK), last: stamp(2, SEGMENT_MASK + 1) };
        run.encode(&mut bytes);
        assert!(Run::decode(&mut Reader::new(&bytes)).is_err());
        assert_eq!(run.in_last_segment().events(), 1);
    }
}
