//! The database: keys, writes, and what is told of it as a whole.

mod stream;

pub(super) use stream::watch;

use crate::agent::Agent;
use crate::kv::{self, Change, expected, said};
use crate::settings::span;
use axum::Json;
use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, FromRequest, Request, State};
use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use bruit::kv::{Entry, Expected, MAX_VALUE, PAGE, Refused, Stage, Status, Write, Written};
use bruit::{CallError, Node};
use bruit_http::{Answer, Body, Path, Problem, Query, body_bytes, body_json};
use bruit_observer::Names;
use serde::Deserialize;
use serde_json::{Value, json};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;

/// The largest body: 1 MiB of values and a thousand keys of 1 KiB, as JSON, which writes some bytes as six.
const MAX_BODY: usize = 8 << 20;
/// So many bodies are taken in at once that are larger than those of other routes: 64 MiB. More wait.
const LARGE: usize = 8;
/// How long other nodes are waited for unless one says so, and at most: the answer must begin before the interface gives up.
const WAIT: Duration = Duration::from_secs(5);
const MAX_WAIT: Duration = Duration::from_secs(50);

static ROOM: Semaphore = Semaphore::const_new(LARGE);

/// A route that takes whole values.
pub(super) fn large<S: Clone + Send + Sync + 'static>(route: MethodRouter<S>) -> MethodRouter<S> {
    route.layer::<_, Infallible>(from_fn(in_turn)).layer(DefaultBodyLimit::max(MAX_BODY))
}

/// Takes the body in; a large one waits for its turn.
async fn in_turn(request: Request, next: Next) -> Response {
    let length = request.headers().get(header::CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse::<usize>().ok());
    let small = length.is_some_and(|length| length <= bruit_http::MAX_BODY);
    let turn = if small { None } else { ROOM.acquire().await.ok() };
    let (parts, body) = request.into_parts();
    let body: Body = Bytes::from_request(Request::from_parts(parts.clone(), body), &()).await;
    drop(turn);
    match body_bytes(&body) {
        Ok(bytes) => next.run(Request::from_parts(parts, bytes.clone().into())).await,
        Err(problem) => problem.into_response(),
    }
}

