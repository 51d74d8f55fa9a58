//! Checks the scope of each request that arrives over TCP or from a handler, and checks it again
//! whenever the policy changes.

use super::browser::{self, Connection};
use super::caller::Caller;
use super::policy::{Policy, WithoutToken};
use super::problem::Problem;
use super::router::is_event_stream;
use super::token::TokenHash;
use axum::body::Body;
use axum::extract::MatchedPath;
use axum::http::{HeaderMap, Method, StatusCode, header, request::Parts};
use axum::response::{IntoResponse, Response};
use bruit_api::access::{Requirement, STREAM_DENIED, Scope};
use bruit_api::problem::ProblemCode;
use hyper::body::{Body as _, Bytes, Frame};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use tokio::sync::watch;

const INTERRUPTED: &str = "the request was interrupted and may have taken effect";

/// Returns what a route requires, given a method and the route's pattern.
pub(super) type Declarations = fn(&str, &str) -> Option<Requirement>;

/// The policy of a server, and the number of requests that it has refused.
#[derive(Default)]
pub struct AccessControl {
    policy: watch::Sender<Policy>,
    unauthorized: AtomicU64,
    forbidden: AtomicU64,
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

    /// Counts a response if its status is a refusal.
    pub(super) fn count(&self, status: StatusCode) {
        match status {
            StatusCode::UNAUTHORIZED => self.unauthorized.fetch_add(1, Ordering::Relaxed),
            StatusCode::FORBIDDEN => self.forbidden.fetch_add(1, Ordering::Relaxed),
            _ => return,
        };
    }

    /// Decides whether a request is allowed. A client on the network is identified, in `caller` and
    /// in the request, and only its admission can be revoked.
    pub(super) fn admit(
        &self,
        caller: &mut Caller,
        head: &mut Parts,
        declarations: Declarations,
    ) -> Result<Option<Admission>, Problem> {
        if matches!(caller, Caller::Process { .. }) {
            return Ok(None);
        }
        let route = Route::of(head, declarations);
        let Caller::Network { at, loopback, tls } = *caller else {
            return route.admit(caller).map(|()| None);
        };
        let connection = Connection { loopback, tls };
        let attempt = Attempt { at, connection, presented: bearer(&head.headers), route };
        let mut policies = self.policy.subscribe();
        let admitted;
        (*caller, admitted) = attempt.judge(&policies.borrow_and_update(), head);
        admitted?;
        head.extensions.insert(caller.clone());
        Ok(Some(Admission { attempt, caller: caller.clone(), policies }))
    }
}

/// The method of a request and the route that it matches.
struct Route {
    method: Method,
    /// `None` if no route matches the path.
    pattern: Option<MatchedPath>,
    requirement: Option<Requirement>,
}

impl Route {
    fn of(head: &Parts, declarations: Declarations) -> Route {
        let pattern: Option<MatchedPath> = head.extensions.get().cloned();
        let declared = |pattern: &MatchedPath| declarations(head.method.as_str(), pattern.as_str());
        let requirement = pattern.as_ref().and_then(declared);
        Route { method: head.method.clone(), pattern, requirement }
    }

    /// Checks the scopes of a caller.
    fn admit(&self, caller: &Caller) -> Result<(), Problem> {
        match (&self.requirement, &self.pattern) {
            (Some(Requirement::Public), _) => Ok(()),
            (Some(Requirement::Scope(scope)), _) => caller.require(scope),
            (Some(Requirement::PerKey(all_keys)), _) => match key_scopes(caller, all_keys).next() {
                Some(_) => Ok(()),
                None => caller.require(all_keys),
            },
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

/// An allowed request of a client on the network.
pub(super) struct Admission {
    attempt: Attempt,
    caller: Caller,
    policies: watch::Receiver<Policy>,
}

impl Admission {
    /// Returns the response, unless a change of the policy disallows the request first. Such a
    /// change also ends a streamed response.
    pub(super) async fn until_revoked(
        mut self,
        respond: impl Future<Output = Response>,
    ) -> Response {
        let response = tokio::select! {
            // A reload that revokes its own token still gets its response.
            biased;
            response = respond => response,
            problem = self.revoked() => return problem.context(INTERRUPTED).into_response(),
        };
        if response.body().size_hint().exact().is_some() {
            return response;
        }
        let is_event_stream = is_event_stream(&response);
        let revoked: Revoked = Box::pin(async move { self.revoked().await });
        response
            .map(|body| Body::new(RevocableBody { open: Some((body, revoked)), is_event_stream }))
    }

    /// Completes when a change of the policy disallows the request.
    async fn revoked(&mut self) -> Problem {
        let Admission { attempt, caller: before, policies } = self;
        while policies.changed().await.is_ok() {
            let policy = policies.borrow_and_update();
            let caller = attempt.identify(&policy);
            let admitted = attempt.admit(&policy, &caller);
            if let Err(problem) = admitted.and_then(|()| attempt.check_prefixes(before, &caller)) {
                return problem;
            }
        }
        std::future::pending().await
    }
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
        match &self.route.requirement {
            Some(Requirement::Public) => Ok(()),
            _ if admitted.is_ok() && !scopes.is_empty() => Ok(()),
            // The response is 405.
            None if caller.may_write() => Ok(()),
            _ if scopes.is_empty() && policy.checks_tokens() => Err(self.unauthenticated()),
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
        } else if policy.without_token == WithoutToken::ReadOnlyUnlessTrusted && !scopes.is_empty()
        {
            let detail = format!(
                "without a token, {client} can only read, because http_auth is `read-only`; add it \
                 to consul.trusted_networks, or configure tokens"
            );
            (ProblemCode::ReadOnly, detail)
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

    fn unauthenticated(&self) -> Problem {
        let needed = match &self.route.requirement {
            Some(Requirement::Scope(scope)) => {
                format!("this request needs a token with the scope `{scope}`")
            }
            Some(Requirement::PerKey(all_keys)) => {
                format!("this request needs a token with the scope `{all_keys}`, or a prefix of it")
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

    /// Only the handler knows which keys a request concerns, so the token must keep all of its
    /// prefixes.
    fn check_prefixes(&self, before: &Caller, now: &Caller) -> Result<(), Problem> {
        if matches!(now, Caller::Token { .. })
            && let Some(Requirement::PerKey(all_keys)) = &self.route.requirement
        {
            key_scopes(before, all_keys).try_for_each(|scope| now.require(scope))?;
        }
        Ok(())
    }
}

/// Returns the parts of the scope `all_keys` that a caller has.
fn key_scopes<'a>(caller: &'a Caller, all_keys: &'a Scope) -> impl Iterator<Item = &'a Scope> {
    caller.scopes().into_iter().flatten().filter_map(move |scope| {
        if scope.includes(all_keys) {
            Some(all_keys)
        } else {
            all_keys.includes(scope).then_some(scope)
        }
    })
}

type Revoked = Pin<Box<dyn Future<Output = Problem> + Send>>;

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
