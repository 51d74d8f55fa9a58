//! What a route takes from a request.

use super::problem::{Problem, abridge};
use axum::body::Bytes;
use axum::extract::FromRequestParts;
use axum::extract::rejection::BytesRejection;
use axum::http::StatusCode;
use axum::http::request::Parts;
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// As [`axum::extract::Path`]; what cannot be read, as `%ff`, is a problem like any other.
pub struct Path<T>(pub T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Path<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Path<T>, Problem> {
        let read = axum::extract::Path::from_request_parts(parts, state).await;
        read.map(|axum::extract::Path(read)| Path(read)).map_err(|e| Problem::bad(e.body_text()))
    }
}

/// As [`axum::extract::Query`], likewise.
pub struct Query<T>(pub T);

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Query<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Query<T>, Problem> {
        axum::extract::Query::try_from_uri(&parts.uri).map(|read| Query(read.0)).map_err(|e| Problem::bad(e.body_text()))
    }
}

/// A request's body, or why it was not taken.
pub type Body = Result<Bytes, BytesRejection>;

/// A body as JSON.
pub fn body_json<'a, T: Deserialize<'a>>(body: &'a Body) -> Result<T, Problem> {
    serde_json::from_slice(body_bytes(body)?).map_err(|e| Problem::bad(format!("the body: {}", abridge(&e.to_string()))))
}

/// A body as it is.
pub fn body_bytes(body: &Body) -> Result<&Bytes, Problem> {
    body.as_ref().map_err(|e| match e.status() {
        StatusCode::PAYLOAD_TOO_LARGE => Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "too-large", e.body_text()),
        _ => Problem::bad(e.body_text()),
    })
}
