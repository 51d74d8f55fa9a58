//! The routes below `/v1/catalog` and `/v1/health`.

use super::Consul;
use super::answer::Answer;
use super::blocking::{Source, respond};
use super::parameters::Parameters;
use super::views::{Filter, Part, Query, View};
use crate::features::service::problem;
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use bruit::service::Services;
use bruit_http::{Path, Problem};
use std::sync::Arc;

type Shared = State<Arc<Consul>>;
type Outcome = Result<Response, Problem>;

pub(super) async fn datacenters(State(consul): Shared) -> Json<[String; 1]> {
    Json([consul.datacenter.clone()])
}

pub(super) async fn nodes(State(consul): Shared, parameters: Parameters) -> Outcome {
    read(&consul, &parameters, View::Nodes, nearest_first(&consul, &parameters)).await
}

pub(super) async fn node(
    State(consul): Shared,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Outcome {
    read(&consul, &parameters, View::Node(name), Filter::default()).await
}

pub(super) async fn node_checks(
    State(consul): Shared,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Outcome {
    read(&consul, &parameters, View::NodeChecks(name), Filter::default()).await
}

pub(super) async fn services(State(consul): Shared, parameters: Parameters) -> Outcome {
    read(&consul, &parameters, View::Services, by_node(&parameters)).await
}

pub(super) async fn service(
    State(consul): Shared,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Outcome {
    read(&consul, &parameters, View::Service(name, Part::Catalog), by_tag(&consul, &parameters))
        .await
}

pub(super) async fn service_health(
    State(consul): Shared,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Outcome {
    let filter =
        Filter { is_passing_only: parameters.switch("passing")?, ..by_tag(&consul, &parameters) };
    read(&consul, &parameters, View::Service(name, Part::Health), filter).await
}

pub(super) async fn service_checks(
    State(consul): Shared,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Outcome {
    read(
        &consul,
        &parameters,
        View::Service(name, Part::Checks),
        nearest_first(&consul, &parameters),
    )
    .await
}

pub(super) async fn checks_in_state(
    State(consul): Shared,
    Path(state): Path<String>,
    parameters: Parameters,
) -> Outcome {
    let filter =
        Filter { state: Some(state).filter(|state| state != "any"), ..by_node(&parameters) };
    read(&consul, &parameters, View::AllChecks, filter).await
}

fn by_node(parameters: &Parameters) -> Filter {
    let pairs = parameters.all("node-meta").map(|pair| pair.split_once(':').unwrap_or((pair, "")));
    Filter {
        node_meta: pairs.map(|(key, value)| (key.into(), value.into())).collect(),
        ..Filter::default()
    }
}

fn nearest_first(consul: &Consul, parameters: &Parameters) -> Filter {
    let near = parameters
        .get("near")
        .map(|name| if name == "_agent" { consul.agent.node.name() } else { name });
    Filter { near: near.map(String::from), ..by_node(parameters) }
}

fn by_tag(consul: &Consul, parameters: &Parameters) -> Filter {
    Filter {
        tags: parameters.all("tag").map(String::from).collect(),
        ..nearest_first(consul, parameters)
    }
}

async fn read(consul: &Consul, parameters: &Parameters, view: View, filter: Filter) -> Outcome {
    respond(
        consul,
        parameters,
        CatalogSource {
            consul,
            services: consul.agent.node.services(),
            query: Query { view, filter },
        },
    )
    .await
}

struct CatalogSource<'a> {
    consul: &'a Consul,
    services: Services,
    query: Query,
}

impl Source for CatalogSource<'_> {
    async fn read(&mut self) -> Result<Answer, Problem> {
        self.consul.views.answer(
            &self.query,
            &self.services.catalog().map_err(problem)?,
            &self.consul.datacenter,
        )
    }

    async fn changed(&mut self) {
        // After an error, the next read fails too.
        _ = self.services.changed().await;
    }
}
