//! The routes below `/v1/agent` that read this agent's instances and checks.

use super::answer::Answer;
use super::check::{Check, MAINTENANCE};
use super::filter::Shape;
use super::model::{self, ServiceEntry};
use super::parameters::Parameters;
use super::{Consul, unsupported};
use crate::features::service::consul_format::{CRITICAL, PASSING, WARNING};
use crate::features::service::{InstanceOverview, Local, Overview};
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bruit_http::{Audience, Path, Problem, ProblemCode, Room, abridge};
use serde::Serialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;

type Shared = State<Arc<Consul>>;
type Outcome = Result<Response, Problem>;

/// What this agent runs, at one moment.
struct Snapshot<'a> {
    node: &'a str,
    overview: Overview,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Health<'a> {
    aggregated_status: &'static str,
    service: ServiceEntry<'a>,
    checks: Vec<Check<'a>>,
}

impl Snapshot<'_> {
    fn of(consul: &Consul, audience: Audience) -> Snapshot<'_> {
        let overview = Local::of(&consul.agent).overview().shown_to(audience);
        Snapshot { node: consul.agent.node.name(), overview }
    }

    fn instances(&self) -> impl Iterator<Item = &InstanceOverview> {
        self.overview.instances.iter()
    }

    fn find(&self, id: &str) -> Option<&InstanceOverview> {
        self.instances().find(|instance| instance.service.id() == id)
    }

    fn node_checks(&self) -> impl Iterator<Item = Check<'_>> {
        let Overview { node_checks, is_node_draining, drain_note, .. } = &self.overview;
        let drain = is_node_draining.then(|| Check::of_maintenance(self.node, None, drain_note));
        node_checks.iter().map(|check| Check::local(self.node, None, check)).chain(drain)
    }

    fn checks_of<'a>(&'a self, instance: &'a InstanceOverview) -> impl Iterator<Item = Check<'a>> {
        let InstanceOverview { service, checks, is_draining, drain_note, .. } = instance;
        let drain =
            is_draining.then(|| Check::of_maintenance(self.node, Some(service), drain_note));
        checks.iter().map(move |check| Check::local(self.node, Some(service), check)).chain(drain)
    }

    fn health<'a>(&'a self, instance: &'a InstanceOverview) -> Health<'a> {
        let checks: Vec<_> = self.node_checks().chain(self.checks_of(instance)).collect();
        Health {
            aggregated_status: worst(checks.iter().map(Check::effect)),
            service: ServiceEntry::local(&instance.service),
            checks,
        }
    }
}

fn severity(status: &str) -> Option<usize> {
    [WARNING, CRITICAL, MAINTENANCE].iter().position(|it| *it == status)
}

fn worst(statuses: impl Iterator<Item = &'static str>) -> &'static str {
    statuses.max_by_key(|status| severity(status)).unwrap_or(PASSING)
}

fn not_found(what: &str, given: &str) -> Problem {
    let detail = format!("Unknown service {what} {:?}", abridge(given));
    Problem::new(StatusCode::NOT_FOUND, ProblemCode::UnknownService, detail)
}

/// Takes the snapshot in a turn of the budget, so that requests hold no copy while they queue.
async fn read(
    consul: &Consul,
    audience: Audience,
    render: impl Fn(&Snapshot<'_>, Room) -> Outcome,
) -> Outcome {
    consul
        .agent
        .http
        .budget
        .render(|room| ready(render(&Snapshot::of(consul, audience), room)))
        .await
}

pub(super) fn json_response(room: Room, value: &impl Serialize) -> Outcome {
    let body = Answer::json(value)?.hold(&room)?.body;
    Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
}

pub(super) async fn services(
    State(consul): Shared,
    audience: Audience,
    parameters: Parameters,
) -> Outcome {
    let filter = parameters.filter(Shape::SERVICE)?;
    read(&consul, audience, |local, room| {
        let all =
            local.instances().map(|one| (one.service.id(), ServiceEntry::local(&one.service)));
        json_response(room, &BTreeMap::from_iter(all.filter(|(_, entry)| filter.admits(entry))))
    })
    .await
}

pub(super) async fn service(
    State(consul): Shared,
    audience: Audience,
    Path(id): Path<String>,
    parameters: Parameters,
) -> Outcome {
    if parameters.get("hash").is_some() {
        return Err(unsupported("`hash` is not supported: wait on /v1/catalog/node with `index`"));
    }
    read(&consul, audience, |local, room| {
        let instance = local.find(&id).ok_or_else(|| not_found("ID", &id))?;
        json_response(room, &ServiceEntry::local(&instance.service))
    })
    .await
}

pub(super) async fn checks(
    State(consul): Shared,
    audience: Audience,
    parameters: Parameters,
) -> Outcome {
    let filter = parameters.filter(Shape::CHECK)?;
    read(&consul, audience, |local, room| {
        let all = local.node_checks().chain(local.instances().flat_map(|one| local.checks_of(one)));
        let mut by_id = BTreeMap::<String, Check<'_>>::new();
        // Checks of different instances can share an id, and none may hide a worse one.
        for check in all.filter(|check| filter.admits(check)) {
            if by_id.get(&check.id).is_none_or(|it| severity(it.status) <= severity(check.status)) {
                by_id.insert(check.id.clone(), check);
            }
        }
        json_response(room, &by_id)
    })
    .await
}

pub(super) async fn health_by_id(
    State(consul): Shared,
    audience: Audience,
    Path(id): Path<String>,
    parameters: Parameters,
    headers: HeaderMap,
) -> Outcome {
    read(&consul, audience, |local, room| {
        let health = local.find(&id).map(|instance| local.health(instance));
        let status = health.as_ref().map(|health| health.aggregated_status);
        let body = if wants_text(&parameters, &headers) {
            text(status.ok_or_else(|| not_found("ID", &id))?)
        } else if let Some(health) = health {
            json_response(room, &health)?
        } else {
            let unknown = json!({ "AggregatedStatus": CRITICAL, "Service": null, "Checks": null });
            json_response(room, &unknown)?
        };
        Ok((status_code(status), body).into_response())
    })
    .await
}

pub(super) async fn health_by_name(
    State(consul): Shared,
    audience: Audience,
    Path(name): Path<String>,
    parameters: Parameters,
    headers: HeaderMap,
) -> Outcome {
    read(&consul, audience, |local, room| {
        let named = local.instances().filter(|instance| model::name(&instance.service) == name);
        let all: Vec<_> = named.map(|instance| local.health(instance)).collect();
        let status = (!all.is_empty()).then(|| worst(all.iter().map(|one| one.aggregated_status)));
        let body = if wants_text(&parameters, &headers) {
            text(status.ok_or_else(|| not_found("name", &name))?)
        } else {
            json_response(room, &all)?
        };
        Ok((status_code(status), body).into_response())
    })
    .await
}

fn wants_text(parameters: &Parameters, headers: &HeaderMap) -> bool {
    parameters.get("format") == Some("text")
        || headers.get(header::ACCEPT).is_some_and(|it| it.as_bytes().starts_with(b"text/plain"))
}

fn text(status: &'static str) -> Response {
    ([(header::CONTENT_TYPE, "text/plain")], status).into_response()
}

/// Returns the code for a combined status. Load balancers read nothing else.
fn status_code(status: Option<&str>) -> StatusCode {
    match status {
        None => StatusCode::NOT_FOUND,
        Some(PASSING) => StatusCode::OK,
        Some(WARNING) => StatusCode::TOO_MANY_REQUESTS,
        Some(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}
