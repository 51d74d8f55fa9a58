//! What changes nothing.

use crate::agent::{Agent, Phase};
use crate::health::Health;
use crate::metrics;
use crate::settings::{ENCRYPTS, MEMBERSHIPS, PROFILES, listing, word};
use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use bruit::Entry;
use bruit_http::{Answer, Path, Problem, Query};
use bruit_observer::{census, status, unix_ms};
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;

pub(super) async fn info(State(agent): State<Arc<Agent>>) -> Answer {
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
        "encrypt": word(&ENCRYPTS, &settings.sealed()),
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

/// Sorted by name, so that two answers can be compared.
pub(super) async fn members(State(agent): State<Arc<Agent>>, Query(which): Query<MembersQuery>) -> Answer {
    let mut members = agent.node.members().await?;
    if let Some(wanted) = &which.status {
        if !["alive", "suspect", "dead", "left"].contains(&wanted.as_str()) {
            return Err(Problem::bad("status is one of alive, suspect, dead, left"));
        }
        members.retain(|m| status(m.status) == wanted);
    }
    members.sort_by(|a, b| a.record.name().cmp(b.record.name()));
    let now = agent.node.now();
    Ok(Json(Value::Array(members.iter().map(|m| bruit_observer::member(m, now)).collect())))
}

pub(super) async fn member(State(agent): State<Arc<Agent>>, Path(name): Path<String>) -> Answer {
    let found = agent.node.member(&name).await?.ok_or_else(|| Problem::unknown_member(&name))?;
    Ok(Json(bruit_observer::member(&found, agent.node.now())))
}

pub(super) async fn health(State(agent): State<Arc<Agent>>) -> Answer {
    let condition = Health::of(&agent).await?;
    Ok(Json(json!({
        "ok": condition.is_well(),
        "ready": condition.ready,
        "checks": BTreeMap::from_iter(condition.results()),
        "problems": BTreeMap::from_iter(condition.problems()),
        "local_health": condition.score,
        "disk": condition.disk,
        "database": condition.database,
    })))
}

/// The node's task takes turns.
pub(super) async fn livez(State(agent): State<Arc<Agent>>) -> Result<&'static str, Problem> {
    agent.node.tags().await?;
    Ok("ok\n")
}

/// What `/readyz` is asked for.
#[derive(Deserialize)]
pub(super) struct Ready {
    verbose: Option<String>,
}

/// Passes if the agent is in contact with the cluster, has its data and is not leaving; `?verbose` lists each check.
pub(super) async fn readyz(State(agent): State<Arc<Agent>>, Query(how): Query<Ready>) -> Result<String, Problem> {
    let condition = Health::of(&agent).await?;
    let listed: Vec<_> =
        condition.results().map(|(name, holds)| format!("{name} {}", if holds { "ok" } else { "failed" })).collect();
    match (condition.ready, how.verbose) {
        (true, None) => Ok("ok\n".into()),
        (true, Some(_)) => Ok(listed.join("\n") + "\nok\n"),
        (false, _) => {
            let detail = condition.problems().fold(listed.join(", "), |detail, (_, problem)| detail + "; " + problem);
            Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "not-ready", detail))
        }
    }
}

/// The settings that hold now, each with where it comes from.
pub(super) async fn config(State(agent): State<Arc<Agent>>) -> Answer {
    Ok(Json(listing::listed(&agent.loaded(), true)))
}

/// The ids of the keys, the one that seals first.
pub(super) async fn keys(State(agent): State<Arc<Agent>>) -> Answer {
    let ids = agent.node.key_ids().await?;
    let ids: Vec<String> = ids.iter().map(ToString::to_string).collect();
    Ok(Json(json!({ "encrypt": word(&ENCRYPTS, &agent.settings().sealed()), "keys": ids })))
}

/// What operators asked for, oldest first.
pub(super) async fn history(State(agent): State<Arc<Agent>>) -> Answer {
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

pub(super) async fn log(State(agent): State<Arc<Agent>>) -> Answer {
    Ok(Json(json!({ "filter": agent.log.filter() })))
}

pub(super) async fn metrics(State(agent): State<Arc<Agent>>) -> Result<impl IntoResponse, Problem> {
    let text = metrics::text(&agent).await?;
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text))
}
