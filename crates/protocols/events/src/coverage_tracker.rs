//! The coverage state of one event at one node, including the retransmission and rerouting of its
//! reports.

use crate::id::EventId;
use bruit_data_structures::Backoff;
use bruit_proto::{Duration, PeerId, Time};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// Maximum cluster size for which coverage identifies the nodes, in bitmaps of up to 250 bytes.
/// Larger clusters use counts.
pub(crate) const MAX_NAMED: usize = 2_000;
/// Maximum number of ids in one report. 128 ids of 8 bytes fill a packet.
pub(crate) const MAX_IDS: usize = 128;
/// Maximum number of children whose counts are stored. A node relays or piggybacks an event to
/// fewer than 16 peers.
const MAX_CHILDREN: usize = 64;
/// Unacknowledged reports after which another receiver is tried. At 20% packet loss, a report or
/// its ack is lost with probability 0.36, so four attempts in a row fail in 1.7% of cases.
const MAX_ATTEMPTS: u32 = 4;
/// Number of random peers that are tried as receivers before the origin. The many nodes far from
/// the origin will probably find a closer peer, so only the few nodes near the origin fall back to
/// it.
const MAX_RANDOM_REROUTES: u32 = 3;

/// Tracks which nodes are known to have delivered an event, and how much of that has been reported
/// upstream.
///
/// Reports travel up the infection tree, in which a node's parent is the peer that first sent it
/// the event. Deeper nodes report sooner, so a node has usually received its children's reports
/// before it sends its own. A report contains only the nodes that the receiver has not
/// acknowledged, and is retransmitted until it is acknowledged.
///
/// If the receiver does not respond, the report is rerouted. Only a node that is closer to the
/// origin, ordered by (hop, id), accepts it. This prevents cycles, and few nodes have to fall back
/// to the origin itself.
#[derive(Debug)]
pub(crate) struct CoverageTracker {
    pub(crate) id: EventId,
    /// The time at which tracking started.
    pub(crate) started: Time,
    /// The local node's depth in the infection tree.
    pub(crate) hop: u8,
    /// The peer that sent the event, or `None` at the origin.
    parent: Option<PeerId>,
    /// The nodes known to have delivered the event.
    pub(crate) known: Holders,
    /// The current receiver of reports.
    receiver: Option<PeerId>,
    /// Consecutive unacknowledged reports to the current receiver.
    attempts: u32,
    /// The number of reroutes since the parent was last the receiver.
    reroutes: u32,
    /// The nodes that the current receiver has acknowledged.
    acked: BTreeSet<PeerId>,
    /// The last [`MAX_ATTEMPTS`] reports with their sequence numbers, newest first. An ack may
    /// arrive after a retransmission.
    in_flight: VecDeque<(u32, Holders)>,
    /// The sequence number of the latest report.
    pub(crate) seq: u32,
    /// The highest acknowledged count, if coverage is counted.
    acked_count: u32,
    /// Whether to send ids instead of a bitmap, because the receiver has a different member list.
    pub(crate) send_ids: bool,
    /// Reports sent since the last ack, to any receiver. This determines the backoff.
    unacked: u32,
    /// Whether the origin has stopped waiting.
    pub(crate) finished: bool,
    /// The earliest time for the next report.
    pub(crate) due: Time,
}

/// The nodes that have delivered an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Holders {
    /// The ids of up to [`MAX_NAMED`] nodes.
    Named(BTreeSet<PeerId>),
    /// Whether the local node has delivered the event, and the count that each child reported for
    /// its subtree.
    Counted { delivered: bool, children: BTreeMap<PeerId, u32> },
}

impl Holders {
    pub(crate) fn count(&self) -> u32 {
        match self {
            Holders::Named(named) => named.len() as u32,
            Holders::Counted { delivered, children } => children
                .values()
                .fold(u32::from(*delivered), |sum, count| sum.saturating_add(*count)),
        }
    }
}

