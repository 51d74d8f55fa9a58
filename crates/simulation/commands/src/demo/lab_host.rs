//! Serves the lab beside the demo. The nodes share one thread, and suspect each other if it stalls,
//! so the lab's requests run on threads of their own.

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{Redirect, Response};
use axum::routing::get;
use std::future::pending;
use tokio::runtime::Handle;
use tokio::task::JoinSet;

/// With this niceness, a simulation gets a tenth of a core that the nodes also need.
const NICENESS: i32 = 10;

/// Returns the lab's routes under `/lab/`. Their thread runs until the process exits.
pub(super) fn router() -> std::io::Result<Router> {
    let runtime = crate::runtime()?;
    let offloaded = from_fn_with_state(runtime.handle().clone(), offload);
    std::thread::Builder::new().name("lab".into()).spawn(move || {
        // Only Linux applies this to the thread and those that it starts, instead of the process.
        if cfg!(target_os = "linux") {
            let _ = rustix::process::nice(NICENESS);
        }
        runtime.block_on(pending::<()>());
    })?;
    Ok(Router::new()
        .nest("/lab/", crate::lab::serve::router().route_layer(offloaded))
        .route("/lab", get(|| async { Redirect::temporary("/lab/") })))
}

async fn offload(
    State(runtime): State<Handle>,
    request: Request,
    next: Next,
) -> Result<Response, StatusCode> {
    // The set aborts its task if the client disconnects.
    let mut task = JoinSet::new();
    task.spawn_on(next.run(request), &runtime);
    task.join_next().await.and_then(Result::ok).ok_or(StatusCode::INTERNAL_SERVER_ERROR)
}
