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
use bruit_proto::{Duration, PeerId, Time, mutant};
use std::collections::BTreeMap;

/// The interval between probes.
pub(crate) const PROBE_INTERVAL: Duration = Duration::from_millis(200);

/// A peer's lead counts for this long after the comparison that has shown it.
const LEAD_LIFETIME: Duration = Duration::from_secs(15);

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
    leads: BTreeMap<PeerId, Lead>,
}

/// What a peer had that this replica lacked.
#[derive(Debug)]
struct Lead {
    entries: u64,
    /// The peer's checksum.
    checksum: u64,
    /// When the peer last showed that it differs.
    confirmed_at: Time,
}

impl Comparisons {
    /// Returns the largest number of entries that a peer has, and `table` lacks.
    pub(crate) fn lag(&self, table: &Table) -> u64 {
        let open = self.leads.values().filter(|lead| lead.checksum != table.checksum());
        open.map(|lead| lead.entries).max().unwrap_or(0)
    }

    pub(crate) fn succeeded_at(&self) -> Option<Time> {
        self.succeeded_at
    }

    /// Handles the end of a catch-up or of a full transfer.
    pub(crate) fn on_caught_up(&mut self, now: Time) {
        self.succeeded_at = Some(now);
        self.leads.clear();
    }

    pub(crate) fn on_match(&mut self, now: Time, peer: PeerId) {
        self.succeeded_at = Some(now);
        self.forget(peer);
        if mutant("any match resets the lag") {
            self.leads.clear();
        }
    }

    pub(crate) fn forget(&mut self, peer: PeerId) {
        self.leads.remove(&peer);
    }

    /// Handles a probe of `peer` that has not matched.
    pub(crate) fn on_mismatch(&mut self, now: Time, peer: PeerId) {
        self.leads.entry(peer).and_modify(|lead| lead.confirmed_at = now);
    }

    pub(crate) fn expire(&mut self, now: Time) {
        self.leads.retain(|_, lead| now < lead.confirmed_at + LEAD_LIFETIME);
    }

    /// Updates the lead of `peer` from its anti-entropy message. Returns `true` if the message shows
    /// that both replicas are identical.
    pub(crate) fn observe(
        &mut self,
        now: Time,
        table: &Table,
        peer: PeerId,
        message: &Repair,
    ) -> bool {
        let mine = || Ledger::checksum(table, Order::KeyHash, Span::ALL);
        let (theirs, lacking) = match message {
            Repair::Sketch { checksum, counts, .. } if *checksum != mine() => {
                let count = mine().count;
                let differing =
                    table.iblt().map_or(0, |sketch| sketch.estimate(count, counts, checksum.count));
                // differing = lacking here + lacking there, and the difference of the counts is
                // lacking here - lacking there.
                (checksum, differing.saturating_add(checksum.count).saturating_sub(count) / 2)
            }
            Repair::Cells { checksum, .. } => {
                (checksum, self.leads.get(&peer).map_or(0, |lead| lead.entries))
            }
            _ => {
                let is_equal =
                    matches!(message, Repair::Sketch { .. }) || is_matching_check(table, message);
                if is_equal {
                    self.on_match(now, peer);
                }
                return is_equal;
            }
        };
        let entries = lacking.max(theirs.count.saturating_sub(mine().count));
        self.leads.insert(peer, Lead { entries, checksum: theirs.prints, confirmed_at: now });
        false
    }
}
