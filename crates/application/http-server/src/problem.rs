//! Error responses as RFC 9457 problem details (`application/problem+json`), with stable problem
//! types.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use bruit::stacks::{aggregate, events, kv, state, swim};
use bruit::{CallError, JoinError, Stopped};
use bruit_api::left_out::LeftOut;
use bruit_api::problem::{ProblemCode, ProblemDetails, SettingError};
use std::borrow::Cow;

/// Replaces the library's message, whose remedy is a call.
const NO_RING: &str = "this agent is not in the ring; ask a member of the ring instead. Start it \
                       with `--ring ready` only if it should take over a share of the slots";

/// The longest scope in a challenge. A scope may quote a key, and proxies limit the size of
/// headers.
const MAX_CHALLENGE_SCOPE: usize = 256;

/// The number of characters that [`abridge`] keeps at each end of a text.
const ABRIDGE_KEEP_CHARS: usize = 200;

/// Shortens a message that may quote input of any length, by leaving out its middle.
pub fn abridge(text: &str) -> Cow<'_, str> {
    match (
        text.char_indices().nth(ABRIDGE_KEEP_CHARS),
        text.char_indices().nth_back(ABRIDGE_KEEP_CHARS),
    ) {
        (Some((head, _)), Some((tail, _))) if head < tail => {
            format!("{}...{}", &text[..head], &text[tail..]).into()
        }
        _ => text.into(),
    }
}

/// The result type of handlers that respond with JSON.
pub type JsonResult<T> = Result<axum::Json<T>, Problem>;

/// An API error. Its type URI is `urn:bruit:problem:` followed by the code. The meaning of a code
/// never changes.
#[derive(Debug)]
pub struct Problem {
    status: StatusCode,
    code: ProblemCode,
    detail: Box<str>,
    deleted: Option<usize>,
    errors: Option<Box<[SettingError]>>,
    left_out: Option<Box<LeftOut>>,
    /// The parameters of the Bearer challenge that follow its realm.
    challenge: Option<Box<str>>,
    /// What the log shows in place of a detail that may quote a secret.
    logged: Option<Box<str>>,
}

/// The reason for an error response, as the log shows it.
#[derive(Clone)]
pub(super) struct Reason(pub(super) String);

impl Problem {
    /// Creates a problem with a machine-readable `code` and a human-readable `detail`.
    pub fn new(status: StatusCode, code: ProblemCode, detail: impl Into<String>) -> Problem {
        Problem {
            status,
            code,
            detail: detail.into().into_boxed_str(),
            deleted: None,
            errors: None,
            left_out: None,
            challenge: None,
            logged: None,
        }
    }

    /// Gives the log this reason in place of the detail.
    pub(super) fn logged_as(self, reason: String) -> Problem {
        Problem { logged: Some(reason.into()), ..self }
    }

    /// Returns the machine-readable cause of the error.
    pub fn code(&self) -> &ProblemCode {
        &self.code
    }

    /// Returns the human-readable description of the error.
    pub fn detail(&self) -> &str {
        &self.detail
    }

    /// Creates a 400 problem for a malformed request.
    pub fn bad_request(detail: impl Into<String>) -> Problem {
        Problem::new(StatusCode::BAD_REQUEST, ProblemCode::BadRequest, detail)
    }

    /// Creates a problem for an invalid gauge value.
    pub fn refused_number(detail: impl Into<String>) -> Problem {
        Problem::new(StatusCode::CONFLICT, ProblemCode::RefusedNumber, detail)
    }

    /// Prefixes the detail with `subject`.
    pub fn context(self, subject: &str) -> Problem {
        Problem { detail: format!("{subject}: {}", self.detail).into(), ..self }
    }

    /// Adds the number of keys that a delete by prefix removed before it failed.
    #[must_use]
    pub fn with_deleted(self, keys: usize) -> Problem {
        Problem { deleted: Some(keys), ..self }
    }

    /// Adds the dead members that may be the cause, both as fields and to the detail.
    #[must_use]
    pub fn with_left_out(self, left_out: LeftOut) -> Problem {
        let detail = format!("{}{}", self.detail, left_out.suffix()).into();
        Problem { detail, left_out: Some(left_out.into()), ..self }
    }

    /// Adds an error code to the Bearer challenge (RFC 6750 section 3.1), and the scope if the
    /// header's syntax allows it.
    pub(super) fn with_challenge(self, error: &str, scope: Option<&str>) -> Problem {
        let is_token = |scope: &&str| {
            scope.len() <= MAX_CHALLENGE_SCOPE
                && scope.bytes().all(|byte| byte.is_ascii_graphic() && !b"\"\\".contains(&byte))
        };
        let scope =
            scope.filter(is_token).map(|scope| format!(", scope=\"{scope}\"")).unwrap_or_default();
        Problem { challenge: Some(format!(", error=\"{error}\"{scope}").into()), ..self }
    }

