//! Request bodies that carry values, and the limits that keep parsing them cheap.

use axum::extract::{DefaultBodyLimit, Request};
use axum::http::{StatusCode, header};
use axum::middleware::{Next, from_fn};
use axum::response::{IntoResponse, Response};
use axum::routing::MethodRouter;
use bruit::kv::{MAX_CHANGES, MAX_VALUE};
use bruit_http::{Body, Caller, Problem, ProblemCode, Uploads, body_bytes, body_json};
use serde::de::{self, DeserializeOwned, DeserializeSeed, MapAccess, SeqAccess, Visitor};
use std::convert::Infallible;
use std::fmt;

/// The largest body: 1 MiB of values and a thousand keys of 1 KiB, as JSON, which escapes some
/// bytes as six.
const MAX_BODY: usize = 8 << 20;
/// The longest string in a batch: the largest value as base64.
const MAX_STRING: usize = MAX_VALUE.div_ceil(3) * 4;
/// The memory for the bodies above the default size limit that are being received.
const MAX_UPLOAD_BYTES: usize = 64 << 20;

static UPLOADS: Uploads = Uploads::new(MAX_UPLOAD_BYTES, MAX_BODY);

/// Raises the body limit of a route that takes values.
pub(crate) fn large<S: Clone + Send + Sync + 'static>(route: MethodRouter<S>) -> MethodRouter<S> {
    route.layer::<_, Infallible>(from_fn(receive))
}

/// Buffers a large body and passes ownership on, so that the handler can free it before it waits
/// for other nodes.
async fn receive(mut request: Request, next: Next) -> Response {
    DefaultBodyLimit::max(MAX_BODY).apply(&mut request);
    let length = request
        .headers()
        .get(header::CONTENT_LENGTH)
        .and_then(|length| length.to_str().ok()?.parse::<usize>().ok());
    if length.is_some_and(|length| length <= bruit_http::MAX_BODY) {
        return next.run(request).await;
    }
    let (parts, body) = request.into_parts();
    match UPLOADS.receive(&Caller::of(&parts), body).await {
        Ok(bytes) => next.run(Request::from_parts(parts, bytes.into())).await,
        Err(problem) => problem.into_response(),
    }
}

/// Parses a batch of changes. A first pass, which builds nothing, stops at the first array or
/// string that exceeds the limits of a write: 8 MiB of JSON can hold millions of changes, and an
/// error message quotes the string that caused it.
pub(super) fn batch<T: DeserializeOwned>(body: Body) -> Result<T, Problem> {
    let mut exceeded = None;
    // Syntax errors are reported by the second pass, which gets no further than the first.
    let _ = Limits(&mut exceeded)
        .deserialize(&mut serde_json::Deserializer::from_slice(body_bytes(&body)?));
    exceeded.map_or_else(|| body_json(&body), Err)
}

/// Walks a JSON value and records the first limit that it exceeds.
struct Limits<'a>(&'a mut Option<Problem>);

impl Limits<'_> {
    fn exceed<E: de::Error>(self, problem: Problem) -> Result<(), E> {
        *self.0 = Some(problem);
        Err(E::custom("limit exceeded"))
    }
}

impl<'de> DeserializeSeed<'de> for Limits<'_> {
    type Value = ();

    fn deserialize<D: de::Deserializer<'de>>(self, deserializer: D) -> Result<(), D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Limits<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<(), A::Error> {
        for _ in 0..=MAX_CHANGES {
            if items.next_element_seed(Limits(self.0))?.is_none() {
                return Ok(());
            }
        }
        let detail = format!(
            "the write has more than {MAX_CHANGES} changes, which is the limit: split it into \
             several requests"
        );
        self.exceed(Problem::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            ProblemCode::OutOfBounds,
            detail,
        ))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        while members.next_key_seed(Limits(self.0))?.is_some() {
            members.next_value_seed(Limits(self.0))?;
        }
        Ok(())
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<(), E> {
        if text.len() <= MAX_STRING {
            return Ok(());
        }
        let detail = format!(
            "the write has a string of {} bytes, but values are limited to {MAX_VALUE}: split it",
            text.len()
        );
        self.exceed(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, ProblemCode::TooLarge, detail))
    }

    fn visit_bool<E>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }
}
