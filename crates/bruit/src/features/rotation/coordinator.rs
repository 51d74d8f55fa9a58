//! Carries out one step of a rotation. The node keeps nothing between steps; the caller passes the
//! [`Coordinator`] back.

use super::member::NodeKeys;
use super::messenger::{REPLY_TIMEOUT, ask_all};
use super::obstacle::{Obstacle, ObstacleReason, obstacle};
use super::survey::{Survey, survey};
use crate::node::Node;
use crate::types::error::Stopped;
use bruit_node::rotation::{Change, Coordinator, Request, Step};
use bruit_node::{KeyId, KeyRing};
use bruit_proto::PeerId;
use std::time::Duration;
use tokio::time::sleep;

/// The pause before the first member retires the old key, in which packets and short exchanges that
/// still use it can finish.
const RETIRE_DELAY: Duration = Duration::from_secs(1);

/// What a step of a key rotation did. A phase can take several steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Phase {
    /// Members were asked to accept the new key.
    Install,
    /// Members were asked to encrypt with it.
    Use,
    /// No concurrent rotation can replace the new key any more.
    Decided,
    /// Members were asked to drop all other keys.
    Retire,
    /// The rotation is complete.
    Done,
}

impl Phase {
    /// Returns the name of the phase in the agent's HTTP API.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Install => "install",
            Phase::Use => "use",
            Phase::Decided => "decided",
            Phase::Retire => "retire",
            Phase::Done => "done",
        }
    }
}

/// The circumstances of a step.
#[derive(Clone, Copy, Debug, Default)]
pub struct StepOptions {
    /// Whether to go on despite obstacles.
    pub is_forced: bool,
    /// Whether the program is about to leave the cluster.
    pub is_leaving: bool,
}

/// The result of a step.
#[derive(Debug, Default)]
pub struct StepReport {
    /// What the step did, or `None` if the obstacles have stopped it.
    pub phase: Option<Phase>,
    /// Whether the rotation had begun before this step.
    pub resumes: bool,
    /// The number of members that take part.
    pub members: usize,
    /// The members that stop the rotation, unless it is forced.
    pub obstacles: Vec<Obstacle>,
    /// The members whose configured keys were outdated before this step.
    pub outdated_key_files: Vec<String>,
}

/// Surveys the cluster and takes the next step, unless a member stands in the way and the rotation
/// is not forced. Returns `None` if `coordinator` starts with a key that no unfinished rotation
/// has.
///
/// # Errors
/// Returns [`Stopped`] if the node has stopped.
///
/// # Cancel safety
/// Some members may have taken the step. The next call continues from there.
pub async fn step(
    node: &Node,
    coordinator: &mut Coordinator,
    StepOptions { is_forced, is_leaving }: StepOptions,
) -> Result<Option<StepReport>, Stopped> {
    let takes_part = |keys: &NodeKeys| keys.status().is_some_and(|status| !status.is_permissive);
    let Some(keys) = NodeKeys::of(node).filter(|keys| takes_part(keys)) else {
        let obstacles = vec![obstacle(node.name(), ObstacleReason::Unsupported, None)];
        return Ok(Some(StepReport { obstacles, ..StepReport::default() }));
    };
    let mut survey = survey(node, keys, is_leaving).await?;
    let includes_self = survey.members.first().is_some_and(|member| member.name() == node.name());
    let mut phase = None;
    if let Some(step) = includes_self.then(|| coordinator.next(&survey.statuses))
        && (is_forced || survey.obstacles.is_empty())
    {
        let Some(done) = execute(keys, step, &mut survey, is_forced).await else { return Ok(None) };
        phase = (is_forced || survey.obstacles.is_empty()).then_some(done);
    }
    let outdated =
        survey.members.iter().zip(&survey.statuses).filter(|(_, status)| status.is_file_outdated);
    Ok(Some(StepReport {
        phase,
        resumes: survey.statuses.iter().any(|status| status.proposal.is_some()),
        members: survey.members.len(),
        outdated_key_files: outdated.map(|(member, _)| member.name().into()).collect(),
        obstacles: survey.obstacles,
    }))
}

/// Takes a step and returns its phase, or `None` for a wrong key. The next survey shows whether the
/// step has reached all members.
async fn execute(
    keys: &NodeKeys,
    step: Step,
    survey: &mut Survey,
    is_forced: bool,
) -> Option<Phase> {
    let (change, members) = match step {
        Step::Propose { epoch } => (
            Change::Install { epoch, key: generate(keys, survey), is_decided: false },
            (0..survey.members.len()).collect(),
        ),
        Step::Install { proposal, is_decided, holders, members } => {
            match fetch(keys, proposal.key, &ids(survey, &holders)).await {
                Some(key) => (Change::Install { epoch: proposal.epoch, key, is_decided }, members),
                None => return Some(Phase::Install),
            }
        }
        Step::Apply(change, members) => (change, members),
        Step::Decided => return Some(Phase::Decided),
        Step::Done => return Some(Phase::Done),
        Step::WrongKey => return None,
    };
    let phase = match change {
        Change::Install { .. } | Change::Prune { .. } => Phase::Install,
        Change::Use { .. } => Phase::Use,
        Change::Retire(_) => Phase::Retire,
    };
    if phase == Phase::Retire && survey.statuses.iter().all(|status| status.proposal.is_some()) {
        sleep(RETIRE_DELAY).await;
    }
    let retired = if phase == Phase::Retire { survey.retired.clone() } else { Vec::new() };
    let request = Request::Change { change, is_forced, retired };
    let answers = ask_all(keys, &ids(survey, &members), &request, REPLY_TIMEOUT).await;
    for (index, answer) in members.iter().zip(&answers) {
        let name = survey.members[*index].name();
        if let Ok(reply) = answer
            && reply.error.is_some()
            && survey.obstacles.iter().all(|known| known.node != name)
        {
            survey.obstacles.push(obstacle(name, ObstacleReason::NotStored, Some(reply)));
        }
    }
    Some(phase)
}

fn ids(survey: &Survey, indices: &[usize]) -> Vec<PeerId> {
    indices.iter().map(|index| survey.members[*index].id()).collect()
}

/// Generates a key whose id no member has.
fn generate(keys: &NodeKeys, survey: &Survey) -> KeyRing {
    loop {
        let key = KeyRing::generate(keys.messenger.random());
        if survey.statuses.iter().all(|status| !status.keys.contains(&key.primary_id())) {
            return key;
        }
    }
}

/// Asks the holders of a key for it in turn. Gives up at one that does not answer, which the next
/// survey will report.
async fn fetch(keys: &NodeKeys, id: KeyId, holders: &[PeerId]) -> Option<KeyRing> {
    for holder in holders {
        let answer = ask_all(keys, &[*holder], &Request::Fetch(id), REPLY_TIMEOUT).await.pop()?;
        if let Some(key) = answer.ok()?.key.filter(|key| key.primary_id() == id) {
            return Some(key);
        }
    }
    None
}
