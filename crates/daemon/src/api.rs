//! The agent's HTTP API, served on the control socket and optionally over TCP.

mod parameters;

use crate::agent::Agent;
use crate::features::{FEATURES, lifecycle};
use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse, Response};
use bruit::{CallError, Membership};
use bruit_api::access::Requirement;
use bruit_http::{Problem, Routes, guarded};
use std::sync::Arc;

pub use parameters::refuse_undeclared_parameters;

/// Returns the agent's route table. A test checks that the OpenAPI document describes every route.
pub fn routes() -> Routes<Arc<Agent>> {
    FEATURES.iter().flat_map(|feature| (feature.routes)()).collect()
}

pub(super) fn router(agent: Arc<Agent>) -> Router {
    let all = from_fn_with_state(Arc::clone(&agent), require_full_membership);
    let observed = agent.observer.router();
    let router = guarded(refuse_undeclared_parameters(bruit_http::router(routes(), Arc::clone(&agent)).merge(observed)));
    let gate = from_fn_with_state(Arc::clone(&agent), lifecycle::gate);
    agent.http.access.protect(router.layer(gate).layer(all), Requirement::of)
}

/// Returns whether `path` is `prefix` or lies below it.
pub(crate) fn is_below(path: &str, prefix: &str) -> bool {
    path.strip_prefix(prefix).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Rejects requests that require full membership if the agent uses partial membership.
async fn require_full_membership(State(agent): State<Arc<Agent>>, request: Request, next: Next) -> Response {
    let path = request.uri().path();
    let restricted = FEATURES.iter().flat_map(|feature| feature.full_membership_paths).find(|x| is_below(path, x.0));
    match restricted.filter(|_| agent.settings().membership == Membership::Partial) {
        Some((_, feature)) => Problem::from(CallError::Partial(feature)).into_response(),
        None => next.run(request).await,
    }
}
