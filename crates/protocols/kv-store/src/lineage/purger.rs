//! The stages of the operator's purge: it checks the live replicas, starts a generation, and waits
//! until they have [followed](super::follower).
//!
//! The checks let the replicas [follow without a copy](super::survey), and spare them from having to
//! drop and save values that this node merely has not received yet.
//!
//! A replica knows only that it was surveyed, not whether it matched. So if one is left out before
//! it has matched, the checks start again under another id, which that replica has never seen.
//! They also start again if a mirror's copy arrives from below the horizon. It may be the delete of
//! a value that a replica still had when it matched.

use crate::compare::{RangeChecksums, Ranges};
use crate::generation::Source;
use crate::message::Report;
use crate::{Generation, KeyHash, PurgeError, PurgeStage, PurgeStatus};
use bruit_proto::{Duration, PeerId, Time, Wall};
use std::collections::{BTreeMap, BTreeSet};

pub(super) const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// The checks fail when no further key range has matched for this long.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);
/// The difference between two clocks, in milliseconds, above which one is known to be wrong.
const MAX_SKEW_MS: u64 = 60_000;

#[derive(Debug)]
pub(super) struct Purger {
    status: PurgeStatus,
    plan: Plan,
    /// The local checksums in the last survey; `None` before the first.
    checksums: Option<RangeChecksums>,
    /// The ranges that have matched, for each replica that has answered.
    matched: BTreeMap<PeerId, Ranges>,
    wrong_clocks: BTreeSet<PeerId>,
    deadline: Time,
    next_round: Time,
}

#[derive(Debug)]
pub(super) struct Plan {
    /// The copy that is being checked.
    pub(super) source: Source,
    /// The generation that the purge starts. Its id also identifies the survey.
    pub(super) generation: Generation,
    /// The keys whose tombstones stay.
    pub(super) spared: BTreeSet<KeyHash>,
}

/// What the node knows at the start of a round.
pub(super) struct Evidence {
    /// The local copy, or why it cannot be purged.
    pub(super) source: Result<Source, PurgeError>,
    /// The progress of this purge's sweep in thousandths, while that runs.
    pub(super) swept: Option<u16>,
    /// Whether every member is known to run the store, or not to run it.
    pub(super) knows_members: bool,
    /// The live peers that may be replicas.
    pub(super) replicas: Vec<PeerId>,
    /// Those that have not settled in this purge's generation or a later one.
    pub(super) behind: BTreeSet<PeerId>,
}

/// What the node has to do in a round.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// Ask the awaited replicas for reports, and call [`Purger::on_surveyed`].
    Survey,
    /// Start the generation.
    Commit,
    /// Ask the awaited replicas for their generations.
    AskFollowers,
}

impl Purger {
    pub(super) fn new(status: PurgeStatus, plan: Plan, now: Time) -> Purger {
        Purger {
            status,
            plan,
            checksums: None,
            matched: BTreeMap::new(),
            wrong_clocks: BTreeSet::new(),
            deadline: now + CHECK_TIMEOUT,
            next_round: now,
        }
    }

    pub(super) fn status(&self) -> &PurgeStatus {
        &self.status
    }

    pub(super) fn plan(&self) -> &Plan {
        &self.plan
    }

    pub(super) fn next_round(&self) -> Option<Time> {
        (!self.status.is_finished()).then_some(self.next_round)
    }

    pub(super) fn on_peer_failed(&mut self, peer: PeerId) {
        if self.status.stage == PurgeStage::Checking && !self.status.options.force {
            self.status.stage = PurgeStage::Refused(PurgeError::LostMembers(vec![peer]));
        }
    }

    pub(super) fn on_surveyed(&mut self, checksums: RangeChecksums) {
        self.checksums = Some(checksums);
    }

    pub(super) fn on_report(&mut self, peer: PeerId, report: &Report, now: Time, wall: Wall) {
        let is_awaited =
            self.status.stage == PurgeStage::Checking && self.plan.generation.id() == report.id;
        let Some(checksums) = self.checksums.as_ref().filter(|_| is_awaited) else { return };
        let matched = self.matched.entry(peer).or_default();
        let matching = Ranges::matching(checksums, &report.checksums);
        let can_follow = report.can_follow && report.source == self.plan.source;
        if report.wall.0.abs_diff(wall.0) > MAX_SKEW_MS {
            self.wrong_clocks.insert(peer);
        } else if can_follow && !matched.contains(matching) {
            matched.add(matching);
            self.deadline = now + CHECK_TIMEOUT;
        }
    }

