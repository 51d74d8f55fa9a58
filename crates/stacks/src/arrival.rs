//! Decides whether the endpoint state of a member has arrived. Services, the key-value store and
//! the ring all go by this.
//!
//! A member that comes up or restarts is awaited until its state is complete, it answers that it
//! has none, or the wait times out. The node that waits asks, so a lost answer is requested again,
//! and nothing is sent while no member is awaited.
//!
//! Only faulty members run into the timeout. If most members are silent, the fault may be this
//! node's own, so it keeps waiting.

pub(crate) mod endpoint;
#[cfg(test)]
mod tests;

use bruit_data_structures::spaced;
use bruit_proto::{Duration, PeerId, Time};
use std::collections::BTreeMap;

/// How long endpoint state is awaited while none of it arrives: ten rounds of its gossip.
pub(crate) const STATE_TIMEOUT: Duration = Duration::from_secs(10);
/// Members are asked once no state has arrived for this long. The interval then grows by a quarter
/// with each unanswered round, which makes 17 rounds before the timeout. With 30 % packet loss, all
/// of them fail with a chance of 1e-5. A large cluster [waits longer](spaced), and asks less often.
const MIN_ROUND_INTERVAL: Duration = Duration::from_millis(100);
const MAX_ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// A round asks this many members for each answer to the previous round, and as many without one
/// once the node has found its cluster.
const QUERIES_PER_ANSWER: usize = 4;
/// The answers to a round fit in a socket's buffer, and a thousand members without state have all
/// been asked after 1.1 s.
const MAX_QUERIES_PER_ROUND: usize = 128;
/// Above this many awaited members, their state is checked at intervals instead of at each change.
const MAX_SCANNED_PER_TURN: usize = 64;

/// What this node knows about the endpoint state of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Arrival {
    /// It has all values with which the member's current process started.
    Complete,
    /// Some or all of the state is missing.
    Awaited,
    /// The member runs no endpoint state, and so cannot announce there what else it runs.
    PublishesNone(Runs),
    /// The member is faulty, or has no state and is too old to answer. It is no longer awaited.
    Overdue,
}

/// The optional protocols of a member without endpoint state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Runs {
    pub(crate) kv: bool,
    pub(crate) aggregation: bool,
}

/// How much of a member's endpoint state this node holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Received {
    All,
    /// The values up to this version, which is zero if nothing of the current process has arrived.
    UpTo(u64),
}

/// What membership and endpoint state show about a member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Evidence {
    pub(crate) session: u64,
    pub(crate) is_live: bool,
    pub(crate) received: Received,
}

/// The tracker's view of the rest of the node.
pub(crate) trait Sources {
    /// Returns `None` if `peer` is not listed.
    fn evidence(&self, peer: PeerId) -> Option<Evidence>;
    /// Returns a number that changes when endpoint state arrives.
    fn checksum(&self) -> u64;
    /// Returns whether the node has not found its cluster yet, so that its peers may not accept its
    /// requests for state.
    fn is_searching(&self) -> bool;
    /// Returns whether the node has peers, and is neither searching nor cut off.
    fn has_joined(&self) -> bool;
    /// Returns whether this node's own network works although it awaits this many members, so that
    /// their silence can be blamed on them.
    fn is_connected(&self, awaited: usize) -> bool;
    /// Returns when and whom this node asks, so that a large cluster does not ask a joiner all at
    /// once.
    fn stagger(&self) -> Stagger;
}

/// This node's place among those that await the same members.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stagger {
    /// The number of those nodes.
    pub(crate) askers: u32,
    /// The delay of the first query.
    pub(crate) delay: Duration,
    /// The first member to ask is the one after this id.
    pub(crate) after: PeerId,
}

impl Stagger {
    pub(crate) const NONE: Stagger =
        Stagger { askers: 1, delay: Duration::ZERO, after: PeerId::NONE };
}

#[derive(Debug)]
struct Wait {
    since: Time,
    /// The version up to which the state has arrived.
    version: u64,
    /// How long this node has run in its cluster since the last progress.
    silence: Duration,
}

/// How the wait for one process has ended without its state.
#[derive(Debug)]
struct Verdict {
    session: u64,
    arrival: Arrival,
}

/// The schedule of queries.
#[derive(Debug)]
struct Rounds {
    next: Time,
    interval: Duration,
    /// The time without progress after which a round follows.
    timeout: Duration,
    /// The number of answers since the last round.
    answers: usize,
    /// The awaited members are asked in turn, in the order of their ids.
    last_asked: PeerId,
}

