//! Checksum comparisons as evidence: which key ranges match a peer's, and how far this replica
//! lags.
//!
//! Under continuous writes the checksums of two entire replicas are rarely equal at the same
//! moment. A *probe* therefore asks for the checksums of sixteen ranges. A range that matched once
//! proves that both sides held the same entries in it at that moment.

use crate::item::Item;
use crate::key_hash::KeyHash;
use crate::message::Message;
use crate::table::Table;
use bruit_antientropy::{self as antientropy, Flow, NextMethod, Part};
use bruit_data_structures::{Ledger, Order, Position, Span};
use bruit_proto::{Duration, Time};

/// The interval between probes.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_millis(200);
/// A comparison in which no entries flow. Anti-entropy never starts one, so this identifies a probe
/// and its reply. It is listed in [`bruit_proto::reserved`].
const PROBE: Flow = Flow { gives: false, takes: false };

pub(crate) type Repair = antientropy::Message<KeyHash, Item>;

/// A set of the sixteen key ranges.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Ranges(u16);

/// A checksum for each of the sixteen key ranges.
pub(crate) type RangeChecksums = [u64; 16];

impl Ranges {
    pub(crate) const ALL: Ranges = Ranges(u16::MAX);

    pub(crate) fn matching(mine: &RangeChecksums, theirs: &RangeChecksums) -> Ranges {
        Ranges((0..mine.len()).filter(|i| mine[*i] == theirs[*i]).map(|i| 1 << i).sum())
    }

    pub(crate) fn add(&mut self, other: Ranges) {
        self.0 |= other.0;
    }

    pub(crate) fn contains(self, other: Ranges) -> bool {
        other.0 & !self.0 == 0
    }

    pub(crate) fn is_all(self) -> bool {
        self == Ranges::ALL
    }

    /// Returns the first range that is not in the set.
    pub(crate) fn first_missing(self) -> Option<(Ranges, Span)> {
        each_range().find(|(range, _)| !self.contains(*range))
    }
}

fn each_range() -> impl Iterator<Item = (Ranges, Span)> {
    Part::ALL.parts().enumerate().map(|(i, part)| (Ranges(1 << i), part.span()))
}

/// Builds a request for a peer's range checksums. A peer replies only if the total checksum
/// differs, so a wrong one is sent.
pub(crate) fn probe(table: &Table) -> Message {
    Message::Repair(Repair::Check {
        flow: PROBE,
        how: NextMethod::Merkle,
        upto: Position::EDGE,
        sum: !table.checksum(),
    })
}

pub(crate) fn is_probe(message: &Repair) -> bool {
    matches!(message, Repair::Check { flow: PROBE, .. })
}

pub(crate) fn range_checksums(table: &Table) -> RangeChecksums {
    let mut checksums = RangeChecksums::default();
    for (checksum, (_, span)) in checksums.iter_mut().zip(each_range()) {
        *checksum = Ledger::checksum(table, Order::Place, span).prints;
    }
    checksums
}

/// Returns `true` if `message` opens an exchange with the checksum that `table` has too, so that it
/// causes no reply.
pub(crate) fn is_matching_check(table: &Table, message: &Repair) -> bool {
    matches!(message, Repair::Check { upto: Position::EDGE, sum, .. } if *sum == table.checksum())
}

/// Returns the ranges that match, if `message` is the reply to a probe.
pub(crate) fn matching_ranges(table: &Table, message: &Repair) -> Option<Ranges> {
    let Repair::Sums { flow: PROBE, part: Part::ALL, sums } = message else { return None };
    Some(Ranges::matching(&range_checksums(table), sums))
}

/// The outcome of the latest comparisons with readable replicas.
#[derive(Debug, Default)]
pub(crate) struct Comparisons {
    succeeded_at: Option<Time>,
    lag: u64,
}

impl Comparisons {
    pub(crate) fn lag(&self) -> u64 {
        self.lag
    }

    pub(crate) fn succeeded_at(&self) -> Option<Time> {
        self.succeeded_at
    }

    pub(crate) fn on_success(&mut self, now: Time) {
        self.succeeded_at = Some(now);
        self.lag = 0;
    }

    /// Updates the lag from a peer's anti-entropy message. Returns `true` if the message shows that
    /// both replicas are identical.
    pub(crate) fn observe(&mut self, table: &Table, message: &Repair, now: Time) -> bool {
        let mine = || Ledger::checksum(table, Order::Place, Span::ALL);
        let is_equal = match message {
            Repair::Check { upto: Position::EDGE, sum, .. } => *sum == mine().prints,
            Repair::Sketch { sum, counts, .. } => {
                let count = mine().count;
                let differing =
                    table.iblt().map_or(0, |sketch| sketch.estimate(count, counts, sum.count));
                // differing = lacking here + lacking there, and the difference of the counts is
                // lacking here - lacking there.
                let lacking = differing.saturating_add(sum.count).saturating_sub(count) / 2;
                self.lag = lacking.max(sum.count.saturating_sub(count));
                *sum == mine()
            }
            Repair::Cells { sum, .. } => {
                self.lag = self.lag.max(sum.count.saturating_sub(mine().count));
                false
            }
            _ => false,
        };
        if is_equal {
            self.on_success(now);
        }
        is_equal
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_is_a_comparison_in_which_no_entries_flow() {
        let table = Table::new(1 << 20);
        let flow = Flow { gives: false, takes: false };
        let sum = !table.checksum();
        let check = Repair::Check { flow, how: NextMethod::Merkle, upto: Position::EDGE, sum };
        assert_eq!(probe(&table), Message::Repair(check));

        let reply = |flow| Repair::Sums { flow, part: Part::ALL, sums: [0; 16] };
        assert!(matching_ranges(&table, &reply(flow)).is_some_and(Ranges::is_all));
        assert_eq!(matching_ranges(&table, &reply(Flow { gives: true, ..flow })), None);
    }
}
