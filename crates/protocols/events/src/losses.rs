//! Counts the events that this node should have received and no longer can.
//!
//! Events are examined in the order of their stamps, once no earlier event is expected any more.
//! Two kinds of evidence show that an event is missing:
//!
//! * **A skipped serial.** A process numbers its events consecutively, and peers report the first
//!   and last serial of each process from their [`Ledger`]. This gives an exact count.
//! * **A skipped Lamport time.** Every time up to the cluster's clock belongs to at least one
//!   event. This finds events that are in no peer's ledger, as when their runs did not fit, but
//!   counts concurrent events with the same time as one.
//!
//! An event for which there is evidence of both kinds is counted once.
//!
//! A sender that was cut off uses Lamport times that this node has long passed. So whether an event
//! precedes the join is decided by its age where that is known, and whether an earlier process has
//! counted it by what that process knew of its origin.

use crate::config::Config;
use crate::id::{EventId, Stamp};
use crate::ledger::{Gap, Ledger, Moment, Run};
use bruit_proto::{PeerId, mutant};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Range;

/// Maximum number of ranges of skipped Lamport times that are remembered, 64 kB in total.
const MAX_RANGES: usize = 4_096;
/// Maximum number of stamps that wait to be examined, in addition to the restored ones: both ends
/// of each run of a full ledger.
const MAX_PENDING: usize = 2 * Config::MAX_WINDOW;

/// The evidence that an event exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Evidence {
    /// This or an earlier process received it. Holds the time at which it was sent, if known.
    Received(Option<Moment>),
    /// A peer reported that it exists. Holds the time at which it was sent, if known.
    Reported(Option<Moment>),
}

/// What the earlier processes of this node have left.
pub(crate) struct Resumed {
    /// The Lamport time at which the node joined, if they had learned it.
    pub(crate) joined: Option<u64>,
    /// The Lamport time up to which they had examined the events that they knew of.
    pub(crate) examined: u64,
    pub(crate) received: Vec<Stamp>,
    /// For each origin, the newest event that they knew of and that is not in `received`.
    pub(crate) anchors: Vec<Stamp>,
    /// Whether some origins may have lost their anchor.
    pub(crate) lacks_anchors: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Losses {
    count: u64,
    joined: bool,
    pub(crate) node_joined_at: Moment,
    pub(crate) process_joined_at: Moment,
    /// Events up to this Lamport time precede the join, unless their age shows otherwise.
    baseline: u64,
    /// Whether the ledger and the window have all that the peers knew at the join. Any other event
    /// of a process that has sent since then counts, because it may follow the join too.
    pub(crate) is_settled: bool,
    /// For each origin, the Lamport time up to which earlier processes have counted.
    counted_before: BTreeMap<PeerId, u64>,
    /// Events up to this Lamport time may have been counted without leaving a record.
    forgotten: u64,
    /// Whether a missing event was found since [`take_news`](Losses::take_news) was last called.
    has_news: bool,
    /// The Lamport time up to which events have been examined.
    examined: u64,
    /// The events that need no more counting: received, counted as lost, or below the baseline.
    ledger: Ledger,
    /// Known events that are not in the window and have not been examined.
    pending: BTreeMap<Stamp, Evidence>,
    /// The number of stamps that were pending when the process started.
    restored: usize,
    /// Skipped Lamport times that were counted and not yet attributed to an origin, in ascending
    /// order.
    unattributed: Vec<Range<u64>>,
    /// Reported events that entered the ledger since [`take_reported`](Losses::take_reported) was
    /// last called.
    reported: Vec<(Stamp, Option<Moment>)>,
}

impl Losses {
    /// Continues after an earlier process.
    pub(crate) fn resume(&mut self, resumed: Resumed) {
        let Resumed { joined, examined, received, anchors, lacks_anchors } = resumed;
        for anchor in anchors {
            self.counted_before.insert(anchor.id.origin, anchor.ltime.min(examined));
            self.pending.insert(anchor, Evidence::Reported(None));
        }
        self.pending.extend(received.iter().map(|stamp| (*stamp, Evidence::Received(None))));
        self.examine_pending(|stamp| stamp.ltime <= examined);
        if let Some(clock) = joined {
            self.join(clock);
            self.is_settled = !received.is_empty();
        }
        self.examined = examined;
        self.forgotten = if lacks_anchors { examined } else { self.forgotten };
        self.has_news = false;
        self.restored = self.pending.len();
        self.reported.clear();
    }

