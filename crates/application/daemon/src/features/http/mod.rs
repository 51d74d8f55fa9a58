//! The HTTP API itself: its description, the permissions of its callers and its open streams.

use super::Feature;
use crate::agent::Agent;
use crate::metrics::Exposition;
use axum::http::header;
use axum::response::IntoResponse;
use axum::{Extension, Json, routing};
use bruit_api::OPENAPI;
use bruit_api::process::Access;
use bruit_http::{Caller, Problem, Routes};
use std::sync::Arc;

pub(super) const FEATURE: Feature =
    Feature { routes, metrics: |page, agent| Box::pin(metrics(page, agent)), ..Feature::EMPTY };

fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("GET", "/v1/openapi.json", routing::get(openapi)),
        ("GET", "/v1/access", routing::get(access)),
    ]
}

async fn access(Extension(caller): Extension<Caller>) -> Json<Access> {
    let token =
        if let Caller::Token { token, .. } = &caller { Some(token.name.clone()) } else { None };
    let scopes = caller.scopes().map(|scopes| scopes.iter().map(ToString::to_string).collect());
    Json(Access { writable: caller.may_write(), token, scopes })
}

async fn openapi() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/json")], OPENAPI)
}

async fn metrics(page: &mut Exposition, agent: &Agent) -> Result<(), Problem> {
    page.gauge("control_streams", "Open server-sent event streams.", agent.observer.open_streams());
    Ok(())
}
