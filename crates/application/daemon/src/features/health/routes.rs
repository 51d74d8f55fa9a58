//! The health report, and the liveness and readiness probes.

use crate::agent::Agent;
use crate::features::access::protects_reads;
use crate::health::Health;
use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json, routing};
use bruit_api::access::Scope;
use bruit_api::health::{self as api, ReadyQuery};
use bruit_http::{Caller, JsonResult, Problem, ProblemCode, Query, Routes};
use std::sync::Arc;

pub(super) fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("GET", "/v1/health", routing::get(health)),
        ("GET", "/livez", routing::get(livez)),
        ("GET", "/readyz", routing::get(readyz)),
    ]
}

async fn health(State(agent): State<Arc<Agent>>) -> JsonResult<api::Health> {
    let report = Health::of(&agent).await?;
    Ok(Json(api::Health {
        ok: report.is_ok(),
        ready: report.ready,
        synced: report.is_synced(),
        phase: report.phase.name().into(),
        checks: report.results().map(|(name, passes)| (name.into(), passes)).collect(),
        problems: report.problems().map(|(name, problem)| (name.into(), problem.into())).collect(),
        local_health: report.score,
        disk: report.disk,
        database: report.database,
    }))
}

/// The liveness probe. Passes if the node's task responds to a call.
async fn livez(State(agent): State<Arc<Agent>>) -> Result<&'static str, Problem> {
    agent.node.tags().await?;
    Ok("ok\n")
}

/// Passes if the agent is in contact with the cluster, has its data and is not leaving; `?verbose`
/// lists each check. The causes of failed checks name members and addresses, so they need the scope
/// `read`.
async fn readyz(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    Query(query): Query<ReadyQuery>,
) -> Result<String, Problem> {
    let report = Health::of(&agent).await?;
    let listed: Vec<_> = report
        .results()
        .map(|(name, passes)| format!("{name} {}", if passes { "ok" } else { "failed" }))
        .collect();
    match (report.ready, query.verbose) {
        (true, None) => Ok("ok\n".into()),
        (true, Some(_)) => Ok(listed.join("\n") + "\nok\n"),
        (false, _) => {
            let mut detail = listed.join(", ");
            if may_read(&caller, &agent) {
                for (_, problem) in report.problems() {
                    detail.push_str("; ");
                    detail.push_str(problem);
                }
            }
            Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, ProblemCode::NotReady, detail))
        }
    }
}

/// A listener that takes no tokens, such as that of `metrics`, reveals no more than `--http` does
/// without a token.
fn may_read(caller: &Caller, agent: &Agent) -> bool {
    match caller {
        Caller::Network { .. } => !protects_reads(&agent.loaded().settings),
        _ => caller.has(&Scope::Read),
    }
}
