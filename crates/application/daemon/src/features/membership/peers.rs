//! The route that shows the views of partial membership.

use crate::agent::Agent;
use crate::settings::{MEMBERSHIPS, word};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use bruit::Record;
use bruit_api::membership::{Peer, Peers};
use bruit_http::{JsonResult, Problem, ProblemCode};
use std::sync::Arc;

/// Returns the agent's active view (its neighbours) and passive view.
pub(super) async fn all(State(agent): State<Arc<Agent>>) -> JsonResult<Peers> {
    let Some(view) = agent.node.view().await? else {
        let detail =
            "this agent uses full membership and has no partial view: list the members instead";
        return Err(Problem::new(StatusCode::CONFLICT, ProblemCode::KnowsAll, detail));
    };
    let peer = |record: &Arc<Record>| Peer {
        name: record.name().into(),
        addresses: bruit_dashboard::addresses(record),
    };
    Ok(Json(Peers {
        membership: word(&MEMBERSHIPS, &view.membership).into(),
        size: view.size,
        neighbours: view.neighbours.iter().map(peer).collect(),
        reserve: view.reserve.iter().map(peer).collect(),
        full: view.full.map(|name| name.to_string()),
    }))
}
