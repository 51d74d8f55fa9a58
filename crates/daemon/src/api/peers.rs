//! An agent that does not know everybody.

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

/// What is there only where all members know each other, by what its paths begin with.
const OF_ALL: [(&str, &str); 8] = [
    ("/v1/state", "endpoint state"),
    ("/v1/phi", "endpoint state"),
    ("/v1/kv", "the database"),
    ("/v1/database", "the database"),
    ("/v1/ring", "the ring"),
    ("/v1/history", "the history"),
    ("/v1/force-leave", "to send a member away"),
    ("/v1/events/tree", "the tree of an event"),
];

/// Its neighbours, and who else it knows.
pub(super) async fn all(State(agent): State<Arc<Agent>>) -> Result<Json<Value>, Problem> {
    let Some(view) = agent.node.view().await? else {
        let detail = "this agent knows all members, and has no neighbours: list the members";
        return Err(Problem::new(StatusCode::CONFLICT, "knows-all", detail));
    };
    let shown = |records: &[Arc<Record>]| -> Vec<Value> {
        records.iter().map(|record| json!({ "name": record.name(), "addresses": record.addresses() })).collect()
    };
    Ok(Json(json!({
        "membership": word(&MEMBERSHIPS, &view.membership),
        "size": view.size,
        "neighbours": shown(&view.neighbours),
        "reserve": shown(&view.reserve),
        "full": view.full.as_deref(),
    })))
}

/// What needs all members is refused by an agent that knows its neighbours alone.
pub(super) async fn needs_all(State(agent): State<Arc<Agent>>, request: Request, next: Next) -> Response {
    let path = request.uri().path();
    let of_all = OF_ALL.iter().find(|x| path.strip_prefix(x.0).is_some_and(|rest| rest.is_empty() || rest.starts_with('/')));
    match of_all.filter(|_| agent.settings().membership == Membership::Partial) {
        Some((_, what)) => Problem::from(CallError::Partial(what)).into_response(),
        None => next.run(request).await,
    }
}
