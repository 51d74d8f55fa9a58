//! Routes, and what holds for all of them.

use super::caller::Caller;
use super::problem::Problem;
use axum::extract::{DefaultBodyLimit, Request};
use axum::http::{Method, StatusCode};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use axum::{Extension, Router};
use std::time::Duration;
use tokio::time::timeout;
use tracing::info;

/// The largest body: tags of 512 bytes, events of 900 and a few hundred addresses, all with room.
pub const MAX_BODY: usize = 64 << 10;

/// An answer begins within this: three periods for each hundred silent members, ten seconds for a leave.
const ANSWER: Duration = Duration::from_secs(60);

/// Method, path and handler of each.
pub type Routes<S> = Vec<(&'static str, &'static str, MethodRouter<S>)>;

/// Routes whose handlers are given `state`.
pub fn router<S: Clone + Send + Sync + 'static>(routes: Routes<S>, state: S) -> Router {
    routes.into_iter().fold(Router::new(), |router, (_, path, route)| router.route(path, route)).with_state(state)
}

/// Routes behind what holds for all: who may ask, how much, and how long an answer takes.
pub fn guarded(router: Router) -> Router {
    router
        .fallback(|| async { Problem::new(StatusCode::NOT_FOUND, "no-such-route", "there is nothing at this path") })
        .method_not_allowed_fallback(|| async {
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, "wrong-method", "this path does not take this method")
        })
        .layer(DefaultBodyLimit::max(MAX_BODY))
        .layer(from_fn(in_time))
        .layer(from_fn(permitted))
}

/// Only who may ask is answered; what changes something is logged with who asked for it.
async fn permitted(Extension(caller): Extension<Caller>, request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    if let Err(problem) = caller.may(&parts) {
        return problem.into_response();
    }
    if parts.method != Method::GET && parts.method != Method::HEAD {
        info!(target: "bruit::agent::api", method = %parts.method, path = parts.uri.path(), by = %caller, "asked");
    }
    next.run(Request::from_parts(parts, body)).await
}

async fn in_time(request: Request, next: Next) -> Response {
    timeout(ANSWER, next.run(request)).await.unwrap_or_else(|_| late().into_response())
}

/// 504, not 408: the request came in time (RFC 9110 section 15.5.9), and need not be sent again.
fn late() -> Problem {
    Problem::new(StatusCode::GATEWAY_TIMEOUT, "timeout", format!("no answer within {ANSWER:?}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_that_takes_too_long_is_no_fault_of_the_request() {
        assert_eq!(late().into_response().status(), 504);
    }
}
