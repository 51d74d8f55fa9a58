//! Coverage tracking: informs the origin of an event which nodes have delivered it, using
//! acknowledged reports that are aggregated up the infection tree.

use crate::bitmap::{from_bits, to_bits, view, view_digest};
use crate::coverage_tracker::{CoverageTracker, Holders, MAX_IDS, MAX_NAMED};
use crate::events::{Event, Events, Timer};
use crate::id::EventId;
use crate::message::{Answer, Have, Message, Report};
use crate::store::Arrival;
use crate::user_event::{UserEvent, Wait};
use bruit_proto::{Context, Duration, Origin, PeerId, Time, mutant};
use std::collections::{BTreeMap, BTreeSet};

/// Maximum number of events tracked at once. A tracker holds up to 2 x 2,000 ids of 8 bytes, so 32
/// trackers take at most 1 MiB, and few nodes come close to that.
const MAX_TRACKERS: usize = 32;
/// The number of hops that an event or a report needs to cross a thousand nodes.
/// [`Config::quiet`](crate::Config::quiet) is sized for this many, which gives an estimate of the
/// time per hop.
const MAX_HOPS: u32 = 10;
/// Retransmission timeout of a report, in hop times. A round trip takes one or two.
const RETRANSMIT_HOPS: u32 = 3;
/// Upper limit of the retransmission timeout.
const MAX_RETRANSMIT_TIMEOUT: Duration = Duration::from_secs(1);

/// The nodes that have delivered an event, as reported to its origin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Covered {
    /// The ids of the nodes.
    Named(BTreeSet<PeerId>),
    /// The number of nodes, in a cluster that is too large to track their ids.
    Counted(u32),
}

impl Events {
    /// The time for which coverage is tracked, and thus the longest that a caller can wait for it.
    pub const COVERED_FOR: Duration = Duration::from_secs(60);

    /// Returns the nodes that have delivered an event, or `None` unless the event is local and its
    /// coverage is being tracked.
    pub fn covered(&self, id: EventId) -> Option<Covered> {
        let tracker = self
            .trackers
            .iter()
            .find(|tracker| tracker.id == id && id.origin == self.me && !tracker.finished)?;
        Some(match &tracker.known {
            Holders::Named(named) => Covered::Named(named.clone()),
            counted => Covered::Counted(counted.count()),
        })
    }

    /// Stops tracking the coverage of an event. Nodes that still send reports are answered with
    /// [`Answer::Over`] and stop too.
    pub fn cancel_coverage(&mut self, id: EventId) {
        for tracker in self.trackers.iter_mut().filter(|tracker| tracker.id == id) {
            tracker.end();
        }
        // A deferred event has no tracker yet, and must not get one when it is published.
        for event in self.deferred.iter_mut().filter(|event| event.stamp.id == id) {
            event.wait = Wait::No;
        }
    }

    /// Chooses between named and counted coverage for a cluster with this many peers.
    pub(crate) fn coverage_mode(&self, peers: u32) -> Wait {
        if (peers as usize) < MAX_NAMED { Wait::Named } else { Wait::Counted }
    }

    /// Starts tracking a new event if its origin requested coverage. `delivered` is whether the
    /// local node is a recipient.
    pub(crate) fn track_coverage(
        &mut self,
        cx: &mut Context<'_, Self>,
        event: &UserEvent,
        arrival: Arrival,
    ) {
        let known = match event.wait {
            // A local event that arrives from a peer was published before a restart, so no caller
            // is waiting for it.
            _ if event.stamp.id.origin == self.me && arrival.via.is_some() => return,
            Wait::No => return,
            Wait::Named => Holders::Named(BTreeSet::new()),
            Wait::Counted => Holders::Counted { delivered: false, children: BTreeMap::new() },
        };
        self.expire(cx.now);
        if self.trackers.len() >= MAX_TRACKERS {
            // Evict a finished tracker, or else a fully acknowledged one, or else the oldest.
            let me = self.me;
            let is_acked =
                |tracker: &CoverageTracker| !tracker.has_unacked() && tracker.id.origin != me;
            let finished = self.trackers.iter().position(|tracker| tracker.finished);
            let victim = finished.or_else(|| self.trackers.iter().position(is_acked)).unwrap_or(0);
            self.trackers.remove(victim);
            self.counters.covers_dropped += 1;
        }
        // Wait for the reports of the subtree first, assuming that the tree is at most log2(n)
        // deep.
        let depth =
            (cx.peers.cluster_size() + 1).ilog2().saturating_sub(u32::from(arrival.hop)).max(1);
        let id = event.stamp.id;
        let wait = self.hop_time() * depth;
        self.trackers.push(CoverageTracker::new(id, cx.now, arrival.hop, arrival.via, known, wait));
        self.schedule_reports(cx);
    }

