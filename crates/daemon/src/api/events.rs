//! Recent events, and how they spread.

use crate::agent::Agent;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use bruit::{EventId, Infection, Standing, Tree};
use bruit_http::{Answer, Problem, Query};
use bruit_observer::unix_ms;
use serde::Deserialize;
use serde_json::json;
use std::sync::Arc;
use std::time::SystemTime;

/// What is recent here, oldest first; what is known to be lacking comes last, without a name.
pub(super) async fn all(State(agent): State<Arc<Agent>>) -> Answer {
    let recent = agent.node.recent_events().await?;
    let members = agent.node.members().await?;
    let name = |peer| {
        let known = members.iter().find(|m| m.id() == peer).map(|m| m.record.name().to_owned());
        known.unwrap_or_else(|| format!("{peer:?}"))
    };
    let row = |one: &Infection| {
        let (state, left) = match one.standing {
            Standing::Infective { left } => ("infective", Some(left)),
            Standing::Removed => ("removed", None),
        };
        json!({
            "id": one.event.stamp.id.to_string(),
            "name": &*one.event.name,
            "from": name(one.event.stamp.id.origin),
            "age_ms": one.age.as_millis() as u64,
            "state": state,
            "sends_left": left,
            "hop": one.hop,
            "via": one.via.map(name),
        })
    };
    let lacking = std::iter::repeat_n(json!({ "state": "susceptible" }), recent.lacking);
    Ok(Json(recent.events.iter().map(row).chain(lacking).collect()))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TreeQuery {
    id: Option<String>,
}

/// The infection tree of this event, or of the newest.
pub(super) async fn tree(State(agent): State<Arc<Agent>>, Query(which): Query<TreeQuery>) -> Answer {
    let unknown = |detail: String| Problem::new(StatusCode::NOT_FOUND, "unknown-event", detail);
    let recent = agent.node.recent_events().await?;
    let id: EventId = match which.id {
        Some(id) => id.parse().map_err(|e| Problem::bad(format!("{id:?}: {e}")))?,
        None => recent.events.last().map(|one| one.event.stamp.id).ok_or_else(|| unknown("no event is recent here".into()))?,
    };
    let here = recent.events.iter().find(|one| one.event.stamp.id == id);
    let Tree { branches, lacking, silent, .. } = agent.node.event_tree(id).await?;
    if branches.is_empty() {
        return Err(unknown(format!("nobody who answers keeps event {id}")));
    }
    let now = unix_ms(SystemTime::now());
    let branch = |b: &bruit::Branch| {
        let at_ms = now.saturating_sub(b.ago.as_millis() as u64);
        json!({ "node": &*b.node, "via": b.via.as_deref(), "hop": b.hop, "at_ms": at_ms })
    };
    let names = |names: &[Arc<str>]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
    Ok(Json(json!({
        "id": id.to_string(),
        "name": here.map(|one| &*one.event.name),
        "nodes": branches.iter().map(branch).collect::<Vec<_>>(),
        "lacking": names(&lacking),
        "silent": names(&silent),
    })))
}