impl CoverageTracker {
    pub(crate) fn new(
        id: EventId,
        now: Time,
        hop: u8,
        parent: Option<PeerId>,
        known: Holders,
        delay: Duration,
    ) -> CoverageTracker {
        CoverageTracker {
            id,
            started: now,
            hop,
            parent,
            known,
            receiver: parent,
            attempts: 0,
            reroutes: 0,
            acked: BTreeSet::new(),
            in_flight: VecDeque::new(),
            seq: 0,
            acked_count: 0,
            send_ids: false,
            unacked: 0,
            finished: false,
            due: now + delay,
        }
    }

    /// Adds nodes to the coverage. Returns whether the coverage grew, and whether all of the nodes
    /// fit.
    pub(crate) fn add(&mut self, ids: impl IntoIterator<Item = PeerId>) -> (bool, bool) {
        let Holders::Named(named) = &mut self.known else { return (false, true) };
        let old = named.len();
        let mut fits = true;
        for id in ids {
            fits &= named.len() < MAX_NAMED || named.contains(&id);
            if fits {
                named.insert(id);
            }
        }
        (named.len() > old, fits)
    }

    /// Records the count of a child's subtree. Returns whether the coverage grew, and whether the
    /// child fit.
    ///
    /// The highest count wins, because reports may be reordered or duplicated.
    pub(crate) fn add_count(&mut self, child: PeerId, count: u32) -> (bool, bool) {
        let Holders::Counted { children, .. } = &mut self.known else { return (false, true) };
        if children.len() >= MAX_CHILDREN && !children.contains_key(&child) {
            return (false, false);
        }
        let old = children.entry(child).or_default();
        let grew = count > *old;
        *old = count.max(*old);
        (grew, true)
    }

    /// Returns whether some coverage is still unacknowledged. This is never the case at the origin.
    pub(crate) fn has_unacked(&self) -> bool {
        self.parent.is_some()
            && !self.finished
            && match &self.known {
                Holders::Named(named) => named.len() > self.acked.len(),
                known => known.count() > self.acked_count,
            }
    }

    /// Returns the receiver and contents of the next report, after rerouting if the receiver has
    /// not responded.
    pub(crate) fn next_report(
        &mut self,
        random: impl FnOnce() -> Option<PeerId>,
    ) -> Option<(PeerId, Holders)> {
        if !self.has_unacked() {
            return None;
        }
        if self.attempts >= MAX_ATTEMPTS {
            self.reroute(random);
        }
        self.attempts += 1;
        self.unacked += 1;
        self.seq = self.seq.wrapping_add(1);
        Some((self.receiver?, self.pending()))
    }

    /// Returns the delay before the next attempt: `base`, doubled for each unresponsive receiver,
    /// up to a factor of 32.
    pub(crate) fn backoff(&self, base: Duration) -> Duration {
        Backoff::with_doublings(base, 5).delay(self.unacked / MAX_ATTEMPTS)
    }

    /// Stops tracking and discards the coverage. The tracker remains, so that late reports are
    /// answered with `Answer::Over`.
    pub(crate) fn end(&mut self) {
        self.finished = true;
        self.known = Holders::Named(BTreeSet::new());
        self.acked.clear();
        self.in_flight.clear();
    }

    fn pending(&self) -> Holders {
        match &self.known {
            Holders::Named(named) => {
                Holders::Named(named.difference(&self.acked).copied().collect())
            }
            counted => counted.clone(),
        }
    }

    /// Switches to the next receiver: random peers, then the origin, then the parent again.
    ///
    /// Counts are never rerouted, because two receivers could count the same subtree twice.
    pub(crate) fn reroute(&mut self, random: impl FnOnce() -> Option<PeerId>) {
        self.attempts = 0;
        if matches!(self.known, Holders::Counted { .. }) {
            return;
        }
        self.reroutes += 1;
        self.receiver = match self.reroutes {
            1..=MAX_RANDOM_REROUTES => random(),
            n if n == MAX_RANDOM_REROUTES + 1 => Some(self.id.origin),
            _ => {
                self.reroutes = 0;
                self.parent
            }
        };
        self.acked.clear();
        self.in_flight.clear();
        self.send_ids = false;
    }

