//! The agent's HTTP API, served on the control socket and optionally over TCP.

mod gate;
mod parameters;

use crate::agent::Agent;
use crate::features::FEATURES;
use axum::Router;
use axum::extract::{MatchedPath, Request, State};
use axum::http::Method;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use bruit::{CallError, Membership};
use bruit_api::access::Requirement;
use bruit_http::{AccessControl, Budget, Certificate, Listener, Problem, Routes, counted, listing};
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::watch;

pub(crate) use gate::await_start;
pub use parameters::refuse_undeclared_parameters;

/// The state of the TCP listeners that serve an API. Clones share it.
#[derive(Clone, Default)]
pub(crate) struct Http {
    /// The bound address, if `http` is set.
    pub(crate) address: Option<SocketAddr>,
    /// Whether there is such a listener.
    pub(crate) is_listening: bool,
    pub(crate) access: Arc<AccessControl>,
    /// The access to the APIs of other systems. It is never read-only, because applications
    /// register through them on an agent whose dashboard is.
    pub(crate) other_access: Arc<AccessControl>,
    /// The memory for the responses of all listeners, including the Unix sockets.
    pub(crate) budget: Budget,
    pub(crate) certificate: watch::Sender<Option<Certificate>>,
}

impl Http {
    /// Returns a listener that serves TLS if there is a certificate.
    pub(crate) fn listener(&mut self, socket: TcpListener) -> Listener {
        self.is_listening = true;
        Listener::Tls(socket, self.certificate.subscribe())
    }
}

/// How the requests for a path depend on the cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Rule {
    /// They are refused under partial membership. The error message names the given subject.
    FullMembership(&'static str),
    /// They wait while the agent starts, because their answers depend on the whole cluster.
    WaitsForCluster,
    /// They read stored data, so "not found" still holds while the agent is cut off.
    ReadsStore,
    /// They read the current view of the cluster although their method is not GET.
    ReadsLiveView,
    /// Even a successful answer is false until the agent has found its cluster.
    NeedsCluster,
}

/// Returns the agent's route table. A test checks that the OpenAPI document describes every route.
pub fn routes() -> Routes<Arc<Agent>> {
    FEATURES.iter().flat_map(|feature| feature.routes()).collect()
}

pub(super) fn router(agent: Arc<Agent>) -> Router {
    let router = bruit_http::router(routes(), Arc::clone(&agent)).merge(agent.observer.router());
    let router = router.route_layer(from_fn_with_state(Arc::clone(&agent), handle));
    agent.http.access.protect(router, Requirement::of)
}

/// The middleware of all routes. It is one layer, because each layer clones all those below it for
/// every request.
async fn handle(
    State(agent): State<Arc<Agent>>,
    route: MatchedPath,
    mut request: Request,
    next: Next,
) -> Response {
    let rules = rules(request.uri().path());
    let checked = require_full_membership(&agent, &rules)
        .and_then(|()| parameters::check(&route, &mut request));
    let mut response = match checked {
        Ok(()) => {
            let is_get = request.method() == Method::GET;
            let respond = apply_budget(&agent.http.budget, route, request, next);
            gate::gate(&agent, &rules, is_get, respond).await
        }
        Err(problem) => problem.into_response(),
    };
    gate::mark_search(&agent, &mut response);
    response
}

/// The probes, the metrics and the embedded page are exempt: an operator needs them most when the
/// agent is overloaded.
async fn apply_budget(
    budget: &Budget,
    route: MatchedPath,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let budget = State(budget.clone());
    let is_listing = [Method::GET, Method::HEAD].contains(request.method())
        && FEATURES.iter().any(|feature| feature.listings().contains(&route.as_str()));
    if is_listing {
        Box::pin(listing(budget, request, next)).await
    } else if route.as_str().starts_with("/v1/") {
        counted(budget, request, next).await
    } else {
        Ok(next.run(request).await)
    }
}

/// Returns whether `path` is `prefix` or lies below it.
fn is_below(path: &str, prefix: &str) -> bool {
    // Every request is compared with all prefixes, and most differ within a few bytes.
    let mut literal = path.bytes().zip(prefix.bytes().take_while(|byte| *byte != b'*'));
    let mut segments = path.split('/');
    literal.all(|(byte, expected)| byte == expected)
        && prefix.split('/').all(|expected| {
            segments.next().is_some_and(|segment| expected == segment || expected == "*")
        })
}

/// Returns the rules that the features declare for a path.
fn rules(path: &str) -> Vec<Rule> {
    let declared = FEATURES.iter().flat_map(|feature| feature.paths());
    declared
        .filter(|(prefix, _)| is_below(path, prefix))
        .flat_map(|(_, rules)| *rules)
        .copied()
        .collect()
}

/// Rejects requests that require full membership if the agent uses partial membership.
fn require_full_membership(agent: &Agent, rules: &[Rule]) -> Result<(), Problem> {
    for rule in rules {
        if let Rule::FullMembership(subject) = rule
            && agent.loaded().settings.membership == Membership::Partial
        {
            return Err(CallError::Partial(subject).into());
        }
    }
    Ok(())
}
