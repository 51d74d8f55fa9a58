//! The routes below `/v1/agent` that change this agent's instances and checks.

use super::Consul;
use super::parameters::Parameters;
use crate::features::service::consul_format::{
    self, NODE_MAINTENANCE_ID, SERVICE_MAINTENANCE_PREFIX, SeparateCheck, parse_status,
};
use crate::features::service::{Local, OtherChecks, Removable};
use axum::Extension;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::{MethodRouter, put};
use bruit_api::check::{CheckReport, CheckStatus};
use bruit_http::{Audit, Body, Path, Problem, ProblemCode, body_bytes, body_json};
use serde::Deserialize;
use std::sync::Arc;

/// Clients send the whole output of a script, of which only the start is kept.
const MAX_UPDATE_BYTES: usize = 1 << 20;

type Shared = State<Arc<Consul>>;
type Done = Result<(), Problem>;

pub(super) async fn register(State(consul): Shared, parameters: Parameters, body: Body) -> Done {
    let (name, registration) = consul_format::translate(body_json(&body)?)?;
    let replaces = parameters.switch("replace-existing-checks")?;
    let others = if replaces { OtherChecks::Remove } else { OtherChecks::Keep };
    Local::of(&consul.agent).register(&name, registration, others).await.map(drop)
}

pub(super) async fn deregister(
    State(consul): Shared,
    Path(id): Path<String>,
    _: Parameters,
) -> Done {
    Local::of(&consul.agent).remove(&id).await.map(drop)
}

pub(super) async fn register_check(State(consul): Shared, _: Parameters, body: Body) -> Done {
    let SeparateCheck { id, instance, check } = SeparateCheck::translate(body_json(&body)?)?;
    Local::of(&consul.agent).add_check(&id, instance, check).await.map(drop)
}

/// To Consul, maintenance is a check, whose removal ends it.
pub(super) async fn deregister_check(
    State(consul): Shared,
    Path(id): Path<String>,
    _: Parameters,
) -> Done {
    let local = Local::of(&consul.agent);
    match id.strip_prefix(SERVICE_MAINTENANCE_PREFIX) {
        None if id != NODE_MAINTENANCE_ID => {
            local.remove_check(&id, Removable::Movable).await.map(drop)
        }
        instance => resume(&local, instance).await,
    }
}

pub(super) async fn maintain_service(
    State(consul): Shared,
    Path(id): Path<String>,
    parameters: Parameters,
) -> Done {
    maintain(&Local::of(&consul.agent), Some(&id), &parameters).await
}

pub(super) async fn maintain_node(State(consul): Shared, parameters: Parameters) -> Done {
    maintain(&Local::of(&consul.agent), None, &parameters).await
}

/// Starts or ends the maintenance of an instance, or else of the node.
async fn maintain(local: &Local, instance: Option<&str>, parameters: &Parameters) -> Done {
    parameters.get("enable").ok_or_else(|| Problem::bad_request("Missing value for enable"))?;
    if !parameters.switch("enable")? {
        return resume(local, instance).await;
    }
    let subject = if instance.is_some() { "service" } else { "node" };
    let default = format!(
        "Maintenance mode is enabled for this {subject}, but no reason was provided. This is a \
         default message."
    );
    local.drain_with_note(instance, parameters.get("reason").unwrap_or(&default)).await
}

async fn resume(local: &Local, instance: Option<&str>) -> Done {
    match instance {
        Some(id) => local.set_draining(id, false).await.map(drop),
        None => local.set_node_draining(false).await.map(drop),
    }
}

/// Returns the handler that gives a TTL check this status. A note is a public reason, like that
/// of `bruit service fail`.
pub(super) fn set_status(status: CheckStatus) -> MethodRouter<Arc<Consul>> {
    put(move |State(consul): Shared, Extension(audit), Path::<String>(id), given: Parameters| {
        let note = given.get("note").unwrap_or_default();
        let result = CheckReport { status, reason: note.into(), output: note.into() };
        async move { report(&consul, &id, result, &audit).await }
    })
}

/// Other fields are skipped without being stored.
#[derive(Deserialize)]
struct Update {
    #[serde(alias = "Status", alias = "STATUS")]
    status: Option<String>,
    #[serde(alias = "Output", alias = "OUTPUT")]
    output: Option<String>,
}

pub(super) async fn update(
    State(consul): Shared,
    Extension(audit): Extension<Audit>,
    Path(id): Path<String>,
    _: Parameters,
    body: Body,
) -> Done {
    if body_bytes(&body)?.len() > MAX_UPDATE_BYTES {
        let detail = format!("the update exceeds the limit of {MAX_UPDATE_BYTES} bytes");
        return Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, ProblemCode::TooLarge, detail));
    }
    let Update { status, output } = body_json(&body)?;
    let status = parse_status(&status.unwrap_or_default())?;
    let output = output.unwrap_or_default();
    // A reason is logged and gossiped, so it must not come from the output.
    report(&consul, &id, CheckReport { status, reason: String::new(), output }, &audit).await
}

/// Reports the result of the TTL check with this id. After a 404, clients register again.
async fn report(consul: &Consul, id: &str, report: CheckReport, audit: &Audit) -> Done {
    Local::of(&consul.agent).report_check(id, report, audit).await.map(drop)
}
