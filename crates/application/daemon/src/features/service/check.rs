//! A validated health check.

use axum::http::uri::Authority;
use axum::http::{HeaderName, HeaderValue, Method, Uri, header};
use bruit::service::MAX_ID_LEN;
use bruit_api::service as api;
use bruit_http::abridge;
use humantime::format_duration;
use rustls::pki_types::ServerName;
use std::ops::RangeInclusive;
use std::time::Duration;

const DEFAULT_INTERVAL: Duration = Duration::from_secs(2);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(2);
const DEFAULT_THRESHOLD: u32 = 2;
/// The range of an interval or a TTL. At the minimum, 64 instances with four checks each make 2,560
/// checks a second.
const PERIODS: RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(7 * 86_400);
/// The range of the time until a failing instance is removed, up to a year.
const REMOVAL_TIMES: RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(31_557_600);
/// The range of a timeout. An agent is not ready until its first checks have ended.
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_secs(60);
const MAX_THRESHOLD: u32 = 100;
/// The maximum lengths of a URL or an address, and of all headers of a check. They keep the saved
/// file below 4 MiB.
const MAX_TARGET_BYTES: usize = 2048;
const MAX_HEADER_BYTES: usize = 8192;
const MAX_METHOD_BYTES: usize = 32;
/// The id of a check often contains that of its instance.
const MAX_CHECK_ID_BYTES: usize = 2 * MAX_ID_LEN;

#[derive(Clone, Debug, PartialEq)]
pub(super) struct Check {
    pub(super) id: Option<String>,
    pub(super) is_initially_passing: bool,
    /// How long the check may fail before its instance is removed.
    pub(super) remove_after: Option<Duration>,
    pub(super) kind: Kind,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Kind {
    Probe(Box<Probe>),
    Ttl(Duration),
}

/// A check that the agent runs periodically.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Probe {
    /// A host name or an IP address, without brackets.
    pub(super) host: String,
    pub(super) port: u16,
    /// The request to send. A TCP check has none.
    pub(super) http: Option<HttpRequest>,
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
    pub(super) thresholds: Thresholds,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) struct HttpRequest {
    pub(super) method: Method,
    pub(super) authority: Authority,
    pub(super) path: String,
    /// The values are marked as sensitive, so `Debug` hides them.
    pub(super) headers: Vec<(HeaderName, HeaderValue)>,
    pub(super) tls: Option<Tls>,
}

/// How an https check treats the server's certificate.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Tls {
    pub(super) server_name: ServerName<'static>,
    pub(super) skips_verification: bool,
}

/// The numbers of consecutive results that change the verdict of a check.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Thresholds {
    pub(super) success: u32,
    pub(super) failure: u32,
}

impl Check {
    /// Returns the name of the check at `index` in reasons and commands: its id, or else its
    /// number.
    pub(super) fn label(&self, index: usize) -> String {
        self.id.clone().unwrap_or_else(|| (index + 1).to_string())
    }

    /// Validates a check. The error is a message for the user, and quotes no header.
    pub(super) fn new(given: &api::Check) -> Result<Check, String> {
        if given.id.as_ref().is_some_and(|id| !(1..=MAX_CHECK_ID_BYTES).contains(&id.len())) {
            return Err(format!("the id of a check must have 1 to {MAX_CHECK_ID_BYTES} bytes"));
        }
        refuse_unused_options(given)?;
        let kind = match (&given.http, &given.tcp, given.ttl_ms) {
            (Some(url), None, None) => {
                let (host, port, request) = parse_request(url.trim(), given)?;
                probe((host, port), Some(request), given)?
            }
            (None, Some(address), None) => probe(parse_address(address.trim())?, None, given)?,
            (None, None, Some(ms)) => Kind::Ttl(duration("TTL", ms, PERIODS)?),
            _ => {
                return Err(
                    "a check is either HTTP, TCP or TTL; list several checks in `checks`".into()
                );
            }
        };
        let remove_after = given
            .remove_after_ms
            .map(|ms| duration("time until removal", ms, REMOVAL_TIMES))
            .transpose()?;
        Ok(Check {
            id: given.id.clone(),
            is_initially_passing: given.initially_passing,
            remove_after,
            kind,
        })
    }

    pub(super) fn probe(&self) -> Option<&Probe> {
        if let Kind::Probe(probe) = &self.kind { Some(probe) } else { None }
    }

    pub(super) fn ttl(&self) -> Option<Duration> {
        if let Kind::Ttl(ttl) = self.kind { Some(ttl) } else { None }
    }
}

