//! The route that shows the views of partial membership.

use crate::agent::Agent;
use crate::settings::{MEMBERSHIPS, word};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use bruit::Record;
use bruit_http::Problem;
use serde_json::{Value, json};
use std::sync::Arc;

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
