//! Request extractors that report failures as [`Problem`]s.

use super::problem::{Problem, abridge};
use axum::body::Bytes;
use axum::extract::FromRequestParts;
use axum::extract::rejection::BytesRejection;
use axum::http::StatusCode;
use axum::http::request::Parts;
use bruit_api::problem::ProblemCode;
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// Like [`axum::extract::Path`], but rejects an invalid parameter, such as `%ff`, with a
/// [`Problem`].
pub struct Path<T>(pub T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Path<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Path<T>, Problem> {
        let parsed = axum::extract::Path::from_request_parts(parts, state).await;
        parsed
            .map(|axum::extract::Path(parsed)| Path(parsed))
            .map_err(|e| Problem::bad_request(e.body_text()))
    }
}

/// Like [`axum::extract::Query`], but rejects an invalid query with a [`Problem`].
pub struct Query<T>(pub T);

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Query<T> {
    type Rejection = Problem;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Query<T>, Problem> {
        axum::extract::Query::try_from_uri(&parts.uri)
            .map(|parsed| Query(parsed.0))
            .map_err(|e| Problem::bad_request(e.body_text()))
    }
}

/// A request body, or the reason it could not be read.
pub type Body = Result<Bytes, BytesRejection>;

/// Parses a request body as JSON.
pub fn body_json<'a, T: Deserialize<'a>>(body: &'a Body) -> Result<T, Problem> {
    serde_json::from_slice(body_bytes(body)?).map_err(|e| {
        // The parser's message may quote a value.
        Problem::bad_request(format!("invalid request body: {}", abridge(&e.to_string())))
            .logged_as(format!("invalid request body at line {} column {}", e.line(), e.column()))
    })
}

/// Returns the raw bytes of a request body.
pub fn body_bytes(body: &Body) -> Result<&Bytes, Problem> {
    body.as_ref().map_err(|e| match e.status() {
        StatusCode::PAYLOAD_TOO_LARGE => too_large(),
        _ => Problem::bad_request(e.body_text()),
    })
}

pub(super) fn too_large() -> Problem {
    let detail = format!(
        "the request body is too large: the limit is {} KiB, unless the route takes values or \
         payloads",
        crate::MAX_BODY >> 10
    );
    Problem::new(StatusCode::PAYLOAD_TOO_LARGE, ProblemCode::TooLarge, detail)
}
