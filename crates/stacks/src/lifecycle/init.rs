//! Decides whether the operator's request creates a cluster.
//!
//! The node asks all its seeds in rounds. A seed that agrees promises not to agree with another
//! node, or to create a cluster itself, for [`PROMISE_TIME`]. The asker relies on that for less
//! time, counted from its request, so two nodes with a common seed never both succeed. Promises
//! are not stored: a node that has just started makes none until those of its last process are over.

use super::seeds::Seeds;
use bruit_proto::{Duration, PeerId, Time, mutant};
use std::collections::BTreeMap;
use std::net::SocketAddr;

const ROUND_INTERVAL: Duration = Duration::from_millis(250);
const PROMISE_TIME: Duration = Duration::from_secs(3);
const RELIANCE_TIME: Duration = Duration::from_secs(2);
/// How long the seeds, and then the disk, may take. It outlasts a promise to another node.
const TIMEOUT: Duration = Duration::from_secs(5);

/// A seed's answer to a node that wants to create a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Vote {
    /// It knows of no cluster.
    Agrees,
    /// Another node may be creating one.
    Busy,
    /// It belongs to a cluster.
    HasCluster,
}

/// The reason why a node has not created a cluster.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InitRefusal {
    /// This node belongs to a cluster, or is joining one.
    #[error("this node already belongs to a cluster, or is joining one")]
    HasCluster,
    /// This seed belongs to a cluster.
    #[error("the seed {0} already belongs to a cluster")]
    SeedHasCluster(SocketAddr),
    /// The name of a seed does not resolve.
    #[error("the name of a seed does not resolve, so a cluster may exist behind it")]
    UnresolvedSeed,
    /// These seeds have not answered.
    #[error(
        "no answer from {}, which may belong to a cluster",
        .0.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(", ")
    )]
    SilentSeeds(Vec<SocketAddr>),
    /// Another request is running, here or on another node, or a seed has just restarted.
    #[error("another request to create the cluster is running, or a seed has just restarted")]
    Concurrent,
    /// This node cannot write to its disk.
    #[error("this node cannot write to its data directory")]
    Disk,
    /// The disk has not confirmed the cluster in time. It exists as soon as the disk does.
    #[error("the disk is failing or slow; the cluster exists as soon as it has been written")]
    Unconfirmed,
    /// This node is leaving.
    #[error("this node is leaving")]
    Leaving,
}

/// What a node knows in a turn.
pub(super) struct Evidence<'a> {
    pub(super) seeds: &'a Seeds,
    /// What keeps this node itself from creating a cluster.
    pub(super) obstacle: Option<InitRefusal>,
    /// Whether a cluster that knows this node may not have called it yet.
    pub(super) is_listening: bool,
    /// Whether the new database is on disk.
    pub(super) is_stored: bool,
}

/// What the node has to do.
pub(super) enum Action {
    AskSeeds,
    CreateDatabase,
    /// Become the first member. Only now may others learn of the cluster: after a crash they would
    /// wait for a database that does not exist.
    Found,
    Refuse(InitRefusal),
}

#[derive(Debug, Default)]
pub(super) struct Init {
    /// The node that this one has agreed with, and until when.
    promise: Option<(PeerId, Time)>,
    step: Option<Step>,
}

#[derive(Debug)]
enum Step {
    Asking(Attempt),
    /// The deadline is `None` once the caller has been told that it has passed.
    Storing {
        deadline: Option<Time>,
    },
}

#[derive(Debug)]
struct Attempt {
    force: bool,
    deadline: Time,
    next_round: Time,
    /// The last answer of each seed, by its token, and when it was requested.
    votes: BTreeMap<u16, (Vote, Time)>,
    has_given_way: bool,
}

impl Init {
    pub(super) fn on_start(&mut self, now: Time) {
        self.promise = Some((PeerId::NONE, now + PROMISE_TIME));
    }

    /// Starts an attempt. With `force`, it succeeds although seeds are silent.
    pub(super) fn begin(&mut self, now: Time, force: bool) {
        self.step = Some(Step::Asking(Attempt {
            force,
            deadline: now + TIMEOUT,
            next_round: now,
            votes: BTreeMap::new(),
            has_given_way: false,
        }));
    }

    pub(super) fn is_running(&self) -> bool {
        self.step.is_some()
    }

    pub(super) fn is_storing(&self) -> bool {
        matches!(self.step, Some(Step::Storing { .. }))
    }