    pub(super) fn run_round(&mut self, now: Time, evidence: Evidence) -> Option<Action> {
        self.next_round = now + ROUND_INTERVAL;
        let (stage, action) = match (&self.status.stage, evidence.swept) {
            (PurgeStage::Checking, _) => match self.check(now, evidence) {
                Ok(Action::Commit) if self.status.options.dry_run => (PurgeStage::Done, None),
                Ok(Action::Commit) => (PurgeStage::Removing, Some(Action::Commit)),
                Ok(action) => (PurgeStage::Checking, Some(action)),
                Err(error) => (PurgeStage::Refused(error), None),
            },
            (PurgeStage::Removing, Some(progress)) => {
                self.status.progress = progress;
                (PurgeStage::Removing, None)
            }
            _ => {
                self.status.progress = 1000;
                let is_gone = |peer: &&PeerId| !evidence.replicas.contains(peer);
                self.status.replicas -= self.status.waiting_for.iter().filter(is_gone).count();
                self.status.waiting_for.retain(|peer| evidence.behind.contains(peer));
                let is_done = self.status.waiting_for.is_empty();
                let stage = if is_done { PurgeStage::Done } else { PurgeStage::Replicating };
                (stage, Some(Action::AskFollowers))
            }
        };
        self.status.stage = stage;
        action
    }

    /// Discards the results of the checks, if they are running.
    pub(super) fn restart_checks(&mut self, now: Time) {
        if self.status.stage == PurgeStage::Checking && self.checksums.is_some() {
            self.plan.generation.renew_id();
            self.matched.clear();
            self.deadline = now + CHECK_TIMEOUT;
        }
    }

    fn has_matched(&self, peer: PeerId) -> bool {
        self.matched.get(&peer).is_some_and(|ranges| ranges.is_all())
    }

