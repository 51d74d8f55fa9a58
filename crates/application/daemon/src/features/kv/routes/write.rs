//! Writing and deleting one key, a batch of keys, or all keys under a prefix.

use super::conditions::{Conditions, etag};
use super::list::page_size;
use super::{body, compare};
use crate::agent::Agent;
use crate::features::kv::{change, write_problem};
use crate::settings::parse_duration;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use bruit::CallError;
use bruit::kv::{Ack, DeletePrefix, MAX_CHANGES, MAX_VALUE, Refused, Version, Write, Written};
use bruit_api::kv::{self as api, AckQuery, Batch, DeleteQuery, Deleted, TtlQuery};
use bruit_api::mirror::DifferenceQuery;
use bruit_http::{Audit, Body, Caller, JsonResult, Path, Problem, ProblemCode, Query, body_bytes};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// How long a write waits for other nodes by default, and at most. The server abandons a request
/// after 60 s.
const DEFAULT_WAIT: Duration = Duration::from_secs(5);
const MAX_WAIT: Duration = Duration::from_secs(50);
/// A delete by prefix starts no batch that could still be waiting after this time.
const DELETE_DEADLINE: Duration = Duration::from_secs(58);

pub(super) fn duration(name: &str, text: Option<String>) -> Result<Option<Duration>, Problem> {
    text.map(|text| {
        parse_duration(&[text]).map_err(|why| Problem::bad_request(format!("{name}: {why}")))
    })
    .transpose()
}

/// Checks the parameters `ack` and `wait`.
fn ack_of(nodes: Option<u32>, wait: Option<Duration>) -> Result<Option<Ack>, Problem> {
    match (nodes, wait) {
        (None, None) => Ok(None),
        (None, Some(_)) => {
            Err(Problem::bad_request("`wait` has no effect without `ack`: give both, or neither"))
        }
        (Some(0), _) => {
            Err(Problem::bad_request("`ack` is 0, but it includes this node: give 1 or more"))
        }
        (_, Some(wait)) if wait > MAX_WAIT => {
            Err(Problem::bad_request(format!("`wait` is {wait:?}: give at most {MAX_WAIT:?}")))
        }
        (Some(nodes), wait) => Ok(Some(Ack { nodes, within: wait.unwrap_or(DEFAULT_WAIT) })),
    }
}

async fn submit(agent: &Agent, write: Write, ack: Option<Ack>) -> Result<Written, CallError> {
    let write = match ack {
        Some(Ack { nodes, within }) => write.wait_for_acks(nodes, within),
        None => write,
    };
    agent.node.kv().write(write).await
}

/// Builds the response to a write of one `key` or of a batch of `changes`.
fn respond(
    Written { version, durability }: Written,
    key: Option<String>,
    changes: Option<usize>,
) -> Response {
    let body = api::Written {
        key,
        changes,
        version: version.to_string(),
        disks: durability.disks,
        memories: durability.memories,
    };
    ([etag(version)], Json(body)).into_response()
}

/// Sets a key to the request's body.
pub(super) async fn put(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    Path(key): Path<String>,
    Query(TtlQuery { ttl }): Query<TtlQuery>,
    Query(query): Query<AckQuery>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    caller.require_key(&key)?;
    let value = body_bytes(&body)?;
    if value.len() > MAX_VALUE {
        return Err(CallError::from(Refused::TooLarge(value.len())).into());
    }
    let conditions = Conditions::of_write(&headers)?;
    let write = conditions.attach(match duration("ttl", ttl)? {
        Some(ttl) => Write::new().put_with_ttl(&key, value.to_vec(), ttl),
        None => Write::new().put(&key, value.to_vec()),
    });
    drop(body);
    let ack = ack_of(query.ack, duration("wait", query.wait)?)?;
    match submit(&agent, write, ack).await {
        Ok(written) => Ok(respond(written, Some(key), None)),
        Err(error) => Err(write_problem(&agent.node, error).await),
    }
}

/// Deletes one key.
pub(super) async fn remove(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    Path(key): Path<String>,
    Query(query): Query<AckQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    caller.require_key(&key)?;
    let write = Conditions::of_write(&headers)?.attach(Write::new().delete(&key));
    let ack = ack_of(query.ack, duration("wait", query.wait)?)?;
    match submit(&agent, write, ack).await {
        // A 404 takes precedence over preconditions (RFC 9110 section 13.2.1).
        Err(CallError::Kv(Refused::Changed(key, None))) => {
            Err(CallError::from(Refused::Unknown(key)).into())
        }
        Err(error) => Err(write_problem(&agent.node, error).await),
        Ok(written) => Ok(respond(written, Some(key), None)),
    }
}