    /// Records the contents of the report that was just sent.
    pub(crate) fn record_sent(&mut self, holders: Holders) {
        self.in_flight.truncate(MAX_ATTEMPTS as usize - 1);
        self.in_flight.push_front((self.seq, holders));
    }

    /// Handles an ack. Returns `false` if it does not match a report in flight to the current
    /// receiver.
    pub(crate) fn on_ack(&mut self, from: Option<PeerId>, seq: u32) -> bool {
        if !self.expects_ack(from, seq) {
            return false;
        }
        self.attempts = 0;
        self.unacked = 0;
        let i = self.in_flight.iter().position(|(sent, _)| *sent == seq);
        // Earlier reports are superseded by this one, so they are dropped too.
        match i.and_then(|i| self.in_flight.drain(i..).next()) {
            Some((_, Holders::Named(ids))) => self.acked.extend(ids),
            Some((_, counted)) => self.acked_count = self.acked_count.max(counted.count()),
            None => {}
        }
        true
    }

    /// Returns whether `from` is the current receiver and report `seq` is in flight.
    pub(crate) fn expects_ack(&self, from: Option<PeerId>, seq: u32) -> bool {
        from.is_some()
            && from == self.receiver
            && self.in_flight.iter().any(|(sent, _)| *sent == seq)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORIGIN: PeerId = PeerId(1);

    fn tracker() -> CoverageTracker {
        let id = EventId { origin: ORIGIN, serial: 1 };
        let known = Holders::Named([PeerId(5)].into());
        CoverageTracker::new(id, Time::ZERO, 3, Some(PeerId(2)), known, Duration::ZERO)
    }

    #[test]
    fn reports_are_rerouted_to_random_peers_then_the_origin_then_the_parent() {
        let mut tracker = tracker();
        let mut receivers = Vec::new();
        for _ in 0..24 {
            receivers.push(tracker.next_report(|| Some(PeerId(9))).expect("a report is due").0.0);
        }
        receivers.dedup();
        assert_eq!(receivers, [2, 9, 1, 2]);
    }

    #[test]
    fn reports_omit_acked_nodes_and_only_the_receiver_can_ack() {
        let mut tracker = tracker();
        let (to, holders) = tracker.next_report(|| None).expect("a report is due");
        tracker.record_sent(holders);
        assert!(
            !tracker.on_ack(Some(PeerId(3)), tracker.seq)
                && !tracker.on_ack(Some(to), tracker.seq + 1)
        );
        assert!(tracker.on_ack(Some(to), tracker.seq) && !tracker.has_unacked());
        assert_eq!(tracker.add([PeerId(6), PeerId(5)]), (true, true));
        assert_eq!(tracker.next_report(|| None), Some((to, Holders::Named([PeerId(6)].into()))));
    }

    #[test]
    fn late_ack_is_accepted() {
        let mut tracker = tracker();
        for _ in 0..MAX_ATTEMPTS {
            let (_, holders) = tracker.next_report(|| None).expect("a report is due");
            tracker.record_sent(holders);
        }
        assert!(
            tracker.on_ack(Some(PeerId(2)), 1) && !tracker.has_unacked(),
            "the first report can be acked after the last is sent"
        );
    }

    #[test]
    fn each_child_is_counted_once() {
        let mut tracker = tracker();
        tracker.known = Holders::Counted { delivered: true, children: BTreeMap::new() };
        for count in [3, 7, 3] {
            tracker.add_count(PeerId(8), count);
        }
        assert_eq!(tracker.known.count(), 8);
        let full = (0..100)
            .map(|i| tracker.add_count(PeerId(100 + i), 1))
            .filter(|added| !added.1)
            .count();
        assert_eq!(full, 100 - (MAX_CHILDREN - 1));
    }

    #[test]
    fn named_coverage_is_bounded() {
        let mut tracker = tracker();
        assert_eq!(tracker.add((0..5_000).map(PeerId)), (true, false));
        assert_eq!(tracker.known.count() as usize, MAX_NAMED);
    }
}
