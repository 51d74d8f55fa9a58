//! The events that a cursor has passed. They are named by id, which outlasts the agent's process
//! and its data directory.

use bruit::stacks::events::{EventId, Run, Stamp};
use bruit_api::activity::Activity;
use bruit_api::events::RecentEvent;
use serde::{Deserialize, Serialize};

/// The number of holes that are kept open for events that are still missing. Most are those of
/// events for other members.
const MAX_HOLES: usize = 256;
/// The number of sending processes that are remembered, at about 60 bytes each. Each has sent a
/// later event than the forgotten ones, which have therefore left a window of the default size.
const MAX_PROCESSES: usize = 4_096;

/// A run of events that the cursor has passed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "StoredRun", from = "StoredRun")]
struct Passed {
    run: Run,
    /// The Lamport time of the last of them that was run or printed, or zero.
    handled: u64,
}

/// The origin, the serial and the Lamport time of the first and of the last event, and
/// [`Passed::handled`].
#[derive(Serialize, Deserialize)]
struct StoredRun(u64, u32, u64, u32, u64, u64);

impl From<Passed> for StoredRun {
    fn from(Passed { run: Run { first, last }, handled }: Passed) -> StoredRun {
        let origin = first.id.origin.0;
        StoredRun(origin, first.id.serial, first.ltime, last.id.serial, last.ltime, handled)
    }
}

impl From<StoredRun> for Passed {
    fn from(StoredRun(origin, first, first_ltime, last, last_ltime, handled): StoredRun) -> Passed {
        let stamp =
            |serial, ltime| Stamp { ltime, id: EventId { origin: bruit::PeerId(origin), serial } };
        let run = Run { first: stamp(first, first_ltime), last: stamp(last, last_ltime) };
        Passed { run, handled }
    }
}

