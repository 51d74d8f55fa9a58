//! A seeded model of a cluster: concurrent coordinators that crash, members that restart, and
//! messages that are lost, repeated and delayed without limit. A coordinator's statuses are read at
//! different times, so they are out of date.

use super::{key, restarted, ring};
use bruit_proto::Rng;
use bruit_wire::rotation::{Change, Coordinator, Keys, Status, Step};
use bruit_wire::{KeyId, KeyRing};
use std::collections::BTreeMap;

const SEEDS: u64 = 150;
const TURNS: usize = 600;

/// A deliberate bug in the coordinator, which the model must detect.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Bug {
    SkipsAMember,
    PrunesKeysInUse,
    IgnoresTheTieBreak,
}

#[derive(Default)]
struct Run {
    coordinator: Coordinator,
    statuses: Vec<Status>,
}

struct Cluster {
    rng: Rng,
    files: Vec<KeyRing>,
    members: Vec<Keys>,
    in_flight: Vec<(usize, Change)>,
    /// The key that was first used in each epoch.
    decided: BTreeMap<u32, KeyId>,
    generated: u32,
    prunes: u32,
    bug: Option<Bug>,
}

impl Cluster {
    /// Creates two to four members. Their key files have up to eight keys, and may differ in which
    /// one encrypts.
    fn new(seed: u64, bug: Option<Bug>) -> Cluster {
        let mut rng = Rng::seeded(seed);
        let (size, count) = (2 + rng.below(3), [1, 2, 7, 8][rng.below(4) as usize]);
        let file = |_| {
            let mut numbers: Vec<u32> = (1..=count).collect();
            numbers.rotate_left(rng.below(count.min(2)) as usize);
            ring(&numbers)
        };
        let files: Vec<KeyRing> = (0..size).map(file).collect();
        let (members, generated) =
            (files.iter().map(Keys::new).collect(), 1000 * (seed as u32 + 1));
        Cluster {
            rng,
            files,
            members,
            in_flight: Vec::new(),
            decided: BTreeMap::new(),
            generated,
            prunes: 0,
            bug,
        }
    }

    fn pick(&mut self, count: usize) -> usize {
        self.rng.below(count as u32) as usize
    }

    /// Lets a coordinator at the member `home` read one status, and take a step once it has all.
    /// Returns whether it is done.
    fn advance(&mut self, run: &mut Run, home: usize) -> Result<bool, String> {
        let size = self.members.len();
        let member = |index: usize| (home + index) % size;
        run.statuses.push(self.members[member(run.statuses.len())].status());
        if run.statuses.len() < size - usize::from(self.bug == Some(Bug::SkipsAMember)) {
            return Ok(false);
        }
        let statuses = std::mem::take(&mut run.statuses);
        let (mut change, targets) = match run.coordinator.next(&statuses) {
            Step::Propose { epoch } => {
                self.generated += 1;
                (
                    Change::Install { epoch, key: key(self.generated), is_decided: false },
                    (0..statuses.len()).collect(),
                )
            }
            Step::Install { proposal, is_decided, holders, members } => {
                let key = holders
                    .iter()
                    .find_map(|holder| self.members[member(*holder)].export(proposal.key));
                let Some(key) = key else { return Ok(false) };
                (Change::Install { epoch: proposal.epoch, key, is_decided }, members)
            }
            Step::Apply(change, members) => (change, members),
            step @ (Step::Decided | Step::Done) => {
                let Coordinator { epoch, key } = run.coordinator;
                let is_winner = key.is_some()
                    && key.as_ref() == epoch.and_then(|epoch| self.decided.get(&epoch));
                return if is_winner {
                    Ok(matches!(step, Step::Done))
                } else {
                    Err(format!("{key:?} did not win {epoch:?}"))
                };
            }
            Step::WrongKey => return Err("no key was given".into()),
        };
        match (&mut change, self.bug) {
            (Change::Prune { keep, .. }, Some(Bug::PrunesKeysInUse)) => keep.clear(),
            (Change::Use { is_decided, .. }, Some(Bug::IgnoresTheTieBreak)) => *is_decided = true,
            (Change::Retire(proposal), _) if run.coordinator.key != Some(proposal.key) => {
                return Err("key not reported".into());
            }
            _ => {}
        }
        self.in_flight.extend(targets.into_iter().map(|index| (member(index), change.clone())));
        Ok(false)
    }

    /// Applies a change, and checks that all members can still decrypt each other.
    fn deliver(&mut self, (member, change): (usize, Change)) -> Result<(), String> {
        let is_applied = self.members[member].apply(&change);
        self.prunes += u32::from(is_applied && matches!(change, Change::Prune { .. }));
        let statuses: Vec<Status> = self.members.iter().map(Keys::status).collect();
        let changed = &statuses[member];
        let is_only_key = changed.epoch == 0
            || *self.decided.entry(changed.epoch).or_insert(changed.primary()) == changed.primary();
        let is_connected =
            statuses.iter().all(|from| statuses.iter().all(|to| to.keys.contains(&from.primary())));
        if is_only_key && is_connected {
            Ok(())
        } else {
            Err(format!("after {change:?} at {member}: {statuses:#?}"))
        }
    }

