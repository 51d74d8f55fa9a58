//! Routes that write a watched node's endpoint state and show its last exchange.

use crate::Names;
use crate::at::At;
use axum::http::StatusCode;
use axum::{Extension, Json};
use bruit::stacks::Stack;
use bruit::{CallError, Key, Node, NotRemoved, Value};
use bruit_api::access::Scope;
use bruit_api::state::{Exchange, NewValue, Removed, StateValue};
use bruit_http::{Body, Caller, JsonResult, Path, Problem, ProblemCode, body_json};

pub(crate) async fn set(
    At(node): At,
    Path(key): Path<String>,
    body: Body,
) -> JsonResult<StateValue> {
    let NewValue { value } = body_json(&body)?;
    let version = node.state().set(&key, &value).await?;
    Ok(Json(crate::state_value(
        node.name(),
        &Key::own(&key),
        &Value { value: value.into(), version, stamp: None },
    )))
}

pub(crate) async fn set_in(
    At(node): At,
    Extension(caller): Extension<Caller>,
    Path((namespace, key)): Path<(String, String)>,
    body: Body,
) -> JsonResult<StateValue> {
    caller.require_key(&Stack::shared_key_in_kv(&Key::shared(&namespace, &key)))?;
    let NewValue { value } = body_json(&body)?;
    let version = node.state().set_in(&namespace, &key, &value).await?;
    let value = Value { value: value.into(), version, stamp: None };
    Ok(Json(crate::state_value(node.name(), &Key::shared(&namespace, &key), &value)))
}

pub(crate) async fn remove(At(node): At, Path(key): Path<String>) -> JsonResult<Removed> {
    node.state().remove(&key).await?;
    Ok(Json(removed(node.name(), &Key::own(&key))))
}

/// Removes a shared key. Without the key-value store, this retracts only the local node's write. A
/// later write by another node remains in effect and is included in the response, if the caller may
/// read it.
pub(crate) async fn remove_in(
    At(node): At,
    Extension(caller): Extension<Caller>,
    Path((namespace, key)): Path<(String, String)>,
) -> JsonResult<Removed> {
    let key = Key::shared(&namespace, &key);
    caller.require_key(&Stack::shared_key_in_kv(&key))?;
    if let Err(error) = node.state().remove_in(&namespace, &key.name).await {
        return Err(removal_problem(&node, error).await);
    }
    let mut removal = removed(node.name(), &key);
    if let Some(current) = node.state().get_in(&namespace, &key.name).await?
        && caller.has(&Scope::Read)
    {
        removal.holds = Some(crate::state_value(
            &Names::of(&node).await?.name(current.writer),
            &key,
            &current.value,
        ));
    }
    Ok(Json(removal))
}

fn removed(node: &str, key: &Key) -> Removed {
    Removed {
        node: node.into(),
        namespace: crate::convert::namespace(key),
        key: key.name.to_string(),
        holds: None,
    }
}

/// Converts a failed removal to a problem that names the key's other writer and the remedy.
async fn removal_problem(node: &Node, error: CallError) -> Problem {
    let (key, writer, why) = match &error {
        CallError::NotRemoved(NotRemoved::Elsewhere { key, writer }) => {
            (key, *writer, "wrote this key and shares no key-value store with this node")
        }
        CallError::NotRemoved(NotRemoved::Older { key, writer }) => {
            (key, *writer, "wrote an earlier value, which would take effect again")
        }
        _ => return error.into(),
    };
    let (names, alive) = match (Names::of(node).await, node.state().alive().await) {
        (Ok(names), Ok(alive)) => (names, alive),
        _ => return error.into(),
    };
    let name = names.name(writer);
    let remedy = if alive.contains(&writer) {
        format!("remove it there first (`bruit state rm {key} --agent {name}`)")
    } else {
        format!(
            "{name} is dead or has left, and its values expire three days after that; until then, \
             overwrite the key"
        )
    };
    Problem::new(
        StatusCode::CONFLICT,
        ProblemCode::WrittenElsewhere,
        format!("{key}: {name} {why}; {remedy}"),
    )
}

/// Returns the last exchange that the node initiated, in `node:generation:version` notation.
pub(crate) async fn trace(At(node): At) -> JsonResult<Exchange> {
    last_exchange(&node).await.map(Json)
}

/// Returns the last exchange that `node` initiated.
pub(crate) async fn last_exchange(node: &Node) -> Result<Exchange, Problem> {
    let read = |stack: &Stack| {
        let state = stack.state()?;
        Some((state.trace()?.clone(), state.traced_at(), state.exchanges_every_round()))
    };
    let detail = "this node has not initiated an exchange yet: its state has always matched its \
                  peers'; with `--state-detector phi` on all agents, each initiates one per second";
    let none = || Problem::new(StatusCode::NOT_FOUND, ProblemCode::NoExchange, detail);
    let (exchange, at, is_periodic) = node.handle().inspect(read).await?.ok_or_else(none)?;
    let names = Names::of(node).await?;
    let [syn, ack, ack2] = exchange.items(&|id| names.name(id));
    Ok(Exchange {
        with: names.name(exchange.with),
        syn,
        ack,
        ack2,
        bytes: exchange.sizes(),
        at_ms: Some(at.0),
        on_demand: !is_periodic,
    })
}
