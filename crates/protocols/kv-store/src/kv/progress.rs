//! Watches whether repair closes the difference from each peer.
//!
//! A difference begins when a peer's checksum differs. It ends when a probe matches or a pull from
//! that peer finishes, and its age starts again whenever a transfer advances. Which side lacks data
//! cannot be known over a broken path, so the keys play no part.

use super::{Cx, Kv};
use crate::compare::{self, Ranges, Repair};
use bruit_data_structures::{Stall, StallCause, Stalls};
use bruit_proto::{CloseReason, Duration, PeerId, StreamId, Time, mutant};
use std::collections::BTreeMap;

/// The interval at which each watched peer is probed, and one is pulled from.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A difference of this age has outlasted the timeout of a peer's stream. The replica then pulls,
/// which ends the difference in a busy store, passes a one-way firewall, or shows what is wrong with
/// the path.
const PULL_AFTER: Duration = Duration::from_secs(15);
/// A busy store differs from every peer, so only this many are watched. Each then has its pull
/// before its difference counts as stalled. As many again are watched if their streams have failed.
const MAX_WATCHED: usize = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    /// The peer's checksum differs.
    Checksum(PeerId),
    /// The peers are in another generation. Nothing is compared until the later one is copied.
    Generation,
}

#[derive(Debug, Default)]
pub(super) struct Progress {
    stalls: Stalls<Subject>,
    /// The ranges that have matched each watched peer since its difference began.
    matched: BTreeMap<PeerId, Ranges>,
    /// The session in the last changed record of each live peer whose record has changed.
    sessions: BTreeMap<PeerId, u64>,
    next_recheck: Time,
    last_pulled: PeerId,
    /// A peer that has just refused a stream. It may be restarting, so it does not wait for its turn.
    refused_by: Option<PeerId>,
    /// Whether the copy of a later generation was stalled at the last review.
    is_copy_stalled: bool,
}

impl Progress {
    pub(super) fn is_copy_stalled(&self) -> bool {
        self.is_copy_stalled
    }

    pub(super) fn forget_session(&mut self, peer: PeerId) {
        self.sessions.remove(&peer);
    }

    /// Opens the difference from `peer`, unless `limit` are open. Only probes age it.
    fn watch(&mut self, now: Time, peer: PeerId, limit: usize) {
        let subject = Subject::Checksum(peer);
        if !self.stalls.contains(subject) && self.stalls.ages().count() < limit {
            self.matched.remove(&peer);
            self.stalls.observe(now, peer, &[subject]);
        }
    }

    fn watched(&self) -> impl Iterator<Item = (PeerId, Duration)> {
        self.stalls.ages().filter_map(|(subject, age)| match subject {
            Subject::Checksum(peer) => Some((peer, age)),
            Subject::Generation => None,
        })
    }

    /// Returns the peer whose turn it is to be pulled from.
    fn next_pull(&mut self) -> Option<PeerId> {
        let due = self.watched().filter(|(_, age)| *age >= PULL_AFTER).map(|(peer, _)| peer);
        self.last_pulled = due.min_by_key(|peer| *peer <= self.last_pulled)?;
        Some(self.last_pulled)
    }
}

impl Kv {
    /// Returns the differences from other replicas that repair is failing to close.
    pub fn stall(&self, now: Time) -> Option<Stall> {
        let stalls = &self.progress.stalls;
        // Unless a stream has failed, a pull has only been postponed for other data.
        let has_failed = stalls.has_failure() || self.is_over_capacity();
        // Only a follower can tell whether its copy is stalled, or merely long.
        let is_copy_failing = self.follower.is_copying()
            || self.generations.values().any(|known| known.progress.is_stalled);
        let mut stall = stalls.stall_among(now, |subject| {
            has_failed || (subject == Subject::Generation && is_copy_failing)
        })?;
        if self.is_over_capacity() {
            stall.cause = Some(StallCause::Full);
        }
        Some(stall)
    }

    /// Notes what a readable replica's message shows about its difference from this one.
    pub(super) fn note_comparison(&mut self, now: Time, peer: PeerId, message: &Repair) {
        let theirs = match message {
            Repair::Checksum { checksum, .. } => *checksum,
            Repair::Sketch { checksum, .. } => checksum.prints,
            // The peer is receiving a transfer. That is no assurance about a path that has failed.
            Repair::Busy if !self.repair.transfers().is_stuck(peer) => {
                return self.progress.stalls.on_progress(now, peer);
            }
            _ => return,
        };
        if theirs == self.table().checksum() {
            self.close_difference(peer);
        } else {
            self.progress.watch(now, peer, MAX_WATCHED);
        }
    }

    /// Handles a changed member record of `peer`, which names its process by `session`.
    ///
    /// A restart closes the difference from the peer, unless its path is known to fail. Otherwise
    /// it would age through restarts that are too quick for a death, and a stream that is refused
    /// during one would make it a stall. The first change of a record counts as a restart.
    pub fn on_record_changed(&mut self, peer: PeerId, session: u64) {
        let Progress { stalls, sessions, .. } = &mut self.progress;
        let subject = Subject::Checksum(peer);
        if sessions.insert(peer, session) != Some(session)
            && stalls.cause(subject).is_none_or(|cause| cause == StallCause::ConnectionsRefused)
        {
            stalls.close(subject);
        }
    }

