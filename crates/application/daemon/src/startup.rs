//! Keeps the agent's HTTP servers responsive while it waits for an address, and while its data
//! directory loads.

use crate::{LOG, Listening, supervisor};
use anyhow::{Context, Result};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use bruit::Starting;
use bruit_api::access::Requirement;
use bruit_http::{AccessControl, Problem, ProblemCode};
use sd_notify::NotifyState;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};
use tower_service::Service;
use tracing::warn;

/// How long a request waits for the agent to start. Clients give up after 65 s.
pub(crate) const REQUEST_WAIT: Duration = Duration::from_secs(30);
/// How long a health check waits: enough for a small data directory, and less than the 1 s timeout
/// of a Kubernetes probe.
pub(super) const PROBE_WAIT: Duration = Duration::from_millis(250);
/// The interval between checks of an agent that waits for an address.
const ADDRESS_INTERVAL: Duration = Duration::from_millis(250);

pub(crate) const LOADING: &str =
    "the agent is starting and has not loaded its data directory yet; try again";

/// The agent's routes, once it has started.
type Started = watch::Receiver<Option<Router>>;

/// Returns a router that handles health probes itself until the agent's routes are sent, and then
/// delegates every request to them. Other requests wait for the routes, so a client that connects
/// early gets the same response as one that connects later.
pub(super) fn router(access: &Arc<AccessControl>) -> (Router, watch::Sender<Option<Router>>) {
    delegate(refusals(access, LOADING), REQUEST_WAIT)
}

/// Returns the API of an agent that has not started for this reason.
fn refusals(access: &Arc<AccessControl>, reason: &str) -> Router {
    let starting = any(unavailable(ProblemCode::Starting, reason));
    let routes = probes(reason).route("/{*path}", starting.clone()).route("/", starting);
    access.protect(routes, |_, _| Some(Requirement::Public))
}

/// Returns the probes of an agent that has not started for this reason.
pub(super) fn probes(reason: &str) -> Router {
    let not_ready = unavailable(ProblemCode::NotReady, reason);
    Router::new().route("/livez", get(async || "ok\n")).route("/readyz", get(not_ready))
}

fn unavailable(code: ProblemCode, reason: &str) -> impl Fn() -> Ready<Problem> + Clone + use<> {
    let reason = reason.to_owned();
    move || ready(Problem::new(StatusCode::SERVICE_UNAVAILABLE, code.clone(), reason.clone()))
}

/// Waits until the node has an address to advertise. Meanwhile the API, the probes and the service
/// manager's status name the network that it waits for.
pub(super) async fn await_address(node: &Starting, listening: &Listening) {
    let Some(fault) = node.network_fault() else { return };
    let reason = fault.to_string();
    warn!(target: LOG, "{reason}");
    supervisor::notify(&[NotifyState::Status(&reason)]);
    listening.routes.send_replace(Some(refusals(&listening.launch.http.access, &reason)));
    let explain = |reason| listening.monitoring.as_ref().map(|it| it.explain(reason));
    explain(&reason);
    while node.network_fault().is_some() {
        sleep(ADDRESS_INTERVAL).await;
    }
    listening.routes.send_replace(None);
    explain(LOADING);
}

/// Returns a router that delegates to the routes that are sent. A request that has waited `wait`
/// for them goes to `loading`.
pub(super) fn delegate(loading: Router, wait: Duration) -> (Router, watch::Sender<Option<Router>>) {
    let (routes, started) = watch::channel(None);
    (Router::new().fallback(dispatch).with_state((started, loading, wait)), routes)
}

async fn dispatch(
    State((mut started, loading, wait)): State<(Started, Router, Duration)>,
    request: Request,
) -> Response {
    let wait = match request.uri().path() {
        "/livez" => Duration::ZERO,
        "/readyz" | "/v1/health" => PROBE_WAIT,
        _ => wait,
    };
    let _ = timeout(wait, started.wait_for(Option::is_some)).await;
    let mut router = started.borrow().clone().unwrap_or(loading);
    router.call(request).await.into_response()
}

/// Loads the data directory on this thread, which will run the node, while a temporary thread
/// drives the runtime's tasks.
pub(super) fn load(runtime: &Runtime, node: Starting) -> Result<Starting> {
    std::thread::scope(|scope| {
        let (_loading, loaded) = oneshot::channel::<()>();
        let thread = std::thread::Builder::new().name("bruit-startup".into());
        thread.spawn_scoped(scope, || runtime.block_on(loaded)).context("cannot start a thread")?;
        Ok(node.load_blocking()?)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::body::Body;
    use futures_util::FutureExt;

    #[tokio::test]
    async fn a_request_that_arrives_early_is_answered_once_the_agent_has_started() {
        let (mut router, routes) = router(&Arc::default());
        let mut answer =
            std::pin::pin!(router.call(Request::get("/v1/info").body(Body::empty()).unwrap()));
        assert!(answer.as_mut().now_or_never().is_none());
        routes.send_replace(Some(
            Router::new().route("/v1/info", get(async || StatusCode::ACCEPTED)),
        ));
        assert_eq!(answer.await.unwrap().status(), StatusCode::ACCEPTED);
    }
}
