//! `--forward`: brings each request to the program of the member that owns its key.

use axum::extract::Request;
use axum::http::header::{HeaderMap, HeaderName, HeaderValue};
use axum::{Extension, Router};
use bruit::ring::forward::Forward;
use bruit_http::{Caller, Problem};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");

/// Takes every request; those for the agent's own keys go to `upstream`.
pub(super) fn router(forward: Forward, upstream: String) -> Router {
    Router::new().fallback(move |Extension(caller), mut request: Request| async move {
        name_caller(request.headers_mut(), caller);
        forward.proxy(&upstream, request).await.map_err(|error| {
            let (status, code) = error.code();
            Problem::new(status, code, error.to_string())
        })
    })
}

fn name_caller(headers: &mut HeaderMap, caller: Caller) {
    if let Caller::Network { at, .. } = caller {
        let before = headers.get(FORWARDED_FOR).and_then(|before| before.to_str().ok());
        let all = before.map_or_else(|| at.ip().to_string(), |before| format!("{before}, {}", at.ip()));
        if let Ok(all) = HeaderValue::from_str(&all) {
            headers.insert(FORWARDED_FOR, all);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn callers_are_named_in_their_order() {
        let mut headers = HeaderMap::new();
        for last in [7, 8] {
            name_caller(&mut headers, Caller::Network { at: ([10, 0, 0, last], 5).into(), loopback: false });
        }
        assert_eq!(headers[FORWARDED_FOR], "10.0.0.7, 10.0.0.8");
    }
}