    /// Adds the time at which a restored event was sent.
    pub(crate) fn restore_time(&mut self, stamp: Stamp, at: Moment) {
        match self.pending.get_mut(&stamp) {
            Some(Evidence::Received(sent) | Evidence::Reported(sent)) => _ = sent.get_or_insert(at),
            None => self.ledger.restore_end(stamp, at),
        }
    }

    /// Starts counting at the clock with which the node joined. Only the first call has an effect.
    pub(crate) fn join(&mut self, clock: u64) {
        if !std::mem::replace(&mut self.joined, true) {
            self.ignore_up_to(clock);
        }
    }

    /// Excludes all events up to a Lamport time from the count.
    pub(crate) fn ignore_up_to(&mut self, ltime: u64) {
        self.baseline = self.baseline.max(ltime);
        self.examined = self.examined.max(ltime);
    }

    pub(crate) fn count(&self) -> u64 {
        self.count
    }

    pub(crate) fn examined(&self) -> u64 {
        self.examined
    }

    /// Returns the ledger to report to peers. It includes what an earlier process received, which
    /// the window no longer holds. That takes a copy, but only between a restart and the
    /// examination of the restored stamps.
    pub(crate) fn ledger(&self) -> Cow<'_, Ledger> {
        let mut ledger = Cow::Borrowed(&self.ledger);
        for (stamp, evidence) in &self.pending {
            if let Evidence::Received(sent) = evidence {
                ledger.to_mut().insert(*stamp, *sent);
            }
        }
        ledger
    }

    /// Returns the first event that has not been examined of the process that sent `stamp`, unless
    /// `stamp` itself has been.
    pub(crate) fn next_unexamined(&self, stamp: &Stamp) -> Option<EventId> {
        let last = self.ledger.end_of_run_before(stamp)?.id;
        Some(EventId { serial: last.serial.wrapping_add(1), ..last })
    }

    pub(crate) fn take_news(&mut self) -> bool {
        std::mem::take(&mut self.has_news)
    }

    pub(crate) fn take_reported(&mut self) -> Vec<(Stamp, Option<Moment>)> {
        std::mem::take(&mut self.reported)
    }

    /// Records a peer's run, except for the ends that are in the window. Returns whether it reveals
    /// a new loss.
    pub(crate) fn report(&mut self, run: Run, is_in_window: impl Fn(&Stamp) -> bool) -> bool {
        let origin = run.last.id.origin;
        let is_exempt = run.last.ltime <= self.baseline_for(origin, run.ended);
        let is_unknown = run.first.ltime > self.forgotten
            && !is_in_window(&run.last)
            && !self.ledger.has_process(&run.last);
        let began = if self.is_settled && is_unknown && !is_exempt { run.ended } else { run.began };
        let known = self.pending.len();
        for (stamp, sent) in [(run.last, run.ended), (run.first, began)] {
            if self.pending.contains_key(&stamp) || self.ledger.contains(&stamp) {
                continue;
            }
            // The start of a run that spans the baseline does not show how many of its events came
            // after the baseline.
            let is_missing = stamp.ltime > self.baseline_for(origin, sent) && !is_in_window(&stamp);
            if is_exempt {
                self.account(stamp, Evidence::Reported(sent));
            } else if is_missing && self.pending.len() < self.restored + MAX_PENDING {
                self.pending.insert(stamp, Evidence::Reported(sent));
            }
        }
        self.pending.len() > known
    }

