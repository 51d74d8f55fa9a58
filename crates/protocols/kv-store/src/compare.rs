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
use bruit_antientropy::{self as antientropy, Part};
use bruit_data_structures::{Ledger, Order, Span};
use bruit_proto::{Duration, Time};

/// The interval between probes.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_millis(200);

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
    Part::ALL.children().enumerate().map(|(i, part)| (Ranges(1 << i), part.span()))
}

/// Builds a request for a peer's range checksums.
pub(crate) fn probe(table: &Table) -> Message {
    Message::Repair(Repair::RangeChecksumsRequest { checksum: table.checksum() })
}

pub(crate) fn range_checksums(table: &Table) -> RangeChecksums {
    let mut checksums = RangeChecksums::default();
    for (checksum, (_, span)) in checksums.iter_mut().zip(each_range()) {
        *checksum = Ledger::checksum(table, Order::KeyHash, span).prints;
    }
    checksums
}

/// Returns `true` if `message` opens an exchange with the checksum that `table` has too, so that it
/// causes no reply.
pub(crate) fn is_matching_check(table: &Table, message: &Repair) -> bool {
    matches!(message, Repair::Checksum { checksum, .. } if *checksum == table.checksum())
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
        let mine = || Ledger::checksum(table, Order::KeyHash, Span::ALL);
        let is_equal = match message {
            Repair::Checksum { checksum, .. } => *checksum == mine().prints,
            Repair::Sketch { checksum, counts, .. } => {
                let count = mine().count;
                let differing =
                    table.iblt().map_or(0, |sketch| sketch.estimate(count, counts, checksum.count));
                // differing = lacking here + lacking there, and the difference of the counts is
                // lacking here - lacking there.
                let lacking = differing.saturating_add(checksum.count).saturating_sub(count) / 2;
                self.lag = lacking.max(checksum.count.saturating_sub(count));
                *checksum == mine()
            }
            Repair::Cells { checksum, .. } => {
                self.lag = self.lag.max(checksum.count.saturating_sub(mine().count));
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
