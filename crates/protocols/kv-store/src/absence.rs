//! Tells a replica that it has been frozen, which its own clocks do not show.
//!
//! A peer's handshake then has a greater age of the database. But so it does after
//! any replica has restarted with a fast clock. Only running processes can settle that: a peer
//! reports for how long it has run without this replica. If this replica has missed that peer for
//! much less time, its own clock has stood still. It then reports that time to its own peers, which
//! may have been frozen with it, and would otherwise take the new age without a report.

use bruit_proto::{Duration, PeerId, Time, mutant};
use std::collections::BTreeMap;

/// Two nodes notice each other's failure and return at different times, so their accounts of one
/// outage differ by up to this much.
const TOLERANCE: Duration = Duration::from_secs(30);
/// A return is news for this long. In a large cluster, most pairs have their first handshake later.
const RETURN_LIFETIME: Duration = Duration::from_secs(60);
/// For this long, a replica's handshake confirms the local age. A stranger repeats its own sooner.
const CONFIRMATION_LIFETIME: Duration = Duration::from_secs(20);
/// The maximum number of lost peers that are remembered. A further one returns as a stranger.
const MAX_LOST: usize = 1 << 14;

/// When this process has been without each peer.
#[derive(Debug, Default)]
pub(crate) struct Absences {
    started: Time,
    lost: BTreeMap<PeerId, Time>,
    /// The peers that have just appeared, and have sent no handshake since.
    returns: BTreeMap<PeerId, Return>,
    /// What peers have reported ahead of their next handshake, and when.
    reports: BTreeMap<PeerId, (Time, Duration)>,
    /// When this process has just noticed a freeze, and how long that was.
    freeze: Option<(Time, Duration)>,
    /// Whether a stranger has contradicted the local age, and no replica has confirmed it since.
    is_age_doubted: bool,
    age_confirmed_until: Time,
}

#[derive(Debug)]
struct Return {
    at: Time,
    /// For how long this process had run without the peer.
    absence: Duration,
    /// Whether this process had not known the peer.
    is_stranger: bool,
}

/// What a peer's report shows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// It shows no time that this replica has missed.
    Present,
    /// The peer has run while this replica has not.
    Frozen,
    /// The peer has long run without this replica, and may never have been in its cluster's reach.
    Stranger,
}

impl Absences {
    pub(crate) fn start(&mut self, now: Time) {
        self.started = now;
    }

    pub(crate) fn on_peer_lost(&mut self, now: Time, peer: PeerId) {
        self.on_handshake(peer);
        if self.lost.len() == MAX_LOST {
            self.lost.pop_first();
        }
        self.lost.insert(peer, now);
    }

    pub(crate) fn on_peer_up(&mut self, now: Time, peer: PeerId) {
        let lost_at = self.lost.remove(&peer);
        let absence = now.since(lost_at.unwrap_or(self.started));
        self.returns.insert(peer, Return { at: now, absence, is_stranger: lost_at.is_none() });
    }

    pub(crate) fn on_tick(&mut self, now: Time) {
        // A postponed handshake is repeated without its report.
        let is_news = |at| self.is_age_doubted || now < at + RETURN_LIFETIME;
        self.returns.retain(|_, it| is_news(it.at));
        self.reports.retain(|_, (at, _)| is_news(*at));
        self.freeze = self.freeze.filter(|(at, _)| now < *at + RETURN_LIFETIME);
    }

    /// Returns what to report to `peer` ahead of a handshake, if anything.
    pub(crate) fn to_report(&self, peer: PeerId) -> Option<Duration> {
        let absence = self.returns.get(&peer).map(|it| it.absence);
        absence.max(self.freeze.map(|(_, span)| span)).filter(|absence| *absence > TOLERANCE)
    }

    pub(crate) fn on_report(&mut self, now: Time, peer: PeerId, absence: Duration) {
        self.reports.insert(peer, (now, absence));
    }

    pub(crate) fn on_freeze(&mut self, now: Time, missed: Duration) {
        self.freeze = Some((now, missed));
    }

    /// Judges the report that has preceded the current handshake of `peer`.
    pub(crate) fn verdict(&self, peer: PeerId) -> Verdict {
        if mutant("greater age proves an absence") {
            return Verdict::Frozen;
        }
        let report = self.reports.get(&peer).filter(|_| !mutant("freeze is ignored"));
        let Some(&(_, theirs)) = report else { return Verdict::Present };
        match self.returns.get(&peer) {
            Some(Return { is_stranger: true, .. }) => Verdict::Stranger,
            Some(Return { absence, .. }) if theirs <= *absence + TOLERANCE => Verdict::Present,
            _ => Verdict::Frozen,
        }
    }

    pub(crate) fn doubt_age(&mut self) {
        self.is_age_doubted = true;
    }

    /// Handles a replica that has the local age. That counts only in answer to a doubt, because an
    /// earlier handshake may precede a freeze.
    pub(crate) fn on_same_age(&mut self, now: Time) {
        if std::mem::take(&mut self.is_age_doubted) {
            self.age_confirmed_until = now + CONFIRMATION_LIFETIME;
        }
    }

    pub(crate) fn is_age_confirmed(&self, now: Time) -> bool {
        now < self.age_confirmed_until
    }

    /// Ends the handling of a handshake.
    pub(crate) fn on_handshake(&mut self, peer: PeerId) {
        self.returns.remove(&peer);
        self.reports.remove(&peer);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: PeerId = PeerId(1);

    /// Tells a story of steps such as `up@3`, with a time in seconds.
    fn after(story: &str) -> Absences {
        let mut absences = Absences::default();
        for step in story.split_whitespace() {
            let (event, seconds) = step.split_once('@').unwrap_or((step, "0"));
            let now = Time::ZERO + Duration::from_secs(seconds.parse().unwrap());
            match event {
                "up" => absences.on_peer_up(now, PEER),
                "lost" => absences.on_peer_lost(now, PEER),
                "tick" => absences.on_tick(now),
                "handshake" => absences.on_handshake(PEER),
                _ => panic!("unknown step {step}"),
            }
        }
        absences
    }

    #[test]
    fn what_a_report_of_an_hour_shows() {
        for (story, expected) in [
            ("up@0 handshake", Verdict::Frozen),
            ("up@0 tick@60", Verdict::Frozen),
            ("up@0 handshake lost@10 up@70", Verdict::Frozen),
            ("up@0 handshake lost@10 up@3590", Verdict::Present),
            ("up@70", Verdict::Stranger),
        ] {
            let mut absences = after(story);
            assert_eq!(absences.verdict(PEER), Verdict::Present, "{story}");
            absences.on_report(Time::ZERO, PEER, Duration::from_secs(3_600));
            assert_eq!(absences.verdict(PEER), expected, "{story}");
        }
    }

    #[test]
    fn a_long_absence_is_reported_until_the_first_handshake() {
        for (story, expected) in [
            ("up@30", None),
            ("up@31", Some(31)),
            ("up@1 lost@100 up@200 tick@259", Some(100)),
            ("up@1 lost@100 up@200 tick@260", None),
            ("up@1 lost@100 up@200 handshake", None),
        ] {
            assert_eq!(after(story).to_report(PEER).map(|it| it.as_secs()), expected, "{story}");
        }
    }
}
