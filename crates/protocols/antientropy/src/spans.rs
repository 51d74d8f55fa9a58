//! The spans of time and of key hashes that an [exchange](crate::reconcile) compares, and their
//! checksums.

use crate::config::Compare;
use crate::part::{FANOUT, Part};
use crate::reconciler::Reconciler;
use bruit_data_structures::{Hlc, Ledger, Order, Position, Span};
use bruit_proto::Wall;

/// Returns the span of time from `start` on, which has no end.
pub(crate) fn all_since(start: Position) -> Span {
    Span { from: start, ..Span::ALL }
}

/// Returns the span of time before `end`.
pub(crate) fn all_before(end: Position) -> Span {
    Span { upto: end, ..Span::ALL }
}

/// Returns the span that starts at `key_hash`, wraps around, and ends there again.
pub(crate) fn all_hashes_from(key_hash: u64) -> Span {
    Span { from: Position(key_hash, 0), upto: Position(key_hash, 0) }
}

impl<L: Ledger> Reconciler<L> {
    /// Returns the position in time order at which the recent versions start, or `None` if the
    /// configured method has no recent-update list.
    pub(crate) fn start_of_recent(&self, now: Wall) -> Option<Position> {
        let Compare::Recent { within } = self.config.compare else { return None };
        let age = u64::try_from(within.as_millis()).unwrap_or(u64::MAX);
        Some(Position(Hlc::at(Wall(now.0.saturating_sub(age))).0, 0))
    }
}

/// Returns the checksum of the versions that are older than `end`.
pub(crate) fn checksum_before(ledger: &impl Ledger, end: Position) -> u64 {
    ledger.checksum(Order::Time, all_before(end)).prints
}

pub(crate) fn checksum_of(ledger: &impl Ledger, part: Part) -> u64 {
    ledger.checksum(Order::KeyHash, part.span()).prints
}

pub(crate) fn checksums_of_children(ledger: &impl Ledger, parent: Part) -> [u64; FANOUT] {
    let mut checksums = [0; FANOUT];
    for (checksum, child) in checksums.iter_mut().zip(parent.children()) {
        *checksum = checksum_of(ledger, child);
    }
    checksums
}