    /// Creates a problem for invalid settings. `errors` lists the individual errors.
    pub fn bad_settings(detail: String, errors: Vec<SettingError>) -> Problem {
        Problem {
            errors: Some(errors.into()),
            ..Problem::new(StatusCode::UNPROCESSABLE_ENTITY, ProblemCode::BadConfig, detail)
        }
    }

    /// Creates a 404 problem for an unknown member name.
    pub fn unknown_member(name: &str) -> Problem {
        Problem::new(
            StatusCode::NOT_FOUND,
            ProblemCode::UnknownMember,
            format!("member {name:?} not found"),
        )
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let Problem { status, code, detail, deleted, errors, left_out, challenge, logged } = self;
        let reason = Reason(logged.unwrap_or_else(|| detail.clone()).into());
        let uri = format!("urn:bruit:problem:{code}");
        let title = code.as_str().replace('-', " ");
        let body = ProblemDetails {
            uri,
            title,
            status: status.as_u16(),
            code: code.clone(),
            detail: detail.into(),
            deleted,
            errors: errors.map(Vec::from),
            left_out: *left_out.unwrap_or_default(),
        };
        let kind = HeaderValue::from_static("application/problem+json");
        let mut response =
            (status, [(header::CONTENT_TYPE, kind)], axum::Json(body)).into_response();
        if status == StatusCode::TOO_MANY_REQUESTS
            || matches!(code, ProblemCode::ReplicaUnavailable | ProblemCode::Starting)
        {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        if status == StatusCode::UNAUTHORIZED || challenge.is_some() {
            let challenge = format!("Bearer realm=\"bruit\"{}", challenge.unwrap_or_default());
            response.headers_mut().insert(
                header::WWW_AUTHENTICATE,
                HeaderValue::try_from(challenge).expect("visible ASCII"),
            );
        }
        response.extensions_mut().insert(code);
        response.extensions_mut().insert(reason);
        response
    }
}

impl From<Stopped> for Problem {
    fn from(stopped: Stopped) -> Problem {
        Problem::new(StatusCode::SERVICE_UNAVAILABLE, ProblemCode::Stopped, stopped.to_string())
    }
}

impl From<JoinError> for Problem {
    fn from(error: JoinError) -> Problem {
        match &error {
            JoinError::Resolve { .. } => Problem::new(
                StatusCode::UNPROCESSABLE_ENTITY,
                ProblemCode::UnresolvedSeed,
                error.to_string(),
            ),
            JoinError::NameTaken { .. } => {
                Problem::new(StatusCode::CONFLICT, ProblemCode::NameTaken, error.to_string())
            }
            JoinError::Stopped(stopped) => (*stopped).into(),
            _ => Problem::new(
                StatusCode::BAD_GATEWAY,
                ProblemCode::NoSeedAnswered,
                error.to_string(),
            ),
        }
    }
}

impl From<CallError> for Problem {
    fn from(error: CallError) -> Problem {
        let (status, code) = match &error {
            CallError::NoCluster(_) => (StatusCode::SERVICE_UNAVAILABLE, ProblemCode::NotSynced),
            CallError::Partial(_) => (StatusCode::CONFLICT, ProblemCode::NeedsAllMembers),
            CallError::Membership(swim::Refused::Unknown(_)) => {
                (StatusCode::NOT_FOUND, ProblemCode::UnknownMember)
            }
            CallError::Membership(swim::Refused::Busy) => {
                (StatusCode::TOO_MANY_REQUESTS, ProblemCode::Busy)
            }
            CallError::Membership(swim::Refused::Leaving) => {
                (StatusCode::CONFLICT, ProblemCode::Leaving)
            }
            CallError::State(state::Refused::Schema { .. }) => {
                (StatusCode::CONFLICT, ProblemCode::AgainstSchema)
            }
            CallError::State(state::Refused::Namespace(_)) => {
                (StatusCode::NOT_FOUND, ProblemCode::UnknownNamespace)
            }
            CallError::State(state::Refused::Rebuilding(_)) => {
                (StatusCode::CONFLICT, ProblemCode::Rebuilding)
            }
            CallError::NoNumber { .. } | CallError::Aggregate(aggregate::Refused::Unknown(_)) => {
                (StatusCode::NOT_FOUND, ProblemCode::UnknownNumber)
            }
            CallError::Aggregate(aggregate::Refused::Breach(_)) => {
                (StatusCode::CONFLICT, ProblemCode::AgainstSchema)
            }
            CallError::Aggregate(aggregate::Refused::Busy) => {
                (StatusCode::TOO_MANY_REQUESTS, ProblemCode::Busy)
            }
            CallError::Aggregate(_) => (StatusCode::CONFLICT, ProblemCode::RefusedNumber),
            CallError::Kv(refused) => match refused {
                kv::Refused::Unknown(_) => (StatusCode::NOT_FOUND, ProblemCode::UnknownKey),
                kv::Refused::Changed(..) => (StatusCode::PRECONDITION_FAILED, ProblemCode::Changed),
                kv::Refused::TooLarge(_) => (StatusCode::PAYLOAD_TOO_LARGE, ProblemCode::TooLarge),
                kv::Refused::Busy => (StatusCode::TOO_MANY_REQUESTS, ProblemCode::Busy),
                kv::Refused::ReplicaUnavailable => {
                    (StatusCode::SERVICE_UNAVAILABLE, ProblemCode::ReplicaUnavailable)
                }
                kv::Refused::Full(_) => (StatusCode::INSUFFICIENT_STORAGE, ProblemCode::Full),
                kv::Refused::Disk => (StatusCode::INSUFFICIENT_STORAGE, ProblemCode::DiskFailing),
                _ => (StatusCode::UNPROCESSABLE_ENTITY, ProblemCode::OutOfBounds),
            },
            CallError::MergeWhileCopying
            | CallError::MergeWhileManual
            | CallError::MergeWhileDiverged => (StatusCode::CONFLICT, ProblemCode::MergeRefused),
            CallError::Unowned(_) => (StatusCode::NOT_FOUND, ProblemCode::NoOwner),
            CallError::NotInRing(_) => (StatusCode::NOT_FOUND, ProblemCode::UnknownMember),
            CallError::Undelivered(_) => (StatusCode::GATEWAY_TIMEOUT, ProblemCode::Timeout),
            CallError::NoRing => {
                return Problem::new(StatusCode::CONFLICT, ProblemCode::NoRing, NO_RING);
            }
            CallError::TooFewAcks { .. } | CallError::EventNotSaved => {
                (StatusCode::GATEWAY_TIMEOUT, ProblemCode::TooFewAcks)
            }
            CallError::NotHandedOver { .. } | CallError::EventsNotHandedOver { .. } => {
                (StatusCode::GATEWAY_TIMEOUT, ProblemCode::TooFewAcks)
            }
            CallError::EventsUnconfirmed { .. } => {
                (StatusCode::SERVICE_UNAVAILABLE, ProblemCode::TooManyEvents)
            }
            CallError::TooManyEvents => (StatusCode::TOO_MANY_REQUESTS, ProblemCode::TooManyEvents),
            CallError::NotRemoved(state::NotRemoved::Unknown(_)) => {
                (StatusCode::NOT_FOUND, ProblemCode::UnknownKey)
            }
            CallError::NotRemoved(state::NotRemoved::Stopped) => {
                (StatusCode::SERVICE_UNAVAILABLE, ProblemCode::Stopped)
            }
            CallError::ReservedKey(_) => (StatusCode::CONFLICT, ProblemCode::ReservedKey),
            CallError::NotRemoved(_) => (StatusCode::CONFLICT, ProblemCode::WrittenElsewhere),
            CallError::Event(events::Refused::Joining) => {
                (StatusCode::SERVICE_UNAVAILABLE, ProblemCode::Joining)
            }
            CallError::Event(events::Refused::Left) => {
                (StatusCode::SERVICE_UNAVAILABLE, ProblemCode::Leaving)
            }
            CallError::Stopped(_) => (StatusCode::SERVICE_UNAVAILABLE, ProblemCode::Stopped),
            _ => (StatusCode::UNPROCESSABLE_ENTITY, ProblemCode::OutOfBounds),
        };
        let remedy = match error {
            CallError::Event(events::Refused::Payload { size, .. })
                if size <= events::UserEvent::MAX_PAYLOAD =>
            {
                "; the setting `events.max_payload` raises it"
            }
            CallError::Event(events::Refused::Joining) => {
                "; `bruit health` shows what it waits for"
            }
            CallError::EventsUnconfirmed { .. } => " (`bruit force-leave --dead`)",
            CallError::Kv(kv::Refused::Full(_)) => {
                "; `bruit kv status` shows the tombstones' share, and `bruit kv purge` removes old \
                 ones"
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
