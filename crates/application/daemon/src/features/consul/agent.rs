//! The routes below `/v1/agent` and `/v1/status`, which concern this agent and its instances.

use super::Consul;
use super::model::{CRITICAL, Check, Node, PASSING, ServiceEntry};
use super::parameters::Parameters;
use super::registration::{self, Fields, default_check_id};
use crate::api::await_start;
use crate::features::service::{Checks, InstanceOverview, Local, Report};
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use bruit::Record;
use bruit_http::{Body, JsonResult, Path, Problem, ProblemCode, abridge, body_json};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

type Shared = State<Arc<Consul>>;
type Done = Result<(), Problem>;

/// Serf's code for a member that is alive.
const ALIVE: u8 = 1;

async fn own_record(consul: &Consul) -> Result<Arc<Record>, Problem> {
    Ok(consul.agent.node.handle().inspect(|full| Arc::clone(&full.swim().me().record)).await?)
}

fn not_found(what: &str, id: &str) -> Problem {
    Problem::new(
        StatusCode::NOT_FOUND,
        ProblemCode::UnknownService,
        format!("Unknown {what} ID {:?}", abridge(id)),
    )
}

/// Clients take a leader as the sign that the agent can answer, so it names itself once it does.
pub(super) async fn leader(State(consul): Shared, _: Parameters) -> Json<String> {
    await_start(&consul.agent).await;
    let node = &consul.agent.node;
    match node.advertised().first() {
        Some(address) if node.services().catalog().is_ok() => Json(address.to_string()),
        _ => Json(String::new()),
    }
}

pub(super) async fn describe(State(consul): Shared) -> JsonResult<Value> {
    let record = own_record(&consul).await?;
    let node = Node::new(&record, &consul.datacenter);
    let port = record.addresses()[0].port();
    Ok(Json(json!({
        "Config": {
            "Datacenter": consul.datacenter,
            "NodeName": record.name(),
            "NodeID": node.id,
            "Server": false,
        },
        "Member": {
            "Name": record.name(),
            "Addr": node.address,
            "Port": port,
            "Tags": node.meta,
            "Status": ALIVE,
        },
        "Meta": node.meta,
    })))
}

pub(super) async fn services(State(consul): Shared, _: Parameters) -> JsonResult<Value> {
    let address = own_record(&consul).await?.addresses()[0].ip();
    let instances = Local::of(&consul.agent).overview().instances;
    let entries = instances
        .iter()
        .map(|one| (one.service.id(), json!(ServiceEntry::local(&one.service, address))));
    Ok(Json(entries.collect()))
}

pub(super) async fn service(
    state: Shared,
    Path(id): Path<String>,
    parameters: Parameters,
) -> JsonResult<Value> {
    let Json(mut all) = services(state, parameters).await?;
    all.get_mut(&id).map(|entry| Json(entry.take())).ok_or_else(|| not_found("service", &id))
}

/// Returns the ids of an instance's checks.
fn check_ids(instance: &InstanceOverview) -> impl Iterator<Item = String> {
    let default = |index| default_check_id(instance.service.id(), index, instance.checks.len());
    instance
        .checks
        .iter()
        .enumerate()
        .map(move |(index, check)| check.id.clone().unwrap_or_else(|| default(index)))
}

pub(super) async fn checks(State(consul): Shared, _: Parameters) -> Json<Value> {
    let node = consul.agent.node.name();
    let overview = Local::of(&consul.agent).overview();
    let mut checks =
        Vec::from_iter(overview.is_node_draining.then(|| Check::of_maintenance(node, None)));
    for instance in &overview.instances {
        for (id, check) in check_ids(instance).zip(&instance.checks) {
            checks.push(
                Check::of_service(node, &instance.service, check.failure.as_deref()).with_id(id),
            );
        }
        checks.extend(
            instance.is_draining.then(|| Check::of_maintenance(node, Some(&instance.service))),
        );
    }
    Json(json!(checks.iter().map(|check| (&check.id, check)).collect::<BTreeMap<_, _>>()))
}

pub(super) async fn register(State(consul): Shared, parameters: Parameters, body: Body) -> Done {
    let (name, mut registration) = registration::translate(body_json(&body)?)?;
    let local = Local::of(&consul.agent);
    // A client that only changes tags expects the checks to remain.
    if registration.checks.is_empty() && !parameters.switch("replace-existing-checks")? {
        registration.checks = local.checks_of(registration.id.as_deref().unwrap_or(&name));
    }
    local.add(&name, registration).await.map(drop)
}

pub(super) async fn deregister(
    State(consul): Shared,
    Path(id): Path<String>,
    _: Parameters,
) -> Done {
    Local::of(&consul.agent).remove(&id).await.map(drop)
}

fn is_enabled(parameters: &Parameters) -> Result<bool, Problem> {
    parameters.get("enable").ok_or_else(|| Problem::bad_request("Missing value for enable"))?;
    parameters.switch("enable")
}

pub(super) async fn maintain_service(
    State(consul): Shared,
    Path(id): Path<String>,
    parameters: Parameters,
) -> Done {
    Local::of(&consul.agent).set_draining(&id, is_enabled(&parameters)?).await.map(drop)
}

pub(super) async fn maintain_node(State(consul): Shared, parameters: Parameters) -> Done {
    Local::of(&consul.agent).set_node_draining(is_enabled(&parameters)?).await.map(drop)
}

pub(super) async fn pass(State(consul): Shared, Path(id): Path<String>, _: Parameters) -> Done {
    report(&consul, &id, None).await
}

pub(super) async fn fail(
    State(consul): Shared,
    Path(id): Path<String>,
    parameters: Parameters,
) -> Done {
    report(&consul, &id, Some(parameters.get("note").unwrap_or_default().into())).await
}

pub(super) async fn update(
    State(consul): Shared,
    Path(id): Path<String>,
    _: Parameters,
    body: Body,
) -> Done {
    let mut fields = Fields::new(body_json(&body)?, "the body")?;
    let output = fields.take("Output")?.unwrap_or_default();
    match fields.take::<String>("Status")?.unwrap_or_default().as_str() {
        PASSING | "pass" | "warning" | "warn" => report(&consul, &id, None).await,
        CRITICAL | "fail" => report(&consul, &id, Some(output)).await,
        other => Err(Problem::bad_request(format!("Invalid check status {:?}", abridge(other)))),
    }
}

/// Reports the result of the TTL check with this id. After a 404, clients register again.
async fn report(consul: &Consul, id: &str, failure: Option<String>) -> Done {
    let local = Local::of(&consul.agent);
    let mut is_known = false;
    for instance in local.overview().instances {
        let Some(position) = check_ids(&instance).position(|other| other == id) else { continue };
        is_known = true;
        local
            .report(
                instance.service.id(),
                Report { checks: Checks::At(position), failure: failure.clone() },
            )
            .await?;
    }
    if is_known { Ok(()) } else { Err(not_found("check", id)) }
}
