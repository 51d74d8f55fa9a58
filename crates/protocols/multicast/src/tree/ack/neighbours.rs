//! What each neighbour has acknowledged of a stream, and the limits on retransmissions to it.

use crate::tree::Report;
use bruit_proto::PeerId;

/// The nodes from which this one expects ACKs for a stream.
#[derive(Debug, Default)]
pub(super) struct Neighbours {
    pub(super) entries: Vec<Neighbour>,
    /// Whether `entries` reflects the current tree.
    pub(super) is_current: bool,
}

impl Neighbours {
    /// Returns `true` if the current neighbours have acknowledged all items up to `highest`.
    pub(super) fn have_all(&self, highest: u64) -> bool {
        let has_all = |neighbour: &Neighbour| !neighbour.temporary && neighbour.has_acked(highest);
        self.is_current && self.entries.iter().all(has_all)
    }

    /// Records that the `sender` of item `seq` has that item.
    pub(super) fn note_sender(&mut self, sender: Option<PeerId>, seq: u64) {
        let is_next = |entry: &&mut Neighbour| Some(entry.peer) == sender && entry.next == seq;
        if let Some(neighbour) = self.entries.iter_mut().find(is_next) {
            neighbour.next += 1;
        }
    }

    /// Returns a peer's state. A peer that is not a neighbour but reports as one gets a temporary
    /// entry.
    pub(super) fn entry(&mut self, peer: PeerId) -> &mut Neighbour {
        let known = self.entries.iter().position(|neighbour| neighbour.peer == peer);
        let i = known.unwrap_or_else(|| {
            self.entries.push(Neighbour { temporary: true, ..Neighbour::new(peer) });
            self.entries.len() - 1
        });
        &mut self.entries[i]
    }

    /// Sets the current neighbours, preserving what each has acknowledged. Any other peer keeps a
    /// temporary entry until it has all items up to `highest`, or has been unresponsive for more
    /// than `tries` intervals.
    pub(super) fn set(&mut self, peers: impl Iterator<Item = PeerId>, highest: u64, tries: u32) {
        let mut previous = std::mem::take(&mut self.entries);
        for peer in peers {
            let known = previous.iter().position(|neighbour| neighbour.peer == peer);
            let neighbour = known.map_or(Neighbour::new(peer), |i| previous.remove(i));
            self.entries.push(Neighbour { temporary: false, ..neighbour });
        }
        previous
            .retain(|neighbour| !neighbour.has_acked(highest) && !neighbour.is_unresponsive(tries));
        self.entries.extend(
            previous.into_iter().map(|neighbour| Neighbour { temporary: true, ..neighbour }),
        );
    }

    /// Forgets a peer that has come or gone, since its ACKs may be from a previous generation.
    pub(super) fn forget(&mut self, peer: PeerId) {
        self.entries.retain(|neighbour| neighbour.peer != peer);
        self.is_current = false;
    }
}

/// The maximum number of consecutive unchanged reports before the missing items are retransmitted.
const MAX_STALL_THRESHOLD: u32 = 16;

/// The repairs that a neighbour earns per item that it acknowledges, and the most that can be
/// accumulated. If the sender's own link causes the loss, retransmitting more would only make it
/// worse.
const CREDIT_PER_ITEM: u64 = 2;
const MAX_CREDIT: usize = 64;

/// The acknowledgement and retransmission state of one neighbour for one stream.
#[derive(Clone, Copy, Debug)]
pub(super) struct Neighbour {
    pub(super) peer: PeerId,
    /// Whether the peer is a neighbour only according to its own, different peer table. It is
    /// served as long as it reports.
    temporary: bool,
    /// The peer's first missing sequence number.
    next: u64,
    /// The number of intervals without a report while the peer lacked items.
    silent: u32,
    /// The sequence number up to which missing items have been retransmitted.
    repaired: u64,
    /// The first sequence number sent after the last repairs. Once the peer reports it, any repairs
    /// still missing were lost.
    after: u64,
    /// The number of consecutive unchanged reports.
    unchanged_reports: u32,
    /// The number of unchanged reports at which all missing items are retransmitted.
    stall_threshold: u32,
    /// The number of repairs that may currently be sent to the peer.
    credit: usize,
    /// A summary of the last report: its first gap, and the number of items beyond it.
    last_report: (u64, u32),
}

impl Neighbour {
    fn new(peer: PeerId) -> Neighbour {
        let next = 1;
        let stall_threshold = 1;
        let credit = MAX_CREDIT;
        Neighbour {
            peer,
            temporary: false,
            next,
            silent: 0,
            repaired: 0,
            after: 0,
            unchanged_reports: 0,
            stall_threshold,
            credit,
            last_report: (0, 0),
        }
    }

    /// Returns whether the peer has acknowledged all items up to `highest`.
    pub(super) fn has_acked(&self, highest: u64) -> bool {
        self.next > highest
    }

    /// Returns whether the peer has been silent for more than `tries` intervals.
    pub(super) fn is_unresponsive(&self, tries: u32) -> bool {
        self.silent > tries
    }

    /// Counts an interval in which the peer lacked items and sent no report.
    pub(super) fn note_silent_interval(&mut self) {
        self.silent += 1;
    }

    /// Returns whether the peer is a neighbour in this node's tree, and has had one interval to
    /// acknowledge without being polled.
    pub(super) fn needs_poll(&self) -> bool {
        self.silent > 1 && !self.temporary
    }

    /// Processes the peer's `report`, and returns which of its `lost` items to retransmit now: as
    /// many as its credit allows, and none whose last repair may still be in flight. `highest` is
    /// the end of the stream.
    pub(super) fn repairs_within_credit(
        &mut self,
        report: &Report,
        lost: impl Iterator<Item = u64>,
        highest: u64,
    ) -> Vec<u64> {
        self.note_report(report);
        let repairs: Vec<u64> = lost.filter(|seq| *seq > self.repaired).take(self.credit).collect();
        if let Some(last) = repairs.last() {
            self.repaired = *last;
            self.after = highest + 1;
            self.credit -= repairs.len();
        }
        repairs
    }

    /// Adds the credit that a report earns, and detects whether the last repairs were lost.
    fn note_report(&mut self, report: &Report) {
        let current = (report.next, report.have.iter().map(|byte| byte.count_ones()).sum());
        let previous = std::mem::replace(&mut self.last_report, current);
        if previous != current {
            let newly_acked = (current.0 + u64::from(current.1))
                .saturating_sub(previous.0 + u64::from(previous.1));
            self.credit = (newly_acked.saturating_mul(CREDIT_PER_ITEM) as usize)
                .saturating_add(self.credit)
                .min(MAX_CREDIT);
            self.unchanged_reports = 0;
            self.stall_threshold = 1;
        } else {
            self.unchanged_reports += 1;
        }
        let lost = report.highest() >= self.after;
        if lost || self.unchanged_reports >= self.stall_threshold {
            self.repaired = 0;
            self.unchanged_reports = 0;
            self.credit = self.credit.max(1);
            // On a slow link, reports stay unchanged until the first repair arrives, so the
            // threshold backs off.
            self.stall_threshold =
                if lost { 1 } else { (self.stall_threshold * 2).min(MAX_STALL_THRESHOLD) };
        }
        self.next = report.next;
        self.silent = 0;
    }
}
