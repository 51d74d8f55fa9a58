//! Routes that read the catalog of the cluster.

use super::render;
use crate::agent::Agent;
use axum::Json;
use axum::extract::{FromRequestParts, State};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::Response;
use bruit::service::{Catalog, Instance, Selector, Service, ServiceError, Status};
use bruit::{PeerId, Tags};
use bruit_api::service::{
    self as api, InstanceQuery, InstanceStatus, Instances, ServiceSummary, Services, VersionQuery,
};
use bruit_http::{Path, Problem, ProblemCode, Query, abridge};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The query of a route that lists instances. [`Query`] cannot collect the repeated parameter
/// `tag`.
pub(super) struct Selection(pub(super) InstanceQuery);

impl<S: Sync> FromRequestParts<S> for Selection {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Selection, Problem> {
        let Query(pairs) = Query::<Vec<(String, String)>>::from_request_parts(parts, state).await?;
        let mut query = InstanceQuery::default();
        for (name, value) in pairs {
            let switch = || {
                value.parse().map_err(|_| {
                    Problem::bad_request(format!("`{name}` must be `true` or `false`"))
                })
            };
            match name.as_str() {
                "healthy" => query.healthy = Some(switch()?),
                "node" if query.node.is_some() => {
                    return Err(Problem::bad_request("`node` is repeated: give one name"));
                }
                "node" => query.node = Some(value),
                "prefer_zone" => query.prefer_zone = switch()?,
                "verbatim" => query.verbatim = switch()?,
                "tag" if value.is_empty() => {
                    return Err(Problem::bad_request("`tag` is empty: give a word or key=value"));
                }
                "tag" => query.tag.push(value),
                _ => {}
            }
        }
        Ok(Selection(query))
    }
}

pub(super) async fn services(State(agent): State<Arc<Agent>>) -> Result<Response, Problem> {
    let catalog = read(&agent)?;
    let count = catalog.len();
    let build = move || Json(Services { stale: catalog.is_stale(), services: summaries(&catalog) });
    Ok(render(count, build).await)
}

pub(super) async fn service(
    State(agent): State<Arc<Agent>>,
    Path(name): Path<String>,
    Selection(query): Selection,
    Query(VersionQuery { since }): Query<VersionQuery>,
) -> Result<Response, Problem> {
    let catalog = read(&agent)?;
    let name = service_name(&catalog, &name, &query)?;
    // The selection also depends on the agent's own zone.
    let zone = PeerId::named(catalog.zone().unwrap_or_default()).0;
    let version = since.is_some().then(|| format!("{}-{zone:x}", catalog.service_version(&name)));
    let unchanged = since.is_some() && since == version;
    let count = if unchanged { 0 } else { catalog.instances(&name).len() };
    let build = move || {
        let selected =
            if unchanged { Vec::new() } else { select(&catalog, Some(&name), &query, |_| true) };
        Json(Instances {
            name: Some(name),
            stale: catalog.is_stale(),
            instances: selected.iter().map(describe).collect(),
            version,
            unchanged,
        })
    };
    Ok(render(count, build).await)
}

pub(super) async fn instances(
    State(agent): State<Arc<Agent>>,
    Selection(query): Selection,
) -> Result<Response, Problem> {
    let catalog = read(&agent)?;
    let count = catalog.len();
    let build = move || {
        Json(Instances {
            stale: catalog.is_stale(),
            instances: select(&catalog, None, &query, |_| true).iter().map(describe).collect(),
            ..Instances::default()
        })
    };
    Ok(render(count, build).await)
}

pub(super) fn read(agent: &Agent) -> Result<Catalog, Problem> {
    agent.state.registry.services.catalog().map_err(problem)
}

