//! Checks the scope of each request that arrives over TCP or from a handler, and checks it again
//! whenever the tokens change.

use super::caller::Caller;
use super::problem::Problem;
use super::router::is_event_stream;
use super::token::{Token, TokenHash};
use super::trust::Trust;
use axum::body::Body;
use axum::extract::{MatchedPath, Request, State};
use axum::http::{HeaderMap, Method, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use bruit_api::access::{Requirement, STREAM_DENIED, Scope};
use bruit_api::problem::ProblemCode;
use hyper::body::{Body as _, Bytes, Frame};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use tokio::sync::watch;
use tracing::{debug, info};

const LOG: &str = "bruit::agent::api";
const INTERRUPTED: &str = "the request was interrupted and may have taken effect";

/// The accepted tokens, or `None` if no token is needed.
type Tokens = Option<Accepted>;
/// Returns what a route requires, given a method and the route's pattern.
type Declarations = fn(&str, &str) -> Option<Requirement>;

struct Accepted {
    by_hash: BTreeMap<TokenHash, Arc<Token>>,
    /// Whether a client without a token has the scope `read`.
    anyone_may_read: bool,
}

impl Accepted {
    fn new(tokens: Vec<Token>, anyone_may_read: bool) -> Accepted {
        let by_hash = tokens.into_iter().map(|token| (token.hash, Arc::new(token))).collect();
        Accepted { by_hash, anyone_may_read }
    }
}

/// The tokens that a server accepts, and the number of requests that it has refused.
#[derive(Default)]
pub struct AccessControl {
    tokens: watch::Sender<Tokens>,
    unauthorized: AtomicU64,
    forbidden: AtomicU64,
}

impl AccessControl {
    /// Replaces the tokens, and ends the requests and streams that are no longer allowed. With
    /// `None`, no token is needed.
    pub fn set_tokens(&self, tokens: Option<Vec<Token>>) {
        self.tokens.send_replace(tokens.map(|tokens| Accepted::new(tokens, false)));
    }

    /// Like [`set_tokens`](Self::set_tokens), but gives every client the scope `read`, also one
    /// without a token.
    pub fn set_read_only(&self, mut tokens: Vec<Token>) {
        for token in &mut tokens {
            if !token.scopes.iter().any(|scope| scope.includes(&Scope::Read)) {
                token.scopes.push(Scope::Read);
            }
        }
        self.tokens.send_replace(Some(Accepted::new(tokens, true)));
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

    fn record(&self, status: StatusCode, caller: &Caller, attempt: &Attempt) {
        match status {
            StatusCode::UNAUTHORIZED => self.unauthorized.fetch_add(1, Ordering::Relaxed),
            StatusCode::FORBIDDEN => self.forbidden.fetch_add(1, Ordering::Relaxed),
            _ => return,
        };
        attempt.route.log_denial(status, caller);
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

    fn log_denial(&self, status: StatusCode, caller: &Caller) {
        let method = &self.method;
        let route = self.pattern.as_ref().map(MatchedPath::as_str);
        let status = status.as_u16();
        // Callers without a token must not be able to fill the log.
        if matches!(caller, Caller::Token { .. } | Caller::Handler { .. }) {
            info!(target: LOG, %method, route, status, by = %caller, "API request denied");
        } else {
            debug!(target: LOG, %method, route, status, by = %caller, "API request denied");
        }
    }
}

async fn check(
    State((control, declarations)): State<(Arc<AccessControl>, Declarations)>,
    Extension(peer): Extension<Caller>,
    mut request: Request,
    next: Next,
) -> Response {
    let route = Route {
        method: request.method().clone(),
        pattern: request.extensions().get().cloned(),
        declarations,
    };
    let Caller::Network { at, tls, .. } = peer else {
        let admitted = if peer.scopes().is_some() { route.admit(&peer) } else { Ok(()) };
        return match admitted {
            Ok(()) => next.run(request).await,
            Err(problem) => {
                route.log_denial(StatusCode::FORBIDDEN, &peer);
                problem.into_response()
            }
        };
    };
    let presented = bearer(request.headers());
    let trust = request.extensions().get().cloned();
    let attempt = Arc::new(Attempt { peer, at, tls, presented, trust, route });
    let mut tokens = control.tokens.subscribe();
    let caller = attempt.identify(&tokens.borrow_and_update());
    let response = match attempt.admit(&caller) {
        Err(problem) => problem.into_response(),
        Ok(()) => {
            request.extensions_mut().insert(caller.clone());
            let mut revoked = Box::pin(Arc::clone(&attempt).revoked(caller.clone(), tokens));
            tokio::select! {
                // A reload that revokes its own token still gets its response.
                biased;
                response = next.run(request) => until_revoked(response, revoked),
                problem = &mut revoked => problem.context(INTERRUPTED).into_response(),
            }
        }
    };
    control.record(response.status(), &caller, &attempt);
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
    /// The caller as the connection identifies it.
    peer: Caller,
    at: SocketAddr,
    tls: bool,
    presented: Option<TokenHash>,
    trust: Option<Arc<Trust>>,
    route: Route,
}

impl Attempt {
    fn is_confidential(&self) -> bool {
        self.tls || self.at.ip().to_canonical().is_loopback()
    }

    fn identify(&self, tokens: &Tokens) -> Caller {
        let Some(tokens) = tokens else { return self.peer.clone() };
        if let Some(hash) = self.presented
            && self.is_confidential()
            && let Some(token) = tokens.by_hash.get(&hash)
        {
            return Caller::Token { at: self.at, token: Arc::clone(token) };
        }
        match self.peer {
            // A client whose token is wrong must learn that.
            Caller::Network { loopback, .. }
                if tokens.anyone_may_read && self.presented.is_none() =>
            {
                Caller::Reader { at: self.at, loopback }
            }
            _ => Caller::Anonymous { at: self.at },
        }
    }

    fn admit(&self, caller: &Caller) -> Result<(), Problem> {
        match (caller, self.route.requirement()) {
            (Caller::Network { .. }, _) => {
                caller.check_method(&self.route.method, self.trust.as_deref())
            }
            (Caller::Anonymous { .. }, Some(Requirement::Public)) => Ok(()),
            (Caller::Anonymous { .. }, requirement) => Err(self.unauthenticated(requirement)),
            (Caller::Reader { .. }, _) => self.route.admit(caller).map_err(|_| {
                let detail = "the API is read-only without a token, because http_auth is \
                              `read-only`; use the control socket or a token";
                Problem::new(StatusCode::FORBIDDEN, ProblemCode::ReadOnly, detail)
            }),
            _ => self.route.admit(caller),
        }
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

    /// Completes when a change of the tokens disallows the request, for which `admitted` was
    /// identified.
    async fn revoked(
        self: Arc<Self>,
        admitted: Caller,
        mut tokens: watch::Receiver<Tokens>,
    ) -> Problem {
        while tokens.changed().await.is_ok() {
            let caller = self.identify(&tokens.borrow_and_update());
            if let Err(problem) =
                self.admit(&caller).and_then(|()| self.check_prefixes(&admitted, &caller))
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
