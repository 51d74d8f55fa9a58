//! Routes and middleware for partial membership.

use crate::agent::Agent;
use crate::settings::{MEMBERSHIPS, word};
use axum::Json;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bruit::{CallError, Membership, Record};
use bruit_http::Problem;
use serde_json::{Value, json};
use std::sync::Arc;

/// The path prefixes that require full membership, each with the feature's name for the error message.
const FULL_MEMBERSHIP_PATHS: [(&str, &str); 8] = [
    ("/v1/state", "endpoint state"),
    ("/v1/phi", "endpoint state"),
    ("/v1/kv", "the key-value store"),
    ("/v1/database", "the key-value store"),
    ("/v1/ring", "the ring"),
    ("/v1/history", "the membership history"),
    ("/v1/force-leave", "force-leave"),
    ("/v1/events/tree", "the infection tree of an event"),
];

/// Returns the agent's active view (its neighbours) and passive view.
pub(super) async fn all(State(agent): State<Arc<Agent>>) -> Result<Json<Value>, Problem> {
    let Some(view) = agent.node.view().await? else {
        let detail = "this agent uses full membership and has no partial view: list the members instead";
        return Err(Problem::new(StatusCode::CONFLICT, "knows-all", detail));
    };
    let to_json = |records: &[Arc<Record>]| -> Vec<Value> {
        records.iter().map(|record| json!({ "name": record.name(), "addresses": record.addresses() })).collect()
    };
    Ok(Json(json!({
        "membership": word(&MEMBERSHIPS, &view.membership),
        "size": view.size,
        "neighbours": to_json(&view.neighbours),
        "reserve": to_json(&view.reserve),
        "full": view.full.as_deref(),
    })))
}

/// Rejects requests that require full membership if the agent uses partial membership.
pub(super) async fn require_full_membership(State(agent): State<Arc<Agent>>, request: Request, next: Next) -> Response {
    let path = request.uri().path();
    let restricted = FULL_MEMBERSHIP_PATHS
        .iter()
        .find(|x| path.strip_prefix(x.0).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')));
    match restricted.filter(|_| agent.settings().membership == Membership::Partial) {
        Some((_, feature)) => Problem::from(CallError::Partial(feature)).into_response(),
        None => next.run(request).await,
    }
}