impl Rounds {
    fn new(now: Time, stagger: Stagger) -> Rounds {
        let timeout = spaced(MIN_ROUND_INTERVAL, stagger.askers);
        let next = now + stagger.delay + timeout;
        Rounds { next, interval: timeout, timeout, answers: 0, last_asked: stagger.after }
    }
}

/// Tracks the members whose state is not complete. The member list bounds both tables.
#[derive(Debug)]
pub(crate) struct Arrivals {
    awaited: BTreeMap<PeerId, Wait>,
    verdicts: BTreeMap<PeerId, Verdict>,
    /// The members whose state the last call of [`advance`](Arrivals::advance) found complete.
    completed: Vec<PeerId>,
    rounds: Rounds,
    last_scan: Time,
    /// The checksum at the last scan, unless a member has changed since.
    scanned: Option<u64>,
    /// Since when [`Sources::has_joined`] holds.
    joined_at: Option<Time>,
}

impl Arrivals {
    pub(crate) fn new() -> Arrivals {
        Arrivals {
            awaited: BTreeMap::new(),
            verdicts: BTreeMap::new(),
            completed: Vec::new(),
            rounds: Rounds::new(Time::ZERO, Stagger::NONE),
            last_scan: Time::ZERO,
            scanned: None,
            joined_at: None,
        }
    }

    /// Returns what is known about the state of `peer`. A verdict still holds after the member has
    /// failed.
    pub(crate) fn of(&self, sources: &impl Sources, peer: PeerId) -> Arrival {
        let Some(evidence) = sources.evidence(peer) else { return Arrival::Awaited };
        match self.verdict(peer, evidence.session) {
            // Any state that has arrived is that of an earlier process.
            Some(answer @ Arrival::PublishesNone(_)) => answer,
            _ if evidence.received == Received::All => Arrival::Complete,
            verdict => verdict.unwrap_or(Arrival::Awaited),
        }
    }

    /// Returns how the wait for a process has ended, if it did so without its state.
    pub(crate) fn verdict(&self, peer: PeerId, session: u64) -> Option<Arrival> {
        self.verdicts.get(&peer).filter(|it| it.session == session).map(|verdict| verdict.arrival)
    }

    pub(crate) fn completed(&self) -> &[PeerId] {
        &self.completed
    }

    /// Returns for how many members a wait has ended without their state.
    pub(crate) fn count_without_state(&self) -> usize {
        self.verdicts.len()
    }

    /// Returns whether any live member is awaited.
    pub(crate) fn awaits_any(&self) -> bool {
        !self.awaited.is_empty()
    }

    /// Returns whether a member is awaited that came up before this node joined, or soon after.
    /// Readiness disregards later ones, because a steady stream of joiners would otherwise postpone
    /// it forever.
    pub(crate) fn awaits_initial(&self) -> bool {
        self.awaited.values().any(|wait| {
            self.joined_at.is_none_or(|joined_at| wait.since <= joined_at + STATE_TIMEOUT)
        })
    }

    /// Returns when [`advance`](Arrivals::advance) must be called at the latest.
    pub(crate) fn deadline(&self) -> Option<Time> {
        self.awaits_any().then_some(self.rounds.next)
    }

    /// Delays the next round of queries, so that those of the last one can be answered.
    pub(crate) fn postpone_round(&mut self, until: Time) {
        self.rounds.next = self.rounds.next.max(until);
    }

    /// Handles a change of another member's status, record or generation.
    pub(crate) fn on_change(&mut self, sources: &impl Sources, peer: PeerId, now: Time) {
        self.scanned = None;
        if !sources.evidence(peer).is_some_and(|evidence| evidence.is_live) {
            self.awaited.remove(&peer);
            // The failure may explain the silence, so the member is awaited again if it returns.
            if self.of(sources, peer) == Arrival::Overdue {
                self.verdicts.remove(&peer);
            }
        } else if !self.awaited.contains_key(&peer) && self.of(sources, peer) == Arrival::Awaited {
            if self.awaited.is_empty() {
                self.rounds = Rounds::new(now, sources.stagger());
                self.last_scan = now;
            }
            self.awaited.insert(peer, Wait { since: now, version: 0, silence: Duration::ZERO });
        }
    }

    /// Handles the answer that the process `session` of `peer` has no endpoint state.
    pub(crate) fn on_no_state(
        &mut self,
        sources: &impl Sources,
        peer: PeerId,
        session: u64,
        runs: Runs,
    ) {
        if sources.evidence(peer).is_none_or(|evidence| evidence.session != session) {
            return;
        }
        let was_awaited = self.awaited.remove(&peer).is_some();
        self.rounds.answers += usize::from(was_awaited);
        self.verdicts.insert(peer, Verdict { session, arrival: Arrival::PublishesNone(runs) });
    }

