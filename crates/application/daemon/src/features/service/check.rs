//! A validated health check.

use super::check_state::{NOT_CHECKED, Verdict};
use super::endpoint::{Endpoint, MAX_TARGET_BYTES};
use super::request::HttpRequest;
use super::tls::Tls;
use bruit::service::MAX_ID_LEN;
use bruit_api::check as api;
use bruit_api::service::Registration;
use bruit_http::abridge;
use humantime::format_duration;
use std::ops::RangeInclusive;
use std::time::Duration;

pub(super) const GRPC_QUERY: &str = "the target of a gRPC check cannot have a `?`";

const DEFAULT_INTERVAL: Duration = Duration::from_secs(2);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(2);
const DEFAULT_THRESHOLD: u32 = 2;
const YEAR: Duration = Duration::from_secs(31_557_600);
/// The range of a TTL. Some clients give the longest duration that Go has, which is 292 years.
const TTLS: RangeInclusive<Duration> = Duration::from_millis(100)..=YEAR.saturating_mul(300);
/// The range of an interval.
const INTERVALS: RangeInclusive<Duration> =
    Duration::from_millis(100)..=Duration::from_secs(7 * 86_400);
/// The range of the time until a failing instance is removed.
const REMOVAL_TIMES: RangeInclusive<Duration> = Duration::from_millis(100)..=YEAR;
/// The range of a timeout. An agent is not ready until its first checks have ended.
const TIMEOUTS: RangeInclusive<Duration> = Duration::from_millis(10)..=*INTERVALS.end();
const MAX_THRESHOLD: u32 = 100;
/// The maximum number of checks of one instance, and of the node itself.
pub(super) const MAX_CHECKS: usize = 32;
/// The id of a check often contains that of its instance.
const MAX_CHECK_ID_BYTES: usize = 2 * MAX_ID_LEN;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Check {
    /// The check as it was given.
    pub(super) given: api::Check,
    /// The length of `given` as JSON.
    pub(super) size: usize,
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
    pub(super) protocol: Protocol,
    pub(super) tls: Tls,
    pub(super) interval: Duration,
    pub(super) timeout: Duration,
    pub(super) thresholds: Thresholds,
    pub(super) output_limit: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Protocol {
    Tcp(Endpoint),
    Http(HttpRequest),
    Grpc { endpoint: Endpoint, service: String },
}

/// The numbers of consecutive results that change the verdict of a check.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Thresholds {
    pub(super) success: u32,
    /// Replaces `success` until the check has passed once.
    pub(super) first_success: u32,
    pub(super) warning: u32,
    pub(super) failure: u32,
}

impl Check {
    /// Validates the checks that a registration lists.
    pub(super) fn all_of(registration: &Registration) -> Result<Vec<Check>, String> {
        let given = registration.all_checks();
        if given.len() > MAX_CHECKS {
            return Err(format!(
                "the instance has {} checks, but the limit is {MAX_CHECKS}",
                given.len()
            ));
        }
        if registration.remove_after_ms.is_some() && given.is_empty() {
            return Err("removal after a failure requires a check".into());
        }
        let mut checks: Vec<Check> = Vec::new();
        for mut check in given {
            check.remove_after_ms = check.remove_after_ms.or(registration.remove_after_ms);
            if let Some(id) = &check.id
                && checks.iter().any(|other| other.given.id == check.id)
            {
                return Err(format!("two checks have the id {:?}", abridge(id)));
            }
            checks.push(Check::new(&check)?);
        }
        Ok(checks)
    }

    /// Validates a check that is defined by itself, under this id.
    pub(super) fn with_id(id: &str, mut given: api::Check) -> Result<Check, String> {
        if given.id.get_or_insert_with(|| id.into()) != id {
            return Err(format!("the check {:?} has another `id`; omit that field", abridge(id)));
        }
        Check::new(&given)
    }

