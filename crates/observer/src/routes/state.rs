//! Endpoint state of a watched node: writes, and its last exchange.

use crate::Names;
use crate::at::At;
use axum::Json;
use axum::http::StatusCode;
use bruit::{CallError, Exchange, Key, Node, NotRemoved, Value as Said};
use bruit_http::{Answer, Body, Path, Problem, body_json};
use serde::Deserialize;
use serde_json::{Value, json};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewValue {
    value: String,
}

pub(crate) async fn set(At(node): At, Path(key): Path<String>, body: Body) -> Answer {
    let NewValue { value } = body_json(&body)?;
    let version = node.state().set(&key, &value).await?;
    Ok(Json(crate::state_value(node.name(), &Key::own(&key), &Said { value: value.into(), version, stamp: None })))
}

pub(crate) async fn set_in(At(node): At, Path((namespace, key)): Path<(String, String)>, body: Body) -> Answer {
    let NewValue { value } = body_json(&body)?;
    let version = node.state().set_in(&namespace, &key, &value).await?;
    let value = Said { value: value.into(), version, stamp: None };
    Ok(Json(crate::state_value(node.name(), &Key::shared(&namespace, &key), &value)))
}

pub(crate) async fn remove(At(node): At, Path(key): Path<String>) -> Answer {
    node.state().remove(&key).await?;
    Ok(Json(gone(node.name(), &Key::own(&key))))
}

/// Without a database this takes back what the node wrote; what another has written since is told, for it holds on.
pub(crate) async fn remove_in(At(node): At, Path((namespace, key)): Path<(String, String)>) -> Answer {
    let key = Key::shared(&namespace, &key);
    if let Err(error) = node.state().remove_in(&namespace, &key.name).await {
        return Err(kept(&node, error).await);
    }
    let mut gone = gone(node.name(), &key);
    if let Some(shown) = node.state().get_in(&namespace, &key.name).await? {
        gone["holds"] = crate::state_value(&Names::of(&node).await?.name(shown.writer), &key, &shown.value);
    }
    Ok(Json(gone))
}

fn gone(node: &str, key: &Key) -> Value {
    let mut gone = crate::key(key);
    crate::merge(&mut gone, json!({ "node": node }));
    gone
}

/// Why a key is kept, with the names of those who wrote it, and what to do.
async fn kept(node: &Node, error: CallError) -> Problem {
    let (key, writer, why) = match &error {
        CallError::NotRemoved(NotRemoved::Elsewhere { key, writer }) => {
            (key, *writer, "wrote this key, and shares no database with this node")
        }
        CallError::NotRemoved(NotRemoved::Older { key, writer }) => {
            (key, *writer, "wrote this key before: its value would hold again")
        }
        _ => return error.into(),
    };
    let (names, alive) = match (Names::of(node).await, node.state().alive().await) {
        (Ok(names), Ok(alive)) => (names, alive),
        _ => return error.into(),
    };
    let name = names.name(writer);
    let what = if alive.contains(&writer) {
        format!("remove it there first (`bruit state rm {key} --agent {name}`)")
    } else {
        format!("{name} is gone, and what it wrote goes three days after it; until then write another value")
    };
    Problem::new(StatusCode::CONFLICT, "written-elsewhere", format!("{key}: {name} {why}; {what}"))
}

/// The last exchange that this node began, in the notation of the literature.
pub(crate) async fn trace(At(node): At) -> Answer {
    traced(&node).await.map(Json)
}

/// The last exchange that a node began.
pub(crate) async fn traced(node: &Node) -> Result<Value, Problem> {
    let none = || Problem::new(StatusCode::NOT_FOUND, "no-exchange", "this node has begun no exchange yet: all views were equal");
    let exchange = node.state().trace().await?.ok_or_else(none)?;
    Ok(exchanged(&exchange, &Names::of(node).await?))
}

/// An exchange: its three messages, and the bytes of each.
fn exchanged(exchange: &Exchange, names: &Names) -> Value {
    let [syn, ack, ack2] = exchange.cards(&|id| names.name(id));
    json!({ "with": names.name(exchange.with), "syn": syn, "ack": ack, "ack2": ack2, "bytes": exchange.sizes() })
}
