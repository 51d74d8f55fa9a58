//! Detects differences between replicas that repair fails to close.
//!
//! The key-value store, endpoint state and user events each feed a [`Stalls`] from their existing
//! messages, so all three follow its rule. The module `progress` of `bruit-stacks` words the
//! result.

use bruit_proto::{CloseReason, Duration, PeerId, Time, mix};

/// A difference is stalled once peers have confirmed it for this long without any progress. That
/// leaves a quarter of a minute for finding it.
pub const STALL_AFTER: Duration = Duration::from_secs(45);
/// The most that one confirmation adds to the age of a difference. In a longer silence, one side
/// may have been suspended, and repair had no chance.
const MAX_STEP: Duration = Duration::from_secs(15);
/// A difference that no peer confirms for this long is no longer known to exist.
const EVIDENCE_LIFETIME: Duration = Duration::from_secs(30);
/// The size of the sample of differences, at most 14 kB. Stuck ones stay in it as others close.
const MAX_DIFFERENCES: usize = 64;
/// The maximum number of peers for each difference, twice the number of concurrent transfers.
const MAX_PEERS: usize = 16;

/// The likely reason why repair makes no progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StallCause {
    /// Connections open, and then stall or break. This is typical of a wrong MTU.
    TransfersStall,
    /// Connection attempts time out or find no route.
    ConnectionsTimeOut,
    /// Connection attempts are refused.
    ConnectionsRefused,
    /// Small datagrams arrive, and those with the data do not.
    DatagramsLost,
    /// The local node has no room for the data.
    Full,
    /// The data arrives, and its timestamps are too far ahead to be accepted.
    ClockSkew,
    /// There is no evidence of a cause.
    Unknown,
    /// Round trips take seconds, so the link is too slow for its traffic.
    SlowLink,
}

impl StallCause {
    /// Returns what the end of an outbound stream shows, or `None` if it ended normally.
    pub fn of_stream(has_connected: bool, reason: CloseReason) -> Option<StallCause> {
        match reason {
            CloseReason::Done => None,
            _ if has_connected => Some(StallCause::TransfersStall),
            CloseReason::Refused => Some(StallCause::ConnectionsRefused),
            CloseReason::Late | CloseReason::Reset => Some(StallCause::ConnectionsTimeOut),
        }
    }
}

/// A summary of the stalled differences.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stall {
    /// The peers that have confirmed them, sorted by id.
    pub peers: Vec<PeerId>,
    /// The age of the oldest.
    pub duration: Duration,
    /// Why the last attempt at repair failed, if that is known.
    pub cause: Option<StallCause>,
}

/// A difference that is due to be confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recheck<S> {
    /// What differs.
    pub subject: S,
    /// The peer to ask.
    pub peer: PeerId,
    /// For how long it has been open without progress.
    pub age: Duration,
}

#[derive(Debug)]
struct Difference<S> {
    subject: S,
    /// The peers that have confirmed it, the latest last. Never empty.
    peers: Vec<PeerId>,
    confirmed_at: Time,
    age: Duration,
    cause: Option<StallCause>,
}

impl<S> Difference<S> {
    fn is_current(&self, now: Time) -> bool {
        now.since(self.confirmed_at) < EVIDENCE_LIFETIME
    }

    fn confirm(&mut self, now: Time, peer: PeerId) {
        self.age += now.since(self.confirmed_at).min(MAX_STEP);
        self.confirmed_at = now;
        self.peers.retain(|other| *other != peer);
        if self.peers.len() == MAX_PEERS {
            self.peers.remove(0);
        }
        self.peers.push(peer);
    }
}

/// The known differences between a replica and its peers.
///
/// A difference has a subject `S`: an item that the replica lacks, or the peer whose checksum
/// differs. It ages only when a peer confirms it, and only evidence about the
/// same subject closes it. So neither silence nor a stream of short-lived differences causes a
/// stall, and success with other items or other peers does not hide one.
#[derive(Debug)]
pub struct Stalls<S> {
    /// Sorted by subject.
    open: Vec<Difference<S>>,
    next_recheck: Time,
}

impl<S> Default for Stalls<S> {
    fn default() -> Self {
        Stalls { open: Vec::new(), next_recheck: Time::ZERO }
    }
}

