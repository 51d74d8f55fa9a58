//! Error responses as RFC 9457 problem details (`application/problem+json`), with stable problem types.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bruit::stacks::{aggregate, events, kv, state, swim};
use bruit::{CallError, JoinError, Stopped};
use bruit_api::problem::{ProblemCode, ProblemDetails, SettingError};
use std::borrow::Cow;

/// The problem code for invalid settings. CLI clients exit with 78.
const BAD_SETTINGS: &str = "bad-config";

/// The problem code for a node that does not yet have a complete copy of the key-value store.
const NOT_WHOLE: &str = "not-whole";
/// The problem code for data that was written locally but not acknowledged by enough replicas in time.
pub const NOT_SAFE: &str = "not-safe";

/// The problem code for an agent that is still loading its data directory.
pub const STARTING: &str = "starting";

/// The problem code for plain HTTP where TLS is needed.
pub(super) const TLS_REQUIRED: &str = "tls-required";

const REFUSED_NUMBER: &str = "refused-number";

/// Replaces the library's message, whose remedy is a call.
const NO_RING: &str = "the ring is not enabled on this agent; start it with `--ring ready`, or set `ring = \"ready\"`";

/// The number of characters that [`abridge`] keeps at each end of a text.
const ABRIDGE_KEEP_CHARS: usize = 200;

/// Shortens a message that may quote input of any length, by leaving out its middle.
pub fn abridge(text: &str) -> Cow<'_, str> {
    match (text.char_indices().nth(ABRIDGE_KEEP_CHARS), text.char_indices().nth_back(ABRIDGE_KEEP_CHARS)) {
        (Some((head, _)), Some((tail, _))) if head < tail => format!("{}...{}", &text[..head], &text[tail..]).into(),
        _ => text.into(),
    }
}

/// The result type of handlers that respond with JSON.
pub type JsonResult<T> = Result<axum::Json<T>, Problem>;

/// An API error. Its type URI is `urn:bruit:problem:` followed by the code. The meaning of a code never changes.
#[derive(Debug)]
pub struct Problem {
    status: StatusCode,
    code: &'static str,
    detail: String,
    deleted: Option<usize>,
    errors: Option<Vec<SettingError>>,
}

impl Problem {
    /// Creates a problem with a machine-readable `code` and a human-readable `detail`.
    pub fn new(status: StatusCode, code: &'static str, detail: impl Into<String>) -> Problem {
        Problem { status, code, detail: detail.into(), deleted: None, errors: None }
    }

    /// Returns the human-readable description of the error.
    pub fn detail(&self) -> &str {
        &self.detail
    }

    /// Creates a 400 problem for a malformed request.
    pub fn bad_request(detail: impl Into<String>) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, "bad-request", detail)
    }

    /// Creates a problem for an invalid gauge value.
    pub fn refused_number(detail: impl Into<String>) -> Problem {
        Problem::new(StatusCode::CONFLICT, REFUSED_NUMBER, detail)
    }

    /// Prefixes the detail with `subject`.
    pub fn context(self, subject: &str) -> Problem {
        Problem { detail: format!("{subject}: {}", self.detail), ..self }
    }

    /// Adds the number of keys that a delete by prefix removed before it failed.
    #[must_use]
    pub fn with_deleted(self, keys: usize) -> Problem {
        Problem { deleted: Some(keys), ..self }
    }

    /// Creates a problem for invalid settings. `errors` lists the individual errors.
    pub fn bad_settings(detail: String, errors: Vec<SettingError>) -> Problem {
        Problem { errors: Some(errors), ..Problem::new(StatusCode::UNPROCESSABLE_ENTITY, BAD_SETTINGS, detail) }
    }

    /// Creates a 404 problem for an unknown member name.
    pub fn unknown_member(name: &str) -> Problem {
        Problem::new(StatusCode::NOT_FOUND, "unknown-member", format!("member {name:?} not found"))
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let Problem { status, code, detail, deleted, errors } = self;
        let (uri, title) = (format!("urn:bruit:problem:{code}"), code.replace('-', " "));
        let body = ProblemDetails { uri, title, status: status.as_u16(), code: code.into(), detail, deleted, errors };
        let kind = HeaderValue::from_static("application/problem+json");
        let mut response = (status, [(header::CONTENT_TYPE, kind)], axum::Json(body)).into_response();
        response.extensions_mut().insert(ProblemCode::from(code));
        if status == StatusCode::TOO_MANY_REQUESTS || [NOT_WHOLE, STARTING].contains(&code) {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if status == StatusCode::UNAUTHORIZED {
            response.headers_mut().insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer realm=\"bruit\""));
        }
        response
    }
}

impl From<Stopped> for Problem {
    fn from(stopped: Stopped) -> Problem {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, "stopped", stopped.to_string())
    }
}

