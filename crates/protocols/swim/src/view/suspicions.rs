//! The running suspicions, each with the evidence about its suspect.

use crate::Update;
use crate::message::MAX_ACCUSERS;
use bruit_proto::{Duration, PeerId, Time, mutant};
use std::collections::BTreeMap;

/// A received verdict that takes effect unless the suspect refutes it first.
#[derive(Clone, Copy)]
pub(crate) struct Verdict {
    /// The member that has declared the death.
    pub(crate) by: PeerId,
    /// The peer that has reported it.
    pub(crate) from: Option<PeerId>,
    pub(crate) at: Time,
}

/// What the local node knows about the host of a suspect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Host {
    /// No connection attempt has had a result.
    Unknown,
    /// It has refused a connection, or there is no route to it.
    Closed,
    /// It has accepted a connection, so the suspicion lasts at least until this time.
    Accepting(Time),
}

pub(crate) struct Suspicion {
    peer: PeerId,
    incarnation: u64,
    /// The initiator, followed by each distinct confirming member.
    accusers: Vec<PeerId>,
    since: Time,
    /// When the local node first sent the suspect a ping with this suspicion.
    pinged: Option<Time>,
    verdict: Option<Verdict>,
    /// The number of last calls made so far.
    last_calls: u32,
    host: Host,
    /// The number of times that a check for a pause has been due.
    pause_checks: u32,
    /// Whether a local survey has found the member silent. The survey's rate then limits the last
    /// calls.
    is_surveyed: bool,
    /// Whether a sync has reported the member as dead.
    is_dead_elsewhere: bool,
    /// Whether the last calls check that report. The limit on such checks then covers them.
    is_checking_report: bool,
    /// Among many suspects, scans skip this one until then. New evidence about it resets the time.
    review_at: Time,
}

impl Suspicion {
    pub(crate) fn peer(&self) -> PeerId {
        self.peer
    }

    pub(crate) fn incarnation(&self) -> u64 {
        self.incarnation
    }

    pub(crate) fn since(&self) -> Time {
        self.since
    }

    pub(crate) fn as_update(&self) -> Update {
        let accusers = self.accusers.clone();
        Update::Suspect { peer: self.peer, incarnation: self.incarnation, accusers }
    }

    /// Adds an accuser, unless it is known or is the suspect itself. Returns whether it did.
    pub(super) fn add_accuser(&mut self, by: PeerId) -> bool {
        let is_known = self.accusers.contains(&by)
            && !mutant("counter of confirmations counts one accuser twice");
        let is_added = self.accusers.len() < MAX_ACCUSERS && by != self.peer && !is_known;
        if is_added {
            self.accusers.push(by);
            self.review_at = Time::ZERO;
        }
        is_added
    }

    pub(crate) fn pinged(&self) -> Option<Time> {
        self.pinged
    }

    pub(super) fn note_ping(&mut self, now: Time) {
        self.pinged.get_or_insert(now);
    }

    pub(crate) fn verdict(&self) -> Option<Verdict> {
        self.verdict
    }

    /// Makes the suspicion end with `verdict` at the latest. The first last call has been made or
    /// refused.
    pub(crate) fn shorten(&mut self, verdict: Verdict) {
        self.verdict.get_or_insert(verdict);
        self.last_calls = self.last_calls.max(1);
        self.review_at = Time::ZERO;
    }

    /// Like [`shorten`](Suspicion::shorten), but both last calls are still made.
    pub(crate) fn shorten_after_last_calls(&mut self, verdict: Verdict) {
        self.shorten(verdict);
        self.last_calls = 0;
        self.is_checking_report = true;
    }

    pub(crate) fn last_calls(&self) -> u32 {
        self.last_calls
    }

    /// Counts a last call. Returns whether another limit covers it already.
    pub(crate) fn count_last_call(&mut self) -> bool {
        self.last_calls += 1;
        self.is_surveyed || self.is_checking_report
    }

    pub(crate) fn host(&self) -> Host {
        self.host
    }