    /// Returns whether a seed's agreement is missing, or will be before a slow answer arrives.
    pub(super) fn needs_vote_of(&self, token: u16, now: Time) -> bool {
        let soon = now + RELIANCE_TIME / 2;
        matches!(&self.step, Some(Step::Asking(attempt)) if !attempt.is_backed_by(token, soon))
    }

    /// Answers `asker`, if this node knows of no cluster. Of two that ask each other, the one
    /// without precedence gives way.
    pub(super) fn vote(&mut self, asker: PeerId, has_precedence: bool, now: Time) -> Vote {
        match &mut self.step {
            _ if mutant("seed agrees to every init") => return Vote::Agrees,
            Some(Step::Asking(attempt)) if has_precedence => attempt.has_given_way = true,
            Some(_) => return Vote::Busy,
            None => {}
        }
        if self.promise.is_some_and(|(other, until)| other != asker && now < until) {
            return Vote::Busy;
        }
        self.promise = Some((asker, now + PROMISE_TIME));
        Vote::Agrees
    }

    pub(super) fn on_vote(&mut self, token: u16, vote: Vote, requested_at: Time) {
        if let Some(Step::Asking(attempt)) = &mut self.step {
            attempt.votes.insert(token, (vote, requested_at));
        }
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        match self.step.as_ref()? {
            Step::Asking(attempt) => Some(attempt.next_round),
            Step::Storing { deadline } => *deadline,
        }
    }

    pub(super) fn next(&mut self, now: Time, evidence: Evidence<'_>) -> Option<Action> {
        let has_promised = self.promise.is_some_and(|(_, until)| now < until);
        let action = match self.step.as_mut()? {
            Step::Asking(attempt) => attempt.next(now, evidence, has_promised)?,
            Step::Storing { .. } if evidence.is_stored || mutant("init ends before its write") => {
                Action::Found
            }
            Step::Storing { deadline } => {
                deadline.take_if(|at| now >= *at)?;
                return Some(Action::Refuse(InitRefusal::Unconfirmed));
            }
        };
        match action {
            Action::AskSeeds => {}
            Action::CreateDatabase => {
                self.step = Some(Step::Storing { deadline: Some(now + TIMEOUT) })
            }
            Action::Found | Action::Refuse(_) => self.step = None,
        }
        Some(action)
    }
}

impl Attempt {
    fn is_backed_by(&self, token: u16, now: Time) -> bool {
        matches!(self.votes.get(&token), Some((Vote::Agrees, at)) if now < *at + RELIANCE_TIME)
    }

    fn next(&mut self, now: Time, evidence: Evidence<'_>, has_promised: bool) -> Option<Action> {
        let Evidence { seeds, obstacle, is_listening, .. } = evidence;
        let voted = |wanted: Vote| {
            seeds.all().find(|seed| self.votes.get(&seed.token).is_some_and(|it| it.0 == wanted))
        };
        let refusal = obstacle
            .or(voted(Vote::HasCluster).map(|seed| InitRefusal::SeedHasCluster(seed.address)))
            .or(self.has_given_way.then_some(InitRefusal::Concurrent));
        if let Some(refusal) = refusal {
            return Some(Action::Refuse(refusal));
        }
        let is_busy = has_promised || voted(Vote::Busy).is_some();
        let silent = seeds.unreached(|seed| self.is_backed_by(seed.token, now));
        let silence = if !seeds.is_resolved() || seeds.has_vacant_name() {
            Some(InitRefusal::UnresolvedSeed)
        } else {
            (!silent.is_empty()).then_some(InitRefusal::SilentSeeds(silent))
        };
        // Seeds that this node has not asked, because it was paused, have not been silent.
        if now >= self.next_round + ROUND_INTERVAL * 4 {
            self.deadline = now + TIMEOUT;
        }
        let is_late = now >= self.deadline;
        let ignores_silence = is_late && (self.force || mutant("init ignores a silent seed"));
        match is_busy.then_some(InitRefusal::Concurrent).or(silence.filter(|_| !ignores_silence)) {
            None if !is_listening => Some(Action::CreateDatabase),
            Some(refusal) if is_late => Some(Action::Refuse(refusal)),
            _ if now < self.next_round => None,
            _ => {
                self.next_round = now + ROUND_INTERVAL;
                Some(Action::AskSeeds)
            }
        }
    }
}