fn probe(
    (host, port): (String, u16),
    http: Option<HttpRequest>,
    given: &api::Check,
) -> Result<Kind, String> {
    Ok(Kind::Probe(Box::new(Probe {
        host,
        port,
        http,
        interval: given
            .interval_ms
            .map_or(Ok(DEFAULT_INTERVAL), |ms| duration("interval", ms, PERIODS))?,
        timeout: given
            .timeout_ms
            .map_or(Ok(DEFAULT_TIMEOUT), |ms| duration("timeout", ms, TIMEOUTS))?,
        thresholds: Thresholds {
            success: threshold("success", given.success_threshold)?,
            failure: threshold("failure", given.failure_threshold)?,
        },
    })))
}

fn refuse_unused_options(given: &api::Check) -> Result<(), String> {
    let probe = ("an HTTP or TCP check", given.http.is_some() || given.tcp.is_some());
    let http = ("an HTTP check", given.http.is_some());
    let https = ("an https check", given.is_https());
    for (option, is_set, (needed, is_met)) in [
        ("an interval", given.interval_ms.is_some(), probe),
        ("a timeout", given.timeout_ms.is_some(), probe),
        ("a threshold", given.success_threshold.or(given.failure_threshold).is_some(), probe),
        ("a method", given.method.is_some(), http),
        ("a header", !given.headers.is_empty(), http),
        ("skipping TLS verification", given.tls_skip_verify, https),
        ("a TLS server name", given.tls_server_name.is_some(), https),
    ] {
        if is_set && !is_met {
            return Err(format!("{option} requires {needed}"));
        }
    }
    Ok(())
}

fn duration(what: &str, ms: u64, range: RangeInclusive<Duration>) -> Result<Duration, String> {
    let value = Duration::from_millis(ms);
    let [given, min, max] = [value, *range.start(), *range.end()].map(format_duration);
    if range.contains(&value) {
        Ok(value)
    } else {
        Err(format!("the {what} is {given}, but must be between {min} and {max}"))
    }
}

fn threshold(kind: &str, given: Option<u32>) -> Result<u32, String> {
    match given.unwrap_or(DEFAULT_THRESHOLD) {
        count @ 1..=MAX_THRESHOLD => Ok(count),
        count => Err(format!(
            "the {kind} threshold is {count}, but must be between 1 and {MAX_THRESHOLD}"
        )),
    }
}

fn parse_request(text: &str, given: &api::Check) -> Result<(String, u16, HttpRequest), String> {
    let invalid = |why: &str| format!("invalid check URL {:?}: {why}", abridge(text));
    let expected = || invalid("expected a URL such as http://127.0.0.1:8080/health");
    if text.len() > MAX_TARGET_BYTES {
        return Err(invalid(&format!(
            "it is {} bytes long, but the limit is {MAX_TARGET_BYTES}",
            text.len()
        )));
    }
    if !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(invalid("percent-encode spaces and characters that are not ASCII"));
    }
    let uri: Uri = text.parse().map_err(|_| expected())?;
    let default_port = match uri.scheme_str() {
        Some("http") => 80,
        Some("https") => 443,
        _ => return Err(expected()),
    };
    let authority = uri.authority().ok_or_else(expected)?.clone();
    if authority.as_str().contains('@') {
        return Err("a check URL cannot contain a user name or password; send the header \
                    Authorization instead"
            .into());
    }
    let (host, port) = host_and_port(&authority, Some(default_port)).map_err(invalid)?;
    let path = uri
        .query()
        .map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path()));
    let tls = given.is_https().then(|| parse_tls(&host, given)).transpose()?;
    Ok((
        host,
        port,
        HttpRequest {
            method: parse_method(given)?,
            authority,
            path,
            headers: parse_headers(given)?,
            tls,
        },
    ))
}

fn parse_tls(host: &str, given: &api::Check) -> Result<Tls, String> {
    let name = given.tls_server_name.as_deref().map_or(host, str::trim);
    let server_name = ServerName::try_from(name.to_owned())
        .map_err(|_| format!("invalid TLS server name {:?}", abridge(name)))?;
    Ok(Tls { server_name, skips_verification: given.tls_skip_verify })
}

fn parse_method(given: &api::Check) -> Result<Method, String> {
    let Some(text) = given.method.as_deref().map(str::trim) else { return Ok(Method::GET) };
    let method = text
        .to_ascii_uppercase()
        .parse()
        .ok()
        .filter(|method| text.len() <= MAX_METHOD_BYTES && method != Method::CONNECT);
    method.ok_or_else(|| {
        format!(
            "invalid check method {:?}: expected a word such as GET, HEAD or POST",
            abridge(text)
        )
    })
}

