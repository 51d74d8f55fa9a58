//! Errors from forwarding a request.

use crate::features::ring::Unowned;
use hyper::StatusCode;
use hyper::header::HeaderName;
use std::error::Error;
use std::time::Duration;

/// An error that prevented a forwarded request from getting a response.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ForwardError {
    /// The request lacks the header that names its key.
    #[error("missing routing key; set the request header `{0}`")]
    NoKey(HeaderName),
    /// No member owns any key.
    #[error(transparent)]
    Unowned(#[from] Unowned),
    /// No owner accepted the request. Each entry names an owner and the reason.
    #[error("no owner of this key can be reached: {}", .0.join("; "))]
    Unreachable(Vec<String>),
    /// The connection to this owner failed. It may have acted on the request.
    #[error("{} received the request and did not respond: {}", .0, root_cause(.1))]
    Broken(String, hyper::Error),
    /// This owner made no progress for this long. It may still act on the request.
    #[error("{0} made no progress within the timeout of {1:?}")]
    Late(String, Duration),
    /// The request is malformed.
    #[error("the request is invalid: {0}")]
    Invalid(&'static str),
    /// The request's method cannot be forwarded.
    #[error("the method {0} is not supported")]
    Unsupported(hyper::Method),
    /// The client sent no part of the request body for this long.
    #[error("the request body made no progress within the timeout of {0:?}")]
    ClientStalled(Duration),
    /// This owner's response cannot be forwarded without changing its meaning.
    #[error("{0} sent an invalid response: {1}")]
    BadResponse(String, &'static str),
    /// The address that this owner published does not lead to it.
    #[error(
        "{0} is not at that address: {1}; make it accept forwarded requests on an address that \
         other members can reach"
    )]
    Misdirected(String, String),
    /// The request has passed through too many forwarders.
    #[error("the request is in a loop; check that `upstream` names a program and not a forwarder")]
    Loop,
    /// This node could not open the connection, usually for lack of a file descriptor or a local
    /// port.
    #[error(
        "cannot open a connection: {0}; retry later, or check this host's limit on open files, its \
         range of local ports and its firewall"
    )]
    Exhausted(String),
    /// This node has left the cluster or stopped, and knows no other owner.
    #[error("this node has stopped and owns no keys; send the request to another member")]
    Stopped,
}

impl ForwardError {
    /// Returns the HTTP status for the client, and a stable machine-readable error code.
    pub fn code(&self) -> (StatusCode, &'static str) {
        match self {
            ForwardError::NoKey(_) => (StatusCode::BAD_REQUEST, "no-key"),
            ForwardError::Invalid(_) => (StatusCode::BAD_REQUEST, "bad-request"),
            ForwardError::ClientStalled(_) => (StatusCode::REQUEST_TIMEOUT, "timeout"),
            ForwardError::Unsupported(_) => (StatusCode::NOT_IMPLEMENTED, "wrong-method"),
            ForwardError::Unowned(_) => (StatusCode::SERVICE_UNAVAILABLE, "no-owner"),
            ForwardError::Exhausted(_) => (StatusCode::SERVICE_UNAVAILABLE, "busy"),
            ForwardError::Stopped => (StatusCode::SERVICE_UNAVAILABLE, "stopped"),
            ForwardError::Unreachable(_) => (StatusCode::BAD_GATEWAY, "owners-unreachable"),
            ForwardError::Broken(..) | ForwardError::BadResponse(..) => {
                (StatusCode::BAD_GATEWAY, "broken-off")
            }
            ForwardError::Misdirected(..) | ForwardError::Loop => {
                (StatusCode::BAD_GATEWAY, "misdirected")
            }
            ForwardError::Late(..) => (StatusCode::GATEWAY_TIMEOUT, "timeout"),
        }
    }
}

/// An error and its sources, outermost first.
pub(super) fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |error| (*error).source())
}

pub(super) fn root_cause(error: &(dyn Error + 'static)) -> String {
    causes(error).last().unwrap_or(error).to_string()
}
