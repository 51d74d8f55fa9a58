//! Redirects a path with repeated slashes, as Consul does.

use axum::http::{StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};

/// Returns the redirect to the path with single slashes, if that is another path of the API.
pub(super) fn to_clean_path(uri: &Uri) -> Option<Response> {
    let mut characters = Vec::from_iter(uri.path().chars());
    characters.dedup_by(|a, b| *a == '/' && *b == '/');
    to_path(uri, String::from_iter(characters))
}

/// Returns the redirect for a change that matches no route. It merges only the first run of
/// slashes, because a later one may be part of a key or an id.
pub(super) fn to_route(uri: &Uri) -> Option<Response> {
    let (start, rest) = uri.path().split_once("//")?;
    to_path(uri, format!("{start}/{}", rest.trim_start_matches('/')))
}

fn to_path(uri: &Uri, mut location: String) -> Option<Response> {
    if location == uri.path() || !location.starts_with("/v1/") {
        return None;
    }
    location.extend(uri.query().map(|query| format!("?{query}")));
    Some((StatusCode::MOVED_PERMANENTLY, [(header::LOCATION, location)]).into_response())
}
