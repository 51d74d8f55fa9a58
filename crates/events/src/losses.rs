//! Counts the events that this node should have received and no longer can.
//!
//! Received events are examined in the order of their stamps, once no earlier event is expected any more. Two kinds of evidence
//! show that an event is missing between them:
//!
//! * **A skipped Lamport time.** Clocks advance by one per event, so every time up to the cluster's clock belongs to at least one
//!   event. This finds a loss whichever node sent the event, but counts concurrent events with the same time as one.
//! * **A skipped serial.** A process numbers its events consecutively. This finds concurrent events too, but only between two
//!   received events of the same process.
//!
//! An event for which there is evidence of both kinds is counted once.

use crate::id::Stamp;
use bruit_proto::{PeerId, mutant};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

/// Origins whose serials are tracked: as many as a window holds events, about 100 kB.
const MAX_ORIGINS: usize = 4_096;
/// The largest gap between two serials of one process. The next process starts at a random serial, which is mistaken for a gap
/// once in 65,536 restarts.
const MAX_GAP: u32 = 1 << 16;
/// Ranges of skipped Lamport times that are remembered, 64 kB.
const MAX_RANGES: usize = 4_096;

#[derive(Debug, Default)]
pub(crate) struct Losses {
    count: u64,
    /// The Lamport time up to which events have been examined. `None` until the node has joined.
    examined: Option<u64>,
    /// The last examined event of each origin.
    latest: BTreeMap<PeerId, Stamp>,
    /// Skipped Lamport times that were counted and not yet attributed to an origin, in ascending order.
    unattributed: VecDeque<Range<u64>>,
    /// Events that an earlier process received and did not examine.
    restored: BTreeSet<Stamp>,
}

impl Losses {
    /// Continues after an earlier process, which had examined everything up to a Lamport time.
    pub(crate) fn resume(&mut self, examined: u64, received: impl Iterator<Item = Stamp>) {
        self.examined = Some(examined);
        self.restored = received.filter(|stamp| stamp.ltime > examined).collect();
    }

    /// The node has joined with this clock. Earlier events are not counted.
    pub(crate) fn join(&mut self, clock: u64) {
        self.examined.get_or_insert(clock);
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn examined(&self) -> u64 {
        self.examined.unwrap_or(0)
    }

    /// Counts the events that are missing before a received one, unless it was sent before this node joined. Examining an event
    /// again has no effect.
    pub(crate) fn examine(&mut self, stamp: Stamp, sent_to_member: bool) {
        while let Some(earlier) = self.restored.first().copied().filter(|earlier| *earlier <= stamp) {
            self.restored.pop_first();
            self.count_before(earlier);
        }
        if sent_to_member {
            self.count_before(stamp);
        } else {
            self.examined = self.examined.max(Some(stamp.ltime));
        }
    }

    fn count_before(&mut self, stamp: Stamp) {
        let skipped = self.examined.map_or(stamp.ltime, |examined| examined + 1)..stamp.ltime;
        self.examined = self.examined.max(Some(stamp.ltime));
        if !skipped.is_empty() && !mutant("skipped Lamport times not counted") {
            self.count = self.count.saturating_add(skipped.end - skipped.start);
            if self.unattributed.len() == MAX_RANGES {
                self.forget_origins();
            }
            self.unattributed.push_back(skipped);
        }
        let previous = self.latest.get(&stamp.id.origin).copied();
        match previous {
            Some(previous) if previous >= stamp => return,
            Some(previous) => {
                let gap = stamp.id.serial.wrapping_sub(previous.id.serial).wrapping_sub(1);
                if (1..MAX_GAP).contains(&gap) {
                    let uncounted = self.attribute(gap.into(), previous.ltime + 1..stamp.ltime);
                    self.count = self.count.saturating_add(uncounted);
                }
            }
            None if self.latest.len() == MAX_ORIGINS => self.forget_origins(),
            None => {}
        }
        self.latest.insert(stamp.id.origin, stamp);
    }

    /// Matches missing events of one origin with skipped times in `times`, earliest first. Returns how many are left over.
    fn attribute(&mut self, mut events: u64, times: Range<u64>) -> u64 {
        for range in self.unattributed.iter_mut().filter(|range| range.start >= times.start && range.end <= times.end) {
            let matched = events.min(range.end - range.start);
            range.start += matched;
            events -= matched;
        }
        self.unattributed.retain(|range| !range.is_empty());
        events
    }

    /// Both tables are cleared together, so that no event is counted twice.
    fn forget_origins(&mut self) {
        self.latest.clear();
        self.unattributed.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::EventId;

    /// The count of a node that joined at time 0 and received these events, each (Lamport time, origin, serial).
    fn count(received: &[(u64, u64, u32)]) -> u64 {
        let mut losses = Losses::default();
        losses.join(0);
        for &(ltime, origin, serial) in received.iter().chain(received) {
            losses.examine(Stamp { ltime, id: EventId { origin: PeerId(origin), serial } }, true);
        }
        losses.count()
    }

    #[test]
    fn each_missing_event_is_counted_once() {
        assert_eq!(count(&[(1, 1, 10), (1, 2, 50), (2, 1, 11)]), 0);
        assert_eq!(count(&[(1, 1, 10), (5, 1, 14)]), 3, "both kinds of evidence");
        assert_eq!(count(&[(4, 1, 10)]), 3, "the first events of an origin");
        assert_eq!(count(&[(1, 1, 10), (5, 2, 50)]), 3, "the last events of an origin");
        assert_eq!(count(&[(1, 1, 10), (1, 2, 50), (5, 1, 14), (5, 2, 54)]), 6, "concurrent origins");
        assert_eq!(count(&[(9, 1, 10), (10, 2, 50), (11, 1, 12)]), 9, "an earlier loss does not hide a later one");
        assert_eq!(count(&[(1, 1, 10), (2, 1, 3_000_000)]), 0, "a restarted origin");
    }
}
