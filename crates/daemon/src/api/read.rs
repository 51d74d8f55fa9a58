//! Read-only routes: agent information, members, health, settings and metrics.

use crate::agent::{Agent, Phase};
use crate::health::Health;
use crate::metrics;
use crate::settings::{ENCRYPT_MODES, MEMBERSHIPS, PROFILES, listing, word};
use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use bruit::Entry;
use bruit_http::{JsonResult, Path, Problem, Query};
use bruit_observer::{census, status, unix_ms};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) async fn info(State(agent): State<Arc<Agent>>) -> JsonResult {
    let (node, settings) = (&agent.node, agent.settings());
    let members = node.members().await?;
    let tags = node.tags().await?;
    Ok(Json(json!({
        "name": node.name(),
        "version": env!("CARGO_PKG_VERSION"),
        "pid": std::process::id(),
        "phase": if *agent.phase.borrow() == Phase::Running { "running" } else { "leaving" },
        "bound": node.local_addr(),
        "advertised": members[0].record.addresses(),
        "http": agent.http,
        "membership": word(&MEMBERSHIPS, &settings.membership),
        "profile": word(&PROFILES, &settings.profile),
        "label": settings.label,
        "encrypt": word(&ENCRYPT_MODES, &settings.encrypt_mode()),
        "data_dir": settings.data_dir,
        "started_ms": unix_ms(agent.started_at),
        "uptime_ms": agent.started.elapsed().as_millis() as u64,
        "tags": tags.iter().collect::<BTreeMap<_, _>>(),
        "members": census(&members),
    })))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct MembersQuery {
    status: Option<String>,
}

/// Lists the members, sorted by name so that responses can be compared.
pub(super) async fn members(State(agent): State<Arc<Agent>>, Query(query): Query<MembersQuery>) -> JsonResult {
    let mut members = agent.node.members().await?;
    if let Some(wanted) = &query.status {
        if !["alive", "suspect", "dead", "left"].contains(&wanted.as_str()) {
            return Err(Problem::bad_request("`status` must be one of alive, suspect, dead, left"));
        }
        members.retain(|m| status(m.status) == wanted);
    }
    members.sort_by(|a, b| a.record.name().cmp(b.record.name()));
    let now = agent.node.now();
    Ok(Json(Value::Array(members.iter().map(|m| bruit_observer::member(m, now)).collect())))
}

pub(super) async fn member(State(agent): State<Arc<Agent>>, Path(name): Path<String>) -> JsonResult {
    let found = agent.node.member(&name).await?.ok_or_else(|| Problem::unknown_member(&name))?;
    Ok(Json(bruit_observer::member(&found, agent.node.now())))
}

pub(super) async fn health(State(agent): State<Arc<Agent>>) -> JsonResult {
    let report = Health::of(&agent).await?;
    Ok(Json(json!({
        "ok": report.is_ok(),
        "ready": report.ready,
        "checks": BTreeMap::from_iter(report.results()),
        "problems": BTreeMap::from_iter(report.problems()),
        "local_health": report.score,
        "disk": report.disk,
        "database": report.database,
    })))
}

/// The liveness probe. Passes if the node's task responds to a call.
pub(super) async fn livez(State(agent): State<Arc<Agent>>) -> Result<&'static str, Problem> {
    agent.node.tags().await?;
    Ok("ok\n")
}

/// The query parameters of `/readyz`.
#[derive(Deserialize)]
pub(super) struct ReadyQuery {
    verbose: Option<String>,
}

/// Passes if the agent is in contact with the cluster, has its data and is not leaving; `?verbose` lists each check.
pub(super) async fn readyz(State(agent): State<Arc<Agent>>, Query(query): Query<ReadyQuery>) -> Result<String, Problem> {
    let report = Health::of(&agent).await?;
    let listed: Vec<_> =
        report.results().map(|(name, passes)| format!("{name} {}", if passes { "ok" } else { "failed" })).collect();
    match (report.ready, query.verbose) {
        (true, None) => Ok("ok\n".into()),
        (true, Some(_)) => Ok(listed.join("\n") + "\nok\n"),
        (false, _) => {
            let detail = report.problems().fold(listed.join(", "), |detail, (_, problem)| detail + "; " + problem);
            Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "not-ready", detail))
        }
    }
}

/// Returns the settings that are currently in effect, each with its origin.
pub(super) async fn config(State(agent): State<Arc<Agent>>) -> JsonResult {
    Ok(Json(listing::to_json(&agent.loaded(), true)))
}

/// Returns the encryption mode and the ids of the encryption keys, primary key first.
pub(super) async fn keys(State(agent): State<Arc<Agent>>) -> JsonResult {
    let ids = agent.node.key_ids().await?;
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    Ok(Json(json!({ "encrypt": word(&ENCRYPT_MODES, &agent.settings().encrypt_mode()), "keys": ids })))
}

/// Returns the membership commands that operators have issued, oldest first.
pub(super) async fn history(State(agent): State<Arc<Agent>>) -> JsonResult {
    let all = agent.node.history().await?;
    let entry = |e: &Arc<Entry>| {
        json!({
            "at_ms": e.at.0,
            "what": e.what.to_string(),
            "node": &*e.node,
            "by": &*e.by,
            "ltime": e.id.ltime,
        })
    };
    Ok(Json(all.iter().map(entry).collect()))
}

pub(super) async fn log(State(agent): State<Arc<Agent>>) -> JsonResult {
    Ok(Json(json!({ "filter": agent.log.filter() })))
}

pub(super) async fn metrics(State(agent): State<Arc<Agent>>) -> Result<impl IntoResponse, Problem> {
    let text = metrics::text(&agent).await?;
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text))
}
