//! Checks the scope of each request that arrives over TCP or from a handler, and checks it again
//! whenever the policy changes.

use super::browser::{self, Connection};
use super::caller::Caller;
use super::policy::{Policy, WithoutToken};
use super::problem::Problem;
use super::router::is_event_stream;
use super::token::TokenHash;
use axum::body::Body;
use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header, request::Parts};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use bruit_api::access::{Requirement, STREAM_DENIED, Scope};
use bruit_api::problem::ProblemCode;
use hyper::body::{Body as _, Bytes, Frame};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;
use tracing::{debug, info, warn};

const LOG: &str = "bruit::agent::api";
const INTERRUPTED: &str = "the request was interrupted and may have taken effect";
/// The minimum time between two warnings about clients without a token, who must not be able to
/// fill the log.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// Returns what a route requires, given a method and the route's pattern.
type Declarations = fn(&str, &str) -> Option<Requirement>;

/// The policy of a server, and the number of requests that it has refused.
#[derive(Default)]
pub struct AccessControl {
    policy: watch::Sender<Policy>,
    unauthorized: AtomicU64,
    forbidden: AtomicU64,
    warned_at: Mutex<Option<Instant>>,
}

impl AccessControl {
    /// Replaces the policy, and ends the requests and streams that are no longer allowed.
    pub fn set_policy(&self, policy: Policy) {
        self.policy.send_replace(policy);
    }

    /// Returns the number of refused requests for each status.
    pub fn refusals(&self) -> [(&'static str, u64); 2] {
        [("401", &self.unauthorized), ("403", &self.forbidden)]
            .map(|(status, count)| (status, count.load(Ordering::Relaxed)))
    }

    /// Makes the routes of `router` require what `declarations` returns for them. A route without a
    /// declaration is denied.
    pub fn protect(self: &Arc<Self>, router: Router, declarations: Declarations) -> Router {
        router.layer(from_fn_with_state((Arc::clone(self), declarations), check))
    }

    /// Counts and logs a request if its status is a refusal.
    fn record(&self, status: StatusCode, reason: Option<&str>, caller: &Caller, route: &Route) {
        match status {
            StatusCode::UNAUTHORIZED => self.unauthorized.fetch_add(1, Ordering::Relaxed),
            StatusCode::FORBIDDEN => self.forbidden.fetch_add(1, Ordering::Relaxed),
            _ => return,
        };
        self.log_refusal(status, reason, caller, route);
    }

    fn log_refusal(
        &self,
        status: StatusCode,
        reason: Option<&str>,
        caller: &Caller,
        route: &Route,
    ) {
        let method = &route.method;
        let route = route.pattern.as_ref().map(MatchedPath::as_str);
        let status = status.as_u16();
        let by = caller;
        if !matches!(caller, Caller::Anonymous { .. }) {
            info!(target: LOG, %method, route, status, %by, "API request denied");
        } else if self.may_warn() {
            warn!(target: LOG, %method, route, status, %by, reason, "API request denied");
        } else {
            debug!(target: LOG, %method, route, status, %by, reason, "API request denied");
        }
    }

    fn may_warn(&self) -> bool {
        let mut warned_at = self.warned_at.lock().unwrap_or_else(PoisonError::into_inner);
        let is_due = warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL);
        if is_due {
            *warned_at = Some(Instant::now());
        }
        is_due
    }
}

/// The method of a request and the route that it matches.
struct Route {
    method: Method,
    /// `None` if no route matches the path.
    pattern: Option<MatchedPath>,
    declarations: Declarations,
}

impl Route {
    fn requirement(&self) -> Option<Requirement> {
        (self.declarations)(self.method.as_str(), self.pattern.as_ref()?.as_str())
    }

    /// Checks the scopes of a caller.
    fn admit(&self, caller: &Caller) -> Result<(), Problem> {
        match (self.requirement(), &self.pattern) {
            (Some(Requirement::Public), _) => Ok(()),
            (Some(Requirement::Scope(scope)), _) => caller.require(&scope),
            (Some(Requirement::PerKey), _) if key_scopes(caller).next().is_some() => Ok(()),
            (Some(Requirement::PerKey), _) => caller.require(&Scope::WriteKv(String::new())),
            // The response is 404.
            (None, None) => Ok(()),
            (None, Some(pattern)) => {
                let detail = format!(
                    "no token may use {} {}, for which this agent declares no scope",
                    self.method,
                    pattern.as_str()
                );
                Err(Problem::new(StatusCode::FORBIDDEN, ProblemCode::Denied, detail))
            }
        }
    }
}

