//! [`Forward`] as tower middleware, for axum and other frameworks that build on tower.

use super::upload::Upload;
use super::{Attempt, Forward};
use axum_core::body::Body;
use axum_core::response::{IntoResponse, Response};
use hyper::Request;
use hyper::body::Bytes;
use hyper::http::request::Parts;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tower_layer::Layer;
use tower_service::Service;

/// A service that passes only the requests for this node's keys to the inner service, and forwards
/// the others. A [`ForwardError`](super::ForwardError) becomes a plain-text response.
#[derive(Clone, Debug)]
pub struct Forwarding<S> {
    forward: Forward,
    inner: S,
}

impl<S> Layer<S> for Forward {
    type Service = Forwarding<S>;

    fn layer(&self, inner: S) -> Forwarding<S> {
        Forwarding { forward: self.clone(), inner }
    }
}

impl<S, B> Service<Request<B>> for Forwarding<S>
where
    S: Service<Request<Body>, Response: IntoResponse, Error = Infallible, Future: Send>
        + Clone
        + Send
        + 'static,
    B: hyper::body::Body<Data = Bytes, Error: Into<axum_core::BoxError>> + Send + 'static,
{
    type Response = Response;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response, Infallible>> + Send>>;

    /// Always ready, so that requests for other members do not wait for the inner service.
    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let Forwarding { forward, inner } = self.clone();
        let request = request.map(Body::new);
        let here = move |head: Arc<Parts>, upload: Upload| {
            let request = Request::from_parts(Parts::clone(&head), upload.reader(false));
            let mut inner = inner.clone();
            async move {
                let Ok(()) = poll_fn(|cx| inner.poll_ready(cx)).await;
                Ok(Attempt::Answered(inner.call(request).await.into_response()))
            }
        };
        Box::pin(async move {
            Ok(forward
                .serve(request, here)
                .await
                .unwrap_or_else(|error| (error.code().0, error.to_string()).into_response()))
        })
    }
}
