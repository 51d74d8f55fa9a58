//! Redirects a path with repeated slashes, as Consul does.

use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};

/// Returns the redirect to the path with single slashes, if that is another path of the API.
pub(super) fn to_clean_path(uri: &Uri) -> Option<Response> {
    let mut characters = Vec::from_iter(uri.path().chars());
    characters.dedup_by(|a, b| *a == '/' && *b == '/');
    let mut location = String::from_iter(characters);
    if location == uri.path() || !location.starts_with("/v1/") {
        return None;
    }
    location.extend(uri.query().map(|query| format!("?{query}")));
    Some((StatusCode::MOVED_PERMANENTLY, [(header::LOCATION, location)]).into_response())
}