async fn check(
    State((control, declarations)): State<(Arc<AccessControl>, Declarations)>,
    Extension(peer): Extension<Caller>,
    request: Request,
    next: Next,
) -> Response {
    let route = Route {
        method: request.method().clone(),
        pattern: request.extensions().get().cloned(),
        declarations,
    };
    let Caller::Network { at, loopback, tls } = peer else {
        let admitted = if peer.scopes().is_some() { route.admit(&peer) } else { Ok(()) };
        return match admitted {
            Ok(()) => next.run(request).await,
            Err(problem) => {
                control.log_refusal(StatusCode::FORBIDDEN, None, &peer, &route);
                problem.into_response()
            }
        };
    };
    let (mut head, body) = request.into_parts();
    let presented = bearer(&head.headers);
    let connection = Connection { loopback, tls };
    let attempt = Arc::new(Attempt { at, connection, presented, route });
    let mut policies = control.policy.subscribe();
    let (caller, admitted) = attempt.judge(&policies.borrow_and_update(), &head);
    if let Err(problem) = admitted {
        control.record(problem.status(), Some(problem.detail()), &caller, &attempt.route);
        return problem.into_response();
    }
    head.extensions.insert(caller.clone());
    let mut revoked = Box::pin(Arc::clone(&attempt).revoked(caller.clone(), policies));
    let response = tokio::select! {
        // A reload that revokes its own token still gets its response.
        biased;
        response = next.run(Request::from_parts(head, body)) => until_revoked(response, revoked),
        problem = &mut revoked => problem.context(INTERRUPTED).into_response(),
    };
    control.record(response.status(), None, &caller, &attempt.route);
    response
}

/// Returns the hash of the request's bearer token (RFC 6750 section 2.1).
fn bearer(headers: &HeaderMap) -> Option<TokenHash> {
    let (scheme, secret) =
        headers.get(header::AUTHORIZATION)?.as_bytes().split_at_checked("Bearer ".len())?;
    let secret = Some(secret.trim_ascii()).filter(|secret| !secret.is_empty())?;
    scheme.eq_ignore_ascii_case(b"Bearer ").then(|| TokenHash::of(secret))
}

/// The properties of a request that decide whether it is allowed.
struct Attempt {
    at: SocketAddr,
    connection: Connection,
    presented: Option<TokenHash>,
    route: Route,
}

impl Attempt {
    fn is_confidential(&self) -> bool {
        self.connection.tls || self.at.ip().to_canonical().is_loopback()
    }

    /// Identifies the caller of a new request, and decides whether it is allowed.
    fn judge(&self, policy: &Policy, head: &Parts) -> (Caller, Result<(), Problem>) {
        let caller = self.identify(policy);
        let admitted = self.admit(policy, &caller).and_then(|()| match caller {
            // A client without any scope gets only the page on which it signs in.
            Caller::Anonymous { scopes, .. } if !scopes.is_empty() => {
                browser::check_without_token(head, self.connection, Some(&policy.host_names))
            }
            _ => browser::check_with_token(head),
        });
        (caller, admitted)
    }

    fn identify(&self, policy: &Policy) -> Caller {
        let at = self.at;
        match self.presented {
            Some(hash) if policy.checks_tokens() => match policy.tokens.get(&hash) {
                Some(token) if self.is_confidential() => {
                    Caller::Token { at, token: Arc::clone(token) }
                }
                // A client whose token is wrong must learn that.
                _ => Caller::Anonymous { at, scopes: &[] },
            },
            _ => Caller::Anonymous { at, scopes: policy.scopes(at.ip(), self.connection.loopback) },
        }
    }

    fn admit(&self, policy: &Policy, caller: &Caller) -> Result<(), Problem> {
        let admitted = self.route.admit(caller);
        let Caller::Anonymous { scopes, .. } = caller else { return admitted };
        match self.route.requirement() {
            Some(Requirement::Public) => Ok(()),
            _ if admitted.is_ok() && !scopes.is_empty() => Ok(()),
            // The response is 405.
            None if caller.may_write() => Ok(()),
            requirement if scopes.is_empty() && policy.checks_tokens() => {
                Err(self.unauthenticated(requirement))
            }
            _ => Err(self.needs_token(policy, scopes)),
        }
    }