    /// Counts the events that are missing before a received one, unless it was sent before this
    /// node joined. Examining an event again has no effect.
    pub(crate) fn examine(&mut self, stamp: Stamp, sent: Option<Moment>, sent_to_member: bool) {
        if !sent_to_member {
            self.ignore_up_to(stamp.ltime);
        }
        self.pending.remove(&stamp);
        self.examine_pending(|pending| *pending < stamp);
        self.account(stamp, Evidence::Received(sent));
    }

    /// Examines the pending events in order, for as long as they are due.
    pub(crate) fn examine_pending(&mut self, is_due: impl Fn(&Stamp) -> bool) {
        while let Some(entry) = self.pending.first_entry().filter(|entry| is_due(entry.key())) {
            let (stamp, evidence) = entry.remove_entry();
            self.account(stamp, evidence);
        }
    }

    /// Returns the Lamport time up to which the events of `origin` are not counted, if they were
    /// sent at `sent` or later.
    fn baseline_for(&self, origin: PeerId, sent: Option<Moment>) -> u64 {
        let sent = if mutant("events of a lagging clock not counted") { None } else { sent };
        let counted = self.counted_before.get(&origin).copied().unwrap_or(0).max(self.forgotten);
        if sent >= Some(self.process_joined_at) {
            0
        } else if sent >= Some(self.node_joined_at) {
            counted
        } else if self.joined {
            counted.max(self.baseline)
        } else {
            u64::MAX
        }
    }

    /// Adds an event to the ledger and counts the losses that this reveals.
    fn account(&mut self, stamp: Stamp, evidence: Evidence) {
        let (Evidence::Received(sent) | Evidence::Reported(sent)) = evidence;
        let Some(mut gap) = self.ledger.insert(stamp, sent) else { return };
        let is_lost = matches!(evidence, Evidence::Reported(_));
        let count = self.count;
        if self.joined {
            self.count_skipped_times(stamp.ltime + u64::from(is_lost));
        }
        if is_lost {
            self.reported.push((stamp, sent));
            let times = stamp.ltime..stamp.ltime + 1;
            self.count_gap(stamp.id.origin, Gap { events: 1, times, since: sent });
        }
        // The ages within a gap are unknown, so that of its end decides.
        if is_lost || self.is_settled {
            gap.since = gap.since.max(sent);
        }
        self.count_gap(stamp.id.origin, gap);
        self.has_news |= is_lost || self.count > count;
        self.examined = self.examined.max(stamp.ltime);
        if let Some(forgotten) = self.ledger.shrink() {
            self.forgotten = self.forgotten.max(forgotten);
        }
    }

    /// Counts one loss for each Lamport time that has not been examined, up to `end` exclusive.
    fn count_skipped_times(&mut self, end: u64) {
        let skipped = self.examined + 1..end;
        if !skipped.is_empty() && !mutant("skipped Lamport times not counted") {
            self.count = self.count.saturating_add(skipped.end - skipped.start);
            self.unattributed.push(skipped);
            // Serials that explain the dropped ranges must not be counted again.
            let excess = self.unattributed.len().saturating_sub(MAX_RANGES);
            if let Some(dropped) = self.unattributed.drain(..excess).next_back() {
                self.forgotten = self.forgotten.max(dropped.end - 1);
            }
        }
    }

