//! The agent's HTTP API, served on the control socket and optionally over TCP.

mod aggregate;
mod events;
mod kv;
mod parameters;
mod peers;
mod phi;
mod ping;
mod read;
mod ring;
mod state;
mod why;
mod write;

use crate::agent::Agent;
use axum::Router;
use axum::http::header;
use axum::middleware::from_fn_with_state;
use axum::response::IntoResponse;
use axum::routing::{delete, get, patch, post, put};
use bruit_http::{Routes, guarded};
use std::sync::Arc;

pub use parameters::refuse_undeclared_parameters;

/// The OpenAPI 3.1 description of the API.
pub const OPENAPI: &str = include_str!("api/openapi.json");

/// Returns the agent's route table. A test checks that `openapi.json` describes every route.
pub fn routes() -> Routes<Arc<Agent>> {
    vec![
        ("GET", "/v1/info", get(read::info)),
        ("GET", "/v1/config", get(read::config)),
        ("GET", "/v1/health", get(read::health)),
        ("GET", "/v1/members", get(read::members)),
        ("GET", "/v1/members/{name}", get(read::member)),
        ("GET", "/v1/peers", get(peers::all)),
        ("GET", "/v1/members/{name}/why", get(why::why)),
        ("POST", "/v1/members/{name}/ping", post(ping::ping)),
        ("POST", "/v1/reachability", post(ping::reachability)),
        ("POST", "/v1/join", post(write::join)),
        ("POST", "/v1/leave", post(write::leave)),
        ("POST", "/v1/force-leave", post(write::force_leave)),
        ("GET", "/v1/events", get(events::all)),
        ("GET", "/v1/events/tree", get(events::tree)),
        ("PUT", "/v1/tags", put(write::set_tags)),
        ("PATCH", "/v1/tags", patch(write::merge_tags)),
        ("POST", "/v1/reload", post(write::reload)),
        ("GET", "/v1/history", get(read::history)),
        ("GET", "/v1/state", get(state::all)),
        ("GET", "/v1/state/keys/{key}", get(state::get)),
        ("GET", "/v1/state/namespaces/{namespace}", get(state::namespace)),
        ("POST", "/v1/state/namespaces/{namespace}", post(state::reset)),
        ("GET", "/v1/state/namespaces/{namespace}/{key}", get(state::get_in)),
        ("GET", "/v1/aggregates", get(aggregate::all)),
        ("GET", "/v1/aggregates/{name}", get(aggregate::get)),
        ("PUT", "/v1/aggregates/{name}", put(aggregate::set)),
        ("DELETE", "/v1/aggregates/{name}", delete(aggregate::remove)),
        ("GET", "/v1/aggregates/{name}/stream", get(aggregate::watch)),
        ("GET", "/v1/kv", get(kv::list)),
        ("POST", "/v1/kv", kv::large(post(kv::write))),
        ("DELETE", "/v1/kv", delete(kv::remove_prefix)),
        ("GET", "/v1/kv/{*key}", get(kv::get)),
        ("PUT", "/v1/kv/{*key}", kv::large(put(kv::put))),
        ("DELETE", "/v1/kv/{*key}", delete(kv::remove)),
        ("GET", "/v1/database", get(kv::status)),
        ("GET", "/v1/database/stream", get(kv::watch)),
        ("POST", "/v1/database/merge", post(kv::merge)),
        ("PUT", "/v1/ring", put(ring::set_status)),
        ("POST", "/v1/ring/drain", post(ring::drain)),
        ("GET", "/v1/ring/keys/{*key}", get(ring::owners)),
        ("GET", "/v1/phi", get(phi::phi)),
        ("GET", "/v1/keys", get(read::keys)),
        ("GET", "/v1/log", get(read::log)),
        ("PUT", "/v1/log", put(write::set_log)),
        ("GET", "/v1/openapi.json", get(openapi)),
        ("GET", "/metrics", get(read::metrics)),
        ("GET", "/livez", get(read::livez)),
        ("GET", "/readyz", get(read::readyz)),
    ]
}

pub(super) fn router(agent: Arc<Agent>) -> Router {
    let all = from_fn_with_state(Arc::clone(&agent), peers::require_full_membership);
    let observed = agent.observer.router();
    guarded(refuse_undeclared_parameters(bruit_http::router(routes(), agent).merge(observed))).layer(all)
}

async fn openapi() -> impl IntoResponse {
    ([(header::CONTENT_TYPE, "application/json")], OPENAPI)
}