    /// Validates a check. The error is a message for the user, and quotes no credential.
    pub(super) fn new(given: &api::Check) -> Result<Check, String> {
        if given.id.as_ref().is_some_and(|id| !(1..=MAX_CHECK_ID_BYTES).contains(&id.len())) {
            return Err(format!("the id of a check must have 1 to {MAX_CHECK_ID_BYTES} bytes"));
        }
        if given.initially_passing && given.initially_warning {
            return Err("a check starts either as passing or with a warning".into());
        }
        refuse_unused_options(given)?;
        let kind = match (&given.http, &given.tcp, &given.grpc, given.ttl_ms) {
            (Some(url), None, None, None) => {
                probe(Protocol::Http(HttpRequest::new(url.trim(), given)?), given)?
            }
            (None, Some(address), None, None) => {
                probe(Protocol::Tcp(Endpoint::parse(address.trim(), given.tls)?), given)?
            }
            (None, None, Some(target), None) => {
                probe(parse_grpc(target.trim(), given.tls)?, given)?
            }
            (None, None, None, Some(ms)) => Kind::Ttl(duration("TTL", ms, TTLS)?),
            _ => {
                return Err(
                    "a check is either HTTP, gRPC, TCP or TTL; list several in `checks`".into()
                );
            }
        };
        let remove_after = given
            .remove_after_ms
            .map(|ms| duration("time until removal", ms, REMOVAL_TIMES))
            .transpose()?;
        let size = serde_json::to_vec(given).expect("a check is JSON").len();
        Ok(Check { given: given.clone(), size, remove_after, kind })
    }

    /// Returns the verdict with which a new check starts, unless it starts as failing.
    pub(super) fn initial_verdict(&self) -> Option<Verdict> {
        if self.given.initially_warning {
            Some(Verdict::Warning(NOT_CHECKED.into()))
        } else {
            self.given.initially_passing.then_some(Verdict::Passing)
        }
    }

    /// Returns whether this is a gRPC check with a `?`. New definitions are refused for that, since
    /// the log would show a secret after it. Those that 0.8.0 has saved must still load.
    pub(super) fn has_grpc_query(&self) -> bool {
        self.given.grpc.as_ref().is_some_and(|target| target.contains('?'))
    }

    pub(super) fn probe(&self) -> Option<&Probe> {
        if let Kind::Probe(probe) = &self.kind { Some(probe) } else { None }
    }

    pub(super) fn ttl(&self) -> Option<Duration> {
        if let Kind::Ttl(ttl) = self.kind { Some(ttl) } else { None }
    }
}

impl Probe {
    pub(super) fn endpoint(&self) -> &Endpoint {
        match &self.protocol {
            Protocol::Tcp(endpoint) | Protocol::Grpc { endpoint, .. } => endpoint,
            Protocol::Http(request) => &request.url.endpoint,
        }
    }

    /// Returns what is checked, without credentials.
    pub(super) fn target(&self) -> String {
        match &self.protocol {
            Protocol::Http(request) => request.url.to_string(),
            Protocol::Grpc { endpoint, service } if !service.is_empty() => {
                format!("{endpoint}/{service}")
            }
            _ => self.endpoint().to_string(),
        }
    }
}

fn parse_grpc(target: &str, is_tls: bool) -> Result<Protocol, String> {
    if target.len() > MAX_TARGET_BYTES
        || target.contains("://")
        || target.contains(char::is_control)
    {
        return Err(format!(
            "a gRPC check takes host:port or host:port/service, of up to {MAX_TARGET_BYTES} bytes"
        ));
    }
    let (address, service) = target.split_once('/').unwrap_or((target, ""));
    Ok(Protocol::Grpc { endpoint: Endpoint::parse(address, is_tls)?, service: service.into() })
}

fn probe(protocol: Protocol, given: &api::Check) -> Result<Kind, String> {
    let probe = Probe {
        protocol,
        tls: Tls::new(given)?,
        interval: given
            .interval_ms
            .map_or(Ok(DEFAULT_INTERVAL), |ms| duration("interval", ms, INTERVALS))?,
        timeout: given
            .timeout_ms
            .map_or(Ok(DEFAULT_TIMEOUT), |ms| duration("timeout", ms, TIMEOUTS))?,
        thresholds: thresholds(given)?,
        output_limit: given.output_limit(),
    };
    if probe.endpoint().is_tls {
        probe.tls.server_name(&probe.endpoint().host)?;
    }
    Ok(Kind::Probe(Box::new(probe)))
}

