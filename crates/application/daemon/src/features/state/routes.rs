//! Routes that read endpoint state: the per-node keys and the shared namespaces.

use super::phi;
use crate::agent::Agent;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing;
use bruit::stacks::Stack;
use bruit::{Endpoint, Key, PeerId};
use bruit_api::state::{self as api, KeyQuery, Namespace, NodeQuery, Reset, StateValue};
use bruit_http::{Body, JsonResult, Path, Problem, ProblemCode, Query, Routes, body_json};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(super) fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("GET", "/v1/state", routing::get(all)),
        ("GET", "/v1/state/keys/{key}", routing::get(get)),
        ("GET", "/v1/state/namespaces/{namespace}", routing::get(namespace)),
        ("POST", "/v1/state/namespaces/{namespace}", routing::post(reset)),
        ("GET", "/v1/state/namespaces/{namespace}/{key}", routing::get(get_in)),
        ("GET", "/v1/phi", routing::get(phi::phi)),
    ]
}

/// Lists the endpoint state of each node, sorted by name. A shared key is listed under the node
/// that wrote its latest value.
async fn all(
    State(agent): State<Arc<Agent>>,
    Query(query): Query<NodeQuery>,
) -> JsonResult<Vec<api::Endpoint>> {
    let only = query.node.as_deref().map(PeerId::named);
    let nodes = agent.node.handle().inspect(move |stack| read(stack, only)).await?;
    if let Some(name) = query.node
        && nodes.is_empty()
    {
        return Err(Problem::unknown_member(&name));
    }
    let names = agent.names.find(&agent.node, nodes.iter().map(|copy| copy.id).collect()).await?;
    let row = |EndpointCopy { id, endpoint, is_alive, superseded }: &EndpointCopy| {
        let node = names.name(*id);
        let values = endpoint.values().filter(|(key, _)| !superseded.contains(key));
        api::Endpoint {
            alive: *is_alive,
            generation: endpoint.heart_beat.generation,
            version: endpoint.max_version(),
            values: values
                .map(|(key, value)| bruit_dashboard::state_value(&node, key, value))
                .collect(),
            node,
        }
    };
    let mut listed: Vec<_> = nodes.iter().map(row).collect();
    listed.sort_by(|a, b| a.node.cmp(&b.node));
    Ok(Json(listed))
}

/// The endpoint state of one node.
struct EndpointCopy {
    id: PeerId,
    endpoint: Endpoint,
    is_alive: bool,
    /// Its shared keys whose latest value it has not written.
    superseded: BTreeSet<Key>,
}

/// Copies the endpoint state of one node, or of all.
fn read(stack: &Stack, only: Option<PeerId>) -> Vec<EndpointCopy> {
    let Some(state) = stack.state() else { return Vec::new() };
    let endpoints = match only {
        Some(id) => only.zip(stack.endpoint_snapshot(id)).into_iter().collect(),
        None => stack.endpoint_snapshots(),
    };
    let copy = |(id, endpoint): (PeerId, Endpoint)| {
        let is_superseded = |key: &&Key| {
            key.is_shared()
                && state.get_in(&key.namespace, &key.name).is_none_or(|latest| latest.writer != id)
        };
        let superseded = endpoint.values().map(|x| x.0).filter(is_superseded).cloned().collect();
        EndpointCopy { id, endpoint, is_alive: state.is_alive(id), superseded }
    };
    endpoints.into_iter().map(copy).collect()
}

/// Returns the value of a per-node key. The node defaults to the local node.
async fn get(
    State(agent): State<Arc<Agent>>,
    Path(key): Path<String>,
    Query(query): Query<KeyQuery>,
) -> JsonResult<StateValue> {
    let node = query.node.unwrap_or_else(|| agent.node.name().to_owned());
    let key = Key::own(&key);
    if agent.node.state().endpoint(&node).await?.is_none() {
        return Err(Problem::unknown_member(&node));
    }
    let not_found = || {
        Problem::new(
            StatusCode::NOT_FOUND,
            ProblemCode::UnknownKey,
            format!("key \"{key}\" not found on node {node:?}"),
        )
    };
    let found = agent.node.state().get(&node, &key.name).await?.ok_or_else(not_found)?;
    Ok(Json(bruit_dashboard::state_value(&node, &key, &found)))
}

/// Returns the latest value of a shared key, and the node that wrote it.
async fn get_in(
    State(agent): State<Arc<Agent>>,
    Path((namespace, key)): Path<(String, String)>,
) -> JsonResult<StateValue> {
    let key = Key::shared(&namespace, &key);
    let not_found = || {
        Problem::new(
            StatusCode::NOT_FOUND,
            ProblemCode::UnknownKey,
            format!("shared key \"{key}\" not found"),
        )
    };
    let found = agent.node.state().get_in(&namespace, &key.name).await?.ok_or_else(not_found)?;
    let writer = agent.names.find(&agent.node, [found.writer].into()).await?.name(found.writer);
    Ok(Json(bruit_dashboard::state_value(&writer, &key, &found.value)))
}

/// Returns the local number of keys in a namespace, and the number of writers whose values a
/// rebuild has yet to fetch.
async fn namespace(
    State(agent): State<Arc<Agent>>,
    Path(namespace): Path<String>,
) -> JsonResult<Namespace> {
    let state = agent.node.state();
    let left = state.rebuilding().await?;
    let keys = state.shared().await?.keys().filter(|key| *key.namespace == *namespace).count();
    if keys == 0 && left == 0 {
        let why = format!("namespace {namespace:?} not found");
        return Err(Problem::new(StatusCode::NOT_FOUND, ProblemCode::UnknownNamespace, why));
    }
    Ok(Json(Namespace { namespace, keys, left }))
}

/// Starts rebuilding a namespace: discards the values that other nodes wrote and fetches them
/// again. A GET reports the progress.
async fn reset(
    State(agent): State<Arc<Agent>>,
    Path(namespace): Path<String>,
    body: Body,
) -> JsonResult<Namespace> {
    let Reset { from_peers: true } = body_json(&body)? else {
        return Err(Problem::bad_request(
            "`from_peers` must be true: a namespace can only be rebuilt from peers",
        ));
    };
    let keys = agent
        .node
        .state()
        .shared()
        .await?
        .keys()
        .filter(|key| *key.namespace == *namespace)
        .count();
    let left = agent.node.state().reset(&namespace).await?;
    Ok(Json(Namespace { namespace, keys, left }))
}
