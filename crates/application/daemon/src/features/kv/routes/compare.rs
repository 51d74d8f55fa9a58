//! What a mirror needs to compare two stores: digests of values, lookups that tell a deleted key
//! from an unknown one, and writes of only the differences.

use super::list::page_size;
use super::read::Stored;
use crate::agent::Agent;
use axum::extract::State;
use axum::response::Response;
use axum::{Extension, Json};
use bruit::kv::{MAX_CHANGES, MAX_VALUE, PAGE};
use bruit::proto::Time;
use bruit::stacks::Stack;
use bruit::stacks::kv::{self, CopyOrigin, Kv, Row, Table, is_same_ttl};
use bruit::{CallError, Stopped};
use bruit_api::bytes;
use bruit_api::kv::Change;
use bruit_api::mirror::{
    DigestQuery, Digests, Found, KeyDigest, KeyState, LOOKUP_BYTES, Lookup, Replica,
};
use bruit_http::{Audit, Body, Caller, JsonResult, Problem, Query, body_json};
use ring::digest::{SHA256, digest};
use std::sync::Arc;
use std::time::Duration;

/// A page of digests ends once its values reach this many bytes, which take milliseconds to hash.
const PAGE_BYTES: usize = 4 * MAX_VALUE;
/// The length of a digest. With 96 bits, nobody can find another value for a given one.
const DIGEST_BYTES: usize = 12;

/// Reads from a complete replica, and describes it as it was at that moment.
pub(super) async fn read<T: Send + 'static>(
    agent: &Agent,
    read: impl FnOnce(&Kv) -> T + Send + 'static,
) -> Result<(Replica, T), CallError> {
    let now = agent.node.now();
    let inspect = move |stack: &Stack| {
        let kv = stack.kv().ok_or(CallError::NoKv)?;
        kv.store().check_readable()?;
        Ok((describe(stack, now), read(kv)))
    };
    agent.node.handle().inspect(inspect).await?
}

/// Returns the replica's cluster and readiness.
pub(super) async fn replica(agent: &Agent) -> Result<Replica, Stopped> {
    let now = agent.node.now();
    agent.node.handle().inspect(move |stack| describe(stack, now)).await
}

fn describe(stack: &Stack, now: Time) -> Replica {
    Replica {
        cluster: format!("{:016x}", stack.kv().map_or(0, Kv::id)),
        ready: stack.readiness(now).is_ok(),
        has_dead_members: stack.swim().missing().iter().next().is_some(),
        copies: true,
    }
}

fn digest_of(bytes: &[u8]) -> String {
    bytes::to_base64(&digest(&SHA256, bytes).as_ref()[..DIGEST_BYTES])
}

fn millis(ttl: Option<Duration>) -> Option<u64> {
    ttl.map(|ttl| ttl.as_millis() as u64)
}

/// Returns one page of keys with the digests of their values.
pub(super) async fn digests(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    Query(query): Query<DigestQuery>,
) -> Result<Response, Problem> {
    caller.require_readable(&query.prefix)?;
    agent.http.budget.respond(&format!("kv-digests {query:?}"), || page(&agent, &query)).await
}

/// Returns the rows of a query, in byte order. It jumps over the prefixes that are left out.
fn scan<'a>(table: &'a Table, query: &'a DigestQuery) -> impl Iterator<Item = &'a Row> {
    let mut rows = table.scan(&query.prefix, query.after.as_deref());
    std::iter::from_fn(move || {
        loop {
            let row = rows.next()?;
            let Some(left_out) = query.except.lines().find(|it| row.key().starts_with(it)) else {
                return Some(row);
            };
            let end = format!("{left_out}{}", char::MAX);
            rows = table.scan(&query.prefix, Some(end.as_str().max(row.key())));
        }
    })
}

