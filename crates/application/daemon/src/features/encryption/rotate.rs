//! Carries out one step of a rotation. The agent keeps nothing between steps; the client passes the
//! [`Coordinator`] back.

use super::messenger::{ask_all, random};
use super::survey::{Survey, obstacle, survey};
use crate::agent::Agent;
use axum::http::StatusCode;
use bruit::{KeyId, KeyRing, PeerId};
use bruit_api::encryption::{ObstacleReason, RotationPhase as Phase, RotationStep};
use bruit_http::{Problem, ProblemCode};
use bruit_rotation::{Change, Coordinator, Request, Step};
use std::time::Duration;
use tokio::time::sleep;

/// The pause before the first member retires the old key, in which packets and short exchanges that
/// still use it can finish.
const RETIRE_DELAY: Duration = Duration::from_secs(1);

/// Surveys the cluster and takes the next step, unless a member stands in the way and the rotation
/// is not forced.
pub(super) async fn step(
    agent: &Agent,
    mut coordinator: Coordinator,
    is_forced: bool,
) -> Result<RotationStep, Problem> {
    let mut survey = survey(agent).await?;
    let includes_self =
        survey.members.first().is_some_and(|member| member.record.name() == agent.node.name());
    let step = includes_self.then(|| coordinator.next(&survey.statuses));
    let resumes = survey.statuses.iter().any(|status| status.proposal.is_some());
    let phase = match step {
        Some(step) if is_forced || survey.obstacles.is_empty() => {
            execute(agent, step, &mut survey, is_forced).await?
        }
        _ => Phase::Blocked,
    };
    let outdated =
        survey.members.iter().zip(&survey.statuses).filter(|(_, status)| status.is_file_outdated);
    let outdated_key_files = outdated.map(|(member, _)| member.record.name().into()).collect();
    Ok(RotationStep {
        outdated_key_files,
        phase: if is_forced || survey.obstacles.is_empty() { phase } else { Phase::Blocked },
        epoch: coordinator.epoch,
        key: coordinator.key.map(|key| key.to_string()),
        resumes,
        members: survey.members.len(),
        obstacles: survey.obstacles,
    })
}

/// Takes a step and returns its phase. The next survey shows whether it has reached all members.
async fn execute(
    agent: &Agent,
    step: Step,
    survey: &mut Survey,
    is_forced: bool,
) -> Result<Phase, Problem> {
    let (change, members) = match step {
        Step::Propose { epoch } => (
            Change::Install { epoch, key: generate(survey), is_decided: false },
            (0..survey.members.len()).collect(),
        ),
        Step::Install { proposal, is_decided, holders, members } => {
            match fetch(agent, proposal.key, &ids(survey, &holders)).await {
                Some(key) => (Change::Install { epoch: proposal.epoch, key, is_decided }, members),
                None => return Ok(Phase::Install),
            }
        }
        Step::Apply(change, members) => (change, members),
        Step::Decided => return Ok(Phase::Decided),
        Step::Done => return Ok(Phase::Done),
        Step::WrongKey => {
            return Err(Problem::new(
                StatusCode::CONFLICT,
                ProblemCode::Changed,
                "no rotation to this key is in progress",
            ));
        }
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
    let replies = ask_all(
        &agent.state(),
        &ids(survey, &members),
        &Request::Change { change, is_forced, retired },
    )
    .await;
    for (index, reply) in members.iter().zip(&replies) {
        let name = survey.members[*index].record.name();
        if reply.as_ref().is_some_and(|reply| reply.error.is_some())
            && survey.obstacles.iter().all(|known| known.node != name)
        {
            survey.obstacles.push(obstacle(name, ObstacleReason::NotStored, reply.as_ref()));
        }
    }
    Ok(phase)
}

fn ids(survey: &Survey, indices: &[usize]) -> Vec<PeerId> {
    indices.iter().map(|index| survey.members[*index].id()).collect()
}

/// Generates a key whose id no member has.
fn generate(survey: &Survey) -> KeyRing {
    loop {
        let key = KeyRing::generate(random());
        if survey.statuses.iter().all(|status| !status.keys.contains(&key.primary_id())) {
            return key;
        }
    }
}

/// Asks the holders of a key for it in turn. Gives up at one that does not answer, which the next
/// survey will report.
async fn fetch(agent: &Agent, id: KeyId, holders: &[PeerId]) -> Option<KeyRing> {
    for holder in holders {
        let reply = ask_all(&agent.state(), &[*holder], &Request::Fetch(id)).await.pop()??;
        if let Some(key) = reply.key.filter(|key| key.primary_id() == id) {
            return Some(key);
        }
    }
    None
}
