//! Routes that change membership, tags, settings or the log filter.

use crate::agent::{Agent, Phase};
use crate::reload::Refused;
use crate::settings::{listing, log_filter, seed};
use crate::tags::TagError;
use axum::extract::State;
use axum::http::StatusCode;
use axum::{Extension, Json};
use bruit::{CallError, Node, Status};
use bruit_http::{Body, Caller, JsonResult, NOT_SAFE, Problem, Query, body_json};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::timeout;
use tracing::info;

/// The maximum number of seeds in one join request.
const MAX_SEEDS: usize = 256;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Join {
    addresses: Vec<String>,
}

pub(super) async fn join(State(agent): State<Arc<Agent>>, Extension(caller): Extension<Caller>, body: Body) -> JsonResult {
    let Join { addresses } = body_json(&body)?;
    if addresses.is_empty() || addresses.len() > MAX_SEEDS {
        return Err(Problem::bad_request(format!("`addresses` must contain 1 to {MAX_SEEDS} addresses")));
    }
    let seeds = addresses.iter().map(|text| seed(text)).collect::<Result<Vec<_>, _>>();
    let seeds = seeds.map_err(|invalid| Problem::bad_request(invalid.to_string()))?;
    agent.node.on_behalf_of(caller.identity()).join(&seeds).await?;
    let live = agent.node.members().await?.iter().filter(|m| m.is_live()).count();
    Ok(Json(json!({ "joined": true, "live": live })))
}

#[derive(Default, Deserialize)]
struct Leave {
    #[serde(default)]
    force: bool,
}

#[derive(Deserialize)]
pub(super) struct LeaveQuery {
    at: Option<String>,
}

/// Leaves the cluster, then responds. An agent that cannot hand its data over keeps running, unless the leave is forced.
pub(super) async fn leave(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    Query(LeaveQuery { at }): Query<LeaveQuery>,
    body: Body,
) -> JsonResult {
    if let Some(name) = at.filter(|name| name != agent.node.name()) {
        let detail = format!("this agent is {:?}, not {name:?}: send the request to that agent", agent.node.name());
        return Err(Problem::new(StatusCode::NOT_FOUND, "unknown-node", detail));
    }
    // Earlier releases ignored the body.
    let Leave { force } = body_json(&body).unwrap_or_default();
    let leaving = Arc::clone(&agent);
    // Use a separate task, so that a completed handover always leads to the leave, even if the client has disconnected.
    let started = tokio::spawn(async move {
        if !force {
            leaving.hand_over().await?;
        }
        leaving.skips_handover.store(true, Ordering::Relaxed);
        let _ = leaving.leave_requested_by.set(caller.identity());
        leaving.transition_to(Phase::Leaving);
        Ok(())
    });
    if let Ok(Err(error @ CallError::NotHandedOver { .. })) = started.await {
        let remedy = "The agent keeps running: retry when another replica is reachable, raise leave_within, or use --force";
        return Err(Problem::new(StatusCode::GATEWAY_TIMEOUT, NOT_SAFE, format!("{error}. {remedy}")));
    }
    let mut phase = agent.phase.subscribe();
    let _ = phase.wait_for(|phase| *phase == Phase::Gone).await;
    Ok(Json(json!({ "left": true })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ForceLeave {
    name: String,
    #[serde(default)]
    prune: bool,
    #[serde(default)]
    force: bool,
}

/// The timeout of each ping that checks whether the target of a force-leave is still alive.
const PING_TIMEOUT: Duration = Duration::from_millis(300);
/// The number of such pings. Two of the three may be lost.
const PING_ATTEMPTS: usize = 3;

/// Returns whether a member responds to a ping in time. A member that is unknown or has left is not pinged.
async fn responds_to_ping(node: &Node, name: &str) -> Result<bool, Problem> {
    if node.member(name).await?.is_none_or(|member| member.status == Status::Left) {
        return Ok(false);
    }
    for _ in 0..PING_ATTEMPTS {
        match timeout(PING_TIMEOUT, node.ping(name)).await {
            Ok(Ok(Some(_))) => return Ok(true),
            // The ping went unanswered, or timed out here before the node reported a result.
            Ok(Ok(None)) | Err(_) => {}
            Ok(Err(invalid)) => return Err(invalid.into()),
        }
    }
    Ok(false)
}

pub(super) async fn force_leave(State(agent): State<Arc<Agent>>, Extension(caller): Extension<Caller>, body: Body) -> JsonResult {
    let ForceLeave { name, prune, force } = body_json(&body)?;
    if !force && name != agent.node.name() && responds_to_ping(&agent.node, &name).await? {
        let remedy =
            "run `bruit leave` on its machine for a graceful leave, or use --force (\"force\": true) to mark it as left anyway";
        return Err(Problem::new(StatusCode::CONFLICT, "answers", format!("{name} is alive and responds to pings: {remedy}")));
    }
    agent.node.on_behalf_of(caller.identity()).force_leave(&name, prune).await?;
    Ok(Json(json!({ "name": name, "pruned": prune })))
}

/// Replaces all tags.
pub(super) async fn set_tags(State(agent): State<Arc<Agent>>, body: Body) -> JsonResult {
    let tags: BTreeMap<String, String> = body_json(&body)?;
    tags_answer(agent.tags.replace(tags).await)
}

/// Applies a JSON merge patch (RFC 7396) to the tags: a string sets a tag, null removes it, and other tags are unchanged.
pub(super) async fn merge_tags(State(agent): State<Arc<Agent>>, body: Body) -> JsonResult {
    let patch: BTreeMap<String, Option<String>> = body_json(&body)?;
    tags_answer(agent.tags.patch(patch).await)
}

fn tags_answer(outcome: Result<BTreeMap<String, String>, TagError>) -> JsonResult {
    match outcome {
        Ok(tags) => Ok(Json(json!(tags))),
        Err(TagError::Refused(error)) => Err(error.into()),
        Err(TagError::NotSaved(error)) => {
            let detail = format!(
                "the tags are changed, but a restart would undo that, because the data directory cannot be written ({error}): \
                 repair the disk and repeat the command"
            );
            Err(Problem::new(StatusCode::INSUFFICIENT_STORAGE, "disk-failing", detail))
        }
    }
}

pub(super) async fn reload(State(agent): State<Arc<Agent>>) -> JsonResult {
    match crate::reload::reload(&agent).await {
        Ok(outcome) => Ok(Json(json!(outcome))),
        Err(Refused::Settings(faults)) => Err(Problem::bad_settings(faults.to_string(), listing::faults(&faults))),
        Err(Refused::Node(error)) => Err(error.into()),
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Filter {
    filter: String,
}

/// Changes the log filter until the `log` setting changes or the agent restarts.
pub(super) async fn set_log(State(agent): State<Arc<Agent>>, body: Body) -> JsonResult {
    let Filter { filter } = body_json(&body)?;
    let filter = log_filter(&filter).map_err(|invalid| Problem::bad_request(invalid.to_string()))?;
    agent.log.set(filter.clone());
    info!(target: "bruit::agent::api::change", filter = filter.text, "log filter changed");
    Ok(Json(json!({ "filter": agent.log.filter() })))
}
