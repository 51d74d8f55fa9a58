//! Routes that list recent user events and show how they were disseminated.

use crate::agent::Agent;
use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use axum::routing;
use bruit::{EventId, Infection, InfectionState, Tree};
use bruit_api::events::{self as api, Branch, RecentEvent, TreeQuery};
use bruit_dashboard::unix_ms;
use bruit_http::{JsonResult, Problem, ProblemCode, Query, Routes};
use std::sync::Arc;
use std::time::SystemTime;

pub(super) fn routes() -> Routes<Arc<Agent>> {
    vec![("GET", "/v1/events", routing::get(all)), ("GET", "/v1/events/tree", routing::get(tree))]
}

/// Lists the node's recent events, oldest first. Events that it is known to be missing come last
/// and have no name.
async fn all(State(agent): State<Arc<Agent>>) -> JsonResult<Vec<RecentEvent>> {
    let recent = agent.node.recent_events().await?;
    let members = agent.node.members().await?;
    let name = |peer| {
        let known = members.iter().find(|m| m.id() == peer).map(|m| m.record.name().to_owned());
        known.unwrap_or_else(|| format!("{peer:?}"))
    };
    let row = |infection: &Infection| {
        let (state, left) = match infection.standing {
            InfectionState::Infective { left } => (api::InfectionState::Infective, left),
            InfectionState::Removed => (api::InfectionState::Removed, None),
        };
        RecentEvent {
            id: Some(infection.event.stamp.id.to_string()),
            name: Some(infection.event.name.to_string()),
            from: Some(name(infection.event.stamp.id.origin)),
            ltime: Some(infection.event.stamp.ltime),
            age_ms: Some(infection.age.as_millis() as u64),
            state,
            sends_left: Some(left),
            hop: Some(infection.hop),
            via: Some(infection.via.map(name)),
        }
    };
    let lacking = std::iter::repeat_n(
        RecentEvent { state: api::InfectionState::Susceptible, ..RecentEvent::default() },
        recent.lacking,
    );
    Ok(Json(recent.events.iter().map(row).chain(lacking).collect()))
}

/// Returns the infection tree of the event `id`, which defaults to the most recent event.
async fn tree(
    State(agent): State<Arc<Agent>>,
    Query(query): Query<TreeQuery>,
) -> JsonResult<api::Tree> {
    let unknown =
        |detail: String| Problem::new(StatusCode::NOT_FOUND, ProblemCode::UnknownEvent, detail);
    let recent = agent.node.recent_events().await?;
    let id: EventId = match query.id {
        Some(id) => id.parse().map_err(|e| Problem::bad_request(format!("{id:?}: {e}")))?,
        None => recent
            .events
            .last()
            .map(|infection| infection.event.stamp.id)
            .ok_or_else(|| unknown("this node has no recent events".into()))?,
    };
    let local = recent.events.iter().find(|infection| infection.event.stamp.id == id);
    let Tree { branches, lacking, silent, .. } = agent.node.event_tree(id).await?;
    if branches.is_empty() {
        return Err(unknown(format!("event {id} not found on any member that responded")));
    }
    let now = unix_ms(SystemTime::now());
    let branch = |b: &bruit::Branch| {
        let at_ms = now.saturating_sub(b.ago.as_millis() as u64);
        Branch {
            node: b.node.to_string(),
            via: b.via.as_deref().map(str::to_owned),
            hop: b.hop,
            at_ms,
        }
    };
    let names = |names: &[Arc<str>]| names.iter().map(ToString::to_string).collect::<Vec<_>>();
    Ok(Json(api::Tree {
        id: id.to_string(),
        name: local.map(|infection| infection.event.name.to_string()),
        nodes: branches.iter().map(branch).collect(),
        lacking: names(&lacking),
        silent: names(&silent),
    }))
}