impl From<JoinError> for Problem {
    fn from(error: JoinError) -> Problem {
        match &error {
            JoinError::Resolve { .. } => Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "unresolved-seed", error.to_string()),
            JoinError::NameTaken { .. } => Problem::new(StatusCode::CONFLICT, "name-taken", error.to_string()),
            JoinError::Stopped(stopped) => (*stopped).into(),
            _ => Problem::new(StatusCode::BAD_GATEWAY, "no-seed-answered", error.to_string()),
        }
    }
}

impl From<CallError> for Problem {
    fn from(error: CallError) -> Problem {
        let (status, code) = match &error {
            CallError::NoCluster(_) => (StatusCode::SERVICE_UNAVAILABLE, "not-synced"),
            CallError::Partial(_) => (StatusCode::CONFLICT, "needs-all-members"),
            CallError::Membership(swim::Refused::Unknown(_)) => (StatusCode::NOT_FOUND, "unknown-member"),
            CallError::Membership(swim::Refused::Busy) => (StatusCode::TOO_MANY_REQUESTS, "busy"),
            CallError::Membership(swim::Refused::Leaving) => (StatusCode::CONFLICT, "leaving"),
            CallError::State(state::Refused::Schema { .. }) => (StatusCode::CONFLICT, "against-schema"),
            CallError::State(state::Refused::Namespace(_)) => (StatusCode::NOT_FOUND, "unknown-namespace"),
            CallError::State(state::Refused::Rebuilding(_)) => (StatusCode::CONFLICT, "rebuilding"),
            CallError::NoNumber { .. } | CallError::Aggregate(aggregate::Refused::Unknown(_)) => {
                (StatusCode::NOT_FOUND, "unknown-number")
            }
            CallError::Aggregate(aggregate::Refused::Breach(_)) => (StatusCode::CONFLICT, "against-schema"),
            CallError::Aggregate(aggregate::Refused::Busy) => (StatusCode::TOO_MANY_REQUESTS, "busy"),
            CallError::Aggregate(_) => (StatusCode::CONFLICT, REFUSED_NUMBER),
            CallError::Kv(refused) => match refused {
                kv::Refused::Unknown(_) => (StatusCode::NOT_FOUND, "unknown-key"),
                kv::Refused::Changed(..) => (StatusCode::PRECONDITION_FAILED, "changed"),
                kv::Refused::TooLarge(_) => (StatusCode::PAYLOAD_TOO_LARGE, "too-large"),
                kv::Refused::Busy => (StatusCode::TOO_MANY_REQUESTS, "busy"),
                kv::Refused::NotWhole => (StatusCode::SERVICE_UNAVAILABLE, NOT_WHOLE),
                kv::Refused::Full(_) => (StatusCode::INSUFFICIENT_STORAGE, "full"),
                kv::Refused::Disk => (StatusCode::INSUFFICIENT_STORAGE, "disk-failing"),
                _ => (StatusCode::UNPROCESSABLE_ENTITY, "out-of-bounds"),
            },
            CallError::Unowned(_) => (StatusCode::NOT_FOUND, "no-owner"),
            CallError::NotInRing(_) => (StatusCode::NOT_FOUND, "unknown-member"),
            CallError::Undelivered(_) => (StatusCode::GATEWAY_TIMEOUT, "timeout"),
            CallError::NoRing => return Problem::new(StatusCode::CONFLICT, "no-ring", NO_RING),
            CallError::NotSafe { .. } => (StatusCode::GATEWAY_TIMEOUT, NOT_SAFE),
            CallError::NotHandedOver { .. } => (StatusCode::GATEWAY_TIMEOUT, NOT_SAFE),
            CallError::TooManyEvents => (StatusCode::TOO_MANY_REQUESTS, "too-many-events"),
            CallError::NotRemoved(state::NotRemoved::Unknown(_)) => (StatusCode::NOT_FOUND, "unknown-key"),
            CallError::NotRemoved(state::NotRemoved::Stopped) => (StatusCode::SERVICE_UNAVAILABLE, "stopped"),
            CallError::ReservedKey(_) => (StatusCode::CONFLICT, "reserved-key"),
            CallError::NotRemoved(_) => (StatusCode::CONFLICT, "written-elsewhere"),
            CallError::Event(events::Refused::Joining) => (StatusCode::SERVICE_UNAVAILABLE, "joining"),
            CallError::Stopped(_) => (StatusCode::SERVICE_UNAVAILABLE, "stopped"),
            _ => (StatusCode::UNPROCESSABLE_ENTITY, "out-of-bounds"),
        };
        let remedy = match error {
            CallError::Event(events::Refused::Payload { size, .. }) if size <= events::UserEvent::MAX_PAYLOAD => {
                "; the setting `events.max_payload` raises it"
            }
            _ => "",
        };
        Problem::new(status, code, format!("{error}{remedy}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_limited_response_has_retry_after() {
        let response = Problem::from(CallError::TooManyEvents).into_response();
        assert_eq!(
            (response.status(), &response.headers()[header::RETRY_AFTER]),
            (StatusCode::TOO_MANY_REQUESTS, &"1".parse().unwrap())
        );
    }
}
