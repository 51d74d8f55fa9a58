//! Routes that look up the owners of a key and change a member's ring status.

use crate::agent::Agent;
use axum::Json;
use axum::extract::State;
use axum::routing;
use bruit::PeerId;
use bruit::ring::{RingStatus, slot};
use bruit_api::ring::{Drain, NewStatus, Owner, Owners, OwnersQuery, StatusChanged};
use bruit_dashboard::{addresses, zone};
use bruit_http::{Body, JsonResult, Path, Problem, Query, Routes, body_json};
use std::sync::Arc;
use std::time::Duration;

pub(super) fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("PUT", "/v1/ring", routing::put(set_status)),
        ("POST", "/v1/ring/drain", routing::post(drain)),
        ("GET", "/v1/ring/keys/{*key}", routing::get(owners)),
    ]
}

/// Returns the owners of a key, primary owner first.
async fn owners(
    State(agent): State<Arc<Agent>>,
    Path(key): Path<String>,
    Query(OwnersQuery { n }): Query<OwnersQuery>,
) -> JsonResult<Owners> {
    let snapshot = agent.node.ring().snapshot()?;
    let owners = snapshot.owners(&key, n.unwrap_or(1)).map_err(bruit::CallError::from)?;
    let owners = owners.iter().map(|owner| Owner {
        name: owner.record.name().into(),
        addresses: addresses(&owner.record),
        zone: zone(&owner.record),
        serves: owner.serves.map(|at| at.to_string()),
        held: owner.held,
    });
    Ok(Json(Owners { owners: owners.collect(), slot: slot(&key), key }))
}

/// Sets this agent's ring status.
async fn set_status(State(agent): State<Arc<Agent>>, body: Body) -> JsonResult<StatusChanged> {
    let NewStatus { standing } = body_json(&body)?;
    let standing: RingStatus = standing.as_str().parse().map_err(|_| {
        Problem::bad_request(format!(
            "`{standing}` is not one of `joining`, `ready`, `leaving`, `left`"
        ))
    })?;
    let ring = agent.node.ring();
    let name = agent.node.name();
    ring.set_status(standing).await?;
    let status = ring.snapshot()?.get(PeerId::named(name)).map_or(standing, |me| me.standing);
    Ok(Json(StatusChanged { name: name.into(), standing: status.name().into() }))
}

/// Drains a member, which then gives up its slots. The member defaults to this agent.
async fn drain(State(agent): State<Arc<Agent>>, body: Body) -> JsonResult<StatusChanged> {
    let Drain { name, within_ms } = body_json(&body)?;
    let name = name.as_deref().unwrap_or(agent.node.name());
    let status = agent.node.ring().drain(name, Duration::from_millis(within_ms)).await?;
    Ok(Json(StatusChanged { name: name.into(), standing: status.name().into() }))
}
