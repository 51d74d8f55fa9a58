//! The health checks that an agent runs for its instances and its node.

#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// The most that an agent keeps of a check's output.
pub const MAX_OUTPUT_BYTES: usize = 4096;

keywords! {
    /// The status of a check. A warning does not take an instance out of service.
    pub enum CheckStatus {
        Passing = "passing",
        Warning = "warning",
        Failing = "failing",
    }
}

keywords! {
    /// How a check gets its results.
    pub enum CheckKind {
        Http = "http",
        Tcp = "tcp",
        Grpc = "grpc",
        Ttl = "ttl",
    }
}

/// Text that may hold a credential, and that `Debug` therefore hides.
#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(transparent)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("<hidden>")
    }
}

/// A health check. It has exactly one of `http`, `tcp`, `grpc` and `ttl_ms`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Check {
    /// The name by which a report selects this check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// Whether Consul's API may remove this check, or give its id to another owner. That API sets
    /// this for the checks that it registers.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub movable: bool,
    /// A name for people to read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// A description for people to read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notes: Option<String>,
    /// An http or https URL that must answer with a 2xx status. It may have a user name and a
    /// password.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub http: Option<String>,
    /// A `host:port` that must accept a connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tcp: Option<String>,
    /// A `host:port` or `host:port/service` whose gRPC health service must answer `SERVING`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub grpc: Option<String>,
    /// How long the check passes after each request to `pass`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// The time from the start of one run to the next. The default is 2000.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interval_ms: Option<u64>,
    /// The time limit of a run. The default is 2000.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// The number of consecutive passes after which a check that has failed passes again. The
    /// default is 2.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub success_threshold: Option<u32>,
    /// The same for a check that has failed and never passed. The default is 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub first_success_threshold: Option<u32>,
    /// The number of consecutive failures after which a passing check fails. The default is 2.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure_threshold: Option<u32>,
    /// The number of consecutive failures after which a passing check has a warning.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning_threshold: Option<u32>,
    /// Whether a gRPC or TCP check uses TLS.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
    /// Whether a check with TLS accepts any certificate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls_skip_verify: bool,
    /// The name that a check with TLS sends, and expects in the certificate. The default is the
    /// host of the target.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_server_name: Option<String>,
    /// The method of an HTTP check. The default is GET.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
    /// Whether the method is sent as it is written. Otherwise it is sent in upper case.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub verbatim_method: bool,
    /// The headers of an HTTP check. They never leave the agent otherwise.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, Secret>,
    /// Further headers, which are sent once for each of their values.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub repeated_headers: BTreeMap<String, Vec<Secret>>,
    /// The body of an HTTP check's request.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub body: Option<Secret>,
    /// Whether an HTTP check follows up to nine redirects. Otherwise a redirect is a failure.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follow_redirects: bool,
    /// Whether the HTTP status 429 is a warning. Otherwise it is a failure.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub warn_on_429: bool,
    /// Keeps less of the output than the 4096 bytes that the agent keeps at most. 0 keeps none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub max_output_bytes: Option<usize>,
    /// Whether a new check passes until its first result, or for one TTL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub initially_passing: bool,
    /// Whether a new check has a warning until its first result, or for one TTL.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub initially_warning: bool,
    /// Removes the instance once this check has failed for so long. The default is the value of the
    /// registration that lists the check.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remove_after_ms: Option<u64>,
}

impl Check {
    /// Returns whether the agent runs this check itself.
    pub fn is_probe(&self) -> bool {
        self.http.is_some() || self.tcp.is_some() || self.grpc.is_some()
    }

    /// Returns how many bytes of the output are kept.
    pub fn output_limit(&self) -> usize {
        self.max_output_bytes.unwrap_or(usize::MAX).min(MAX_OUTPUT_BYTES)
    }

    /// Returns whether this check can use TLS, if only after a redirect.
    pub fn uses_tls(&self) -> bool {
        self.tls || self.follow_redirects || self.is_https()
    }

    /// Returns whether this is an HTTP check that uses TLS.
    pub fn is_https(&self) -> bool {
        self.http
            .as_ref()
            .and_then(|url| url.trim().split_once("://"))
            .is_some_and(|(scheme, _)| scheme.eq_ignore_ascii_case("https"))
    }
}

/// The query of the routes that report the result of a TTL check.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ReportQuery {
    /// The id of the check. By default, the report applies to all TTL checks of the instance.
    pub check: Option<String>,
}

/// A report that a service with a TTL check has failed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct FailureReport {
    /// A short cause, which is sent to all nodes whenever it changes. A long one is truncated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// The result of a TTL check.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CheckReport {
    /// The new status.
    pub status: CheckStatus,
    /// A short cause of a warning or failure, which is sent to all nodes whenever it changes.
    #[serde(default)]
    pub reason: String,
    /// Any text. Its start is kept, on this agent only.
    #[serde(default)]
    pub output: String,
}

/// The query of the route that registers a check.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct OwnerQuery {
    /// The id of the instance that gets the check. By default, it applies to the whole node.
    pub instance: Option<String>,
}

/// Checks of this agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct LocalChecks {
    /// The checks of the node, followed by those of each instance.
    pub checks: Vec<LocalCheck>,
}

/// A check of this agent, with its last result.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct LocalCheck {
    /// The id. The default is `service:ID` for the only check of an instance, and `service:ID:N`
    /// for one of several.
    pub id: String,
    /// The id of the instance. Absent for a check of the whole node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
    /// A name for people to read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// A description for people to read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub notes: Option<String>,
    /// The kind of check.
    pub kind: CheckKind,
    /// The address, or the URL without credentials and query. Absent for a TTL check, and for a
    /// client that may not change services.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// The time from the start of one run to the next.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interval_ms: Option<u64>,
    /// The time limit of a run.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// How long a report lasts.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl_ms: Option<u64>,
    /// The status.
    pub status: CheckStatus,
    /// Why the check is not passing.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The start of the last output. A caller without the scope `write:services` gets the reason
    /// instead.
    pub output: String,
    /// The Unix time at which the status last changed, or else the check started.
    pub changed_at_ms: u64,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    let write = |method, path, summary| {
        Operation::new(method, path).scope("write:services").summary(summary)
    };
    let change =
        |method, path, summary| write(method, path, summary).path("id", "The id of the check.");
    vec![
        Operation::new("get", "/v1/checks")
            .id("list_checks")
            .scope("read")
            .summary("List the checks of this agent.")
            .json::<LocalChecks>("The checks."),
        change("put", "/v1/checks/{id}", "Register a check, or replace the one with its id.")
            .id("register_check")
            .query::<OwnerQuery>()
            .body::<Check>()
            .json::<LocalCheck>("The check."),
        change("delete", "/v1/checks/{id}", "Remove the checks with this id.")
            .id("deregister_check")
            .json::<LocalChecks>("The removed checks."),
        change("post", "/v1/checks/{id}/report", "Report to the TTL checks with this id.")
            .id("report_check")
            .body::<CheckReport>()
            .json::<LocalChecks>("The checks that took the report."),
        write("post", "/v1/services/{name}/report", "Report to the TTL checks of an instance.")
            .id("report_instance")
            .path("name", "The id of the instance, which by default is the name of its service.")
            .query::<ReportQuery>()
            .body::<CheckReport>()
            .json::<LocalChecks>("The checks that took the report."),
    ]
}
