//! Router construction, and the middleware that applies to every route.

use super::access::{AccessControl, Declarations};
use super::activity::Activity;
use super::audit::Entry;
use super::caller::Caller;
use super::problem::Problem;
use axum::Router;
use axum::body::{Body, HttpBody};
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::{HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use bruit_api::problem::ProblemCode;
use http_body_util::BodyExt;
use std::sync::Arc;
use std::time::Duration;

/// The default request body limit in bytes. It easily fits 512 bytes of tags, a 900-byte event or a
/// few hundred addresses.
pub const MAX_BODY: usize = 64 << 10;

/// The time limit for starting a response, from the last byte of the request that has arrived. A
/// reachability check takes three probe periods per hundred unresponsive members, and a graceful
/// leave takes ten seconds.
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

/// Adds the common middleware to `router`: access control without tokens, a body size limit, a
/// response timeout and the log of changes.
pub fn guarded(router: Router) -> Router {
    Guard { access: None, has_blocking_reads: false }.apply(with_fallbacks(router))
}

impl AccessControl {
    /// Like [`guarded`], but the routes require what `declarations` returns for them. A route
    /// without a declaration is denied.
    pub fn protect(self: &Arc<Self>, router: Router, declarations: Declarations) -> Router {
        let access = Some((Arc::clone(self), declarations));
        Guard { access, has_blocking_reads: false }.apply(with_fallbacks(router))
    }

    /// Like [`protect`](Self::protect), for an API that has its own fallbacks, and whose reads may
    /// wait for any time.
    pub fn protect_blocking(
        self: &Arc<Self>,
        router: Router,
        declarations: Declarations,
    ) -> Router {
        let access = Some((Arc::clone(self), declarations));
        Guard { access, has_blocking_reads: true }.apply(router)
    }
}

fn with_fallbacks(router: Router) -> Router {
    router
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
}

/// The common middleware. It is one layer, because each layer clones all those below it for every
/// request.
#[derive(Clone)]
struct Guard {
    access: Option<(Arc<AccessControl>, Declarations)>,
    has_blocking_reads: bool,
}

impl Guard {
    fn apply(self, router: Router) -> Router {
        router.layer(from_fn_with_state(self, guard))
    }
}

async fn guard(State(guard): State<Guard>, mut request: Request, next: Next) -> Response {
    DefaultBodyLimit::max(MAX_BODY).apply(&mut request);
    let (mut head, body) = request.into_parts();
    let may_block = guard.has_blocking_reads && head.method.is_safe();
    let mut caller = Caller::of(&head);
    let admitted = match &guard.access {
        Some((control, declarations)) => control.admit(&mut caller, &mut head, *declarations),
        None => Ok(None),
    };
    let admitted = admitted.and_then(|admission| caller.authorize(&head).map(|()| admission));
    let is_counted = matches!(caller, Caller::Anonymous { .. } | Caller::Token { .. });
    let entry = Entry::new(&mut head, caller);
    let respond = async {
        let activity = Activity::default();
        let response = next.run(Request::from_parts(head, recorded(body, &activity)));
        if may_block {
            return response.await;
        }
        let response = activity.timeout(RESPONSE_TIMEOUT, response).await;
        response.unwrap_or_else(|| timeout_problem().into_response())
    };
    let mut response = match admitted {
        Ok(Some(admission)) => admission.until_revoked(respond).await,
        Ok(None) => respond.await,
        Err(problem) => problem.into_response(),
    };
    if let Some((control, _)) = &guard.access
        && is_counted
    {
        control.count(response.status());
    }
    entry.finish(&mut response);
    // By default, nginx holds a response back until its buffer is full.
    if is_event_stream(&response) {
        response.headers_mut().insert("x-accel-buffering", HeaderValue::from_static("no"));
    }
    response
}

/// Makes a body record its progress in `activity`.
fn recorded(body: Body, activity: &Activity) -> Body {
    if body.is_end_stream() {
        return body;
    }
    let activity = activity.clone();
    Body::new(body.inspect_frame(move |_| activity.record()))
}

pub(super) fn is_event_stream(response: &Response) -> bool {
    response.headers().get(header::CONTENT_TYPE).is_some_and(|kind| kind == "text/event-stream")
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