    pub(super) fn close_difference(&mut self, peer: PeerId) {
        self.progress.stalls.close(Subject::Checksum(peer));
        self.comparisons.forget(peer);
    }

    /// Counts the bulk data that has arrived as progress, unless there is no room for it.
    pub(super) fn note_transfers(&mut self, cx: Cx<'_, '_>) {
        let senders = self.repair.transfers_mut().take_senders();
        if self.is_over_capacity() || mutant("stall outlasts its repair") {
            return;
        }
        for peer in senders {
            let evidence = self.evidence(cx);
            let is_source = evidence.source.is_some_and(|source| source.peer == peer);
            if is_source && (evidence.is_fetching || self.copier.is_repairing(&evidence)) {
                // The differences from the other peers wait for this transfer.
                self.progress.stalls.retain_peers(|other| other == peer);
            }
            self.progress.stalls.on_progress(cx.now, peer);
        }
    }

    pub(super) fn note_stream_end(&mut self, now: Time, stream: StreamId, reason: CloseReason) {
        if let Some((peer, cause)) = self.repair.failure(stream, reason) {
            self.progress.watch(now, peer, 2 * MAX_WATCHED);
            self.progress.stalls.on_failure(peer, cause);
            if reason == CloseReason::Refused {
                self.progress.refused_by = Some(peer);
            }
        }
    }

    /// Closes the differences that have ended, and asks the peers whether the others remain. The
    /// request and its reply are small enough for any path.
    pub(super) fn review_differences(&mut self, cx: Cx<'_, '_>) {
        self.comparisons.expire(cx.now);
        let stalls = &mut self.progress.stalls;
        if mutant("stall outlasts its repair")
            && (stalls.has_failure() || stalls.contains(Subject::Checksum(self.me)))
        {
            stalls.observe(cx.now, self.me, &[Subject::Checksum(self.me)]);
            return stalls.on_failure(self.me, StallCause::Unknown);
        }
        if self.copier.awaits_transfer(&self.evidence(cx)) && !self.is_over_capacity() {
            self.progress = Progress::default();
            return;
        }
        let is_copying = self.follower.is_copying();
        let counterparts =
            if is_copying { Vec::from_iter(self.repair.donor()) } else { self.awaited_followers() };
        let Progress { stalls, matched, is_copy_stalled, .. } = &mut self.progress;
        stalls.expire(cx.now);
        stalls.retain_peers(|peer| self.replicas.is_readable(peer));
        if !is_copying && counterparts.is_empty() {
            stalls.close(Subject::Generation);
        }
        for peer in &counterparts {
            stalls.combine(cx.now, *peer, Subject::Generation);
        }
        matched.retain(|peer, _| stalls.contains(Subject::Checksum(*peer)));
        *is_copy_stalled = is_copying && stalls.stall(cx.now).is_some();
        if stalls.is_empty() {
            self.progress.next_recheck = cx.now + RECHECK_INTERVAL;
        } else if cx.now >= self.progress.next_recheck {
            self.progress.next_recheck = cx.now + RECHECK_INTERVAL;
            self.recheck(cx, &counterparts);
        }
    }

    fn recheck(&mut self, cx: Cx<'_, '_>, counterparts: &[PeerId]) {
        let watched: Vec<PeerId> = self.progress.watched().map(|(peer, _)| peer).collect();
        // A peer may have missed a purge unnoticed, if another process had its name meanwhile.
        if self.generation().is_purged() {
            for peer in watched.iter().chain(counterparts.iter().take(MAX_WATCHED)) {
                self.send_after_report(cx, *peer, self.handshake_request(cx, *peer));
            }
        }
        for peer in watched {
            self.tunnels.send(cx, peer, compare::probe(self.table()));
        }
        if !self.state().is_readable() || self.repair.is_fetching() {
            return;
        }
        let oldest = self.progress.watched().max_by_key(|(_, age)| *age).map(|(peer, _)| peer);
        let due = self.progress.next_pull();
        let retry = self.progress.refused_by.take().filter(|peer| self.replicas.is_readable(*peer));
        self.in_repair(cx, |repair, cx| {
            if let Some(peer) = due.or(oldest) {
                repair.compare(cx, peer);
            }
            for peer in due.into_iter().chain(retry) {
                repair.pull(cx, peer);
                repair.resume_full_rate();
            }
        });
    }

    /// Handles the reply to a probe, in which `matching` ranges are equal.
    pub(super) fn note_probe_reply(&mut self, now: Time, peer: PeerId, matching: Ranges) {
        let subject = Subject::Checksum(peer);
        let mut matched = matching;
        if self.progress.stalls.contains(subject) {
            self.progress.stalls.observe(now, peer, &[subject]);
            let earlier = self.progress.matched.entry(peer).or_default();
            earlier.add(matching);
            matched = *earlier;
        }
        if matched.is_all() {
            self.close_difference(peer);
        } else {
            self.comparisons.on_mismatch(now, peer);
        }
    }
}
