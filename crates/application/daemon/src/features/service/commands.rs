//! Routes that change this agent's instances.

use super::{Checks, Local, Report};
use crate::agent::Agent;
use axum::Json;
use axum::extract::State;
use bruit_api::service::{FailureReport, LocalService, NodeDrain, ReportQuery};
use bruit_http::{Body, JsonResult, Path, Query, body_bytes, body_json};
use std::sync::Arc;

type Answer = JsonResult<LocalService>;

pub(super) async fn add(
    State(agent): State<Arc<Agent>>,
    Path(name): Path<String>,
    body: Body,
) -> Answer {
    Local::of(&agent).add(&name, body_json(&body)?).await.map(Json)
}

pub(super) async fn remove(State(agent): State<Arc<Agent>>, Path(id): Path<String>) -> Answer {
    Local::of(&agent).remove(&id).await.map(Json)
}

pub(super) async fn drain(State(agent): State<Arc<Agent>>, Path(id): Path<String>) -> Answer {
    Local::of(&agent).set_draining(&id, true).await.map(Json)
}

pub(super) async fn resume(State(agent): State<Arc<Agent>>, Path(id): Path<String>) -> Answer {
    Local::of(&agent).set_draining(&id, false).await.map(Json)
}

pub(super) async fn drain_node(State(agent): State<Arc<Agent>>) -> JsonResult<NodeDrain> {
    Local::of(&agent).set_node_draining(true).await.map(Json)
}

pub(super) async fn resume_node(State(agent): State<Arc<Agent>>) -> JsonResult<NodeDrain> {
    Local::of(&agent).set_node_draining(false).await.map(Json)
}

pub(super) async fn pass(
    State(agent): State<Arc<Agent>>,
    Path(id): Path<String>,
    Query(query): Query<ReportQuery>,
) -> Answer {
    Local::of(&agent).report(&id, Report { checks: checks(query), failure: None }).await.map(Json)
}

pub(super) async fn fail(
    State(agent): State<Arc<Agent>>,
    Path(id): Path<String>,
    Query(query): Query<ReportQuery>,
    body: Body,
) -> Answer {
    let given: FailureReport =
        if body_bytes(&body)?.is_empty() { FailureReport::default() } else { body_json(&body)? };
    Local::of(&agent)
        .report(
            &id,
            Report { checks: checks(query), failure: Some(given.reason.unwrap_or_default()) },
        )
        .await
        .map(Json)
}

fn checks(query: ReportQuery) -> Checks {
    query.check.map_or(Checks::All, Checks::WithId)
}
