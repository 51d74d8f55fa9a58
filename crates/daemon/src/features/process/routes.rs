//! Routes for the agent as a whole: its description, settings, log filter and metrics.

use crate::agent::{Agent, Phase};
use crate::metrics;
use crate::reload::Refused;
use crate::settings::{ENCRYPT_MODES, MEMBERSHIPS, PROFILES, listing, log_filter, word};
use axum::Json;
use axum::extract::State;
use axum::http::header;
use axum::response::IntoResponse;
use axum::routing;
use bruit_http::{Body, JsonResult, Problem, Routes, body_json};
use bruit_observer::{census, unix_ms};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::sync::Arc;
use tracing::info;

pub(super) fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("GET", "/v1/info", routing::get(info)),
        ("GET", "/v1/config", routing::get(config)),
        ("POST", "/v1/reload", routing::post(reload)),
        ("GET", "/v1/log", routing::get(log)),
        ("PUT", "/v1/log", routing::put(set_log)),
        ("GET", "/metrics", routing::get(metrics)),
    ]
}

async fn info(State(agent): State<Arc<Agent>>) -> JsonResult {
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

/// Returns the settings that are currently in effect, each with its origin.
async fn config(State(agent): State<Arc<Agent>>) -> JsonResult {
    Ok(Json(listing::to_json(&agent.loaded(), true)))
}

async fn log(State(agent): State<Arc<Agent>>) -> JsonResult {
    Ok(Json(json!({ "filter": agent.log.filter() })))
}

async fn metrics(State(agent): State<Arc<Agent>>) -> Result<impl IntoResponse, Problem> {
    let text = metrics::text(&agent).await?;
    Ok(([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text))
}

async fn reload(State(agent): State<Arc<Agent>>) -> JsonResult {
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
async fn set_log(State(agent): State<Arc<Agent>>, body: Body) -> JsonResult {
    let Filter { filter } = body_json(&body)?;
    let filter = log_filter(&filter).map_err(|invalid| Problem::bad_request(invalid.to_string()))?;
    agent.log.set(filter.clone());
    info!(target: "bruit::agent::api::change", filter = filter.text, "log filter changed");
    Ok(Json(json!({ "filter": agent.log.filter() })))
}