/// Resolves a parameter that may be given in the query, in the body, or identically in both.
fn either<T: PartialEq + std::fmt::Debug>(
    name: &str,
    query: Option<T>,
    body: Option<T>,
) -> Result<Option<T>, Problem> {
    match (query, body) {
        (Some(query), Some(body)) if query != body => Err(Problem::bad_request(format!(
            "`{name}` is {query:?} in the query and {body:?} in the body: give it once"
        ))),
        (query, body) => Ok(query.or(body)),
    }
}

/// Applies a batch of changes atomically.
pub(super) async fn write(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    Extension(audit): Extension<Audit>,
    Query(query): Query<AckQuery>,
    Query(DifferenceQuery { if_different }): Query<DifferenceQuery>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    Conditions::refuse(&headers)?;
    let Batch { mut changes, ack, wait } = body::batch(body)?;
    let note = |changes: &[api::Change]| {
        let deletes = changes.iter().filter(|change| change.delete).count();
        audit.keys(changes.iter().map(|change| change.key.as_str()), deletes);
    };
    note(&changes);
    changes.iter().try_for_each(|change| caller.require_key(&change.key))?;
    let wait = either("wait", duration("wait", query.wait)?, duration("wait", wait)?)?;
    let ack = ack_of(either("ack", query.ack, ack)?, wait)?;
    let mut write = change::write(&changes).map_err(Problem::bad_request)?;
    let count = changes.len();
    if if_different && count > 0 {
        changes.iter().try_for_each(|change| caller.require_readable(&change.key))?;
        changes = compare::differences(&agent, changes).await?;
        if changes.is_empty() {
            audit.has_changed(false);
            let version = Version::default().to_string();
            let skipped = api::Written { changes: Some(count), version, ..Default::default() };
            return Ok(Json(skipped).into_response());
        }
        note(&changes);
        write = change::write(&changes).map_err(Problem::bad_request)?;
    }
    // Free the batch before the potentially long wait for other nodes.
    drop(changes);
    match submit(&agent, write, ack).await {
        Ok(written) => Ok(respond(written, None, Some(count))),
        Err(error) => Err(write_problem(&agent.node, error).await),
    }
}

/// Deletes the keys under a prefix: all of them, or with `limit` one batch. A problem also reports
/// how many were deleted.
pub(super) async fn remove_prefix(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    Extension(audit): Extension<Audit>,
    Query(query): Query<DeleteQuery>,
    Query(AckQuery { ack, wait }): Query<AckQuery>,
    headers: HeaderMap,
) -> JsonResult<Deleted> {
    Conditions::refuse(&headers)?;
    let DeleteQuery { prefix, all, mut after, limit } = query;
    audit.prefix(&prefix);
    caller.require_key(&prefix)?;
    let mut batch = match (prefix.is_empty(), all) {
        (false, false) => DeletePrefix::new(prefix),
        (true, true) => DeletePrefix::all(),
        (true, false) => {
            return Err(Problem::bad_request(
                "`prefix` is missing or empty: give one, or `all=true` to delete every key",
            ));
        }
        (false, true) => {
            return Err(Problem::bad_request(
                "`all=true` contradicts `prefix`: give only one of them",
            ));
        }
    };
    batch = batch.limit(limit.map_or(Ok(MAX_CHANGES), page_size)?);
    let mut batch_time = DEFAULT_WAIT;
    if let Some(Ack { nodes, within }) = ack_of(ack, duration("wait", wait)?)? {
        batch = batch.wait_for_acks(nodes, within);
        batch_time = within.max(batch_time);
    }
    let start = Instant::now();
    let mut deleted = 0;
    let problem = loop {
        let next = after.map_or_else(|| batch.clone(), |after| batch.clone().after(after));
        match agent.node.kv().delete_prefix(next).await {
            Ok(done) => (deleted, after) = (deleted + done.keys, done.next),
            Err(error) => {
                deleted += error.deleted;
                break write_problem(&agent.node, error.source).await;
            }
        }
        if after.is_none() || limit.is_some() {
            return Ok(Json(Deleted { deleted, next: after }));
        }
        if start.elapsed() + batch_time > DELETE_DEADLINE {
            let detail = format!(
                "{deleted} keys were deleted in the time that one request may take: repeat it to \
                 delete the rest"
            );
            break Problem::new(StatusCode::GATEWAY_TIMEOUT, ProblemCode::Timeout, detail);
        }
    };
    Err(problem.with_deleted(deleted))
}
