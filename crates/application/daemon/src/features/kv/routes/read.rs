//! Reading one key, and listing keys.

use super::conditions::{Conditions, etag};
use super::grouped::Listing;
use crate::agent::Agent;
use axum::Json;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bruit::CallError;
use bruit::kv::{Entry, MAX_VALUE, PAGE, Refused};
use bruit_api::bytes;
use bruit_api::kv::{self as api, GetQuery, ListQuery, Page};
use bruit_http::{JsonResult, Path, Problem, Query};
use bruit_observer::Names;
use std::sync::Arc;

/// Converts an entry for a response, truncating its value to `cut` bytes.
pub(super) fn describe(entry: &Entry, cut: usize, names: &Names) -> api::Entry {
    let (value, value_base64) = bytes::encode(&entry.value, cut);
    api::Entry {
        value,
        value_base64,
        key: entry.key.clone(),
        size: entry.value.len(),
        version: entry.version.to_string(),
        by: names.name(entry.version.by),
        at_ms: entry.version.at.wall().0,
        left_ms: entry.left.map(|left| left.as_millis() as u64),
        via: entry.via.map(|peer| names.name(peer)),
    }
}

/// Returns one page of keys in byte order, and the key after which the next page begins.
pub(super) async fn list(
    State(agent): State<Arc<Agent>>,
    Query(query): Query<ListQuery>,
) -> JsonResult<Page> {
    let ListQuery { prefix, after, limit, cut, delimiter } = query;
    let limit = page_size(limit.unwrap_or(PAGE))?;
    let cut = cut.unwrap_or(MAX_VALUE);
    if let Some(delimiter) = delimiter {
        return Listing { prefix, delimiter, after, limit, cut }.page(&agent.node).await.map(Json);
    }
    let entries = agent.node.kv().list(&prefix, after.as_deref(), limit).await?;
    let names = Names::with_history(&agent.node).await?;
    let keys = entries.iter().map(|entry| describe(entry, cut, &names)).collect();
    let next = entries.last().map(|last| last.key.clone());
    Ok(Json(Page { keys, prefixes: None, next }))
}

/// Checks a `limit` parameter.
pub(super) fn page_size(limit: usize) -> Result<usize, Problem> {
    if (1..=PAGE).contains(&limit) {
        Ok(limit)
    } else {
        Err(Problem::bad_request(format!("`limit` is {limit}: give 1 to {PAGE}")))
    }
}

/// Returns the raw value of a key, or with `?trace` the entry and its metadata as JSON.
pub(super) async fn get(
    State(agent): State<Arc<Agent>>,
    Path(key): Path<String>,
    Query(GetQuery { trace }): Query<GetQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    // A 404 takes precedence over preconditions (RFC 9110 section 13.2.1).
    let entry =
        agent.node.kv().get(&key).await?.ok_or_else(|| CallError::from(Refused::Unknown(key)))?;
    if Conditions::of_read(&headers)?.is_not_modified(&entry.key, entry.version)? {
        return Ok((StatusCode::NOT_MODIFIED, [etag(entry.version)]).into_response());
    }
    if trace.is_some() {
        return Ok(Json(describe(&entry, MAX_VALUE, &Names::with_history(&agent.node).await?))
            .into_response());
    }
    // A browser must not render a stored value as a page of this agent.
    let opaque = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Ok(([etag(entry.version)], opaque, entry.value).into_response())
}