    /// Explains why the `scopes` of a client without a token do not suffice.
    fn needs_token(&self, policy: &Policy, scopes: &[Scope]) -> Problem {
        let client = self.at.ip().to_canonical();
        let (code, detail) = if policy.without_token == WithoutToken::ReadOnly {
            let detail = "the API is read-only without a token, because http_auth is `read-only`; \
                          use the control socket or a token";
            (ProblemCode::ReadOnly, detail.into())
        } else if self.connection.loopback {
            let detail = "this request needs the scope `admin`, which a client without a token \
                          lacks; use the control socket or a token, or set `http_auth = \"off\"`";
            (ProblemCode::MissingScope, detail.into())
        } else {
            let (code, limit) = match scopes {
                [] => (ProblemCode::Denied, "may not use this API"),
                _ => {
                    (ProblemCode::ReadOnly, "can only read cluster data on a non-loopback address")
                }
            };
            let remedy = match policy.networks {
                Some(_) => "add it to consul.trusted_networks",
                None => "use the control socket",
            };
            (code, format!("without a token, {client} {limit}; {remedy}, or configure tokens"))
        };
        Problem::new(StatusCode::FORBIDDEN, code, detail)
    }

    fn unauthenticated(&self, requirement: Option<Requirement>) -> Problem {
        let needed = match requirement {
            Some(Requirement::Scope(scope)) => {
                format!("this request needs a token with the scope `{scope}`")
            }
            Some(Requirement::PerKey) => {
                "this request needs a token with the scope `write:kv`, or a prefix of it".into()
            }
            Some(Requirement::Public) | None => "this request needs a token".into(),
        };
        let unauthorized =
            |detail| Problem::new(StatusCode::UNAUTHORIZED, ProblemCode::Unauthenticated, detail);
        match self.presented {
            None => unauthorized(needed),
            Some(_) if self.is_confidential() => {
                unauthorized(format!("the token is unknown or has been revoked; {needed}"))
                    .with_challenge("invalid_token", None)
            }
            Some(_) => {
                let detail = "tokens are refused over plaintext beyond loopback: replace this \
                              token, which may have been read in transit, and give the agent a \
                              certificate with tls_cert and tls_key";
                Problem::new(StatusCode::FORBIDDEN, ProblemCode::TlsRequired, detail)
                    .with_challenge("invalid_request", None)
            }
        }
    }

    /// Completes when a change of the policy disallows the request, for which `admitted` was
    /// identified.
    async fn revoked(
        self: Arc<Self>,
        admitted: Caller,
        mut policies: watch::Receiver<Policy>,
    ) -> Problem {
        while policies.changed().await.is_ok() {
            let policy = policies.borrow_and_update();
            let caller = self.identify(&policy);
            if let Err(problem) =
                self.admit(&policy, &caller).and_then(|()| self.check_prefixes(&admitted, &caller))
            {
                return problem;
            }
        }
        std::future::pending().await
    }

    /// Only the handler knows which keys a request writes, so the token must keep all of its
    /// prefixes.
    fn check_prefixes(&self, before: &Caller, now: &Caller) -> Result<(), Problem> {
        if matches!(now, Caller::Token { .. })
            && self.route.requirement() == Some(Requirement::PerKey)
        {
            key_scopes(before).try_for_each(|scope| now.require(&scope))?;
        }
        Ok(())
    }
}

/// Returns the scopes of the keys that a caller's token may write.
fn key_scopes(caller: &Caller) -> impl Iterator<Item = Scope> {
    let all_keys = Scope::WriteKv(String::new());
    caller.scopes().into_iter().flatten().filter_map(move |scope| match scope {
        Scope::WriteKv(_) => Some(scope.clone()),
        _ => scope.includes(&all_keys).then(|| all_keys.clone()),
    })
}

type Revoked = Pin<Box<dyn Future<Output = Problem> + Send>>;

/// Ends a streamed response when `revoked` completes. Any other response is already complete.
fn until_revoked(response: Response, revoked: Revoked) -> Response {
    if response.body().size_hint().exact().is_some() {
        return response;
    }
    let is_event_stream = is_event_stream(&response);
    response.map(|body| Body::new(RevocableBody { open: Some((body, revoked)), is_event_stream }))
}

struct RevocableBody {
    /// `None` after the revocation.
    open: Option<(Body, Revoked)>,
    is_event_stream: bool,
}

impl hyper::body::Body for RevocableBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some((body, revoked)) = &mut self.open else { return Poll::Ready(None) };
        let Poll::Ready(problem) = revoked.as_mut().poll(cx) else {
            return Pin::new(body).poll_frame(cx);
        };
        self.open = None;
        let reason = problem.detail().replace(char::is_control, " ");
        // Each frame of an event stream is a whole event, so the comment cannot split one.
        let comment = Frame::data(format!("{STREAM_DENIED}{reason}\n\n").into());
        Poll::Ready(Some(if self.is_event_stream {
            Ok(comment)
        } else {
            Err(axum::Error::new(reason))
        }))
    }
}

#[cfg(test)]
mod tests;
