//! Reading one key.

use super::conditions::{Conditions, etag};
use crate::agent::Agent;
use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use bruit::kv::{Entry, MAX_VALUE, Refused};
use bruit::stacks::Stack;
use bruit::stacks::kv::{Kv, Row};
use bruit::{CallError, PeerId};
use bruit_api::bytes;
use bruit_api::kv::{self as api, GetQuery};
use bruit_dashboard::Names;
use bruit_http::{Caller, Path, Problem, Query, SMALL_BODY};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

/// The last millisecond that RFC 3339 can express.
const MAX_TIME_MS: u64 = 253_402_300_799_999;
/// A value of up to this size makes a small body even as JSON, which escapes some bytes as six.
pub(super) const SMALL_VALUE: usize = SMALL_BODY / 8;

/// A row that is shared with the replica, and what only the replica can tell about it.
pub(super) struct Stored {
    pub(super) row: Row,
    pub(super) left: Option<Duration>,
    via: Option<PeerId>,
}

impl Stored {
    pub(super) fn of(kv: &Kv, row: &Row) -> Stored {
        Stored {
            row: row.clone(),
            left: kv.table().remaining_ttl(row).map(Duration::from_millis),
            via: kv.table().received_from(row),
        }
    }

    /// Copies it with up to `cut` bytes of its value, and one more, which shows that it is longer.
    pub(super) fn copy(&self, cut: usize) -> Entry {
        let value = self.row.value();
        Entry {
            key: self.row.key().into(),
            value: value[..value.len().min(cut.saturating_add(1))].to_vec(),
            version: self.row.version(),
            left: self.left,
            via: self.via,
        }
    }

    /// Returns the members that [`describe`] names for its copy.
    pub(super) fn peers(&self) -> impl Iterator<Item = PeerId> + use<> {
        [self.row.version().by].into_iter().chain(self.via)
    }
}

/// Returns the members that [`describe`] names.
pub(super) fn peers(entry: &Entry) -> impl Iterator<Item = PeerId> + use<> {
    [entry.version.by].into_iter().chain(entry.via)
}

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

/// Returns the raw value of a key, or with `?trace` the entry and its metadata as JSON.
pub(super) async fn get(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    Path(key): Path<String>,
    Query(GetQuery { trace }): Query<GetQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    caller.require_readable(&key)?;
    // A 404 takes precedence over preconditions (RFC 9110 section 13.2.1).
    let start = match find(&agent, &key, SMALL_VALUE).await {
        Ok(start) => start,
        Err(error) if trace.is_some() => {
            return Err(trace_deletion(&agent, key, error.into()).await?);
        }
        Err(error) => return Err(error.into()),
    };
    if start.value.len() <= SMALL_VALUE {
        return respond(&agent, start, trace.is_some(), &headers).await;
    }
    drop(start);
    let conditions =
        [header::IF_MATCH, header::IF_NONE_MATCH].map(|name| Vec::from_iter(headers.get_all(name)));
    let request = format!("kv-value {key:?} {} {conditions:?}", trace.is_some());
    let handle = || async {
        respond(&agent, find(&agent, &key, MAX_VALUE).await?, trace.is_some(), &headers).await
    };
    Box::pin(agent.http.budget.respond(&request, handle)).await
}

/// Adds to the error for a missing key what its tombstone shows.
async fn trace_deletion(agent: &Agent, key: String, problem: Problem) -> Result<Problem, Problem> {
    let read = move |stack: &Stack| {
        let kv = stack.kv()?;
        kv.get(&key).ok()?;
        kv.table().last_write(&key).filter(|write| write.value.is_none()).map(|write| write.stamp)
    };
    let Some(version) = agent.node.handle().inspect(read).await? else { return Ok(problem) };
    let node =
        agent.names.find(&agent.node, [version.by].into_iter().collect()).await?.name(version.by);
    let at = humantime::format_rfc3339_seconds(
        UNIX_EPOCH + Duration::from_millis(version.at.wall().0.min(MAX_TIME_MS)),
    );
    // An expired value leaves the same tombstone.
    let cause = format!("{node} deleted it at {at}, or wrote it then with a TTL");
    Ok(Problem::new(
        StatusCode::NOT_FOUND,
        problem.code().clone(),
        format!("{}: {cause}", problem.detail()),
    ))
}

async fn find(agent: &Agent, key: &str, cut: usize) -> Result<Entry, CallError> {
    let key = key.to_owned();
    let read = move |stack: &Stack| -> Result<Entry, CallError> {
        let kv = stack.kv().ok_or(CallError::NoKv)?;
        let row = kv.get(&key)?.ok_or(Refused::Unknown(key))?;
        Ok(Stored::of(kv, row).copy(cut))
    };
    agent.node.handle().inspect(read).await?
}

async fn respond(
    agent: &Agent,
    entry: Entry,
    is_traced: bool,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    if Conditions::of_read(headers)?.is_not_modified(&entry.key, entry.version)? {
        return Ok((StatusCode::NOT_MODIFIED, [etag(entry.version)]).into_response());
    }
    if is_traced {
        let names = agent.names.find(&agent.node, peers(&entry).collect()).await?;
        return Ok(Json(describe(&entry, MAX_VALUE, &names)).into_response());
    }
    // A browser must not render a stored value as a page of this agent.
    let opaque = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ];
    Ok(([etag(entry.version)], opaque, entry.value).into_response())
}