impl<S: Copy + Ord> Stalls<S> {
    /// Records the differences that a message from `peer` shows.
    pub fn observe(&mut self, now: Time, peer: PeerId, subjects: &[S]) {
        if subjects.is_empty() {
            return;
        }
        self.open.retain(|difference| difference.is_current(now));
        // The start varies, so that every subject of a long list can enter the sample.
        let (head, tail) = subjects.split_at((mix(now.0) % subjects.len() as u64) as usize);
        for &subject in tail.iter().chain(head) {
            match self.position(subject) {
                Ok(at) => self.open[at].confirm(now, peer),
                Err(at) if self.open.len() < MAX_DIFFERENCES => {
                    let difference = Difference {
                        subject,
                        peers: vec![peer],
                        confirmed_at: now,
                        age: Duration::ZERO,
                        cause: None,
                    };
                    self.open.insert(at, difference);
                }
                Err(_) => {}
            }
        }
    }

    /// Replaces all differences with that in `whole`, which takes the age of the oldest.
    pub fn combine(&mut self, now: Time, peer: PeerId, whole: S) {
        self.open.retain(|difference| difference.is_current(now));
        self.open.sort_by_key(|difference| std::cmp::Reverse(difference.age));
        self.open.truncate(1);
        if let Some(oldest) = self.open.first_mut() {
            oldest.subject = whole;
        }
        self.observe(now, peer, &[whole]);
    }

    /// Closes the difference in `subject`.
    pub fn close(&mut self, subject: S) {
        if self.contains(subject) {
            self.retain(|other| other != subject);
        }
    }

    /// Closes the differences for which `is_open` is false.
    pub fn retain(&mut self, is_open: impl Fn(S) -> bool) {
        self.prune(|difference| is_open(difference.subject));
    }

    /// Discards the evidence of the peers for which `is_present` is false.
    pub fn retain_peers(&mut self, is_present: impl Fn(PeerId) -> bool) {
        self.prune(|difference| {
            difference.peers.retain(|peer| is_present(*peer));
            !difference.peers.is_empty()
        });
    }

    /// Records that a large transfer from `peer` has advanced. The differences with that peer may
    /// be waiting for their turn.
    pub fn on_progress(&mut self, now: Time, peer: PeerId) {
        for difference in self.open.iter_mut().filter(|open| open.peers.contains(&peer)) {
            difference.confirm(now, peer);
            difference.age = Duration::ZERO;
            difference.cause = None;
        }
    }

    /// Records why an exchange with `peer` has failed.
    pub fn on_failure(&mut self, peer: PeerId, cause: StallCause) {
        for difference in self.open.iter_mut().filter(|open| open.peers.contains(&peer)) {
            difference.cause = Some(cause);
        }
    }

    /// Returns whether the difference in `subject` is open.
    pub fn contains(&self, subject: S) -> bool {
        self.position(subject).is_ok()
    }

    /// Returns why the last attempt to repair the difference in `subject` has failed, if it has.
    pub fn cause(&self, subject: S) -> Option<StallCause> {
        self.open[self.position(subject).ok()?].cause
    }

    /// Returns the subjects of the open differences in order, each with its age.
    pub fn ages(&self) -> impl Iterator<Item = (S, Duration)> {
        self.open.iter().map(|difference| (difference.subject, difference.age))
    }

    /// Closes the differences that no peer has confirmed for a long time.
    pub fn expire(&mut self, now: Time) {
        self.prune(|difference| difference.is_current(now));
    }

    /// Returns whether no difference is open.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Returns whether an attempt to repair an open difference has failed.
    pub fn has_failure(&self) -> bool {
        self.open.iter().any(|difference| difference.cause.is_some())
    }

    /// Returns the oldest difference that has been open for `interval`, once per `interval`. Random
    /// exchanges may not confirm it in time if the cluster is idle or large.
    pub fn recheck(&mut self, now: Time, interval: Duration) -> Option<Recheck<S>> {
        if self.is_empty() || now < self.next_recheck {
            return None;
        }
        self.expire(now);
        // Without the time since its last confirmation, a new difference could expire unchecked.
        let age = |open: &Difference<S>| open.age + now.since(open.confirmed_at);
        let due = self.open.iter_mut().filter(|open| age(open) >= interval);
        let oldest = due.max_by_key(|open| age(open))?;
        self.next_recheck = now + interval;
        let peer = oldest.peers[0];
        oldest.peers.rotate_left(1);
        Some(Recheck { subject: oldest.subject, peer, age: age(oldest) })
    }

