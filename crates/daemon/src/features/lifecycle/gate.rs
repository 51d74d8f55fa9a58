//! Keeps the API of an agent that has not found its cluster from giving false answers.

use super::report::Report;
use crate::agent::Agent;
use crate::features::FEATURES;
use axum::extract::{Request, State};
use axum::http::{Method, StatusCode};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bruit::lifecycle::{Phase, Status, Wait};
use bruit_api::problem::ProblemCode;
use bruit_http::Problem;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// For this long after the start, a request for the cluster's data waits for the agent to find or form its cluster. It also waits
/// for as long as the agent listens.
const HOLD_TIME: Duration = Duration::from_secs(5);
/// How long it waits afterwards for the seeds to agree.
const AGREEMENT_TIME: Duration = Duration::from_secs(3);

/// The routes that read the key-value store, whose replica is served during a partition. Nothing else outlasts a restart.
const STORED_PATHS: [&str; 2] = ["/v1/kv", "/v1/state/namespaces"];
/// The route that lists the slots that would move. Without the other members, that list is empty.
const PLAN_PATH: &str = "/v1/ring/plan";

/// Returns whether the search is about to end without anybody's help.
fn is_starting(status: Status) -> bool {
    status.phase == Phase::Searching && matches!(status.wait, Some(Wait::Listening | Wait::SeedsSearching | Wait::Confirmation))
}

async fn hold(agent: &Agent) {
    let mut deadline = agent.started + HOLD_TIME;
    if agent.node.lifecycle().is_listening() {
        _ = agent.node.wait_for_lifecycle(|status| !status.is_listening()).await;
        deadline = deadline.max(Instant::now() + AGREEMENT_TIME);
    }
    _ = timeout_at(deadline, agent.node.wait_for_lifecycle(|status| !is_starting(status))).await;
}

/// Delays a request for the cluster's data while the agent starts. Replaces "not found" by "not synced" while it has no contact
/// with its cluster, and adds the cause and the remedy to the latter.
pub(crate) async fn gate(State(agent): State<Arc<Agent>>, request: Request, next: Next) -> Response {
    if is_starting(agent.node.lifecycle()) {
        let mut prefixes = FEATURES.iter().flat_map(|feature| feature.cluster_paths);
        if prefixes.any(|prefix| crate::api::is_below(request.uri().path(), prefix)) {
            hold(&agent).await;
        }
    }
    let before = agent.node.lifecycle();
    let is_stored = STORED_PATHS.iter().any(|prefix| crate::api::is_below(request.uri().path(), prefix));
    let reads_live_view = !is_stored && (request.method() == Method::GET || request.uri().path().ends_with("/ping"));
    let is_plan = request.uri().path() == PLAN_PATH;
    let response = next.run(request).await;
    let is_explained = match response.extensions().get::<ProblemCode>() {
        Some(ProblemCode::NotSynced) => true,
        Some(ProblemCode::NoOwner) => before.wait.is_some(),
        Some(
            ProblemCode::UnknownKey | ProblemCode::UnknownMember | ProblemCode::UnknownNamespace | ProblemCode::UnknownNumber,
        ) => before.phase == Phase::Searching || (before.phase == Phase::CutOff && reads_live_view),
        None => is_plan && !before.has_found_cluster,
        _ => false,
    };
    if !is_explained || (before.wait.is_none() && agent.node.lifecycle().wait.is_none()) {
        return response;
    }
    let problem = async { Report::read(&agent).await?.problem(&agent).await }.await;
    let detail = problem.ok().flatten().unwrap_or_else(|| "the agent had not found its cluster yet; try again".into());
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, ProblemCode::NotSynced, detail).into_response()
}
