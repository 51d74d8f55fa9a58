//! The changes that an intermediary makes to messages (RFC 9110 section 7.6, RFC 9112 sections 3
//! and 6).

use super::ForwardError;
use hyper::header::{
    CONNECTION, CONTENT_LENGTH, COOKIE, EXPECT, HOST, HeaderMap, HeaderName, HeaderValue,
    MAX_FORWARDS, TE, TRANSFER_ENCODING, UPGRADE, VIA,
};
use hyper::http::request::Parts;
use hyper::http::uri::{Authority, PathAndQuery};
use hyper::upgrade::OnUpgrade;
use hyper::{Method, Request, Version};

/// How often a request has been forwarded between members.
pub(super) const FORWARDS: HeaderName = HeaderName::from_static("ring-passed");
/// The cluster and the node that a request is meant for. It is listed in `Connection`, so older
/// members do not pass it on.
pub(super) const TARGET: HeaderName = HeaderName::from_static("ring-target");
/// Marks a member's response as a refusal: no program has acted on the request. The value is the
/// reason.
pub(super) const REFUSED: HeaderName = HeaderName::from_static("ring-refused");
/// Fields that apply to one connection, in addition to those that `Connection` lists.
static HOP_BY_HOP: [HeaderName; 8] = [
    CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    TE,
    TRANSFER_ENCODING,
    UPGRADE,
    TARGET,
    REFUSED,
];
/// A request passes three forwarders in one cluster. This allows for four clusters in a row.
const MAX_VIA: usize = 12;
const INVALID_HOST: ForwardError =
    ForwardError::Invalid("its host is not of the form `host` or `host:port`");

/// The elements of a comma-separated field.
fn elements(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let lines = headers.get_all(name).into_iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim).filter(|element| !element.is_empty())
}

fn has_element(headers: &HeaderMap, name: HeaderName, wanted: &str) -> bool {
    elements(headers, name).any(|element| element.eq_ignore_ascii_case(wanted))
}

pub(super) fn expects_continue(headers: &HeaderMap) -> bool {
    has_element(headers, EXPECT, "100-continue")
}

/// Adds a field for the next hop only.
pub(super) fn add_hop_field(headers: &mut HeaderMap, name: HeaderName, value: HeaderValue) {
    headers.append(CONNECTION, name.clone().into());
    headers.append(name, value);
}

/// Removes hop-by-hop fields. `Connection` cannot remove the fields that routing depends on.
fn strip(headers: &mut HeaderMap, key: Option<&HeaderName>) {
    let is_kept = |name: &HeaderName| {
        [FORWARDS, HOST, VIA].contains(name) || name == "x-forwarded-for" || Some(name) == key
    };
    let listed = elements(headers, CONNECTION).filter(|name| headers.contains_key(*name));
    let listed = listed.filter_map(|name| name.parse().ok()).filter(|name| !is_kept(name));
    for name in listed.collect::<Vec<HeaderName>>() {
        headers.remove(name);
    }
    while let Some(name) = headers.keys().find(|name| HOP_BY_HOP.contains(name)).cloned() {
        headers.remove(name);
    }
}

/// Returns the value of `Max-Forwards`, if it applies to the request's method.
fn max_forwards(request: &Parts) -> Option<u64> {
    if !matches!(request.method, Method::OPTIONS | Method::TRACE) {
        return None;
    }
    elements(&request.headers, MAX_FORWARDS).next()?.parse().ok()
}

/// Returns whether `Max-Forwards` makes this node the final recipient. Fails if the request can be
/// neither answered nor forwarded.
pub(super) fn is_final_recipient(request: &Parts) -> Result<bool, ForwardError> {
    let is_final = max_forwards(request) == Some(0);
    if request.method == Method::CONNECT || (is_final && request.method == Method::TRACE) {
        return Err(ForwardError::Unsupported(request.method.clone()));
    }
    if elements(&request.headers, VIA).filter(|hop| hop.ends_with(" bruit")).count() >= MAX_VIA {
        return Err(ForwardError::Loop);
    }
    check_host(request)?;
    Ok(is_final)
}

/// Returns the client's connection, if the request asks for an upgrade.
pub(super) fn upgrade(request: &Parts) -> Option<&OnUpgrade> {
    // An upgrade to HTTP/2 would carry requests for any key past the ring.
    let may_upgrade = has_element(&request.headers, CONNECTION, "upgrade")
        && !has_element(&request.headers, UPGRADE, "h2c");
    if may_upgrade { request.extensions.get() } else { None }
}

