//! Endpoint state: what each node says of itself, and what all share.

use crate::agent::Agent;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use bruit::{Endpoint, Key, PeerId, Shared};
use bruit_http::{Answer, Body, Path, Problem, Query, body_json};
use bruit_observer::Names;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Which node is meant.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NodeQuery {
    pub(super) node: Option<String>,
}

/// Each node with what it says, by name; of shared keys, those whose latest value it wrote.
pub(super) async fn all(State(agent): State<Arc<Agent>>, Query(which): Query<NodeQuery>) -> Answer {
    let (node, only) = (&agent.node, which.node);
    let names = Names::of_all_times(node).await?;
    let (nodes, shared) = (node.state().nodes().await?, node.state().shared().await?);
    let alive = node.state().alive().await?;
    let of = |id: &PeerId, endpoint: &Endpoint| {
        let name = names.name(*id);
        let mut said = of(&name, *id, endpoint, &shared);
        said["alive"] = alive.contains(id).into();
        (name, said)
    };
    let mut listed: Vec<(String, Value)> = nodes.iter().map(|(id, endpoint)| of(id, endpoint)).collect();
    if let Some(only) = only {
        listed.retain(|x| x.0 == only);
        if listed.is_empty() {
            return Err(Problem::unknown_member(&only));
        }
    }
    listed.sort_by(|a, b| a.0.cmp(&b.0));
    Ok(Json(listed.into_iter().map(|x| x.1).collect()))
}

fn of(name: &str, id: PeerId, endpoint: &Endpoint, shared: &BTreeMap<Key, Shared>) -> Value {
    let shown = |key: &Key| !key.is_shared() || shared.get(key).is_some_and(|latest| latest.writer == id);
    let values = endpoint.values().filter(|x| shown(x.0));
    json!({
        "node": name,
        "generation": endpoint.heart_beat.generation,
        "version": endpoint.max_version(),
        "values": values.map(|(key, value)| bruit_observer::state_value(name, key, value)).collect::<Vec<_>>(),
    })
}

/// What a node says under one of its own keys; this one, unless another is named.
pub(super) async fn get(State(agent): State<Arc<Agent>>, Path(key): Path<String>, Query(which): Query<NodeQuery>) -> Answer {
    let node = which.node.unwrap_or_else(|| agent.node.name().to_owned());
    let key = Key::own(&key);
    if agent.node.state().of(&node).await?.is_none() {
        return Err(Problem::unknown_member(&node));
    }
    let silent = || Problem::new(StatusCode::NOT_FOUND, "unknown-key", format!("{node} says nothing under {key}"));
    let found = agent.node.state().get(&node, &key.name).await?.ok_or_else(silent)?;
    Ok(Json(bruit_observer::state_value(&node, &key, &found)))
}

/// The latest value of a shared key, and who wrote it.
pub(super) async fn get_in(State(agent): State<Arc<Agent>>, Path((namespace, key)): Path<(String, String)>) -> Answer {
    let key = Key::shared(&namespace, &key);
    let unset = || Problem::new(StatusCode::NOT_FOUND, "unknown-key", format!("nobody has written {key}"));
    let found = agent.node.state().get_in(&namespace, &key.name).await?.ok_or_else(unset)?;
    let writer = Names::of_all_times(&agent.node).await?.name(found.writer);
    Ok(Json(bruit_observer::state_value(&writer, &key, &found.value)))
}

/// How many keys a namespace has here, and of how many writers it is still to come.
pub(super) async fn namespace(State(agent): State<Arc<Agent>>, Path(namespace): Path<String>) -> Answer {
    let state = agent.node.state();
    let left = state.rebuilding().await?;
    let keys = state.shared().await?.keys().filter(|key| *key.namespace == *namespace).count();
    if keys == 0 && left == 0 {
        let why = format!("nobody has written in namespace {namespace:?}");
        return Err(Problem::new(StatusCode::NOT_FOUND, "unknown-namespace", why));
    }
    Ok(Json(json!({ "namespace": namespace, "keys": keys, "left": left })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Reset {
    from_peers: bool,
}

/// Forgets what others wrote in a namespace and takes it back from them; the look at it says how far that is.
pub(super) async fn reset(State(agent): State<Arc<Agent>>, Path(namespace): Path<String>, body: Body) -> Answer {
    let Reset { from_peers: true } = body_json(&body)? else { return Err(Problem::bad("it comes from peers, or not at all")) };
    let keys = agent.node.state().shared().await?.keys().filter(|key| *key.namespace == *namespace).count();
    let left = agent.node.state().reset(&namespace).await?;
    Ok(Json(json!({ "namespace": namespace, "keys": keys, "left": left })))
}
