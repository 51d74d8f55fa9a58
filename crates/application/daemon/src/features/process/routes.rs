//! Routes for the agent as a whole: its description, settings, log filter and metrics.

use crate::agent::{Agent, Phase};
use crate::features::access::protects_changes;
use crate::features::lifecycle::BOOTSTRAP_MODES;
use crate::metrics;
use crate::reload::Refused;
use crate::settings::{ENCRYPT_MODES, MEMBERSHIPS, PROFILES, listing, log_filter, word};
use axum::Extension;
use axum::Json;
use axum::extract::State;
use axum::response::Response;
use axum::routing;
use bruit_api::process::{self as api, Info, LogFilter, NewLogFilter, Reloaded};
use bruit_dashboard::{census, unix_ms};
use bruit_http::{Body, Caller, JsonResult, Problem, Routes, body_json};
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

async fn info(State(agent): State<Arc<Agent>>) -> JsonResult<Info> {
    let node = &agent.node;
    let settings = agent.settings();
    let read = node.handle().inspect(|stack| (stack.swim().me().record.clone(), census(stack)));
    let (record, members) = read.await?;
    Ok(Json(Info {
        name: node.name().into(),
        version: env!("CARGO_PKG_VERSION").into(),
        pid: std::process::id(),
        phase: if *agent.phase.borrow() == Phase::Running {
            api::Phase::Running
        } else {
            api::Phase::Leaving
        },
        bound: node.local_addr().to_string(),
        advertised: bruit_dashboard::addresses(&record),
        http: agent.http.address.map(|at| at.to_string()),
        http_auth: protects_changes(&settings),
        membership: word(&MEMBERSHIPS, &settings.membership).into(),
        profile: word(&PROFILES, &settings.profile).into(),
        encrypt: word(&ENCRYPT_MODES, &settings.encrypt_mode()).into(),
        bootstrap: word(&BOOTSTRAP_MODES, &settings.bootstrap).into(),
        cluster: node.cluster_id().await?.map(|id| format!("{id:016x}")),
        label: settings.label,
        data_dir: settings.data_dir.map(|dir| dir.display().to_string()),
        started_ms: unix_ms(agent.started_at),
        uptime_ms: agent.started.elapsed().as_millis() as u64,
        tags: bruit_dashboard::tags(record.tags()),
        members,
    }))
}

/// Returns the settings that are currently in effect, each with its origin.
async fn config(State(agent): State<Arc<Agent>>) -> JsonResult<serde_json::Value> {
    Ok(Json(listing::to_json(&agent.loaded(), true)))
}

async fn log(State(agent): State<Arc<Agent>>) -> JsonResult<LogFilter> {
    Ok(Json(LogFilter { filter: agent.log.filter() }))
}

async fn metrics(State(agent): State<Arc<Agent>>) -> Result<Response, Problem> {
    metrics::text(&agent).await.map(metrics::response)
}

async fn reload(State(agent): State<Arc<Agent>>) -> JsonResult<Reloaded> {
    match crate::reload::reload(&agent).await {
        Ok(outcome) => Ok(Json(outcome)),
        Err(Refused::Settings(faults)) => {
            Err(Problem::bad_settings(faults.to_string(), listing::faults(&faults)))
        }
        Err(Refused::Node(error)) => Err(error.into()),
    }
}

/// Changes the log filter until the `log` setting changes or the agent restarts.
async fn set_log(
    State(agent): State<Arc<Agent>>,
    Extension(caller): Extension<Caller>,
    body: Body,
) -> JsonResult<LogFilter> {
    let NewLogFilter { filter } = body_json(&body)?;
    let filter =
        log_filter(&filter).map_err(|invalid| Problem::bad_request(invalid.to_string()))?;
    // The request itself is logged at its end, when the new filter may hide it.
    info!(target: "bruit::agent::api::change", by = %caller, "changing the log filter");
    agent.log.set(filter.clone());
    info!(target: "bruit::agent::api::change", filter = filter.text, "log filter changed");
    Ok(Json(LogFilter { filter: agent.log.filter() }))
}