fn parse_headers(given: &api::Check) -> Result<Vec<(HeaderName, HeaderValue)>, String> {
    let size: usize = given.headers.iter().map(|(name, value)| name.len() + value.0.len()).sum();
    if size > MAX_HEADER_BYTES {
        return Err(format!(
            "the headers of a check take {size} bytes, but the limit is {MAX_HEADER_BYTES}"
        ));
    }
    let mut headers = Vec::new();
    for (name, value) in &given.headers {
        // A malformed name may be a misplaced credential.
        let name: HeaderName = name
            .trim()
            .parse()
            .map_err(|_| "the name of a header may have only letters, digits and hyphens")?;
        if [header::CONTENT_LENGTH, header::TRANSFER_ENCODING].contains(&name) {
            return Err(format!("a check sends no body, so it cannot have the header {name}"));
        }
        let mut value = HeaderValue::from_bytes(value.0.trim().as_bytes())
            .map_err(|_| format!("the value of the header {name} has a control character"))?;
        value.set_sensitive(true);
        headers.push((name, value));
    }
    Ok(headers)
}

fn parse_address(text: &str) -> Result<(String, u16), String> {
    let invalid = |why: &str| format!("invalid check address {:?}: {why}", abridge(text));
    let is_plausible = text.len() <= MAX_TARGET_BYTES && !text.contains('@');
    let authority =
        text.parse().ok().filter(|authority: &Authority| is_plausible && authority.host() != text);
    host_and_port(
        &authority.ok_or_else(|| invalid("expected host:port, such as 127.0.0.1:5432"))?,
        None,
    )
    .map_err(invalid)
}

fn host_and_port(
    authority: &Authority,
    default_port: Option<u16>,
) -> Result<(String, u16), &'static str> {
    let host = authority.host().trim_matches(['[', ']']);
    if host.is_empty() {
        return Err("the host is missing; use 127.0.0.1 for this machine");
    }
    // `port_u16` does not tell a missing port from an invalid one.
    let port =
        if authority.as_str() == authority.host() { default_port } else { authority.port_u16() };
    Ok((host.into(), port.filter(|port| *port != 0).ok_or("the port must be between 1 and 65535")?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn parse(fields: Value) -> Result<Check, String> {
        Check::new(&serde_json::from_value(fields).unwrap())
    }

    #[test]
    fn targets_are_parsed() {
        for (fields, expected) in [
            (json!({ "http": "http://localhost" }), ("localhost", 80, Some("/"))),
            (json!({ "http": " HTTPS://[::1]?a=b#c " }), ("::1", 443, Some("/?a=b"))),
            (
                json!({ "http": "http://127.0.0.1:8080/health" }),
                ("127.0.0.1", 8080, Some("/health")),
            ),
            (json!({ "tcp": "[::1]:5432" }), ("::1", 5432, None)),
        ] {
            let Ok(Kind::Probe(probe)) = parse(fields.clone()).map(|check| check.kind) else {
                panic!("{fields}")
            };
            assert_eq!(
                (
                    probe.host.as_str(),
                    probe.port,
                    probe.http.as_ref().map(|http| http.path.as_str())
                ),
                expected
            );
        }
    }

    #[test]
    fn an_invalid_check_is_refused_with_its_cause() {
        for (fields, part) in [
            (json!({ "http": "localhost:8080/health" }), "expected a URL"),
            (json!({ "http": "ftp://localhost" }), "expected a URL"),
            (json!({ "http": "http://localhost:99999/" }), "between 1 and 65535"),
            (json!({ "http": "http://localhost/a b\r\n" }), "percent-encode"),
            (json!({ "http": "http://me:secret@localhost/" }), "password"),
            (json!({ "http": format!("http://localhost/{}", "x".repeat(3000)) }), "limit is 2048"),
            (json!({ "http": "http://localhost", "tls_skip_verify": true }), "https"),
            (json!({ "tcp": "5432" }), "expected host:port"),
            (json!({ "tcp": ":5432" }), "host is missing"),
            (json!({ "tcp": "localhost:1", "ttl_ms": 1000 }), "either HTTP, TCP or TTL"),
            (json!({ "tcp": "localhost:1", "method": "GET" }), "a method requires an HTTP check"),
            (json!({ "http": "http://localhost", "method": "GET /x" }), "invalid check method"),
            (
                json!({ "http": "http://localhost", "headers": { "X": "secret\r\nY: 1" } }),
                "control character",
            ),
            (
                json!({ "http": "http://localhost", "headers": { "Bearer secret": "" } }),
                "name of a header",
            ),
            (
                json!({ "http": "http://localhost", "headers": { "X": "secret".repeat(2000) } }),
                "limit is 8192",
            ),
            (
                json!({ "http": "https://localhost", "tls_server_name": "a b" }),
                "invalid TLS server name",
            ),
            (json!({ "tcp": "localhost:1", "interval_ms": 0 }), "between 100ms and 7days"),
            (json!({ "tcp": "localhost:1", "failure_threshold": 0 }), "between 1 and 100"),
            (json!({ "ttl_ms": u64::MAX }), "the TTL is"),
            (json!({ "ttl_ms": 1000, "timeout_ms": 1000 }), "a timeout requires"),
        ] {
            let error = parse(fields.clone()).expect_err("an invalid check");
            assert!(error.contains(part) && !error.contains("secret"), "{fields}: {error}");
        }
    }
}
