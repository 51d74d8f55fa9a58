//! The routes of this agent's own instances and checks.

use super::local::hide_details;
use super::refusal::{Refusal, refused};
use super::registry::Checks;
use super::{Local, Removable};
use crate::agent::Agent;
use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use bruit::text::name_some;
use bruit_api::check::{Check, CheckReport, CheckStatus, LocalCheck, LocalChecks, OwnerQuery};
use bruit_api::service::{FailureReport, LocalService, NodeDrain, ReportQuery};
use bruit_http::{
    Audience, Audit, Body, JsonResult, Path, Problem, ProblemCode, Query, body_bytes, body_json,
};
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
    let local = Local::of(&agent);
    let id = local.resolve(id);
    local.remove(&id).await.map(Json).map_err(|problem| name_owners(&agent, &id, problem))
}

/// Adds the other agents that have the instance to the answer that this one does not.
fn name_owners(agent: &Agent, id: &str, problem: Problem) -> Problem {
    const MAX_NAMED: usize = 5;
    let is_unknown = *problem.code() == ProblemCode::UnknownService;
    let (true, Ok(catalog)) = (is_unknown, agent.node.services().catalog()) else { return problem };
    let found = catalog.iter().filter(|one| one.id().eq_ignore_ascii_case(id));
    let owners: Vec<_> =
        found.map(|one| one.node()).filter(|node| *node != agent.node.name()).collect();
    if owners.is_empty() {
        return problem;
    }
    let detail = format!(
        "{}; to remove the instance on {}, send the command to that agent",
        problem.detail(),
        name_some(&owners, MAX_NAMED)
    );
    Problem::new(StatusCode::NOT_FOUND, ProblemCode::UnknownService, detail)
}

pub(super) async fn drain(State(agent): State<Arc<Agent>>, Path(id): Path<String>) -> Answer {
    let local = Local::of(&agent);
    local.set_draining(&local.resolve(id), true).await.map(Json)
}

pub(super) async fn resume(State(agent): State<Arc<Agent>>, Path(id): Path<String>) -> Answer {
    let local = Local::of(&agent);
    local.set_draining(&local.resolve(id), false).await.map(Json)
}

pub(super) async fn drain_node(State(agent): State<Arc<Agent>>) -> JsonResult<NodeDrain> {
    Local::of(&agent).set_node_draining(true).await.map(Json)
}

pub(super) async fn resume_node(State(agent): State<Arc<Agent>>) -> JsonResult<NodeDrain> {
    Local::of(&agent).set_node_draining(false).await.map(Json)
}

pub(super) async fn pass(
    State(agent): State<Arc<Agent>>,
    Extension(audit): Extension<Audit>,
    Path(id): Path<String>,
    Query(query): Query<ReportQuery>,
) -> Answer {
    let report = CheckReport { status: CheckStatus::Passing, ..CheckReport::default() };
    set_status(&agent, &id, query, report, &audit).await
}

pub(super) async fn fail(
    State(agent): State<Arc<Agent>>,
    Extension(audit): Extension<Audit>,
    Path(id): Path<String>,
    Query(query): Query<ReportQuery>,
    body: Body,
) -> Answer {
    let given: FailureReport =
        if body_bytes(&body)?.is_empty() { FailureReport::default() } else { body_json(&body)? };
    let reason = given.reason.unwrap_or_default();
    let report = CheckReport { status: CheckStatus::Failing, output: reason.clone(), reason };
    set_status(&agent, &id, query, report, &audit).await
}

async fn set_status(
    agent: &Agent,
    id: &str,
    query: ReportQuery,
    report: CheckReport,
    audit: &Audit,
) -> Answer {
    let local = Local::of(agent);
    let id = &local.resolve(id.into());
    local.report(id, Checks::OfInstance(query.check), report, audit).await?;
    local.get(id).await.map(Json)
}

pub(super) async fn report(
    State(agent): State<Arc<Agent>>,
    Extension(audit): Extension<Audit>,
    Path(id): Path<String>,
    Query(query): Query<ReportQuery>,
    body: Body,
) -> JsonResult<LocalChecks> {
    let local = Local::of(&agent);
    local
        .report(&local.resolve(id), Checks::OfInstance(query.check), body_json(&body)?, &audit)
        .await
        .map(list)
}

pub(super) async fn checks(
    State(agent): State<Arc<Agent>>,
    audience: Audience,
) -> Json<LocalChecks> {
    let mut checks = Local::of(&agent).checks();
    hide_details(checks.iter_mut(), audience);
    list(checks)
}

pub(super) async fn add_check(
    State(agent): State<Arc<Agent>>,
    Path(id): Path<String>,
    Query(query): Query<OwnerQuery>,
    body: Body,
) -> JsonResult<LocalCheck> {
    let check: Check = body_json(&body)?;
    let local = Local::of(&agent);
    let instance = match query.instance {
        Some(instance) => Some(local.get(&local.resolve(instance)).await?.id),
        None => None,
    };
    // An instance that lost its check to an accidental namesake would pass unchecked.
    if local.checks().iter().any(|other| other.id == id && other.instance != instance) {
        return Err(refused(&id, Refusal::CheckIdTaken(id.clone())));
    }
    local.add_check(&id, instance, check).await.map(Json)
}

pub(super) async fn remove_check(
    State(agent): State<Arc<Agent>>,
    Path(id): Path<String>,
) -> JsonResult<LocalChecks> {
    Local::of(&agent).remove_check(&id, Removable::Registered).await.map(list)
}

pub(super) async fn report_check(
    State(agent): State<Arc<Agent>>,
    Extension(audit): Extension<Audit>,
    Path(id): Path<String>,
    body: Body,
) -> JsonResult<LocalChecks> {
    Local::of(&agent).report_check(&id, body_json(&body)?, &audit).await.map(list)
}

fn list(checks: Vec<LocalCheck>) -> Json<LocalChecks> {
    Json(LocalChecks { checks })
}
