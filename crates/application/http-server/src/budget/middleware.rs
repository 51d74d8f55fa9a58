//! Applies the budget to handlers that know nothing of it.

use super::{Budget, Room, SMALL_BODY};
use crate::{Problem, ProblemCode, RequestGuard};
use axum::body::{Body, Bytes, HttpBody, to_bytes};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use std::sync::Arc;

/// Middleware for a whole server: lets the budget close connections that read too slowly.
pub async fn paced(State(budget): State<Budget>, request: Request, next: Next) -> Response {
    let guard = request.extensions().get::<Arc<RequestGuard>>().cloned();
    let response = next.run(request).await;
    match guard {
        Some(guard) if length(&response).is_none_or(|length| length > SMALL_BODY) => {
            response.map(|body| budget.0.transfers.follow(body, guard))
        }
        _ => response,
    }
}

/// Middleware for a read that never waits, and whose response depends only on its URI. It runs the
/// handler as [`Budget::coalesce`] does, so access must have been checked before.
///
/// # Errors
/// As for [`Budget::render`].
pub async fn listing(
    State(budget): State<Budget>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let (head, _) = request.into_parts();
    let key = format!("{} {}", head.method, head.uri);
    let handle = move || next.clone().run(Request::from_parts(head.clone(), Body::empty()));
    budget.respond(&key, handle).await
}

/// Marks a response whose body already counts against the budget.
#[derive(Clone)]
struct Held;

impl Budget {
    /// Like [`coalesce`](Self::coalesce), for a whole response.
    ///
    /// # Errors
    /// As for [`render`](Self::render).
    pub async fn respond<F: Future<Output: IntoResponse>>(
        &self,
        key: &str,
        mut handle: impl FnMut() -> F,
    ) -> Result<Response, Problem> {
        let render = move |room: Room| {
            let response = handle();
            async move {
                let (mut head, body) = response.await.into_response().into_parts();
                head.extensions.insert(Held);
                Ok(Response::from_parts(head, room.hold(collect(body).await?.into())?))
            }
        };
        Ok(self.render_once(&self.0.responses, key, || None, render).await?.map(Body::from))
    }
}

/// Middleware for a handler that waits or has effects, and so can neither take a turn nor run
/// twice. Its response counts against the budget, but does not queue.
///
/// # Errors
/// Returns 429 in place of a large response to a read, if the budget is in use.
pub async fn counted(
    State(budget): State<Budget>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let is_read = request.method().is_safe();
    let response = next.run(request).await;
    let is_held = response.extensions().get::<Held>().is_some();
    if is_held || length(&response).is_none_or(|length| length <= SMALL_BODY) {
        return Ok(response);
    }
    budget.make_room();
    if is_read && budget.is_full() {
        return Err(budget.refuse());
    }
    let (head, body) = response.into_parts();
    Ok(Response::from_parts(head, budget.0.usage.hold(collect(body).await?).into()))
}

/// Returns the length of the body, or `None` for a stream.
fn length(response: &Response) -> Option<usize> {
    response.body().size_hint().exact().map(|length| length as usize)
}

async fn collect(body: Body) -> Result<Bytes, Problem> {
    to_bytes(body, usize::MAX).await.map_err(|error| {
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, ProblemCode::BrokenOff, error.to_string())
    })
}