/// Returns the head of a request as it is sent to the next hop. `is_chunked` is whether the body's
/// length is unknown.
pub(super) fn outgoing(
    request: &Parts,
    key: &HeaderName,
    is_chunked: bool,
) -> Result<Request<()>, ForwardError> {
    let received = &request.headers;
    let mut headers = request.headers.clone();
    strip(&mut headers, Some(key));
    if let Some(authority) = request.uri.authority() {
        headers.insert(HOST, authority.as_str().parse().map_err(|_| INVALID_HOST)?);
    }
    if let Some(count) = max_forwards(request) {
        headers.insert(MAX_FORWARDS, count.saturating_sub(1).into());
    }
    let via = match request.version {
        Version::HTTP_10 => "1.0 bruit",
        Version::HTTP_2 => "2 bruit",
        _ => "1.1 bruit",
    };
    headers.append(VIA, HeaderValue::from_static(via));
    if request.version == Version::HTTP_10 {
        headers.remove(EXPECT);
    }
    if request.version == Version::HTTP_2 && received.contains_key(COOKIE) {
        // RFC 9113 section 8.2.3.
        let crumbs: Vec<&[u8]> =
            received.get_all(COOKIE).iter().map(HeaderValue::as_bytes).collect();
        let cookie = HeaderValue::from_bytes(&crumbs.join(&b"; "[..]))
            .map_err(|_| ForwardError::Invalid("malformed Cookie"))?;
        headers.insert(COOKIE, cookie);
    }
    if is_chunked && !headers.contains_key(CONTENT_LENGTH) {
        // Only the final `chunked` was decoded. Without this field, hyper would send a GET without
        // its body.
        for codings in received.get_all(TRANSFER_ENCODING) {
            headers.append(TRANSFER_ENCODING, codings.clone());
        }
        headers.entry(TRANSFER_ENCODING).or_insert(HeaderValue::from_static("chunked"));
    }
    if has_element(received, TE, "trailers") {
        add_hop_field(&mut headers, TE, HeaderValue::from_static("trailers"));
    }
    if upgrade(request).is_some() {
        for protocols in received.get_all(UPGRADE) {
            add_hop_field(&mut headers, UPGRADE, protocols.clone());
        }
    }
    let path = request.uri.path_and_query().cloned().unwrap_or(PathAndQuery::from_static("/"));
    let mut outgoing = Request::new(());
    *outgoing.method_mut() = request.method.clone();
    *outgoing.uri_mut() = path.into();
    *outgoing.headers_mut() = headers;
    Ok(outgoing)
}

/// Validates the authority of an absolute target, or else `Host`.
fn check_host(request: &Parts) -> Result<(), ForwardError> {
    let mut fields = request.headers.get_all(HOST).into_iter().map(HeaderValue::as_bytes);
    let field = fields.next();
    if fields.next().is_some() {
        return Err(ForwardError::Invalid("it has more than one Host field"));
    }
    match request.uri.authority().map(|authority| authority.as_str().as_bytes()).or(field) {
        Some(host)
            if !host.is_empty() && (host.contains(&b'@') || Authority::try_from(host).is_err()) =>
        {
            Err(INVALID_HOST)
        }
        _ => Ok(()),
    }
}

/// Rewrites the fields of a response for the client. `length` is that of its body, if it has one of
/// a known length.
pub(super) fn rewrite_response(
    headers: &mut HeaderMap,
    is_upgrade: bool,
    length: Option<u64>,
) -> Result<(), &'static str> {
    if !elements(headers, TRANSFER_ENCODING).all(|coding| coding.eq_ignore_ascii_case("chunked")) {
        return Err("it has a transfer coding other than `chunked`");
    }
    if headers.contains_key(TRANSFER_ENCODING) {
        headers.remove(CONTENT_LENGTH);
    }
    let protocols: Vec<HeaderValue> =
        if is_upgrade { headers.get_all(UPGRADE).iter().cloned().collect() } else { Vec::new() };
    strip(headers, None);
    if let Some(length) = length.filter(|length| *length > 0) {
        // It may have been repeated, as in `5, 5`.
        headers.insert(CONTENT_LENGTH, length.into());
    }
    for protocol in protocols {
        add_hop_field(headers, UPGRADE, protocol);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hop_by_hop_fields_are_removed() {
        let all = [
            ("connection", "close, X-Mine, ring-passed"),
            ("x-mine", "1"),
            ("te", "trailers"),
            ("ring-passed", "1"),
            ("accept", "*/*"),
        ];
        let mut headers = all
            .iter()
            .map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()))
            .collect();
        strip(&mut headers, None);
        assert!(
            headers.len() == 2 && headers.contains_key("accept") && headers.contains_key(FORWARDS),
            "{headers:?}"
        );
    }
}
