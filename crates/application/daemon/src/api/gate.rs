//! Keeps the API of an agent that has not found its cluster from giving false answers.

use super::{Rule, rules};
use crate::agent::Agent;
use crate::contact::Report;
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

/// For this long after the start, a request for the cluster's data waits for the agent to find or
/// form its cluster. It also waits for as long as the agent listens.
const HOLD_TIME: Duration = Duration::from_secs(5);
/// How long it waits afterwards for the seeds to agree.
const AGREEMENT_TIME: Duration = Duration::from_secs(3);

/// Returns whether the search is about to end without anybody's help.
fn is_starting(status: Status) -> bool {
    status.phase == Phase::Searching
        && matches!(status.wait, Some(Wait::Listening | Wait::SeedsSearching | Wait::Confirmation))
}

/// Waits for an agent that is starting to find or form its cluster, for a limited time.
pub(crate) async fn await_start(agent: &Agent) {
    if !is_starting(agent.node.lifecycle()) {
        return;
    }
    let mut deadline = agent.started + HOLD_TIME;
    if agent.node.lifecycle().is_listening() {
        _ = agent.node.wait_for_lifecycle(|status| !status.is_listening()).await;
        deadline = deadline.max(Instant::now() + AGREEMENT_TIME);
    }
    _ = timeout_at(deadline, agent.node.wait_for_lifecycle(|status| !is_starting(status))).await;
}

/// Delays a request for the cluster's data while the agent starts. Replaces "not found" by "not
/// synced" while it has no contact with its cluster, and adds the cause and the remedy to the
/// latter.
pub(super) async fn gate(
    State(agent): State<Arc<Agent>>,
    request: Request,
    next: Next,
) -> Response {
    let rules = rules(request.uri().path());
    if rules.contains(&Rule::WaitsForCluster) {
        await_start(&agent).await;
    }
    let before = agent.node.lifecycle();
    let is_read = request.method() == Method::GET || rules.contains(&Rule::ReadsLiveView);
    let reads_live_view = is_read && !rules.contains(&Rule::ReadsStore);
    let response = next.run(request).await;
    let is_explained = match response.extensions().get::<ProblemCode>() {
        Some(ProblemCode::NotSynced) => true,
        Some(ProblemCode::NoOwner) => before.wait.is_some(),
        Some(
            ProblemCode::UnknownKey
            | ProblemCode::UnknownMember
            | ProblemCode::UnknownNamespace
            | ProblemCode::UnknownNumber,
        ) => before.phase == Phase::Searching || (before.phase == Phase::CutOff && reads_live_view),
        None => rules.contains(&Rule::NeedsCluster) && !before.has_found_cluster,
        _ => false,
    };
    if !is_explained || (before.wait.is_none() && agent.node.lifecycle().wait.is_none()) {
        return response;
    }
    let problem = async { Report::read(&agent).await?.problem(&agent).await }.await;
    let detail = problem
        .ok()
        .flatten()
        .unwrap_or_else(|| "the agent had not found its cluster yet; try again".into());
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, ProblemCode::NotSynced, detail).into_response()
}