fn thresholds(given: &api::Check) -> Result<Thresholds, String> {
    let failure = threshold("failure", given.failure_threshold, DEFAULT_THRESHOLD)?;
    let warning = threshold("warning", given.warning_threshold, failure)?;
    if warning > failure {
        return Err(format!(
            "the warning threshold is {warning}, but the check fails at {failure}"
        ));
    }
    Ok(Thresholds {
        success: threshold("success", given.success_threshold, DEFAULT_THRESHOLD)?,
        first_success: threshold("first success", given.first_success_threshold, 1)?,
        warning,
        failure,
    })
}

fn refuse_unused_options(given: &api::Check) -> Result<(), String> {
    let probe = ("an HTTP, gRPC or TCP check", given.is_probe());
    let http = ("an HTTP check", given.http.is_some());
    let without_url = ("a gRPC or TCP check", given.grpc.is_some() || given.tcp.is_some());
    let tls = ("an https check, or the option `tls`", given.uses_tls());
    let thresholds = [
        given.success_threshold,
        given.first_success_threshold,
        given.warning_threshold,
        given.failure_threshold,
    ];
    for (option, is_set, (needed, is_met)) in [
        ("an interval", given.interval_ms.is_some(), probe),
        ("a timeout", given.timeout_ms.is_some(), probe),
        ("a threshold", thresholds.iter().any(Option::is_some), probe),
        ("a method", given.method.is_some() || given.verbatim_method, http),
        ("a header", !given.headers.is_empty() || !given.repeated_headers.is_empty(), http),
        ("a body", given.body.is_some(), http),
        ("following redirects", given.follow_redirects, http),
        ("a warning for the status 429", given.warn_on_429, http),
        ("the option `tls`", given.tls, without_url),
        ("skipping TLS verification", given.tls_skip_verify, tls),
        ("a TLS server name", given.tls_server_name.is_some(), tls),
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

fn threshold(kind: &str, given: Option<u32>, default: u32) -> Result<u32, String> {
    match given.unwrap_or(default) {
        count @ 1..=MAX_THRESHOLD => Ok(count),
        count => Err(format!(
            "the {kind} threshold is {count}, but must be between 1 and {MAX_THRESHOLD}"
        )),
    }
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
            (json!({ "http": "http://me:1@localhost/@" }), ("localhost", 80, Some("/@"))),
            (json!({ "grpc": "localhost:9/a.B/c" }), ("localhost", 9, Some("a.B/c"))),
        ] {
            let Ok(Kind::Probe(probe)) = parse(fields.clone()).map(|check| check.kind) else {
                panic!("{fields}")
            };
            let path = match &probe.protocol {
                Protocol::Http(request) => Some(request.url.path.as_str()),
                Protocol::Grpc { service, .. } => Some(service.as_str()),
                Protocol::Tcp(_) => None,
            };
            assert_eq!((probe.endpoint().host.as_str(), probe.endpoint().port, path), expected);
        }
    }

    #[test]
    fn an_invalid_check_is_refused_with_its_cause() {
        for (fields, part) in [
            (json!({ "http": "localhost:8080/health" }), "expected a URL"),
            (json!({ "http": "ftp://localhost" }), "expected a URL"),
            (json!({ "http": "http://localhost:99999/" }), "between 1 and 65535"),
            (json!({ "http": "http://localhost/a\r\nb" }), "control character"),
            (json!({ "http": "http://me:secret/@localhost/" }), "between 1 and 65535"),
            (json!({ "http": "me:secret@localhost" }), "expected a URL"),
            (json!({ "http": "http://localhost", "body": "secret".repeat(2000) }), "limit is 8192"),
            (json!({ "http": "http://localhost", "tls": true }), "requires a gRPC or TCP"),
            (json!({ "grpc": "http://localhost:1" }), "host:port/service"),
            (json!({ "grpc": "localhost:1", "warning_threshold": 3 }), "fails at 2"),
            (json!({ "http": format!("http://localhost/{}", "x".repeat(3000)) }), "limit is 2048"),
            (json!({ "http": "http://localhost", "tls_skip_verify": true }), "https"),
            (json!({ "tcp": "5432" }), "expected host:port"),
            (json!({ "tcp": ":5432" }), "host is missing"),
            (json!({ "tcp": "localhost:1", "ttl_ms": 1000 }), "either HTTP, gRPC, TCP or TTL"),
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