    pub(crate) fn set_host(&mut self, host: Host) {
        self.host = host;
        self.review_at = Time::ZERO;
    }

    pub(crate) fn pause_checks(&self) -> u32 {
        self.pause_checks
    }

    pub(crate) fn count_pause_check(&mut self) {
        self.pause_checks += 1;
    }

    pub(crate) fn is_surveyed(&self) -> bool {
        self.is_surveyed
    }

    pub(crate) fn mark_surveyed(&mut self) {
        self.is_surveyed = true;
    }

    pub(crate) fn is_dead_elsewhere(&self) -> bool {
        self.is_dead_elsewhere
    }

    pub(crate) fn mark_dead_elsewhere(&mut self) {
        self.is_dead_elsewhere = true;
    }

    pub(crate) fn needs_review(&self, now: Time) -> bool {
        self.review_at <= now
    }

    pub(crate) fn defer_review(&mut self, until: Time) {
        self.review_at = until;
    }
}

/// The suspicion of each member whose status is `Suspect`.
pub(crate) struct Suspicions {
    by_peer: BTreeMap<PeerId, Suspicion>,
}

bruit_data_structures::idle!(Suspicions { by_peer: BTreeMap::new() });

impl Suspicions {
    pub(crate) fn count(&self) -> usize {
        self.by_peer.len()
    }

    pub(crate) fn get(&self, peer: PeerId) -> Option<&Suspicion> {
        self.by_peer.get(&peer)
    }

    pub(crate) fn accusers(&self, peer: PeerId) -> &[PeerId] {
        self.by_peer.get(&peer).map_or(&[], |s| &s.accusers)
    }

    /// Returns the suspicion of `peer`, if it concerns `incarnation`.
    pub(crate) fn at(&self, peer: PeerId, incarnation: u64) -> Option<&Suspicion> {
        self.get(peer).filter(|suspicion| suspicion.incarnation == incarnation)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Suspicion> {
        self.by_peer.values()
    }

    pub(super) fn get_mut(&mut self, peer: PeerId) -> Option<&mut Suspicion> {
        self.by_peer.get_mut(&peer)
    }

    /// Starts a suspicion without accusers, in place of any earlier one.
    pub(super) fn begin(&mut self, peer: PeerId, incarnation: u64, now: Time) {
        let suspicion = Suspicion {
            peer,
            incarnation,
            accusers: vec![],
            since: now,
            pinged: None,
            verdict: None,
            last_calls: 0,
            host: Host::Unknown,
            pause_checks: 0,
            is_surveyed: false,
            is_dead_elsewhere: false,
            is_checking_report: false,
            review_at: Time::ZERO,
        };
        self.by_peer.insert(peer, suspicion);
    }

    pub(super) fn take(&mut self, peer: PeerId) -> Option<Suspicion> {
        self.by_peer.remove(&peer)
    }

    /// Removes the suspicion of `peer` and returns whether there was one.
    pub(super) fn end(&mut self, peer: PeerId) -> bool {
        if mutant("suspicion fires although refuted") && self.by_peer.contains_key(&peer) {
            return true;
        }
        self.by_peer.remove(&peer).is_some()
    }

    /// Extends every suspicion by `lost`, the length of a local pause.
    pub(super) fn shift(&mut self, lost: Duration) {
        for suspicion in self.by_peer.values_mut() {
            suspicion.since = suspicion.since + lost;
            suspicion.pinged = suspicion.pinged.map(|at| at + lost);
            if let Some(verdict) = &mut suspicion.verdict {
                verdict.at = verdict.at + lost;
            }
            if let Host::Accepting(until) = &mut suspicion.host {
                *until = *until + lost;
            }
        }
    }

    /// Maps the elapsed time of each suspicion through `elapsed`.
    pub(super) fn rescale(&mut self, now: Time, elapsed: impl Fn(Duration) -> Duration) {
        for s in self.by_peer.values_mut() {
            s.since = now - elapsed(now.since(s.since));
        }
    }
}
