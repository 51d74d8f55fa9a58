//! Watches whether repair closes the difference from each peer.
//!
//! A difference begins when a peer's checksum differs. It ends when a probe matches or a pull from
//! that peer finishes, and its age starts again whenever a transfer advances. Which side lacks data
//! cannot be known over a broken path, so the keys play no part.

use crate::compare::Ranges;
use crate::replicas::Replicas;
use bruit_data_structures::{Stall, StallCause, Stalls};
use bruit_proto::{CloseReason, Duration, PeerId, Time};
use std::collections::BTreeMap;

/// The interval at which each watched peer is probed, and one is pulled from.
const RECHECK_INTERVAL: Duration = Duration::from_secs(5);
/// A difference of this age has outlasted the timeout of a peer's stream. The replica then pulls,
/// which ends the difference in a busy store, passes a one-way firewall, or shows what is wrong with
/// the path.
const PULL_AFTER: Duration = Duration::from_secs(15);
/// A busy store differs from every peer, so only this many are watched. Each then has its pull
/// before its difference counts as stalled. As many again are watched if their streams have failed.
pub(super) const MAX_WATCHED: usize = 4;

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
}

impl Progress {
    /// Returns the differences that repair is failing to close. `is_full` says whether the store is
    /// over its capacity.
    pub(super) fn stall(&self, now: Time, is_full: bool, is_copy_failing: bool) -> Option<Stall> {
        // Unless a stream has failed, a pull has only been postponed for other data.
        let has_failed = self.stalls.has_failure() || is_full;
        let mut stall = self.stalls.stall_among(now, |subject| {
            has_failed || (subject == Subject::Generation && is_copy_failing)
        })?;
        if is_full {
            stall.cause = Some(StallCause::Full);
        }
        Some(stall)
    }

    /// Handles a checksum of `peer` that differs.
    pub(super) fn on_difference(&mut self, now: Time, peer: PeerId) {
        self.watch(now, peer, MAX_WATCHED);
    }

    /// Handles a transfer from or to `peer` that advances.
    pub(super) fn on_advanced(&mut self, now: Time, peer: PeerId) {
        self.stalls.on_progress(now, peer);
    }

    pub(super) fn on_stream_failed(
        &mut self,
        now: Time,
        peer: PeerId,
        cause: StallCause,
        reason: CloseReason,
    ) {
        self.watch(now, peer, 2 * MAX_WATCHED);
        self.stalls.on_failure(peer, cause);
        if reason == CloseReason::Refused {
            self.refused_by = Some(peer);
        }
    }

    /// Handles the reply to a probe, in which `matching` ranges are equal. Returns `true` once all
    /// have matched.
    pub(super) fn on_probe_reply(&mut self, now: Time, peer: PeerId, matching: Ranges) -> bool {
        let subject = Subject::Checksum(peer);
        if !self.stalls.contains(subject) {
            return matching.is_all();
        }
        self.stalls.observe(now, peer, &[subject]);
        let matched = self.matched.entry(peer).or_default();
        matched.add(matching);
        matched.is_all()
    }

    /// Closes the difference from a peer that has restarted, unless its path is known to fail.
    /// Otherwise it would age through restarts that are too quick for a death, and a stream that is
    /// refused during one would make it a stall. The first change of a record counts as a restart.
    pub(super) fn on_record_changed(&mut self, peer: PeerId, session: u64) {
        let cause = self.stalls.cause(Subject::Checksum(peer));
        if self.sessions.insert(peer, session) != Some(session)
            && cause.is_none_or(|cause| cause == StallCause::ConnectionsRefused)
        {
            self.close(peer);
        }
    }

    pub(super) fn forget_session(&mut self, peer: PeerId) {
        self.sessions.remove(&peer);
    }

    pub(super) fn close(&mut self, peer: PeerId) {
        self.stalls.close(Subject::Checksum(peer));
    }

    /// Closes the differences from all other peers.
    pub(super) fn watch_only(&mut self, peer: PeerId) {
        self.stalls.retain_peers(|other| other == peer);
    }

    /// Closes the differences that have ended. The `counterparts` are in another generation.
    /// Returns `true` if this node `is_copying` that, and the copy is stalled.
    pub(super) fn review(
        &mut self,
        now: Time,
        replicas: &Replicas,
        counterparts: &[PeerId],
        is_copying: bool,
    ) -> bool {
        self.stalls.expire(now);
        self.stalls.retain_peers(|peer| replicas.is_readable(peer));
        if !is_copying && counterparts.is_empty() {
            self.stalls.close(Subject::Generation);
        }
        for peer in counterparts {
            self.stalls.combine(now, *peer, Subject::Generation);
        }
        self.matched.retain(|peer, _| self.stalls.contains(Subject::Checksum(*peer)));
        is_copying && self.stalls.stall(now).is_some()
    }

    /// Returns `true` if it is time to recheck the open differences.
    pub(super) fn take_recheck(&mut self, now: Time) -> bool {
        let is_due = !self.stalls.is_empty() && now >= self.next_recheck;
        if is_due || self.stalls.is_empty() {
            self.next_recheck = now + RECHECK_INTERVAL;
        }
        is_due
    }

    /// Keeps a stall open for ever, and returns `true` if there is one. Only a mutant does that.
    pub(super) fn prolong_stall(&mut self, now: Time, me: PeerId) -> bool {
        let is_open = self.stalls.has_failure() || self.stalls.contains(Subject::Checksum(me));
        if is_open {
            self.stalls.observe(now, me, &[Subject::Checksum(me)]);
            self.stalls.on_failure(me, StallCause::Unknown);
        }
        is_open
    }

    /// Takes the peer that has just refused a stream, if any.
    pub(super) fn take_refuser(&mut self) -> Option<PeerId> {
        self.refused_by.take()
    }

    /// Opens the difference from `peer`, unless `limit` are open. Only probes age it.
    fn watch(&mut self, now: Time, peer: PeerId, limit: usize) {
        let subject = Subject::Checksum(peer);
        if !self.stalls.contains(subject) && self.stalls.ages().count() < limit {
            self.matched.remove(&peer);
            self.stalls.observe(now, peer, &[subject]);
        }
    }

    pub(super) fn watched(&self) -> impl Iterator<Item = (PeerId, Duration)> {
        self.stalls.ages().filter_map(|(subject, age)| match subject {
            Subject::Checksum(peer) => Some((peer, age)),
            Subject::Generation => None,
        })
    }

    /// Returns the peer whose turn it is to be pulled from.
    pub(super) fn next_pull(&mut self) -> Option<PeerId> {
        let due = self.watched().filter(|(_, age)| *age >= PULL_AFTER).map(|(peer, _)| peer);
        self.last_pulled = due.min_by_key(|peer| *peer <= self.last_pulled)?;
        Some(self.last_pulled)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_difference_is_pulled_once_it_is_old_and_closed_by_a_restart() {
        let mut progress = Progress::default();
        let peer = PeerId(2);
        progress.on_difference(Time::ZERO, peer);
        for (probes, expected) in [(1, None), (2, None), (3, Some(peer))] {
            let now = Time::ZERO + RECHECK_INTERVAL * probes;
            assert!(!progress.on_probe_reply(now, peer, Ranges::default()));
            assert_eq!(progress.next_pull(), expected);
        }
        progress.on_record_changed(peer, 1);
        assert_eq!(progress.next_pull(), None);
    }
}