/// What is known of a key: its value, or the first `most` bytes of it, and where it comes from.
fn told(entry: &Entry, most: usize, names: &Names) -> Value {
    let mut told = said(&entry.value, most);
    let more = json!({
        "key": entry.key,
        "size": entry.value.len(),
        "version": entry.version.to_string(),
        "by": names.name(entry.version.by),
        "at_ms": entry.version.at.wall().0,
        "left_ms": entry.left.map(|left| left.as_millis() as u64),
        "via": entry.via.map(|peer| names.name(peer)),
    });
    bruit_observer::merge(&mut told, more);
    told
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ListQuery {
    #[serde(default)]
    prefix: String,
    after: Option<String>,
    limit: Option<usize>,
    cut: Option<usize>,
}

/// Keys in the order of their bytes, as many as fit into one answer, and where the next one begins.
pub(super) async fn list(State(agent): State<Arc<Agent>>, Query(which): Query<ListQuery>) -> Answer {
    let ListQuery { prefix, after, limit, cut } = which;
    let limit = limit.unwrap_or(PAGE);
    if !(1..=PAGE).contains(&limit) {
        return Err(Problem::bad(format!("limit is 1 to {PAGE}")));
    }
    let most = cut.unwrap_or(MAX_VALUE);
    let entries = agent.node.kv().list(&prefix, after.as_deref(), limit).await?;
    let names = Names::of_all_times(&agent.node).await?;
    let keys: Vec<Value> = entries.iter().map(|entry| told(entry, most, &names)).collect();
    let next = entries.last().map(|last| &last.key);
    Ok(Json(json!({ "keys": keys, "next": next })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct GetQuery {
    trace: Option<String>,
}

/// The value itself; with `?trace` what is known of it, as JSON.
pub(super) async fn get(
    State(agent): State<Arc<Agent>>,
    Path(key): Path<String>,
    Query(how): Query<GetQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let GetQuery { trace } = how;
    let found = agent.node.kv().get(&key).await?.ok_or_else(|| CallError::from(Refused::Unknown(key)))?;
    if trace.is_some() {
        return Ok(Json(told(&found, MAX_VALUE, &Names::of_all_times(&agent.node).await?)).into_response());
    }
    let tag = tag(&found.version.to_string());
    // What somebody wrote there is no page of this agent's.
    let all =
        [tag, (header::CONTENT_TYPE, "application/octet-stream".into()), (header::X_CONTENT_TYPE_OPTIONS, "nosniff".into())];
    let known = header_of(&headers, &header::IF_NONE_MATCH)?
        .is_some_and(|known| known == "*" || expected(known) == Ok(Expected::Version(found.version)));
    Ok(if known { (StatusCode::NOT_MODIFIED, all).into_response() } else { (all, found.value).into_response() })
}

fn tag(version: &str) -> (HeaderName, String) {
    (header::ETAG, format!("\"{version}\""))
}

fn header_of<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Result<Option<&'a str>, Problem> {
    let text = headers.get(name).map(|text| text.to_str().map(str::trim));
    text.transpose().map_err(|_| Problem::bad(format!("{name} is no text")))
}

/// What to wait for, and how long a value holds.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WriteQuery {
    ttl: Option<String>,
    ack: Option<u32>,
    wait: Option<String>,
}

/// A time, as people write it.
fn time(name: &str, text: Option<String>) -> Result<Option<Duration>, Problem> {
    text.map(|text| span(&mut [text]).map_err(|why| Problem::bad(format!("{name}: {why}")))).transpose()
}

/// With what the write is to wait for.
fn waiting(write: Write, ack: Option<u32>, wait: Option<String>) -> Result<Write, Problem> {
    match (ack, time("wait", wait)?) {
        (None, None) => Ok(write),
        (None, Some(_)) => Err(Problem::bad("`wait` is for `ack`")),
        (Some(0), _) => Err(Problem::bad("`ack` counts this node, too: give 1 or more")),
        (_, Some(wait)) if wait > MAX_WAIT => Err(Problem::bad(format!("wait at most {} s", MAX_WAIT.as_secs()))),
        (Some(nodes), wait) => Ok(write.at(nodes, wait.unwrap_or(WAIT))),
    }
}

/// On which condition a key is written, by the headers of RFC 9110 section 13.
async fn condition(node: &Node, key: &str, headers: &HeaderMap) -> Result<Option<Expected>, Problem> {
    let version = |name: HeaderName, text: &str| expected(text).map_err(|why| Problem::bad(format!("{name}: {why}")));
    match (header_of(headers, &header::IF_MATCH)?, header_of(headers, &header::IF_NONE_MATCH)?) {
        (None, None) => Ok(None),
        (None, Some("*")) => Ok(Some(Expected::Nothing)),
        // Any: that which it has now.
        (Some("*"), None) => {
            let now = node.kv().get(key).await?.ok_or_else(|| CallError::from(Refused::Changed(key.into(), None)))?;
            Ok(Some(Expected::Version(now.version)))
        }
        (Some(text), None) => version(header::IF_MATCH, text).map(Some),
        _ => Err(Problem::bad("a write takes If-Match with one version, or If-None-Match: *")),
    }
}

/// Writes, and says where it is safe.
async fn written(agent: &Agent, write: Write, mut what: Value) -> Result<Response, Problem> {
    let Written { version, safe } = agent.node.kv().write(write).await?;
    let version = version.to_string();
    bruit_observer::merge(&mut what, json!({ "version": version, "disks": safe.disks, "memories": safe.memories }));
    Ok(([tag(&version)], Json(what)).into_response())
}

async fn write_one(
    agent: &Agent,
    key: String,
    write: impl FnOnce(Write, &str) -> Write,
    WriteQuery { ttl, ack, wait }: WriteQuery,
    headers: &HeaderMap,
) -> Result<Response, Problem> {
    let mut change = write(Write::new(), &key);
    if let Some(ttl) = time("ttl", ttl)? {
        change = change.for_only(ttl);
    }
    if let Some(expected) = condition(&agent.node, &key, headers).await? {
        change = change.only_if(expected);
    }
    written(agent, waiting(change, ack, wait)?, json!({ "key": key })).await
}

/// The body is the value, whatever it is.
pub(super) async fn put(
    State(agent): State<Arc<Agent>>,
    Path(key): Path<String>,
    Query(how): Query<WriteQuery>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let value = body_bytes(&body)?.to_vec();
    drop(body);
    write_one(&agent, key, |write, key| write.put(key, value), how, &headers).await
}

pub(super) async fn remove(
    State(agent): State<Arc<Agent>>,
    Path(key): Path<String>,
    Query(how): Query<WriteQuery>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    if how.ttl.is_some() {
        return Err(Problem::bad("`ttl` is for a value"));
    }
    write_one(&agent, key, |write, key| write.delete(key), how, &headers).await
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Changes {
    changes: Vec<Change>,
    ack: Option<u32>,
    wait: Option<String>,
}

/// Many changes at once: all of them, or none.
pub(super) async fn write(State(agent): State<Arc<Agent>>, body: Body) -> Result<Response, Problem> {
    let Changes { changes, ack, wait } = body_json(&body)?;
    let write = waiting(kv::write(&changes).map_err(Problem::bad)?, ack, wait)?;
    let count = changes.len();
    // Other nodes are maybe waited for.
    drop((changes, body));
    written(&agent, write, json!({ "changes": count })).await
}

/// How much there is, who has it, and what this node did for it.
pub(super) async fn status(State(agent): State<Arc<Agent>>) -> Answer {
    let (status, names) = (agent.node.kv().status().await?, Names::of(&agent.node).await?);
    let named = |peers: &[bruit::PeerId]| {
        let mut names: Vec<String> = peers.iter().map(|peer| names.name(*peer)).collect();
        names.sort_unstable();
        names
    };
    let stage = match status.stage {
        Stage::Looking => "looking",
        Stage::Filling(_) => "filling",
        Stage::Whole => "whole",
    };
    Ok(Json(json!({
        "stage": stage,
        "id": format!("{:016x}", status.id),
        "sum": format!("{:016x}", status.sum),
        "keys": status.keys,
        "deleted": status.deleted,
        "bytes": status.bytes,
        "max": status.max,
        "unsaved": status.unsaved,
        "failing": status.failing,
        "members": named(&status.with),
        "apart": named(&status.apart),
    })))
}

/// Says that this database and those of the members that are apart belong together.
pub(super) async fn merge(State(agent): State<Arc<Agent>>) -> Answer {
    let Status { apart, stage, .. } = agent.node.kv().status().await?;
    if apart.is_empty() && stage == Stage::Whole {
        let why = "no member has a database that was written apart from this one: join the other cluster first";
        return Err(Problem::new(StatusCode::CONFLICT, "nothing-to-merge", why));
    }
    agent.node.kv().merge().await?;
    let names = Names::of(&agent.node).await?;
    Ok(Json(json!({ "with": apart.iter().map(|peer| names.name(*peer)).collect::<Vec<_>>() })))
}