    /// Counts the lost events of one process, except for those that skipped Lamport times already
    /// stand for.
    fn count_gap(&mut self, origin: PeerId, gap: Gap) {
        let baseline = self.baseline_for(origin, gap.since);
        let times = gap.times.start.max(baseline.saturating_add(1))..gap.times.end;
        let mut events = gap.events.min(times.end.saturating_sub(times.start));
        if events == 0 {
            return;
        }
        // Gaps arrive in the order of their ends, so matching the earliest times leaves the most
        // for later gaps.
        for range in std::mem::take(&mut self.unattributed) {
            let start = range.start.max(times.start);
            let matched = events.min(range.end.min(times.end).saturating_sub(start));
            events -= matched;
            let rest = if matched == 0 {
                [range, 0..0]
            } else {
                [range.start..start, start + matched..range.end]
            };
            self.unattributed.extend(rest.into_iter().filter(|range| !range.is_empty()));
        }
        self.count = self.count.saturating_add(events);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::EventId;
    use bruit_proto::Rng;

    fn stamp((ltime, origin, serial): (u64, u64, u32)) -> Stamp {
        Stamp { ltime, id: EventId { origin: PeerId(origin), serial } }
    }

    /// Returns the count of a node that joined at time 0 and received these events, each (Lamport
    /// time, origin, serial).
    fn count(received: &[(u64, u64, u32)]) -> u64 {
        let mut losses = Losses::default();
        losses.join(0);
        for &event in received.iter().chain(received) {
            losses.examine(stamp(event), None, true);
        }
        losses.count()
    }

    #[test]
    fn each_missing_event_is_counted_once() {
        assert_eq!(count(&[(1, 1, 10), (1, 2, 50), (2, 1, 11)]), 0);
        assert_eq!(count(&[(1, 1, 10), (5, 1, 14)]), 3, "both kinds of evidence");
        assert_eq!(count(&[(4, 1, 10)]), 3, "the first events of an origin");
        assert_eq!(count(&[(1, 1, 10), (5, 2, 50)]), 3, "the last events of an origin");
        assert_eq!(
            count(&[(1, 1, 10), (1, 2, 50), (5, 1, 14), (5, 2, 54)]),
            6,
            "concurrent origins"
        );
        assert_eq!(
            count(&[(9, 1, 10), (10, 2, 50), (11, 1, 12)]),
            9,
            "an earlier loss does not hide a later one"
        );
        assert_eq!(count(&[(1, 1, 10), (2, 1, 3_000_000)]), 0, "a restarted origin");
    }

    #[test]
    fn count_is_exact_given_a_peers_runs() {
        for seed in 0..500 {
            let mut rng = Rng::named(seed, PeerId(1), "losses");
            let mut runs: Vec<Run> = Vec::new();
            let (mut received, mut lost) = (Vec::new(), 0);
            for ltime in 1..=40 {
                let senders = 1 + rng.bits() % 15;
                for origin in (1..=4).filter(|origin| senders >> (origin - 1) & 1 == 1) {
                    let restarts = rng.bits().is_multiple_of(10);
                    let run = runs
                        .iter_mut()
                        .rfind(|run| run.last.id.origin == PeerId(origin))
                        .filter(|_| !restarts);
                    let serial = run
                        .as_ref()
                        .map_or(rng.bits() as u32, |run| run.last.id.serial.wrapping_add(1));
                    let event = stamp((ltime, origin, serial));
                    match run {
                        Some(run) => run.last = event,
                        None => runs.push(Run::single(event, None)),
                    }
                    if rng.bits() % 4 < seed % 5 { lost += 1 } else { received.push(event) }
                }
            }
            let mut losses = Losses::default();
            losses.join(0);
            for _ in 0..2 {
                for run in &runs {
                    losses.report(*run, |stamp| received.contains(stamp));
                }
                received.iter().for_each(|event| losses.examine(*event, None, true));
                losses.examine_pending(|_| true);
                assert_eq!(losses.count(), lost, "seed {seed}");
            }
        }
    }

    #[test]
    fn events_before_the_join_are_not_counted() {
        let mut losses = Losses::default();
        losses.join(100);
        assert!(!losses.report(
            Run { first: stamp((1, 1, 1)), last: stamp((90, 1, 50)), began: None, ended: None },
            |_| false
        ));
        assert!(losses.report(
            Run { first: stamp((1, 1, 1)), last: stamp((103, 1, 53)), began: None, ended: None },
            |_| false
        ));
        losses.examine_pending(|_| true);
        assert_eq!(losses.count(), 3);
    }
}
