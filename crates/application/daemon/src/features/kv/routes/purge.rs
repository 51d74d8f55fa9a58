//! Starting a purge of tombstones, and reading its progress.

use crate::agent::Agent;
use crate::features::kv::purge::{describe_refusal, log_outcome};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use bruit::kv::{PurgeError, PurgeOptions, PurgeProgress, PurgeRefusal, PurgeStage};
use bruit_api::duration::millis;
use bruit_api::purge::{self as api, NewPurge, Purge};
use bruit_http::{Body, JsonResult, Problem, ProblemCode, body_json};
use std::sync::Arc;

/// Starts a purge or a dry run, which continues without the client.
pub(super) async fn start(State(agent): State<Arc<Agent>>, body: Body) -> JsonResult<Purge> {
    let NewPurge { older_than, force, dry_run } = body_json(&body)?;
    let mut options = PurgeOptions::default().force(force).dry_run(dry_run);
    if let Some(age) = super::write::duration("older_than", older_than)? {
        options = options.older_than(age);
    }
    let replica = &agent.state.replica;
    let mut before = replica.tombstones_before_purge.lock().await;
    let count = agent.node.kv().tombstones().await?.count as u64;
    let progress = agent.node.kv().start_purge(options).await.map_err(problem)?;
    *before = count;
    if !dry_run {
        tokio::spawn(log_outcome(agent.node.clone(), progress.clone()));
    }
    Ok(Json(describe(progress, count)))
}

/// Returns the progress of the last purge or dry run.
pub(super) async fn progress(State(agent): State<Arc<Agent>>) -> JsonResult<Purge> {
    let replica = &agent.state.replica;
    let before = replica.tombstones_before_purge.lock().await;
    let progress = agent.node.kv().purge_progress().await?.ok_or_else(|| {
        let why = "no purge has been requested from this agent since it started";
        Problem::new(StatusCode::NOT_FOUND, ProblemCode::NoPurge, why)
    })?;
    Ok(Json(describe(progress, *before)))
}

fn problem(error: PurgeError) -> Problem {
    let detail = describe_refusal(&error);
    match error {
        PurgeError::Call(error) => error.into(),
        PurgeError::Refused { reason: PurgeRefusal::TooRecent, .. } => Problem::bad_request(detail),
        PurgeError::Refused { reason: PurgeRefusal::Running, .. } => {
            Problem::new(StatusCode::CONFLICT, ProblemCode::PurgeRunning, detail)
        }
        PurgeError::Refused { reason: PurgeRefusal::NotSynced, .. } => {
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, ProblemCode::ReplicaUnavailable, detail)
        }
        _ => Problem::new(StatusCode::CONFLICT, ProblemCode::PurgeRefused, detail),
    }
}

fn describe(progress: PurgeProgress, tombstones_before: u64) -> Purge {
    let PurgeProgress { status, waiting_for, lost_members, refusal, .. } = progress;
    Purge {
        id: status.id,
        stage: match status.stage {
            PurgeStage::Checking => api::PurgeStage::Checking,
            PurgeStage::Removing => api::PurgeStage::Removing,
            PurgeStage::Done => api::PurgeStage::Done,
            PurgeStage::Refused(_) => api::PurgeStage::Refused,
            _ => api::PurgeStage::Replicating,
        },
        dry_run: status.options.dry_run,
        older_than_ms: millis(status.options.older_than),
        tombstones: status.tombstones,
        bytes: status.bytes,
        too_young: tombstones_before.saturating_sub(status.tombstones),
        horizon_ms: status.horizon.map(|horizon| horizon.0),
        progress: f64::from(status.progress) / 1000.0,
        replicas: status.replicas,
        waiting_for,
        lost_members,
        refusal: refusal.as_ref().map(describe_refusal),
    }
}
