//! Explains a response that is not an agent's, and so probably a proxy's.

use crate::client::Failure;
use crate::client::print::sanitize;
use crate::exit;
use hyper::http::response::Parts;
use hyper::{StatusCode, header};

pub(super) fn failure(endpoint: &str, head: &Parts) -> Failure {
    let status = head.status;
    let header = |name| {
        let value = String::from_utf8_lossy(head.headers.get(name)?.as_bytes());
        Some(sanitize(&bruit_http::abridge(&value)))
    };
    let mut code = exit::UNREACHABLE;
    let why = match (status, header(header::LOCATION)) {
        (StatusCode::PAYLOAD_TOO_LARGE, _) => {
            code = exit::CONFLICT;
            format!(
                "a proxy has refused the size of the request (HTTP {status}): raise its limit to \
                 8 MiB, which is `client_max_body_size 8m` in nginx"
            )
        }
        (StatusCode::TOO_MANY_REQUESTS, _) => {
            let pause = header(header::RETRY_AFTER).map(|it| format!(" (Retry-After: {it})"));
            format!(
                "a proxy limits the rate of requests (HTTP {status}): raise its limit, or try \
                 again later{}",
                pause.unwrap_or_default()
            )
        }
        (_, Some(location)) if status.is_redirection() => format!(
            "the request was redirected to {location} (HTTP {status}), which is not followed: if \
             that is the agent, use its address"
        ),
        _ => format!(
            "the response (HTTP {status}) is not an agent's; if this is a proxy, check that the \
             agent runs"
        ),
    };
    Failure { status: Some(status.as_u16()), ..Failure::new(code, format!("{endpoint}: {why}")) }
}
