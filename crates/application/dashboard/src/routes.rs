//! The HTTP routes that an observer serves.

mod events;
mod ring;
pub(crate) mod state;

use super::{Observer, page, stream, view};
use axum::routing::{delete, get, post, put};
use bruit_http::Routes;

/// Returns the routes that the agent and the demo have in common.
pub fn routes() -> Routes<Observer> {
    vec![
        ("GET", "/", get(page::index)),
        ("GET", "/page/{*file}", get(page::file)),
        ("GET", "/v1/picture", get(view::picture)),
        ("GET", "/v1/nodes/{name}", get(view::node)),
        ("GET", "/v1/stream", get(stream::stream)),
        ("GET", "/v1/trace", get(state::trace)),
        ("GET", "/v1/ring", get(ring::all)),
        ("GET", "/v1/ring/plan", get(ring::plan)),
        ("POST", "/v1/events", post(events::broadcast)),
        ("PUT", "/v1/state/keys/{key}", put(state::set)),
        ("DELETE", "/v1/state/keys/{key}", delete(state::remove)),
        ("PUT", "/v1/state/namespaces/{namespace}/{key}", put(state::set_in)),
        ("DELETE", "/v1/state/namespaces/{namespace}/{key}", delete(state::remove_in)),
    ]
}
