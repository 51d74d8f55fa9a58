//! Router construction, and the middleware that applies to every route.

use super::caller::Caller;
use super::problem::Problem;
use axum::extract::{DefaultBodyLimit, Request};
use axum::http::{HeaderValue, Method, StatusCode, header};
use axum::middleware::{Next, from_fn, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use axum::{Extension, Router};
use bruit_api::problem::ProblemCode;
use std::time::Duration;
use tokio::time::timeout;
use tracing::info;

/// The default request body limit in bytes. It easily fits 512 bytes of tags, a 900-byte event or a
/// few hundred addresses.
pub const MAX_BODY: usize = 64 << 10;

/// The time limit for starting a response. A reachability check takes three probe periods per
/// hundred unresponsive members, and a graceful leave takes ten seconds.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

/// A route table: the method, path and handler of each route.
pub type Routes<S> = Vec<(&'static str, &'static str, MethodRouter<S>)>;

/// Builds a router from `routes`, whose handlers receive `state`.
pub fn router<S: Clone + Send + Sync + 'static>(routes: Routes<S>, state: S) -> Router {
    routes
        .into_iter()
        .fold(Router::new(), |router, (_, path, route)| router.route(path, route))
        .with_state(state)
}

/// Adds the common middleware to `router`: access control, a body size limit and a response
/// timeout.
pub fn guarded(router: Router) -> Router {
    let router = router
        .fallback(|| async {
            Problem::new(
                StatusCode::NOT_FOUND,
                ProblemCode::NoSuchRoute,
                "no route matches this path",
            )
        })
        .method_not_allowed_fallback(|| async {
            Problem::new(
                StatusCode::METHOD_NOT_ALLOWED,
                ProblemCode::WrongMethod,
                "method not allowed for this path",
            )
        })
        .layer(from_fn(enforce_timeout))
        .layer(map_response(disable_proxy_buffering));
    restricted(router)
}

/// Adds only the access control and the body size limit of [`guarded`], for routes whose responses
/// may take long.
pub fn restricted(router: Router) -> Router {
    router.layer(DefaultBodyLimit::max(MAX_BODY)).layer(from_fn(check_access))
}

/// Rejects unauthorised requests, and logs each mutating request with its caller.
async fn check_access(
    Extension(caller): Extension<Caller>,
    request: Request,
    next: Next,
) -> Response {
    let (parts, body) = request.into_parts();
    if let Err(problem) = caller.authorize(&parts) {
        return problem.into_response();
    }
    if parts.method != Method::GET && parts.method != Method::HEAD {
        info!(
            target: "bruit::agent::api",
            method = %parts.method,
            path = parts.uri.path(),
            by = %caller,
            "API request"
        );
    }
    next.run(Request::from_parts(parts, body)).await
}

pub(super) fn is_event_stream(response: &Response) -> bool {
    response.headers().get(header::CONTENT_TYPE).is_some_and(|kind| kind == "text/event-stream")
}

/// By default, nginx holds a response back until its buffer is full.
async fn disable_proxy_buffering(mut response: Response) -> Response {
    if is_event_stream(&response) {
        response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    }
    response
}

async fn enforce_timeout(request: Request, next: Next) -> Response {
    timeout(RESPONSE_TIMEOUT, next.run(request))
        .await
        .unwrap_or_else(|_| timeout_problem().into_response())
}

/// Returns 504 rather than 408, because the request arrived in time (RFC 9110 section 15.5.9) and
/// need not be resent.
fn timeout_problem() -> Problem {
    Problem::new(
        StatusCode::GATEWAY_TIMEOUT,
        ProblemCode::Timeout,
        format!("request timed out after {RESPONSE_TIMEOUT:?}"),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_timeout_is_reported_as_504() {
        assert_eq!(timeout_problem().into_response().status(), 504);
    }
}
