//! The route that creates a cluster.

use crate::LOG;
use crate::agent::Agent;
use crate::features::kv::note_accepted;
use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json, routing};
use bruit::Stopped;
use bruit::lifecycle::{InitError, InitRefusal, Obstacle};
use bruit_api::membership::{Init, NewCluster};
use bruit_http::{Body, Caller, JsonResult, Problem, ProblemCode, Routes, body_json};
use std::sync::Arc;
use tracing::info;

pub(super) fn routes() -> Routes<Arc<Agent>> {
    vec![("POST", "/v1/init", routing::post(init))]
}

async fn init(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    body: Body,
) -> JsonResult<NewCluster> {
    let is_empty = body.as_ref().is_ok_and(|bytes| bytes.is_empty());
    let Init { force } = if is_empty { Init::default() } else { body_json(&body)? };
    // The node continues if the client disconnects, so the outcome is recorded in a separate task.
    let attempt = tokio::spawn(async move {
        match agent.node.init(force).await {
            Ok(()) => note_accepted(&agent),
            Err(InitError::Refused(why)) => {
                return Err(problem(&why, agent.node.obstacle().await?));
            }
            Err(_) => return Err(Stopped.into()),
        }
        let cluster = format!("{:016x}", agent.node.kv().status().await?.id);
        info!(target: LOG, cluster, by = %caller.identity(), "created a new cluster");
        Ok(Json(NewCluster { cluster }))
    });
    attempt.await.map_err(|_| Stopped)?
}

fn problem(refusal: &InitRefusal, obstacle: Option<Obstacle>) -> Problem {
    let remedy = match (refusal, obstacle) {
        (InitRefusal::HasCluster | InitRefusal::SeedHasCluster(_), _) => {
            "a cluster is created only once, so run `bruit wait`, and see `bruit members`; a \
             separate cluster needs its own data directories, seeds and `label`"
                .into()
        }
        (InitRefusal::UnresolvedSeed, _) => {
            "if the seeds have just started, try again in 30 s, because DNS may have cached their \
             absence; otherwise check `join` and DNS"
                .into()
        }
        (InitRefusal::SilentSeeds(_), Some(obstacle)) => obstacle.to_string(),
        (InitRefusal::SilentSeeds(_), None) => {
            "start every seed and try again, or use --force if you are sure that no cluster exists"
                .into()
        }
        (InitRefusal::Concurrent, _) => {
            "try again in a few seconds, on one agent, unless `bruit info` shows a cluster".into()
        }
        (InitRefusal::Leaving, _) => "use another agent".into(),
        _ => "see `bruit health`, and repair the disk".into(),
    };
    let (status, code) = match refusal {
        InitRefusal::Disk => (StatusCode::INSUFFICIENT_STORAGE, ProblemCode::DiskFailing),
        InitRefusal::Unconfirmed => (StatusCode::GATEWAY_TIMEOUT, ProblemCode::Timeout),
        _ => (StatusCode::CONFLICT, ProblemCode::InitRefused),
    };
    Problem::new(status, code, format!("{refusal}; {remedy}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_remedy_for_an_unresolved_seed_is_to_try_again_without_force() {
        let problem = problem(&InitRefusal::UnresolvedSeed, Some(Obstacle::UnknownSeed));
        let detail = problem.detail();
        assert!(detail.contains("try again") && !detail.contains("force"), "{detail}");
    }
}
