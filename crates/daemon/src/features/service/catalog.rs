//! Routes that read the catalog of the cluster.

use super::commands::problem;
use crate::agent::Agent;
use axum::Json;
use axum::extract::State;
use bruit::service::{Catalog, Instance, Service, Status};
use bruit_api::service::{self as api, InstanceQuery, InstanceStatus, Instances, ServiceSummary, Services};
use bruit_http::{JsonResult, Path, Problem, Query, abridge};
use std::sync::Arc;

pub(super) async fn services(State(agent): State<Arc<Agent>>) -> JsonResult<Services> {
    let catalog = read(&agent)?;
    Ok(Json(Services { stale: catalog.is_stale(), services: summaries(&catalog) }))
}

pub(super) async fn service(
    State(agent): State<Arc<Agent>>,
    Path(name): Path<String>,
    Query(query): Query<InstanceQuery>,
) -> JsonResult<Instances> {
    let (name, catalog) = (service_name(&name)?, read(&agent)?);
    let instances = select(&catalog, Some(&name), query.healthy);
    Ok(Json(Instances { name: Some(name), stale: catalog.is_stale(), instances }))
}

pub(super) async fn instances(State(agent): State<Arc<Agent>>, Query(query): Query<InstanceQuery>) -> JsonResult<Instances> {
    let catalog = read(&agent)?;
    Ok(Json(Instances { name: None, stale: catalog.is_stale(), instances: select(&catalog, None, query.healthy) }))
}

pub(super) fn read(agent: &Agent) -> Result<Catalog, Problem> {
    agent.services.services.catalog().map_err(problem)
}

/// Validates a name, and returns it in lower case.
pub(super) fn service_name(name: &str) -> Result<String, Problem> {
    let service = Service::new(name, 1).map_err(|error| Problem::bad_request(abridge(&error.to_string())))?;
    Ok(service.name().into())
}

pub(super) fn summaries(catalog: &Catalog) -> Vec<ServiceSummary> {
    let summary = |name: &str| {
        let all = catalog.instances(name);
        ServiceSummary { name: name.into(), healthy: all.iter().filter(|one| one.is_healthy()).count(), instances: all.len() }
    };
    catalog.names().map(summary).collect()
}

/// Returns the instances of one service or of all, optionally only the healthy or the unhealthy ones.
pub(super) fn select(catalog: &Catalog, service: Option<&str>, healthy: Option<bool>) -> Vec<api::Instance> {
    let names: Vec<&str> = service.map_or_else(|| catalog.names().collect(), |name| vec![name]);
    let all = names.into_iter().flat_map(|name| catalog.instances(name));
    all.filter(|instance| healthy.is_none_or(|healthy| instance.is_healthy() == healthy)).map(describe).collect()
}

fn describe(instance: &Instance) -> api::Instance {
    api::Instance {
        service: instance.service().into(),
        node: instance.node().into(),
        address: instance.address().to_string(),
        port: instance.port(),
        tags: instance.tags().iter().map(|(key, value)| (key.to_string(), value.to_string())).collect(),
        status: status(instance.status()),
        healthy: instance.is_healthy(),
        reason: if instance.is_member_up() { instance.reason() } else { Some("the node is dead") }.map(Into::into),
    }
}

pub(super) fn status(status: Status) -> InstanceStatus {
    match status {
        Status::Passing => InstanceStatus::Passing,
        Status::Draining => InstanceStatus::Draining,
        _ => InstanceStatus::Failing,
    }
}