pub(crate) fn problem(error: ServiceError) -> Problem {
    let (status, code) = match error {
        ServiceError::NotSynced => (StatusCode::SERVICE_UNAVAILABLE, ProblemCode::NotSynced),
        ServiceError::PartialMembership => (StatusCode::CONFLICT, ProblemCode::NeedsAllMembers),
        ServiceError::Stopped => (StatusCode::SERVICE_UNAVAILABLE, ProblemCode::Stopped),
        _ => (StatusCode::UNPROCESSABLE_ENTITY, ProblemCode::OutOfBounds),
    };
    Problem::new(status, code, error.to_string())
}

/// Returns a name in lower case. An unusual one without instances is probably a mistake.
pub(super) fn service_name(
    catalog: &Catalog,
    name: &str,
    query: &InstanceQuery,
) -> Result<String, Problem> {
    if !query.verbatim && catalog.instances(name).is_empty() {
        Service::new(name, 1).map_err(|error| Problem::bad_request(abridge(&error.to_string())))?;
    }
    Ok(name.to_ascii_lowercase())
}

pub(super) fn summaries(catalog: &Catalog) -> Vec<ServiceSummary> {
    let summary = |name: &str| {
        let all = catalog.instances(name);
        ServiceSummary {
            name: name.into(),
            healthy: all.iter().filter(|one| one.is_healthy()).count(),
            instances: all.len(),
        }
    };
    catalog.names().map(summary).collect()
}

/// Returns the selected instances of one service or of all, among those that are usable.
pub(super) fn select(
    catalog: &Catalog,
    service: Option<&str>,
    query: &InstanceQuery,
    is_usable: fn(&Instance) -> bool,
) -> Vec<Instance> {
    let mut selected = Vec::new();
    for name in service.map_or_else(|| catalog.names().collect(), |name| vec![name]) {
        let selector = query.tag.iter().fold(Selector::new(name), Selector::tag);
        let is_wanted = |instance: &&Instance| {
            query.healthy.is_none_or(|healthy| instance.is_healthy() == healthy)
                && query.node.as_ref().is_none_or(|node| instance.node() == node)
                && is_usable(instance)
        };
        let before = selected.len();
        if query.prefer_zone {
            let preferred = selector.clone().prefer_zone(true);
            selected.extend(catalog.select(&preferred).filter(is_wanted).cloned());
        }
        // A preference never empties a result.
        if selected.len() == before {
            selected.extend(catalog.select(&selector).filter(is_wanted).cloned());
        }
    }
    selected
}

fn to_map(pairs: &Tags) -> BTreeMap<String, String> {
    pairs.iter().map(|(key, value)| (key.into(), value.into())).collect()
}

pub(super) fn describe(instance: &Instance) -> api::Instance {
    let service = instance.definition();
    let mut described = api::Instance {
        service: instance.service().into(),
        node: instance.node().into(),
        id: instance.id().into(),
        address: instance.host().to_string(),
        addresses: instance.addresses().map(|address| address.to_string()).collect(),
        port: instance.port(),
        weight: instance.weight(),
        tags: to_map(instance.tags()),
        tag_list: Vec::new(),
        meta: to_map(service.meta()),
        zone: instance.zone().map(Into::into),
        status: status_of(instance),
        healthy: instance.is_healthy(),
        reason: if instance.is_member_up() { instance.reason() } else { Some("the node is dead") }
            .map(Into::into),
        drain_reason: service.drain_reason().or(service.node_drain_reason()).map(Into::into),
    };
    let tag_list = service.tag_list();
    if described.listed_tags() != tag_list {
        described.tag_list = tag_list;
    }
    described
}

/// Returns the status that every interface shows. A drained instance stays so when its node dies,
/// because it was not expected to serve.
pub(crate) fn status_of(instance: &Instance) -> InstanceStatus {
    match instance.status() {
        Status::Failing if !instance.is_member_up() => InstanceStatus::Dead,
        other => status(other),
    }
}

pub(super) fn status(status: Status) -> InstanceStatus {
    match status {
        Status::Passing => InstanceStatus::Passing,
        Status::Draining => InstanceStatus::Draining,
        Status::Warning => InstanceStatus::Warning,
        _ => InstanceStatus::Failing,
    }
}
