//! A validated service definition. The settings, the API and the data directory all go through [`Definition::new`].

use axum::http::Uri;
use axum::http::uri::Authority;
use bruit::service::Service;
use bruit_api::service::Registration;
use bruit_http::abridge;
use humantime::format_duration;
use std::ops::RangeInclusive;
use std::time::Duration;

const DEFAULT_INTERVAL: Duration = Duration::from_secs(2);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(2);
const DEFAULT_THRESHOLD: u32 = 2;
/// The range of an interval or a TTL. At the minimum, 64 services make 640 checks a second.
const PERIODS: RangeInclusive<Duration> = Duration::from_millis(100)..=Duration::from_secs(7 * 86_400);
/// The range of a timeout. An agent is not ready until its first checks have ended.
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(10)..=Duration::from_secs(60);
const MAX_THRESHOLD: u32 = 100;
/// The maximum length of a URL or an address, which keeps the saved file of 64 services below 200 KiB.
const MAX_TARGET_BYTES: usize = 2048;

/// A service and its check.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Definition {
    /// The definition as it was given.
    pub(super) registration: Registration,
    pub(super) service: Service,
    pub(super) check: Check,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Check {
    None,
    Probe(Probe),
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
    pub(super) authority: Authority,
    pub(super) path: String,
    pub(super) tls: Option<Verification>,
}

/// How an https check treats the server's certificate.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Verification {
    SystemRoots,
    Skip,
}

/// The numbers of consecutive results that change an instance's status.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Thresholds {
    pub(super) success: u32,
    pub(super) failure: u32,
}

impl Definition {
    /// Validates a registration. The error is a message for the user.
    pub(super) fn new(name: &str, registration: Registration) -> Result<Definition, String> {
        let mut tags = registration.tags.iter();
        let service = Service::new(name, registration.port)
            .and_then(|service| tags.try_fold(service, |service, (key, value)| service.with_tag(key, value)))
            .map_err(|error| abridge(&error.to_string()).into_owned())?;
        Ok(Definition { service, check: check(&registration)?, registration })
    }

    /// Returns the name in lower case.
    pub(super) fn name(&self) -> &str {
        self.service.name()
    }
}

fn check(given: &Registration) -> Result<Check, String> {
    let (host, port, http) = match (&given.check_http, &given.check_tcp, given.check_ttl_ms) {
        (Some(url), None, None) => {
            parse_url(url.trim(), given.tls_skip_verify).map(|(host, port, http)| (host, port, Some(http)))?
        }
        (None, Some(address), None) => parse_address(address.trim()).map(|(host, port)| (host, port, None))?,
        (None, None, ttl) => {
            refuse_probe_options(given)?;
            return ttl.map_or(Ok(Check::None), |ms| duration("TTL", ms, PERIODS).map(Check::Ttl));
        }
        _ => return Err("a service has at most one check: choose HTTP, TCP or TTL".into()),
    };
    if given.tls_skip_verify && http.as_ref().is_none_or(|http| http.tls.is_none()) {
        return Err("skipping TLS verification requires an https check".into());
    }
    Ok(Check::Probe(Probe {
        host,
        port,
        http,
        interval: given.interval_ms.map_or(Ok(DEFAULT_INTERVAL), |ms| duration("interval", ms, PERIODS))?,
        timeout: given.timeout_ms.map_or(Ok(DEFAULT_TIMEOUT), |ms| duration("timeout", ms, TIMEOUTS))?,
        thresholds: Thresholds {
            success: threshold("success", given.success_threshold)?,
            failure: threshold("failure", given.failure_threshold)?,
        },
    }))
}

fn refuse_probe_options(given: &Registration) -> Result<(), String> {
    let options = [
        ("an interval", given.interval_ms.is_some()),
        ("a timeout", given.timeout_ms.is_some()),
        ("a threshold", given.success_threshold.or(given.failure_threshold).is_some()),
        ("skipping TLS verification", given.tls_skip_verify),
    ];
    options
        .iter()
        .find(|(_, is_set)| *is_set)
        .map_or(Ok(()), |(option, _)| Err(format!("{option} requires an HTTP or TCP check")))
}

fn duration(what: &str, ms: u64, range: RangeInclusive<Duration>) -> Result<Duration, String> {
    let value = Duration::from_millis(ms);
    let [given, min, max] = [value, *range.start(), *range.end()].map(format_duration);
    if range.contains(&value) { Ok(value) } else { Err(format!("the {what} is {given}, but must be between {min} and {max}")) }
}

fn threshold(kind: &str, given: Option<u32>) -> Result<u32, String> {
    match given.unwrap_or(DEFAULT_THRESHOLD) {
        count @ 1..=MAX_THRESHOLD => Ok(count),
        count => Err(format!("the {kind} threshold is {count}, but must be between 1 and {MAX_THRESHOLD}")),
    }
}

