//! The routes of the key-value store. This file has those that concern the replica as a whole
//! rather than its keys.

mod body;
mod compare;
mod conditions;
mod copy;
mod list;
mod merge;
mod purge;
mod read;
mod stream;
mod write;

pub(crate) use body::large;

use crate::agent::Agent;
use axum::Json;
use axum::extract::State;
use axum::routing;
use bruit::kv::SyncState;
use bruit_api::kv::{self as api, ReplicaStatus};
use bruit_dashboard::Names;
use bruit_http::{JsonResult, Routes};
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub(super) fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("GET", "/v1/kv", routing::get(list::list)),
        ("POST", "/v1/kv", body::large(routing::post(write::write))),
        ("DELETE", "/v1/kv", routing::delete(write::remove_prefix)),
        ("GET", "/v1/kv/{*key}", routing::get(read::get)),
        ("PUT", "/v1/kv/{*key}", body::large(routing::put(write::put))),
        ("DELETE", "/v1/kv/{*key}", routing::delete(write::remove)),
        ("GET", "/v1/database", routing::get(status)),
        ("GET", "/v1/database/stream", routing::get(stream::watch)),
        ("GET", "/v1/database/digests", routing::get(compare::digests)),
        ("POST", "/v1/database/lookup", routing::post(compare::lookup)),
        ("POST", "/v1/database/copy", body::large(routing::post(copy::copy))),
        ("POST", "/v1/database/merge", routing::post(merge::merge)),
        ("GET", "/v1/database/merge", routing::get(merge::preview)),
        ("POST", "/v1/database/purge", routing::post(purge::start)),
        ("GET", "/v1/database/purge", routing::get(purge::progress)),
    ]
}

/// Returns the replica's sync state and size, and the other members that hold the database.
async fn status(State(agent): State<Arc<Agent>>) -> JsonResult<ReplicaStatus> {
    let status = agent.node.kv().status().await?;
    let tombstones = agent.node.kv().tombstones().await?;
    let names = Names::of(&agent.node).await?;
    let named = |peers: &[bruit::PeerId]| {
        let mut names: Vec<String> = peers.iter().map(|peer| names.name(*peer)).collect();
        names.sort_unstable();
        names
    };
    let stage = match status.state {
        SyncState::Discovering => api::Stage::Discovering,
        state if state.is_readable() => api::Stage::Readable,
        _ => api::Stage::Incomplete,
    };
    let sync = agent.node.kv().sync_status().await?;
    let reason = super::health::sync_problem(&agent.node).await?;
    let now = agent.node.now();
    let stale =
        agent.node.handle().inspect(move |stack| super::health::staleness(stack, now)).await?;
    Ok(Json(ReplicaStatus {
        state: sync.state.name().into(),
        ready: sync.ready,
        reason,
        stale,
        progress: sync.progress.map(|permille| f64::from(permille) / 1000.0),
        lag: sync.lag,
        last_comparison_ms: sync.last_comparison.map(|ago| ago.as_millis() as u64),
        stage,
        id: format!("{:016x}", status.id),
        sum: format!("{:016x}", status.sum),
        keys: status.keys,
        deleted: status.deleted,
        tombstone_bytes: tombstones.bytes,
        generation: format!("{:016x}", tombstones.generation),
        horizon_ms: tombstones.horizon.map(|horizon| horizon.0),
        purging: tombstones.following,
        bytes: status.bytes,
        max: status.max,
        unsaved: status.unsaved,
        failing: status.failing,
        members: named(&status.with),
        apart: named(&status.apart),
        diverged: named(&tombstones.diverged_peers),
        unmergeable: Vec::new(),
        outdated: named(&tombstones.outdated_peers),
        accepted: agent.state.replica.is_accepted.load(Ordering::Relaxed),
    }))
}