    /// Adds the local node to the coverage of an event, if that is tracked.
    pub(crate) fn cover_delivery(&mut self, cx: &mut Context<'_, Self>, event: &UserEvent) {
        let id = event.stamp.id;
        if event.wait == Wait::No {
            return;
        }
        let Some(tracker) = self.trackers.iter_mut().rfind(|tracker| tracker.id == id) else {
            return;
        };
        match &mut tracker.known {
            Holders::Named(_) => _ = tracker.add([self.me]),
            Holders::Counted { delivered, .. } => *delivered = true,
        }
        if id.origin == self.me {
            cx.notify(Event::Covered(id));
        }
        self.schedule_reports(cx);
    }

    /// Fault injection for mutation tests: counts a copy as delivered as soon as it is sent. Does
    /// nothing otherwise.
    pub(crate) fn count_sent_as_covered(&mut self, id: EventId, recipients: &[PeerId]) {
        if mutant("sent copy counts as delivered")
            && let Some(tracker) = self.trackers.iter_mut().find(|tracker| tracker.id == id)
        {
            tracker.add(recipients.iter().copied());
        }
    }

    pub(crate) fn on_report(&mut self, cx: &mut Context<'_, Self>, from: Origin, report: Report) {
        let Some(peer) = from.peer.filter(|peer| *peer != self.me && cx.peers.is_member(*peer))
        else {
            return cx.reject(from, "event delivery report from a node that is not a member");
        };
        self.counters.reports += 1;
        let id = report.id;
        let seq = report.seq;
        let answer = self.merge_report(cx, peer, report);
        cx.send(peer, Message::ReportReply { id, seq, answer });
    }

    /// Merges a peer's report into the tracker of its event, and returns the answer to send.
    fn merge_report(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, report: Report) -> Answer {
        let now = cx.now;
        let hop_time = self.hop_time();
        let me = self.me;
        let Some(tracker) = self.trackers.iter_mut().find(|tracker| tracker.id == report.id) else {
            return Answer::NotMine;
        };
        if tracker.finished {
            return Answer::Over;
        }
        // Accepting a report from a node that is at least as close to the origin could create a
        // cycle.
        if (tracker.hop, me) >= (report.hop, peer) {
            return Answer::NotMine;
        }
        let (grew, fits) = match report.have {
            Have::Count(count) => tracker.add_count(peer, count),
            Have::Ids(ids) => tracker.add(ids),
            Have::Bits { view: digest, bits } => {
                let view = view(cx.peers, me);
                match from_bits(&view, &bits) {
                    Some(ids) if view_digest(&view) == digest => tracker.add(ids),
                    _ => return Answer::OtherView,
                }
            }
        };
        self.counters.covers_dropped += u64::from(!fits);
        if grew {
            if report.id.origin == me {
                cx.notify(Event::Covered(report.id));
            } else if tracker.due <= now {
                tracker.due = now + hop_time;
            }
            self.schedule_reports(cx);
        }
        if fits { Answer::Taken } else { Answer::NotMine }
    }

