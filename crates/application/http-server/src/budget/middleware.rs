//! Applies the budget to handlers that know nothing of it.

use super::{Budget, Room, SMALL_BODY};
use crate::{Caller, Problem, ProblemCode, RequestGuard};
use axum::body::{Body, Bytes, HttpBody, to_bytes};
use axum::extract::{FromRequestParts, Request, State};
use axum::http::{StatusCode, request::Parts};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bruit_api::access::Scope;
use std::convert::Infallible;
use std::sync::Arc;

/// All that the handler of a [`listing`] can learn about its caller.
#[derive(Clone, Copy, Debug)]
pub struct Audience {
    /// Whether the caller has the scope `admin`.
    pub is_admin: bool,
    /// Whether the caller has the scope `write:services`.
    pub may_change_services: bool,
}

impl Audience {
    fn of(head: &Parts) -> Audience {
        let caller = head.extensions.get::<Caller>();
        let has = |scope| caller.is_some_and(|caller| caller.has(&scope));
        head.extensions.get().copied().unwrap_or_else(|| Audience {
            is_admin: has(Scope::Admin),
            may_change_services: has(Scope::WriteServices),
        })
    }
}

impl<S: Sync> FromRequestParts<S> for Audience {
    type Rejection = Infallible;

    async fn from_request_parts(head: &mut Parts, _: &S) -> Result<Audience, Infallible> {
        Ok(Audience::of(head))
    }
}

/// Middleware for a read that never waits. It runs the handler as [`Budget::coalesce`] does, so
/// access must have been checked before.
///
/// Requests with the same method, URI and [`Audience`] share a response. The handler therefore gets
/// no headers, no body and no [`Caller`].
///
/// # Errors
/// As for [`Budget::render`].
pub async fn listing(
    State(budget): State<Budget>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    let (mut head, _) = request.into_parts();
    let audience = Audience::of(&head);
    head.headers.clear();
    head.extensions.remove::<Caller>();
    head.extensions.insert(audience);
    let key = format!("{} {} {audience:?}", head.method, head.uri);
    let handle = move || next.clone().run(Request::from_parts(head.clone(), Body::empty()));
    budget.respond(&key, handle).await
}

/// Marks a response whose body already counts against the budget.
#[derive(Clone)]
struct Held;

impl Budget {
    /// Lets the budget close the connection of a response that is read too slowly.
    pub(crate) fn pace(&self, response: Response, guard: &Arc<RequestGuard>) -> Response {
        if length(&response).is_some_and(|length| length <= SMALL_BODY) {
            return response;
        }
        response.map(|body| self.0.transfers.follow(body, Arc::clone(guard)))
    }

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

#[cfg(test)]
mod tests {
    use super::*;
    use axum::{Router, middleware::from_fn_with_state, routing::get};
    use futures_util::future::join_all;
    use hyper::service::Service;
    use hyper_util::service::TowerToHyperService;

    #[tokio::test]
    async fn a_listing_knows_only_its_audience_and_is_shared_only_within_it() {
        async fn handler(audience: Audience, request: Request) -> String {
            assert!(request.headers().is_empty() && request.extensions().get::<Caller>().is_none());
            tokio::task::yield_now().await;
            audience.is_admin.to_string()
        }
        let budget = Budget::default();
        let router: Router = Router::new()
            .route("/", get(handler))
            .layer(from_fn_with_state(budget.clone(), listing));
        let service = TowerToHyperService::new(router);
        let read = async |is_admin: bool| {
            let scope = if is_admin { Scope::Admin } else { Scope::Read };
            let caller = Caller::Handler { user: 1, pid: None, scopes: [scope].into() };
            let request = Request::builder().header("cookie", "a").extension(caller);
            let response = service.call(request.body(Body::empty()).unwrap()).await.unwrap();
            assert_eq!(collect(response.into_body()).await.unwrap(), is_admin.to_string());
        };
        join_all([true, false].repeat(10).into_iter().map(read)).await;
        assert!(budget.stats().rendered <= 4);
    }
}
