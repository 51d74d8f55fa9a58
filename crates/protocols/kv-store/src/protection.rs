//! Tells a replica of a running cluster from a copy that has been away.
//!
//! A replica that has compared its data with a peer's after some horizon has all of its cluster's
//! deletes up to that horizon. If a purged copy lacks one of its older keys, that copy must have
//! been cut off. Such a replica is *protected*: it drops nothing, and [diverges](crate::divergence).
//!
//! A [mirror's copy](crate::mirror) can arrive long after its timestamp, so a purger that was in
//! sync may still lack it. If the purged side is protected too, such a value is therefore dropped,
//! and the mirror restores it.
//!
//! Only the probed replica's prompt answer counts as a comparison. The checksums of a busy store are
//! never equal, and any other message may have waited in a buffer through a suspend.

use crate::purge::PurgeOptions;
use bruit_proto::{Duration, PeerId, Time, Wall};

/// Comparisons do not count for this long after a start or an absence, so that two old copies that
/// return together do not protect each other.
const PROBATION: Duration = Duration::from_secs(600);
/// The interval between comparisons, each of which costs a write to the disk.
const INTERVAL: Duration = Duration::from_secs(300);
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// Is later than every horizon, even that of a purger whose clock is ahead.
pub(crate) const ALWAYS: Wall = Wall(u64::MAX);

/// The comparisons of this process.
#[derive(Debug, Default)]
pub(crate) struct Protection {
    probation_end: Time,
    /// Since when no readable replica has been live.
    alone_since: Option<Time>,
    /// The last probe, and the others that a reply may still answer. There is one per tick.
    probes: Vec<(PeerId, Time)>,
    compared_at: Option<Time>,
}

/// What a replica knows at each tick.
pub(crate) struct Evidence<I> {
    pub(crate) me: PeerId,
    pub(crate) is_synced: bool,
    /// No readable replica is live.
    pub(crate) is_alone: bool,
    /// The readable replicas that have settled in the local generation, sorted by id.
    pub(crate) candidates: I,
}

/// A replica that can answer a probe.
#[derive(Clone, Copy)]
pub(crate) struct Candidate {
    pub(crate) peer: PeerId,
    /// The protection that it has reported.
    pub(crate) protected_until: Wall,
}

impl Protection {
    pub(crate) fn start(&mut self, now: Time) {
        self.probation_end = now + PROBATION;
    }

    /// Returns the time before which no horizon can make the replica drop a value. `stored` is the
    /// time that its log holds.
    pub(crate) fn until(&self, now: Time, stored: Wall) -> Wall {
        let is_current = self.compared_at.is_some_and(|at| now < at + 2 * INTERVAL);
        if is_current { ALWAYS } else { stored }
    }

    /// Returns the replica to probe, if a comparison is due.
    pub(crate) fn next_probe(
        &mut self,
        now: Time,
        evidence: Evidence<impl Iterator<Item = Candidate>>,
    ) -> Option<PeerId> {
        if evidence.is_alone {
            self.alone_since.get_or_insert(now);
            return None;
        }
        // A shorter absence cannot have hidden a delete that is purged by now.
        if self.alone_since.take().is_some_and(|at| now >= at + PurgeOptions::MIN_AGE) {
            self.start(now);
        }
        if !evidence.is_synced || self.compared_at.is_some_and(|at| now < at + INTERVAL) {
            return None;
        }
        let counts = |it: &Candidate| now >= self.probation_end || it.protected_until == ALWAYS;
        let last = self.probes.last().map_or(evidence.me, |(peer, _)| *peer);
        let next = evidence.candidates.filter(counts).min_by_key(|it| it.peer <= last)?;
        self.probes.retain(|(_, at)| now < *at + REPLY_TIMEOUT);
        self.probes.push((next.peer, now));
        Some(next.peer)
    }

    /// Handles the answer to a probe, which only a replica of the same generation gives. Returns
    /// `true` if it counts as a comparison, whose time must then be stored.
    pub(crate) fn on_reply(&mut self, now: Time, from: PeerId) -> bool {
        let is_recent =
            self.probes.iter().any(|(peer, at)| *peer == from && now < *at + REPLY_TIMEOUT);
        if is_recent {
            self.compared_at = Some(now);
        }
        is_recent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORED: Wall = Wall(7);

    fn at(seconds: u64) -> Time {
        Time::ZERO + Duration::from_secs(seconds)
    }

    /// Returns a process that started at time zero, after a story of events such as `tick@600`. Also
    /// returns the peers that it has probed. It is node 2, and its peers are 1 and 3.
    fn after(story: &str) -> (Protection, Vec<u64>) {
        let mut protection = Protection::default();
        protection.start(Time::ZERO);
        let mut probed = Vec::new();
        for step in story.split_whitespace() {
            let (event, seconds) = step.split_once('@').unwrap();
            let now = at(seconds.parse().unwrap());
            if ["reply", "1-replies"].contains(&event) {
                protection.on_reply(now, PeerId(if event == "reply" { 3 } else { 1 }));
                continue;
            }
            assert!(["tick", "alone", "behind", "1-protected"].contains(&event), "{event}");
            let first = if event == "1-protected" { ALWAYS } else { STORED };
            let candidates = [
                Candidate { peer: PeerId(1), protected_until: first },
                Candidate { peer: PeerId(3), protected_until: STORED },
            ];
            let evidence = Evidence {
                me: PeerId(2),
                is_synced: event != "behind",
                is_alone: event == "alone",
                candidates: candidates.into_iter(),
            };
            probed.extend(protection.next_probe(now, evidence).map(|peer| peer.0));
        }
        (protection, probed)
    }

    #[test]
    fn which_peers_are_probed() {
        for (story, expected) in [
            ("tick@599", &[][..]),
            ("tick@600 tick@601 tick@602", &[3, 1, 3]),
            ("1-protected@1", &[1]),
            ("behind@600 alone@601", &[]),
            ("tick@600 reply@601 tick@900", &[3]),
            ("tick@600 reply@601 tick@901", &[3, 1]),
            ("alone@600 tick@4199", &[3]),
            ("alone@600 tick@4200 tick@4799", &[]),
            ("alone@600 tick@4200 tick@4800", &[3]),
        ] {
            assert_eq!(after(story).1, expected, "{story}");
        }
    }

    #[test]
    fn only_a_recent_comparison_protects_against_every_horizon() {
        for (story, seconds, expected) in [
            ("reply@600", 600, STORED),
            ("tick@600", 601, STORED),
            ("tick@600 reply@604", 1203, ALWAYS),
            ("tick@600 reply@604", 1204, STORED),
            ("tick@600 reply@605", 605, STORED),
            ("tick@600 1-replies@601", 601, STORED),
            ("1-protected@1 reply@2", 2, STORED),
            ("tick@600 tick@601 reply@602", 602, ALWAYS),
        ] {
            assert_eq!(after(story).0.until(at(seconds), STORED), expected, "{story}");
        }
    }
}