    fn run_with_faults(&mut self, coordinators: usize) -> Result<(), String> {
        let mut runs: Vec<Run> = (0..coordinators).map(|_| Run::default()).collect();
        for _ in 0..TURNS {
            let (index, member) = (self.pick(coordinators), self.pick(self.members.len()));
            match self.pick(100) {
                0 => runs[index] = Run::default(),
                1 => self.members[member] = restarted(&self.members[member], &self.files[member]),
                2..50 if !self.in_flight.is_empty() => {
                    let (message, fate) = (self.pick(self.in_flight.len()), self.pick(10));
                    let message = if fate == 0 {
                        self.in_flight[message].clone()
                    } else {
                        self.in_flight.swap_remove(message)
                    };
                    if fate != 1 {
                        self.deliver(message)?;
                    }
                }
                _ => {
                    if self.advance(&mut runs[index], index)? {
                        runs[index] = Run::default();
                    }
                }
            }
        }
        Ok(())
    }

    /// Runs one coordinator without faults, which must leave all members with the same single key.
    fn complete(&mut self) -> Result<(), String> {
        let mut run = Run::default();
        for _ in 0..12 * self.members.len() {
            std::mem::take(&mut self.in_flight)
                .into_iter()
                .try_for_each(|message| self.deliver(message))?;
            let is_done = self.advance(&mut run, 0)?;
            if is_done
                && self
                    .members
                    .iter()
                    .all(|member| member.status().keys == Vec::from_iter(run.coordinator.key))
            {
                return Ok(());
            }
        }
        Err(format!("the rotation does not end: {:#?}", self.members))
    }
}

fn simulate(seed: u64, bug: Option<Bug>) -> Result<Cluster, String> {
    let mut cluster = Cluster::new(seed, bug);
    cluster.run_with_faults([2, 3, 12][seed as usize % 3])?;
    while let Some(message) = cluster.in_flight.pop() {
        cluster.deliver(message)?;
    }
    cluster.complete()?;
    Ok(cluster)
}

#[test]
fn members_always_decrypt_each_other_and_any_rotation_can_be_completed() {
    let (mut rotations, mut prunes) = (0, 0);
    for seed in 0..SEEDS {
        let cluster =
            simulate(seed, None).unwrap_or_else(|violation| panic!("seed {seed}: {violation}"));
        (rotations, prunes) = (rotations + cluster.decided.len() as u64, prunes + cluster.prunes);
    }
    assert!(rotations > 3 * SEEDS && prunes > 50, "{rotations} rotations, {prunes} prunes");
}

#[test]
fn the_model_detects_bugs() {
    for bug in [Bug::SkipsAMember, Bug::PrunesKeysInUse, Bug::IgnoresTheTieBreak] {
        assert!((0..20 * SEEDS).any(|seed| simulate(seed, Some(bug)).is_err()), "{bug:?}");
    }
}

#[test]
fn rings_that_are_full_of_different_proposals_do_not_block_a_rotation() {
    let mut cluster = Cluster::new(1, None);
    for round in 0..40 {
        let member = round % cluster.members.len();
        let change = Change::Install {
            epoch: 1 + round as u32,
            key: key(100 + round as u32),
            is_decided: false,
        };
        cluster.deliver((member, change)).unwrap();
    }
    assert!(cluster.members.iter().all(|member| member.status().keys.len() == KeyRing::MAX));
    cluster.complete().unwrap();
}

#[test]
fn a_member_that_joins_with_the_old_key_catches_up() {
    let mut cluster = Cluster::new(1, None);
    let mut run = Run::default();
    while run.coordinator.key.is_none() {
        std::mem::take(&mut cluster.in_flight)
            .into_iter()
            .for_each(|message| cluster.deliver(message).unwrap());
        cluster.advance(&mut run, 0).unwrap();
    }
    cluster.members.push(Keys::new(&cluster.files[0]));
    cluster.complete().unwrap();
    assert_eq!(cluster.decided.len(), 1);
}

#[test]
fn a_given_key_continues_only_its_own_rotation() {
    let mut keys = Keys::new(&key(1));
    let mut is_refused = Vec::new();
    for step in super::steps(1, 2) {
        keys.apply(&step);
        let next = |number| {
            Coordinator { epoch: None, key: Some(super::id(number)) }.next(&[keys.status()])
        };
        is_refused.push([1, 2].map(|number| matches!(next(number), Step::WrongKey)));
    }
    assert_eq!(is_refused, [[true, true], [true, false], [true, true]]);
}