    fn check(&mut self, now: Time, evidence: Evidence) -> Result<Action, PurgeError> {
        if evidence.source? != self.plan.source {
            return Err(PurgeError::Running);
        }
        if !self.wrong_clocks.is_empty() {
            return Err(PurgeError::Clocks(self.wrong_clocks.iter().copied().collect()));
        }
        let is_left_out =
            |peer: &PeerId| !self.has_matched(*peer) && !evidence.replicas.contains(peer);
        if self.status.waiting_for.iter().any(is_left_out) {
            self.restart_checks(now);
        }
        self.status.replicas = evidence.replicas.len();
        let is_pending = |peer: &PeerId| !self.has_matched(*peer);
        self.status.waiting_for = evidence.replicas.iter().copied().filter(is_pending).collect();
        // What the node knows of its members is current from the second round.
        let knows_members = self.checksums.is_some() && evidence.knows_members;
        if knows_members && self.status.waiting_for.is_empty() {
            if !self.status.options.dry_run {
                self.status.waiting_for = evidence.replicas;
            }
            return Ok(Action::Commit);
        }
        if now < self.deadline {
            return Ok(Action::Survey);
        }
        let (differing, silent): (Vec<PeerId>, Vec<PeerId>) =
            self.status.waiting_for.iter().partition(|peer| self.matched.contains_key(peer));
        Err(if !silent.is_empty() {
            PurgeError::Unanswered(silent)
        } else if !differing.is_empty() {
            PurgeError::Differing(differing)
        } else {
            PurgeError::NotSynced
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::purge::PurgeOptions;
    use bruit_data_structures::Hlc;

    const SOURCE: Source = Source { database: 1, generation: 0 };
    const PEER: PeerId = PeerId(2);

    /// Returns a purger with one peer after a story, and the action of its last round. The first
    /// round has run, and each `round` is the next one.
    fn after(options: PurgeOptions, story: &str) -> (Purger, Option<Action>) {
        let status = PurgeStatus {
            id: 1,
            options,
            tombstones: 1,
            bytes: 64,
            horizon: None,
            progress: 0,
            replicas: 1,
            waiting_for: vec![PEER],
            stage: PurgeStage::Checking,
        };
        let generation = Generation::default().next(7, Hlc(1));
        let plan = Plan { source: SOURCE, generation, spared: BTreeSet::new() };
        let mut now = Time::ZERO;
        let mut purger = Purger::new(status, plan, now);
        let mut facts = BTreeSet::new();
        let mut action = None;
        for event in ["round"].into_iter().chain(story.split_whitespace()) {
            let report = Report {
                id: purger.plan().generation.id(),
                source: SOURCE,
                wall: Wall(if event == "skewed" { MAX_SKEW_MS + 1 } else { 0 }),
                can_follow: event != "busy",
                checksums: RangeChecksums::default().map(|_| u64::from(event == "differs")),
                kept: None,
            };
            match event {
                "matches" | "differs" | "skewed" | "busy" => {
                    purger.on_report(PEER, &report, now, Wall(0));
                }
                "fails" => purger.on_peer_failed(PEER),
                "timeout" => now = now + CHECK_TIMEOUT,
                "gone" | "old" | "unknown" | "moved" | "sweeping" | "followed" => {
                    facts.insert(event);
                }
                "round" => {
                    action = purger.run_round(now, evidence(&facts));
                    if action == Some(Action::Survey) {
                        purger.on_surveyed(RangeChecksums::default());
                    }
                }
                _ => panic!("{event}"),
            }
        }
        (purger, action)
    }

    fn evidence(facts: &BTreeSet<&str>) -> Evidence {
        let peer_if = |is_included: bool| is_included.then_some(PEER).into_iter();
        Evidence {
            source: Ok(Source { generation: u64::from(facts.contains("moved")), ..SOURCE }),
            swept: facts.contains("sweeping").then_some(500),
            knows_members: !facts.contains("unknown"),
            replicas: peer_if(!facts.contains("gone")).collect(),
            behind: peer_if(!facts.contains("gone") && !facts.contains("followed")).collect(),
        }
    }

    #[test]
    fn a_replica_that_is_left_out_unmatched_has_not_seen_the_id() {
        for (story, keeps_id) in [
            ("gone round", false),
            ("differs round gone round", false),
            ("differs timeout gone round", false),
            ("matches gone round", true),
            ("differs round matches round", true),
        ] {
            let (purger, action) = after(PurgeOptions::default().force(true), story);
            assert_eq!(action, Some(Action::Commit), "{story}");
            assert_eq!(purger.plan().generation.id() == 7, keeps_id, "{story}");
        }
    }

    #[test]
    fn which_stage_a_purge_reaches() {
        use PurgeError::*;
        use PurgeStage::*;
        let plain = PurgeOptions::default();
        for (options, story, expected) in [
            (plain, "round", Checking),
            (plain, "matches round", Removing),
            (plain, "differs round matches round", Removing),
            (plain, "matches round sweeping round", Removing),
            (plain, "matches round round", Replicating),
            (plain, "matches round followed round", Done),
            (plain, "matches round fails gone round", Done),
            (plain.dry_run(true), "matches round", Done),
            (plain, "timeout round", Refused(Unanswered(vec![PEER]))),
            (plain, "differs timeout round", Refused(Differing(vec![PEER]))),
            (plain.force(true), "differs timeout round", Refused(Differing(vec![PEER]))),
            (plain, "busy timeout round", Refused(Differing(vec![PEER]))),
            (plain, "skewed round", Refused(Clocks(vec![PEER]))),
            (plain, "matches unknown timeout round", Refused(NotSynced)),
            (plain, "matches moved round", Refused(Running)),
            (plain, "matches fails", Refused(LostMembers(vec![PEER]))),
            (plain.force(true), "matches fails gone round", Removing),
        ] {
            let (purger, action) = after(options, story);
            assert_eq!(purger.status().stage, expected, "{story}");
            let commits = expected == Removing && !story.contains("sweeping");
            assert_eq!(action == Some(Action::Commit), commits, "{story}");
        }
    }
}