    pub(crate) fn on_answer(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        id: EventId,
        seq: u32,
        answer: Answer,
    ) {
        let hop_time = self.hop_time();
        let Some(tracker) = self
            .trackers
            .iter_mut()
            .find(|tracker| tracker.id == id && tracker.expects_ack(from.peer, seq))
        else {
            return;
        };
        match answer {
            Answer::Taken => {
                tracker.on_ack(from.peer, seq);
                tracker.due = cx.now + hop_time;
            }
            Answer::OtherView => {
                tracker.send_ids = true;
                tracker.due = cx.now;
            }
            Answer::NotMine if from.peer != Some(id.origin) => {
                let mut out = Vec::new();
                cx.pick(1, &|_| false, &mut out);
                tracker.reroute(|| out.pop());
                tracker.due = cx.now + tracker.backoff(hop_time);
            }
            // An origin that answers `NotMine` has restarted and lost its tracker.
            Answer::Over | Answer::NotMine => tracker.end(),
        }
        self.schedule_reports(cx);
    }

    /// Sends the reports that are due.
    pub(crate) fn send_reports(&mut self, cx: &mut Context<'_, Self>) {
        self.expire(cx.now);
        let now = cx.now;
        let hop_time = self.hop_time();
        let mut trackers = std::mem::take(&mut self.trackers);
        for tracker in
            trackers.iter_mut().filter(|tracker| tracker.has_unacked() && tracker.due <= now)
        {
            let mut out = Vec::new();
            cx.pick(1, &|_| false, &mut out);
            tracker.due =
                cx.now + tracker.backoff(hop_time * RETRANSMIT_HOPS).min(MAX_RETRANSMIT_TIMEOUT);
            let Some((to, holders)) = tracker.next_report(|| out.pop()) else { continue };
            tracker.due = tracker.due.max(cx.now + cx.peers.round_trip(to));
            let have = self.encode_report(cx, tracker, holders);
            self.counters.reported += 1;
            cx.send(
                to,
                Message::Report(Report {
                    id: tracker.id,
                    hop: tracker.hop,
                    seq: tracker.seq,
                    have,
                }),
            );
        }
        self.trackers = trackers;
        self.schedule_reports(cx);
    }

    /// Encodes a report in the shortest form that the receiver can decode, and records it as in
    /// flight. Ids are preferred at equal size, because they do not depend on the member list.
    fn encode_report(
        &self,
        cx: &Context<'_, Self>,
        tracker: &mut CoverageTracker,
        holders: Holders,
    ) -> Have {
        let Holders::Named(ids) = &holders else {
            let count = holders.count();
            tracker.record_sent(holders);
            return Have::Count(count);
        };
        let bytes = (cx.peers.len() as usize + 1).div_ceil(8) + 4;
        if !tracker.send_ids && 8 * ids.len() > bytes && bytes <= MAX_NAMED / 8 + 4 {
            let view = view(cx.peers, self.me);
            let bits = to_bits(&view, ids);
            let encoded = from_bits(&view, &bits).expect("the bitmap was built from this view");
            if !encoded.is_empty() {
                tracker.record_sent(Holders::Named(encoded));
                return Have::Bits { view: view_digest(&view), bits };
            }
        }
        let batch: BTreeSet<PeerId> = ids.iter().copied().take(MAX_IDS).collect();
        let list = batch.iter().copied().collect();
        tracker.record_sent(Holders::Named(batch));
        Have::Ids(list)
    }

    fn hop_time(&self) -> Duration {
        self.config.quiet / MAX_HOPS
    }

    fn expire(&mut self, now: Time) {
        self.trackers.retain(|tracker| now.since(tracker.started) < Self::COVERED_FOR);
    }

    fn schedule_reports(&self, cx: &mut Context<'_, Self>) {
        match self
            .trackers
            .iter()
            .filter(|tracker| tracker.has_unacked())
            .map(|tracker| tracker.due)
            .min()
        {
            Some(due) => cx.set(Timer::Report, due.since(cx.now)),
            None => cx.cancel(Timer::Report),
        }
    }
}
