//! Routes that look up the owners of a key and change a member's ring status.

use crate::agent::Agent;
use axum::Json;
use axum::extract::State;
use axum::routing;
use bruit::PeerId;
use bruit::ring::{RingStatus, slot};
use bruit_http::{Body, JsonResult, Path, Problem, Query, Routes, body_json};
use bruit_observer::zone;
use serde::Deserialize;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;

pub(super) fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("PUT", "/v1/ring", routing::put(set_status)),
        ("POST", "/v1/ring/drain", routing::post(drain)),
        ("GET", "/v1/ring/keys/{*key}", routing::get(owners)),
    ]
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct OwnersQuery {
    n: Option<usize>,
}

/// Returns the owners of a key, primary owner first.
async fn owners(
    State(agent): State<Arc<Agent>>,
    Path(key): Path<String>,
    Query(OwnersQuery { n }): Query<OwnersQuery>,
) -> JsonResult {
    let snapshot = agent.node.ring().snapshot()?;
    let owners = snapshot.owners(&key, n.unwrap_or(1)).map_err(bruit::CallError::from)?;
    let owners: Vec<Value> = owners
        .iter()
        .map(|owner| {
            json!({
                "name": owner.record.name(),
                "addresses": owner.record.addresses(),
                "zone": zone(&owner.record),
                "serves": owner.serves,
                "held": owner.held,
            })
        })
        .collect();
    Ok(Json(json!({ "key": key, "slot": slot(&key), "owners": owners })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StatusRequest {
    standing: String,
}

/// Sets this agent's ring status.
async fn set_status(State(agent): State<Arc<Agent>>, body: Body) -> JsonResult {
    let StatusRequest { standing } = body_json(&body)?;
    let standing: RingStatus = standing
        .parse()
        .map_err(|_| Problem::bad_request(format!("`{standing}` is not one of `joining`, `ready`, `leaving`, `left`")))?;
    let (ring, name) = (agent.node.ring(), agent.node.name());
    ring.set_status(standing).await?;
    let status = ring.snapshot()?.get(PeerId::named(name)).map_or(standing, |me| me.standing);
    Ok(Json(json!({ "name": name, "standing": status.name() })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Drain {
    name: Option<String>,
    #[serde(default)]
    within_ms: u64,
}

/// Drains a member, which then gives up its slots. The member defaults to this agent.
async fn drain(State(agent): State<Arc<Agent>>, body: Body) -> JsonResult {
    let Drain { name, within_ms } = body_json(&body)?;
    let name = name.as_deref().unwrap_or(agent.node.name());
    let status = agent.node.ring().drain(name, Duration::from_millis(within_ms)).await?;
    Ok(Json(json!({ "name": name, "standing": status.name() })))
}
