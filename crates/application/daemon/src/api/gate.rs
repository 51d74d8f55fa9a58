//! Keeps the API of an agent that has not found its cluster from giving false answers.

use super::Rule;
use crate::agent::Agent;
use crate::contact::Report;
use axum::body::to_bytes;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use bruit::lifecycle::{Phase, Status, Wait};
use bruit_api::health::SEARCHING_HEADER;
use bruit_api::problem::{ProblemCode, ProblemDetails};
use bruit_http::Problem;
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
/// synced" while it has no contact with its cluster, and adds the cause and the remedy to every
/// refusal that follows from that.
pub(super) async fn gate(
    agent: &Agent,
    rules: &[Rule],
    is_get: bool,
    respond: impl Future<Output: IntoResponse>,
) -> Response {
    if rules.contains(&Rule::WaitsForCluster) {
        await_start(agent).await;
    }
    let before = agent.node.lifecycle();
    let is_read = is_get || rules.contains(&Rule::ReadsLiveView);
    let reads_live_view = is_read && !rules.contains(&Rule::ReadsStore);
    let response = respond.await.into_response();
    let is_explained = match response.extensions().get::<ProblemCode>() {
        Some(ProblemCode::ReplicaUnavailable | ProblemCode::Joining) => {
            return explain_search(agent, response).await;
        }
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
    let detail = cause(agent)
        .await
        .unwrap_or_else(|| "the agent had not found its cluster yet; try again".into());
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, ProblemCode::NotSynced, detail).into_response()
}

async fn cause(agent: &Agent) -> Option<String> {
    Report::read(agent).await.ok()?.problem(agent).await.ok()?
}

/// Replaces only the detail of a problem, if the agent is searching for its cluster.
async fn explain_search(agent: &Agent, response: Response) -> Response {
    if agent.node.lifecycle().phase != Phase::Searching {
        return response;
    }
    let Some(detail) = cause(agent).await else { return response };
    let (parts, body) = response.into_parts();
    let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
    let Ok(ProblemDetails { code, deleted, .. }) = serde_json::from_slice(&body) else {
        return Response::from_parts(parts, body.into());
    };
    let problem = Problem::new(parts.status, code, detail);
    match deleted {
        Some(keys) => problem.with_deleted(keys).into_response(),
        None => problem.into_response(),
    }
}

/// Marks the responses of an agent that searches for its cluster, except during an ordinary start.
pub(super) fn mark_search(agent: &Agent, response: &mut Response) {
    let status = agent.node.lifecycle();
    let is_ordinary =
        status.is_listening() || (is_starting(status) && agent.started.elapsed() < HOLD_TIME);
    if status.phase == Phase::Searching && !is_ordinary {
        response.headers_mut().insert(SEARCHING_HEADER, HeaderValue::from_static("true"));
    }
}