async fn page(agent: &Agent, query: &DigestQuery) -> JsonResult<Digests> {
    let limit = query.limit.map_or(Ok(PAGE), page_size)?;
    let range = query.clone();
    let collect = move |kv: &Kv| {
        let mut rows = scan(kv.table(), &range);
        let mut page = Vec::new();
        let mut bytes = 0;
        while page.len() < limit
            && bytes < PAGE_BYTES
            && let Some(row) = rows.next()
        {
            bytes += row.value().len();
            page.push(Stored::of(kv, row));
        }
        let next = rows.next().and(page.last()).map(|last| last.row.key().to_owned());
        (page, next, CopyOrigin::of_cluster(kv.id()))
    };
    let (replica, (page, next, here)) = read(agent, collect).await?;
    let describe = |stored: &Stored| KeyDigest {
        key: stored.row.key().into(),
        digest: digest_of(stored.row.value()),
        left_ms: millis(stored.left),
        origin: query.origins.then(|| here.of_entry(stored.row.version()).to_string()),
    };
    let mut keys: Vec<_> = page.iter().map(describe).collect();
    // Remaining TTLs differ between equal replicas, so the client compares them with a tolerance.
    let stable: Vec<_> =
        keys.iter().map(|one| (&one.key, &one.digest, one.left_ms.is_some())).collect();
    let mut page = serde_json::to_vec(&(stable, &next)).expect("a page is plain data");
    page.extend(keys.iter().flat_map(|one| &one.origin).flat_map(|origin| origin.bytes()));
    let digest = digest_of(&page);
    if query.unless.as_ref() == Some(&digest) {
        keys.retain(|one| one.left_ms.is_some());
    }
    Ok(Json(Digests { replica, digest, keys, next }))
}

/// Returns the value or tombstone of each key.
pub(super) async fn lookup(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    Extension(audit): Extension<Audit>,
    body: Body,
) -> Result<Response, Problem> {
    audit.has_changed(false);
    let lookup: Arc<Lookup> = Arc::new(body_json(&body)?);
    lookup.keys.iter().try_for_each(|key| caller.require_readable(key))?;
    agent.http.budget.respond(&format!("kv-lookup {lookup:?}"), || find(&agent, &lookup)).await
}

async fn find(agent: &Agent, lookup: &Arc<Lookup>) -> JsonResult<Found> {
    let lookup = Arc::clone(lookup);
    let find = move |kv: &Kv| {
        let cut = lookup.cut.unwrap_or(MAX_VALUE);
        let mut found = Vec::new();
        let mut bytes = 0;
        for key in lookup.keys.iter().take(MAX_CHANGES) {
            let state = kv.table().key_state(key);
            bytes += state.and_then(|state| state.value).map_or(0, |value| value.len().min(cut));
            if bytes > LOOKUP_BYTES && !found.is_empty() {
                break;
            }
            found.push(state.map(|state| describe_key(state, cut)).unwrap_or_default());
        }
        found
    };
    let (replica, keys) = read(agent, find).await?;
    Ok(Json(Found { replica, keys }))
}

fn describe_key(state: kv::KeyState, cut: usize) -> KeyState {
    let (value, value_base64) = state.value.map(|it| bytes::encode(it, cut)).unwrap_or_default();
    KeyState {
        value,
        value_base64,
        left_ms: millis(state.ttl),
        deleted: state.value.is_none(),
        version: Some(state.version.to_string()),
        size: state.value.map(<[u8]>::len),
        keep_ms: millis(state.keep),
    }
}

/// Removes the unconditional puts that would change neither a value nor its TTL.
pub(super) async fn differences(
    agent: &Agent,
    mut changes: Vec<Change>,
) -> Result<Vec<Change>, CallError> {
    let is_applied = |kv: &Kv, change: &Change| {
        let row = kv.table().row(&change.key)?;
        let wanted = super::write::duration("ttl", change.ttl.clone()).ok()?;
        let actual = kv.table().remaining_ttl(row).map(Duration::from_millis);
        Some(change.value().ok()?? == row.value() && is_same_ttl(wanted, actual))
    };
    let filter = move |kv: &Kv| {
        changes.retain(|change| change.only_if.is_some() || is_applied(kv, change) != Some(true));
        changes
    };
    Ok(read(agent, filter).await?.1)
}
