//! The routes below `/v1/kv`.

use super::query::{Form, Hashed, Query};
use crate::api::await_start;
use crate::features::consul::blocking::{respond, respond_counted};
use crate::features::consul::interest::Interest;
use crate::features::consul::parameters::Parameters;
use crate::features::consul::redirect::to_clean_path;
use crate::features::consul::{Consul, unsupported};
use crate::features::kv::write_problem;
use axum::extract::{FromRequestParts, State};
use axum::http::request::Parts;
use axum::http::{StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use bruit::CallError;
use bruit::kv::{DeletePrefix, MAX_VALUE, Refused, SyncState, Write};
use bruit_http::{Audit, Caller, Path, Problem, ProblemCode, body_bytes};
use std::sync::Arc;

const MISSING_KEY: &str = "Missing key name";

/// The key in the path, which may be empty. As in Consul, it has no leading slash.
pub(in crate::features::consul) struct Key(String);

impl<S: Send + Sync> FromRequestParts<S> for Key {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Key, Problem> {
        let Path(captures) = Path::<Vec<String>>::from_request_parts(parts, state).await?;
        Ok(Key(captures.concat().trim_start_matches('/').into()))
    }
}

pub(in crate::features::consul) async fn get(
    State(consul): State<Arc<Consul>>,
    Key(key): Key,
    uri: Uri,
    parameters: Parameters,
) -> Result<Response, Problem> {
    let form = if parameters.has("keys") {
        // Consul still accepts its original misspelling.
        Form::Names {
            separator: parameters
                .get("separator")
                .or(parameters.get("seperator"))
                .unwrap_or_default()
                .into(),
        }
    } else if parameters.has("recurse") {
        Form::Pairs
    } else if key.is_empty() {
        return Err(Problem::bad_request(MISSING_KEY));
    } else if parameters.has("raw") {
        Form::Raw
    } else {
        Form::Pair
    };
    let is_prefix = matches!(form, Form::Pairs | Form::Names { .. });
    if let Some(redirect) = redirect(&consul, &uri, &key, is_prefix).await? {
        return Ok(redirect);
    }
    let query = Query { consul: &consul, key, form };
    require_consistency(&consul, &parameters).await?;
    let response = if consul.hashes_keys {
        respond(&consul, &parameters, Hashed { query: &query, subscription: None }).await?
    } else {
        respond_counted(&consul, &parameters, query).await?
    };
    // The replica may have fallen behind while the query was blocked.
    require_consistency(&consul, &parameters).await.map(|()| response)
}

/// Refuses a `consistent` read from a replica that is catching up.
async fn require_consistency(consul: &Consul, parameters: &Parameters) -> Result<(), Problem> {
    if !parameters.has("consistent") || parameters.has("stale") {
        return Ok(());
    }
    await_start(&consul.agent).await;
    if consul.agent.node.kv().sync_status().await?.state != SyncState::CatchingUp {
        return Ok(());
    }
    let detail = "this agent is catching up with its cluster, so it cannot answer a `consistent` \
                  read; use `stale`, or ask another agent";
    Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, ProblemCode::NotSynced, detail))
}

/// Returns the redirect for a key or prefix with repeated slashes, unless it exists as given.
/// Only reads may use it: the target of a change must not depend on what is stored.
async fn redirect(
    consul: &Consul,
    uri: &Uri,
    key: &str,
    is_prefix: bool,
) -> Result<Option<Response>, Problem> {
    if !key.contains("//") {
        return Ok(None);
    }
    await_start(&consul.agent).await;
    let mirror = consul.keys.current(&consul.agent.node).await?;
    let interest = if is_prefix { Interest::prefix(key) } else { Interest::name(key) };
    let exists = mirror.select(&interest).next().is_some();
    Ok(if exists { None } else { to_clean_path(uri) })
}

/// Refuses the parameters that only a store with consensus could honour.
fn refuse_conditions(parameters: &Parameters) -> Result<(), Problem> {
    if parameters.has("cas") {
        return Err(unsupported(
            "`cas` is not supported: it needs consensus, and two agents could both accept it; \
             `bruit kv put --if` checks one replica",
        ));
    }
    if parameters.has("acquire") || parameters.has("release") {
        return Err(unsupported(
            "locks are not supported: they need consensus, which bruit does not have",
        ));
    }
    Ok(())
}

pub(in crate::features::consul) async fn put(
    State(consul): State<Arc<Consul>>,
    Extension(caller): Extension<Caller>,
    Key(key): Key,
    parameters: Parameters,
    body: bruit_http::Body,
) -> Result<Response, Problem> {
    caller.require_key(&key)?;
    refuse_conditions(&parameters)?;
    if parameters.get("flags").is_some_and(|flags| flags.parse() != Ok(0_u64)) {
        return Err(unsupported(
            "`flags` other than 0 are not supported: the store has only values",
        ));
    }
    if key.is_empty() {
        return Err(Problem::bad_request(MISSING_KEY));
    }
    let value = body_bytes(&body)?;
    if value.len() > MAX_VALUE {
        return Err(CallError::from(Refused::TooLarge(value.len())).into());
    }
    await_start(&consul.agent).await;
    if let Err(error) = consul.agent.node.kv().put(&key, value.to_vec()).await {
        return Err(write_problem(&consul.agent.node, error).await);
    }
    Ok(Json(true).into_response())
}

pub(in crate::features::consul) async fn delete(
    State(consul): State<Arc<Consul>>,
    Extension(caller): Extension<Caller>,
    Extension(audit): Extension<Audit>,
    Key(key): Key,
    parameters: Parameters,
) -> Result<Response, Problem> {
    caller.require_key(&key)?;
    refuse_conditions(&parameters)?;
    if key.is_empty() {
        return Err(Problem::bad_request(format!(
            "{MISSING_KEY}: this API does not delete all keys at once"
        )));
    }
    await_start(&consul.agent).await;
    let store = consul.agent.node.kv();
    if parameters.has("recurse") {
        audit.prefix(&key);
        store.delete_prefix(DeletePrefix::new(key)).await.map_err(|error| {
            Problem::from(error.source)
                .context(&format!("only {} keys were deleted", error.deleted))
        })?;
    } else {
        store.write(Write::new().delete_if_exists(key)).await?;
    }
    Ok(Json(true).into_response())
}