fn parse_url(text: &str, skip_verify: bool) -> Result<(String, u16, HttpRequest), String> {
    let invalid = |why: &str| format!("invalid check URL {:?}: {why}", abridge(text));
    let expected = || invalid("expected a URL such as http://127.0.0.1:8080/health");
    if text.len() > MAX_TARGET_BYTES {
        return Err(invalid(&format!("it is {} bytes long, but the limit is {MAX_TARGET_BYTES}", text.len())));
    }
    if !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        return Err(invalid("percent-encode spaces and characters that are not ASCII"));
    }
    let uri: Uri = text.parse().map_err(|_| expected())?;
    let (default_port, tls) = match uri.scheme_str() {
        Some("http") => (80, None),
        Some("https") => (443, Some(if skip_verify { Verification::Skip } else { Verification::SystemRoots })),
        _ => return Err(expected()),
    };
    let authority = uri.authority().ok_or_else(expected)?.clone();
    if authority.as_str().contains('@') {
        return Err("a check URL cannot contain a user name or password".into());
    }
    let (host, port) = host_and_port(&authority, Some(default_port)).map_err(invalid)?;
    let path = uri.query().map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path()));
    Ok((host, port, HttpRequest { authority, path, tls }))
}

fn parse_address(text: &str) -> Result<(String, u16), String> {
    let invalid = |why: &str| format!("invalid check address {:?}: {why}", abridge(text));
    let is_plausible = text.len() <= MAX_TARGET_BYTES && !text.contains('@');
    let authority = text.parse().ok().filter(|authority: &Authority| is_plausible && authority.host() != text);
    host_and_port(&authority.ok_or_else(|| invalid("expected host:port, such as 127.0.0.1:5432"))?, None).map_err(invalid)
}

fn host_and_port(authority: &Authority, default_port: Option<u16>) -> Result<(String, u16), &'static str> {
    let host = authority.host().trim_matches(['[', ']']);
    if host.is_empty() {
        return Err("the host is missing; use 127.0.0.1 for this machine");
    }
    // `port_u16` does not tell a missing port from an invalid one.
    let port = if authority.as_str() == authority.host() { default_port } else { authority.port_u16() };
    Ok((host.into(), port.filter(|port| *port != 0).ok_or("the port must be between 1 and 65535")?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    fn parse(mut fields: Value) -> Result<Check, String> {
        fields["port"] = 80.into();
        Definition::new("web", serde_json::from_value(fields).unwrap()).map(|definition| definition.check)
    }

    #[test]
    fn targets_are_parsed() {
        for (fields, expected) in [
            (json!({ "check_http": "http://localhost" }), ("localhost", 80, Some("/"))),
            (json!({ "check_http": " HTTPS://[::1]?a=b#c " }), ("::1", 443, Some("/?a=b"))),
            (json!({ "check_http": "http://127.0.0.1:8080/health" }), ("127.0.0.1", 8080, Some("/health"))),
            (json!({ "check_tcp": "[::1]:5432" }), ("::1", 5432, None)),
        ] {
            let Ok(Check::Probe(probe)) = parse(fields.clone()) else { panic!("{fields}") };
            assert_eq!((probe.host.as_str(), probe.port, probe.http.as_ref().map(|http| http.path.as_str())), expected);
        }
    }

    #[test]
    fn an_invalid_check_is_refused_with_its_cause() {
        for (fields, part) in [
            (json!({ "check_http": "localhost:8080/health" }), "expected a URL"),
            (json!({ "check_http": "ftp://localhost" }), "expected a URL"),
            (json!({ "check_http": "http://localhost:99999/" }), "between 1 and 65535"),
            (json!({ "check_http": "http://localhost/a b\r\n" }), "percent-encode"),
            (json!({ "check_http": "http://me:secret@localhost/" }), "password"),
            (json!({ "check_http": format!("http://localhost/{}", "x".repeat(3000)) }), "limit is 2048"),
            (json!({ "check_http": "http://localhost", "tls_skip_verify": true }), "https"),
            (json!({ "check_tcp": "5432" }), "expected host:port"),
            (json!({ "check_tcp": ":5432" }), "host is missing"),
            (json!({ "check_tcp": "localhost:1", "check_ttl_ms": 1000 }), "at most one check"),
            (json!({ "check_tcp": "localhost:1", "interval_ms": 0 }), "between 100ms and 7days"),
            (json!({ "check_tcp": "localhost:1", "failure_threshold": 0 }), "between 1 and 100"),
            (json!({ "check_ttl_ms": u64::MAX }), "the TTL is"),
            (json!({ "check_ttl_ms": 1000, "timeout_ms": 1000 }), "a timeout requires"),
        ] {
            let error = parse(fields.clone()).expect_err("an invalid check");
            assert!(error.contains(part), "{fields}: {error}");
        }
    }
}
