//! The routes below `/v1/catalog` and `/v1/health`.

#[cfg(test)]
mod tests;

use super::Consul;
use super::answer::Answer;
use super::blocking::{Source, respond};
use super::interest::{Interest, Subscriptions};
use super::parameters::Parameters;
use super::views::{Part, Query, Selection, View};
use crate::features::service::problem;
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use bruit::service::{Catalog, Services};
use bruit_http::{Budget, Path, Problem};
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
    read(&consul, &parameters, View::Node(name), Selection::default()).await
}

pub(super) async fn node_checks(
    State(consul): Shared,
    Path(name): Path<String>,
    parameters: Parameters,
) -> Outcome {
    read(&consul, &parameters, View::NodeChecks(name), Selection::default()).await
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
    let selection = Selection {
        is_passing_only: parameters.switch("passing")?,
        ..by_tag(&consul, &parameters)
    };
    read(&consul, &parameters, View::Service(name, Part::Health), selection).await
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
    let selection =
        Selection { state: Some(state).filter(|state| state != "any"), ..by_node(&parameters) };
    read(&consul, &parameters, View::AllChecks, selection).await
}

fn by_node(parameters: &Parameters) -> Selection {
    let pairs = parameters.all("node-meta").map(|pair| pair.split_once(':').unwrap_or((pair, "")));
    Selection {
        node_meta: pairs.map(|(key, value)| (key.into(), value.into())).collect(),
        ..Selection::default()
    }
}

fn nearest_first(consul: &Consul, parameters: &Parameters) -> Selection {
    let near = parameters
        .get("near")
        .map(|name| if name == "_agent" { consul.agent.node.name() } else { name });
    Selection { near: near.map(String::from), ..by_node(parameters) }
}

fn by_tag(consul: &Consul, parameters: &Parameters) -> Selection {
    Selection {
        tags: parameters.values("tag").map(String::from).collect(),
        ..nearest_first(consul, parameters)
    }
}

async fn read(
    consul: &Consul,
    parameters: &Parameters,
    view: View,
    selection: Selection,
) -> Outcome {
    let services = consul.agent.node.services();
    let is_node_check = |id: &str| services.catalog().is_ok_and(|all| has_node_check(&all, id));
    let filter = parameters.filter_with(view.shape(), &is_node_check)?;
    let source = CatalogSource {
        services,
        budget: &consul.agent.http.budget,
        datacenter: &consul.datacenter,
        subscriptions: &consul.service_queries,
        query: Query::new(view, Selection { filter, ..selection }),
        version: 0,
    };
    respond(consul, parameters, source).await
}

fn has_node_check(catalog: &Catalog, id: &str) -> bool {
    let nodes = catalog.members().chain(catalog.dead_members());
    nodes.flat_map(|node| catalog.node_checks(node.name())).any(|check| check.id == id)
}

struct CatalogSource<'a> {
    services: Services,
    budget: &'a Budget,
    datacenter: &'a str,
    /// Those that [`wake_queries`] serves.
    subscriptions: &'a Subscriptions,
    query: Query,
    /// The version of the last answer.
    version: u64,
}

impl Source for CatalogSource<'_> {
    async fn read(&mut self) -> Result<Answer, Problem> {
        let catalog = self.services.catalog().map_err(problem)?;
        self.version = self.query.version(&catalog);
        self.query.answer(self.budget, &catalog, self.datacenter).await.map(Answer::from_held)
    }

    async fn changed(&mut self) {
        let mut subscription =
            self.query.service().map(|name| self.subscriptions.subscribe(Interest::name(name)));
        loop {
            let watched = subscription.as_mut().map(|it| it.index(|_| self.version));
            // After an error, the next read fails too.
            if !self.services.catalog().is_ok_and(|new| self.query.version(&new) == self.version) {
                return;
            }
            match &mut subscription {
                Some(subscription) if watched == Some(self.version) => subscription.changed().await,
                _ => {
                    if self.services.changed().await.is_err() {
                        return;
                    }
                }
            }
        }
    }
}

/// Wakes the queries of the services that change, so that the others need not look.
pub(super) async fn wake_queries(mut services: Services, subscriptions: &Subscriptions) {
    loop {
        let catalog = services.catalog().ok();
        subscriptions.wake_outdated(|name| Some(catalog.as_ref()?.service_version(name)));
        if services.changed().await.is_err() {
            return subscriptions.wake_all();
        }
    }
}