impl Passed {
    /// Returns this run together with a later one of the same process, and all events between them.
    fn joined(self, later: Passed) -> Passed {
        Passed { run: self.run.joined(later.run), handled: self.handled.max(later.handled) }
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(in crate::client) struct Seen {
    /// The agent's time when the cursor began to record events, in Unix milliseconds. `None` until
    /// it has met an agent.
    since_ms: Option<u64>,
    /// Whether the agent had a peer then, so that all earlier events are known by id.
    has_earlier: bool,
    /// The window at that time, if the cursor is of an earlier release. It may or may not have seen
    /// these events.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    uncertain: Vec<Passed>,
    /// Holes below this Lamport time may have been closed while their events were still missing.
    #[serde(default)]
    closed_below: u64,
    /// The run that has changed last comes last.
    runs: Vec<Passed>,
}

/// The situation in which a cursor begins to record events.
#[derive(Default)]
pub(in crate::client) struct Start {
    /// The agent's time, in Unix milliseconds.
    pub(in crate::client) now_ms: u64,
    pub(in crate::client) window: Vec<RecentEvent>,
    pub(in crate::client) has_peer: bool,
    /// Whether the cursor is of an earlier release, and has a position after which it resumes.
    pub(in crate::client) has_position: bool,
}

/// Returns the stamp of a user event.
pub(in crate::client) fn stamp(event: &Activity) -> Option<Stamp> {
    Some(Stamp { ltime: event.delivery.ltime?, id: event.delivery.id.as_ref()?.parse().ok()? })
}

impl Seen {
    pub(in crate::client) fn has_begun(&self) -> bool {
        self.since_ms.is_some()
    }

    /// Begins the record. The events in the agent's window count as passed, or for a cursor with a
    /// position as not to be replayed.
    pub(in crate::client) fn begin(&mut self, start: &Start) {
        self.since_ms = Some(start.now_ms);
        self.has_earlier = start.has_peer;
        for stamp in start.window.iter().filter_map(|event| {
            Some(Stamp { ltime: event.ltime?, id: event.id.as_ref()?.parse().ok()? })
        }) {
            self.insert(stamp, 0);
        }
        self.shrink(u64::MAX);
        if start.has_position {
            self.uncertain = std::mem::take(&mut self.runs);
        }
    }

    /// Returns whether a user event has not been passed, and does not precede the cursor.
    pub(in crate::client) fn is_new(&self, event: &Activity) -> bool {
        let Some(stamp) = stamp(event) else { return true };
        if self.contains(&stamp) {
            return false;
        }
        if event.delivery.replayed != Some(true) {
            return true;
        }
        let Some(age_ms) = event.delivery.age_ms else {
            return true;
        };
        if self.uncertain.iter().any(|it| it.run.contains(&stamp)) {
            return false;
        }
        let received_ms =
            event.at_ms.as_ref().and_then(serde_json::Number::as_f64).unwrap_or_default() as u64;
        // The clock may have been set back since the cursor began.
        let is_later = |since_ms| {
            received_ms.saturating_sub(age_ms) >= since_ms
                || (self.has_earlier && received_ms < since_ms)
        };
        self.since_ms.is_some_and(is_later)
            || self
                .runs
                .iter()
                .any(|it| it.handled > 0 && stamp.serials_since(&it.run.last).is_some())
    }

    /// Returns whether an event that is not new may never have been passed, because it is late and
    /// its hole may have been closed.
    pub(in crate::client) fn may_have_skipped(&self, event: &Activity) -> bool {
        event.delivery.late == Some(true)
            && stamp(event)
                .is_some_and(|stamp| stamp.ltime < self.closed_below && self.contains(&stamp))
    }

    fn contains(&self, stamp: &Stamp) -> bool {
        self.runs.iter().rev().any(|it| it.run.contains(stamp))
    }

    /// Returns whether a later event of the same sender has been handled. Only the agent can
    /// compare two of its processes.
    pub(in crate::client) fn is_overtaken(&self, event: &Activity) -> bool {
        let Some(stamp) = stamp(event) else { return false };
        let is_later = |it: &Passed| it.run.last.serials_since(&stamp).is_some();
        let is_of_other_process =
            |it: &Passed| !is_later(it) && stamp.serials_since(&it.run.last).is_none();
        let latest = self.runs.iter().rfind(|it| it.run.first.id.origin == stamp.id.origin);
        self.runs.iter().any(|it| is_later(it) && it.handled > stamp.ltime)
            || (event.delivery.late == Some(true)
                && latest.is_some_and(|it| it.handled > 0 && is_of_other_process(it)))
    }

    /// Records an event for which nothing is done.
    pub(in crate::client) fn pass(&mut self, event: &Activity) {
        if let Some(stamp) = stamp(event).filter(|stamp| !self.contains(stamp)) {
            self.insert(stamp, 0);
        }
    }

    /// Records a new event that is run or printed.
    pub(in crate::client) fn handle(&mut self, event: &Activity) {
        if let Some(stamp) = stamp(event) {
            self.insert(stamp, stamp.ltime);
        }
    }

    fn insert(&mut self, stamp: Stamp, handled: u64) {
        let mut run = Passed { run: Run::single(stamp), handled };
        if let Some(index) =
            self.runs.iter().rposition(|earlier| stamp.serials_since(&earlier.run.last) == Some(1))
        {
            run = self.runs.remove(index).joined(run);
        }
        if let Some(index) =
            self.runs.iter().rposition(|later| later.run.first.serials_since(&stamp) == Some(1))
        {
            run = run.joined(self.runs.remove(index));
        }
        self.runs.push(run);
    }

    /// Bounds the size of the record by closing the oldest holes, so that no event becomes new
    /// again. Holes above the Lamport time `limit` stay open, because their events may be waiting
    /// in a queue.
    pub(in crate::client) fn shrink(&mut self, limit: u64) {
        if self.runs.len() <= MAX_HOLES {
            return;
        }
        let mut order: Vec<usize> = (0..self.runs.len()).collect();
        order.sort_unstable_by_key(|index| {
            (self.runs[*index].run.first.id.origin, self.runs[*index].run.first.ltime)
        });
        let is_hole = |pair: &&[usize]| {
            let later = self.runs[pair[1]].run.first;
            later.ltime <= limit && later.serials_since(&self.runs[pair[0]].run.last).is_some()
        };
        let mut holes: Vec<(usize, usize)> =
            order.windows(2).filter(is_hole).map(|pair| (pair[0], pair[1])).collect();
        holes.sort_unstable_by_key(|(_, later)| self.runs[*later].run.first.ltime);
        holes.truncate(holes.len().saturating_sub(MAX_HOLES));
        let mut is_kept = vec![true; self.runs.len()];
        for (earlier, later) in holes {
            self.closed_below = self.closed_below.max(self.runs[later].run.first.ltime);
            self.runs[later] = self.runs[earlier].joined(self.runs[later]);
            is_kept[earlier] = false;
        }
        let mut is_kept = is_kept.into_iter();
        self.runs.retain(|_| is_kept.next().unwrap_or(true));
        let passed = self.runs.iter().filter(|it| it.run.last.ltime <= limit).count();
        self.runs.drain(..passed.saturating_sub(MAX_PROCESSES + MAX_HOLES));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_api::activity::Delivery;

    const SINCE_MS: u64 = 1_000_000;

    fn event(origin: u64, serial: u32, ltime: u64) -> Activity {
        Activity {
            delivery: Delivery {
                id: Some(format!("{origin:x}.{serial:x}")),
                ltime: Some(ltime),
                ..Delivery::default()
            },
            ..Activity::default()
        }
    }

    fn replayed(mut event: Activity, sent_ms: u64) -> Activity {
        event.at_ms = Some((sent_ms + 500).into());
        event.delivery.replayed = Some(true);
        event.delivery.age_ms = Some(500);
        event
    }

    fn late(mut event: Activity) -> Activity {
        event.delivery.late = Some(true);
        event
    }

    fn begun() -> Seen {
        let mut seen = Seen::default();
        seen.begin(&Start { now_ms: SINCE_MS, has_peer: true, ..Start::default() });
        seen
    }

    #[test]
    fn events_are_remembered_in_any_order_and_across_a_serial_wraparound() {
        let mut seen = begun();
        let nth = |n: u32| event(1, (u32::MAX - 2).wrapping_add(n), 10 + 2 * u64::from(n));
        for n in [0, 4, 2, 1, 5, 3] {
            assert!(seen.is_new(&nth(n)), "{n}");
            seen.handle(&nth(n));
        }
        let seen: Seen = serde_json::from_str(&serde_json::to_string(&seen).unwrap()).unwrap();
        assert_eq!(seen.runs.len(), 1);
        assert!((0..6).all(|n| !seen.is_new(&nth(n))));
        assert!(
            [nth(6), event(2, u32::MAX, 14), event(1, 7_000, 14)]
                .iter()
                .all(|other| seen.is_new(other))
        );
    }

    #[test]
    fn replayed_event_is_new_only_if_it_follows_the_start_of_the_cursor() {
        let mut seen = begun();
        assert!(!seen.is_new(&replayed(event(1, 5, 5), SINCE_MS - 1)));
        assert!(seen.is_new(&replayed(event(1, 5, 5), SINCE_MS)));
        seen.handle(&event(1, 3, 3));
        assert!(
            seen.is_new(&replayed(event(1, 5, 5), SINCE_MS - 1)),
            "it follows an event that was handled"
        );
        assert!(!seen.is_new(&replayed(event(1, 2, 2), SINCE_MS - 1)));
    }

    #[test]
    fn clock_that_was_set_back_hides_no_event() {
        let mut seen = begun();
        seen.pass(&event(1, 2, 2));
        assert!(
            seen.is_new(&replayed(event(2, 5, 5), 0)) && !seen.is_new(&replayed(event(1, 2, 2), 0))
        );
        let mut alone = Seen::default();
        alone.begin(&Start { now_ms: SINCE_MS, ..Start::default() });
        assert!(!alone.is_new(&replayed(event(2, 5, 5), 0)), "it may precede the cursor");
    }

    #[test]
    fn cursor_of_an_earlier_release_gets_the_window_only_from_its_position() {
        let window =
            vec![RecentEvent { id: Some("1.5".into()), ltime: Some(5), ..RecentEvent::default() }];
        let mut seen = Seen::default();
        seen.begin(&Start { now_ms: SINCE_MS, window, has_peer: true, has_position: true });
        assert!(seen.is_new(&event(1, 5, 5)));
        assert!(!seen.is_new(&replayed(event(1, 5, 5), 2 * SINCE_MS)), "the clock was set forward");
    }

    #[test]
    fn only_a_handled_event_overtakes() {
        let mut seen = begun();
        seen.pass(&event(1, 3, 30));
        assert!(!seen.is_overtaken(&event(1, 2, 20)));
        seen.handle(&event(1, 4, 40));
        assert!(seen.is_overtaken(&event(1, 2, 20)));
        let of_another_process = event(1, 9_000, 20);
        assert!(!seen.is_overtaken(&of_another_process) && !seen.is_overtaken(&event(2, 2, 20)));
        assert!(seen.is_overtaken(&late(of_another_process)));
        assert!(
            seen.is_overtaken(&late(event(1, 9_000, 50))),
            "the later process has lost its clock"
        );
    }

    #[test]
    fn size_is_bounded_and_nothing_becomes_new_again() {
        let mut seen = begun();
        let nth = |n: u32| event(1, n, n.into());
        for n in (2..=2_000).step_by(2) {
            seen.handle(&nth(n));
        }
        seen.shrink(1_000);
        assert!(!seen.is_new(&nth(3)) && (1_001..2_000).step_by(2).all(|n| seen.is_new(&nth(n))));
        seen.shrink(u64::MAX);
        assert_eq!(seen.runs.len(), MAX_HOLES + 1);
        assert!((2..=2_000).step_by(2).all(|n| !seen.is_new(&nth(n))) && seen.is_new(&nth(1_999)));
        let late = |n| late(nth(n));
        assert!(
            (3..2_000).step_by(2).all(|n| seen.is_new(&late(n)) != seen.may_have_skipped(&late(n)))
        );
        assert!(!seen.may_have_skipped(&late(1_998)) && !seen.may_have_skipped(&nth(4)));
        for origin in 2..5_000 {
            seen.handle(&event(origin, 1, 2_000 + origin));
        }
        seen.shrink(u64::MAX);
        assert_eq!(seen.runs.len(), MAX_PROCESSES + MAX_HOLES);
    }
}