    /// Ends the waits that are over. Returns the members to ask whether they have endpoint state.
    pub(crate) fn advance(&mut self, sources: &impl Sources, now: Time) -> Vec<PeerId> {
        self.completed = Vec::new();
        self.joined_at = sources.has_joined().then(|| self.joined_at.unwrap_or(now));
        let checksum = Some(sources.checksum());
        let is_scan_due = (self.awaited.len() <= MAX_SCANNED_PER_TURN && self.scanned != checksum)
            || now.since(self.last_scan) >= MIN_ROUND_INTERVAL;
        if self.awaits_any() && (is_scan_due || now >= self.rounds.next) {
            self.scanned = checksum;
            let progress = self.collect_progress(sources);
            if progress.is_some() {
                self.rounds.next = self.rounds.next.max(now + self.rounds.timeout);
            }
            self.measure_silence(sources, progress, now);
        }
        if self.deadline().is_none_or(|deadline| now < deadline) {
            return Vec::new();
        }
        // No event reports that membership has dropped a departed member.
        self.verdicts.retain(|peer, _| sources.evidence(*peer).is_some());
        self.next_round(now, sources.is_searching())
    }

    /// Ends the waits for complete states. If any state has arrived, returns the start of the
    /// oldest wait that it has advanced.
    fn collect_progress(&mut self, sources: &impl Sources) -> Option<Time> {
        let mut oldest: Option<Time> = None;
        self.awaited.retain(|peer, wait| {
            let Some(evidence) = sources.evidence(*peer) else { return false };
            match evidence.received {
                Received::UpTo(version) if version <= wait.version => return true,
                Received::UpTo(version) => wait.version = version,
                Received::All => self.completed.push(*peer),
            }
            oldest = Some(oldest.map_or(wait.since, |oldest| oldest.min(wait.since)));
            evidence.received != Received::All
        });
        oldest
    }

    /// Ends the waits that have timed out. States arrive one after another, so `progress` for one
    /// member also counts for the others, unless that member came up long after them.
    fn measure_silence(&mut self, sources: &impl Sources, progress: Option<Time>, now: Time) {
        let last_scan = std::mem::replace(&mut self.last_scan, now);
        let awaited = self.awaited.len();
        self.awaited.retain(|peer, wait| {
            if sources.is_searching()
                || progress.is_some_and(|since| since <= wait.since + STATE_TIMEOUT)
            {
                wait.silence = Duration::ZERO;
                return true;
            }
            // After a longer gap, this node may have been paused.
            wait.silence += now.since(last_scan.max(wait.since)).min(MAX_ROUND_INTERVAL);
            let is_overdue = wait.silence >= STATE_TIMEOUT && sources.is_connected(awaited);
            if is_overdue && let Some(Evidence { session, .. }) = sources.evidence(*peer) {
                self.verdicts.insert(*peer, Verdict { session, arrival: Arrival::Overdue });
            }
            !is_overdue
        });
    }

    fn next_round(&mut self, now: Time, is_searching: bool) -> Vec<PeerId> {
        let Rounds { interval, answers, last_asked, .. } = self.rounds;
        // Nodes that start together all await each other, and no wait times out during the search.
        // In a large cluster, hundreds await each joiner.
        let is_crowded = self.rounds.timeout > MIN_ROUND_INTERVAL;
        let least = if is_searching || is_crowded { 1 } else { QUERIES_PER_ANSWER };
        let count = (answers * QUERIES_PER_ANSWER).clamp(least, MAX_QUERIES_PER_ROUND);
        let later = self.awaited.range(last_asked..).skip_while(|(peer, _)| **peer == last_asked);
        let in_turn = later.chain(self.awaited.range(..=last_asked));
        let asked: Vec<PeerId> = in_turn
            .filter(|(_, wait)| wait.version == 0)
            .map(|(peer, _)| *peer)
            .take(count)
            .collect();
        let interval = if answers > 0 { MIN_ROUND_INTERVAL } else { interval };
        self.rounds = Rounds {
            next: now + interval,
            interval: (interval * 5 / 4).min(MAX_ROUND_INTERVAL),
            answers: 0,
            last_asked: asked.last().copied().unwrap_or(last_asked),
            ..self.rounds
        };
        asked
    }
}