    /// Returns the stalled differences, if there are any.
    pub fn stall(&self, now: Time) -> Option<Stall> {
        self.stall_among(now, |_| true)
    }

    /// Like [`stall`](Self::stall), for the subjects for which `is_relevant` is true.
    pub fn stall_among(&self, now: Time, is_relevant: impl Fn(S) -> bool) -> Option<Stall> {
        let stalled = self.open.iter().filter(|open| {
            open.age >= STALL_AFTER && open.is_current(now) && is_relevant(open.subject)
        });
        let duration = stalled.clone().map(|open| open.age).max()?;
        let cause = stalled.clone().find_map(|open| open.cause);
        let mut peers: Vec<PeerId> = stalled.flat_map(|open| &open.peers).copied().collect();
        peers.sort_unstable();
        peers.dedup();
        Some(Stall { peers, duration, cause })
    }

    fn position(&self, subject: S) -> Result<usize, usize> {
        self.open.binary_search_by_key(&subject, |difference| difference.subject)
    }

    fn prune(&mut self, keep: impl FnMut(&mut Difference<S>) -> bool) {
        self.open.retain_mut(keep);
        if self.is_empty() {
            self.open.shrink_to_fit();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: PeerId = PeerId(1);
    const OTHER: PeerId = PeerId(2);

    fn at(second: u64) -> Time {
        Time(second * 1_000_000)
    }

    fn confirmed_at(seconds: &[u64]) -> Stalls<u32> {
        let mut stalls = Stalls::default();
        for second in seconds {
            stalls.observe(at(*second), PEER, &[7]);
        }
        stalls
    }

    #[test]
    fn only_confirmations_age_a_difference() {
        assert!(confirmed_at(&[0, 15, 30, 45]).stall(at(45)).is_some());
        assert_eq!(confirmed_at(&[0, 15, 30, 45]).stall(at(75)), None);
        assert_eq!(confirmed_at(&[0, 15, 30]).stall(at(59)), None);
        assert_eq!(confirmed_at(&[0, 29, 58]).stall(at(58)), None);
        assert_eq!(confirmed_at(&[0, 15, 30, 600]).stall(at(600)), None);
    }

    #[test]
    fn only_evidence_about_the_same_subject_or_peer_ends_a_stall() {
        let inputs: [fn(&mut Stalls<u32>, u32, PeerId); 3] = [
            |stalls, subject, _| stalls.close(subject),
            |stalls, _, peer| stalls.on_progress(at(45), peer),
            |stalls, _, peer| stalls.retain_peers(|other| other != peer),
        ];
        for input in inputs {
            let mut stalls = confirmed_at(&[0, 15, 30, 45]);
            stalls.observe(at(45), OTHER, &[8]);
            input(&mut stalls, 8, OTHER);
            assert_eq!(stalls.stall(at(45)).map(|stall| stall.peers), Some(vec![PEER]));
            input(&mut stalls, 7, PEER);
            assert_eq!(stalls.stall(at(45)), None);
        }
    }

    #[test]
    fn an_unconfirmed_difference_is_rechecked_before_a_younger_one() {
        let mut stalls = confirmed_at(&[0]);
        stalls.observe(at(10), OTHER, &[8]);
        stalls.observe(at(15), OTHER, &[8]);
        let recheck = stalls.recheck(at(20), Duration::from_secs(5));
        assert_eq!(recheck, Some(Recheck { subject: 7, peer: PEER, age: Duration::from_secs(20) }));
    }

    #[test]
    fn bounded_sample_finds_the_stuck_difference_among_many() {
        let subjects: Vec<u32> = (0..500).collect();
        let mut stalls = Stalls::default();
        for second in 1..=90 {
            stalls.observe(at(second), PeerId(second), &subjects);
            assert_eq!(stalls.open.len(), MAX_DIFFERENCES);
            stalls.retain(|subject| subject == 499);
        }
        assert_eq!(stalls.stall(at(90)).map(|stall| stall.peers.len()), Some(MAX_PEERS));
    }
}
