//! Service discovery: the catalog of the cluster, and the registrations of one agent.

#[cfg(test)]
use crate::openapi::Operation;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use std::collections::BTreeMap;

pub use crate::check::{Check, FailureReport, ReportQuery, Secret};

keywords! {
    /// The status of an instance.
    pub enum InstanceStatus {
        Passing = "passing",
        Failing = "failing",
        Draining = "draining",
        Warning = "warning",
        Dead = "dead",
    }
}

/// The services of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Services {
    /// Whether the agent has lost all its peers, and answers from its last list.
    pub stale: bool,
    /// The services, sorted by name.
    pub services: Vec<ServiceSummary>,
}

/// The size of a service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ServiceSummary {
    /// The name of the service.
    pub name: String,
    /// The number of healthy instances.
    pub healthy: usize,
    /// The number of instances.
    pub instances: usize,
}

/// The instances of one service, or of all services.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Instances {
    /// The name of the service. Absent in the list of all services.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// Whether the agent has lost all its peers, and answers from its last list.
    pub stale: bool,
    /// The instances, sorted by service, node and id.
    pub instances: Vec<Instance>,
    /// Present if the request has `since`. It is valid for the same request to the same process.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// Whether `since` is the current version, in which case `instances` is left empty.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub unchanged: bool,
}

/// An instance of a service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Instance {
    /// The name of the service.
    pub service: String,
    /// The name of the node.
    pub node: String,
    /// The id of the instance, which is unique on its node.
    pub id: String,
    /// The instance's own IP address or host name, or else the first address that the node
    /// advertises.
    pub address: String,
    /// The IP addresses of the instance: at most one of each family, and none if it has a host
    /// name.
    pub addresses: Vec<String>,
    /// The port of the instance, or 0 if it has none.
    pub port: u16,
    /// The instance's share of the requests, relative to those of the others. During a warning,
    /// this is its warning weight.
    pub weight: u16,
    /// The tags of the instance. A plain word has an empty value.
    pub tags: BTreeMap<String, String>,
    /// The tags as they were registered. Absent if they are those of `tags`, in the order of their
    /// keys.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tag_list: Vec<String>,
    /// The metadata of the instance.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub meta: BTreeMap<String, String>,
    /// The tag `zone` of the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub zone: Option<String>,
    /// The status. It is `dead` while the node is, unless the instance was drained.
    pub status: InstanceStatus,
    /// Whether the status is `passing` or `warning`.
    pub healthy: bool,
    /// Why the check fails, or that the node is down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Why the instance, or else its node, is drained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub drain_reason: Option<String>,
}

impl Instance {
    /// Returns the tags as they were registered.
    pub fn listed_tags(&self) -> Vec<String> {
        if self.tag_list.is_empty() {
            self.tags.iter().map(|(key, value)| format_tag(key, value)).collect()
        } else {
            self.tag_list.clone()
        }
    }

    /// Returns `address:port`, with an IPv6 address in brackets, or only the address if there is no
    /// port.
    pub fn endpoint(&self) -> String {
        let Instance { address, port, .. } = self;
        let is_ipv6 = address.parse::<std::net::Ipv6Addr>().is_ok();
        let host = if is_ipv6 { format!("[{address}]") } else { address.clone() };
        if *port == 0 { host } else { format!("{host}:{port}") }
    }
}

/// The query of the routes that list instances.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct InstanceQuery {
    /// List only the healthy instances (true), or only the others (false).
    pub healthy: Option<bool>,
    /// List only the instances on the node with this name.
    pub node: Option<String>,
    /// List only the instances with this tag: a plain word, or `key=value`. Can be repeated, and
    /// all must match.
    pub tag: Vec<String>,
    /// List only the instances in the agent's zone, as long as one of them is healthy and the other
    /// parameters select any of them.
    pub prefer_zone: bool,
    /// Accept a name that only a verbatim registration can have, even if it has no instances.
    pub verbatim: bool,
}

/// An instance to register. Without a check, it is always passing. The fields from `check_http` on
/// describe one check, as an entry of `checks` does.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Registration {
    /// The port on which the instance listens. With `verbatim`, 0 means that it has none.
    pub port: u16,
    /// Whether to accept any name, id, address and metadata, and port 0. The tags must then be in
    /// `tag_list`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub verbatim: bool,
    /// The id of the instance. The default is the name of the service. An instance with the same id
    /// is replaced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The IP address or host name of the instance. By default, it has the addresses of the node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The instance's share of the requests, relative to those of the others. The default is 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub weight: Option<u16>,
    /// The weight while the status is `warning`. It may be 0, and the default is 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning_weight: Option<u16>,
    /// The tags of the instance. A plain word has an empty value. A list of words and `key=value`
    /// is accepted too.
    #[serde(default, deserialize_with = "tags", skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
    /// The tags as a list of any strings, which keep their order and repetitions. It takes the
    /// place of `tags`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tag_list: Vec<String>,
    /// The metadata of the instance, which clients can read but not select by.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub meta: BTreeMap<String, String>,
    /// How long the instance may fail before the agent removes it. By default, it stays.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remove_after_ms: Option<u64>,
    /// The checks of the instance, which must all pass. There are at most 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub checks: Vec<Check>,
    /// An http or https URL on this node that must answer a GET with a 2xx status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_http: Option<String>,
    /// A `host:port` on this node that must accept a connection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_tcp: Option<String>,
    /// How long the instance is passing after each request to `pass`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub check_ttl_ms: Option<u64>,
    /// The time from the start of one HTTP or TCP check to the next. The default is 2000.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub interval_ms: Option<u64>,
    /// The time limit of an HTTP or TCP check. The default is 2000.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// The number of consecutive passes after which an instance that has failed is passing again.
    /// The default is 2.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub success_threshold: Option<u32>,
    /// The number of consecutive failures after which a passing instance is failing. The default
    /// is 2.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure_threshold: Option<u32>,
    /// Whether an https check accepts any certificate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls_skip_verify: bool,
    /// The name that an https check sends, and expects in the certificate. The default is the host
    /// of the URL.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tls_server_name: Option<String>,
    /// The method of an HTTP check. The default is GET.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub method: Option<String>,
    /// The headers of an HTTP check. They never leave the agent otherwise.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub headers: BTreeMap<String, Secret>,
}

impl Registration {
    /// Returns the check that the fields from `check_http` on describe, followed by `checks`.
    pub fn all_checks(&self) -> Vec<Check> {
        let first = Check {
            http: self.check_http.clone(),
            tcp: self.check_tcp.clone(),
            ttl_ms: self.check_ttl_ms,
            interval_ms: self.interval_ms,
            timeout_ms: self.timeout_ms,
            success_threshold: self.success_threshold,
            failure_threshold: self.failure_threshold,
            tls_skip_verify: self.tls_skip_verify,
            tls_server_name: self.tls_server_name.clone(),
            method: self.method.clone(),
            headers: self.headers.clone(),
            ..Check::default()
        };
        Some(first)
            .filter(|first| *first != Check::default())
            .into_iter()
            .chain(self.checks.clone())
            .collect()
    }

    /// Puts a check before those of `checks`. If they cover it, it takes the fields from
    /// `check_http` on.
    #[must_use]
    pub fn with_first_check(mut self, check: Check) -> Registration {
        let covered = Registration::default().with_check_fields(check.clone()).all_checks().pop();
        if covered.unwrap_or_default() == check {
            return self.with_check_fields(check);
        }
        self.checks.insert(0, check);
        self
    }

    /// Removes all checks.
    #[must_use]
    pub fn without_checks(self) -> Registration {
        Registration { checks: Vec::new(), remove_after_ms: None, ..self }
            .with_check_fields(Check::default())
    }

    fn with_check_fields(self, check: Check) -> Registration {
        Registration {
            check_http: check.http,
            check_tcp: check.tcp,
            check_ttl_ms: check.ttl_ms,
            interval_ms: check.interval_ms,
            timeout_ms: check.timeout_ms,
            success_threshold: check.success_threshold,
            failure_threshold: check.failure_threshold,
            tls_skip_verify: check.tls_skip_verify,
            tls_server_name: check.tls_server_name,
            method: check.method,
            headers: check.headers,
            ..self
        }
    }
}

/// The schema names only the object, so that generated clients keep their type.
#[derive(Deserialize)]
#[serde(untagged, expecting = "tags must be an object of strings, or a list of strings")]
enum GivenTags {
    Object(BTreeMap<String, String>),
    List(Vec<String>),
}

fn tags<'de, D: Deserializer<'de>>(deserializer: D) -> Result<BTreeMap<String, String>, D::Error> {
    match GivenTags::deserialize(deserializer)? {
        GivenTags::Object(tags) => Ok(tags),
        GivenTags::List(words) => parse_tags(&words).map_err(D::Error::custom),
    }
}

/// Parses tags that are plain words or `key=value`.
///
/// # Errors
/// Fails if a key has two different values.
pub fn parse_tags(words: &[String]) -> Result<BTreeMap<String, String>, String> {
    let mut tags = BTreeMap::new();
    for word in words {
        let (key, value) = word.split_once('=').unwrap_or((word, ""));
        if tags.insert(key.to_owned(), value.to_owned()).is_some_and(|other| other != value) {
            return Err(format!(
                "the tag {key:?} is given with two values, but an instance has one for each key"
            ));
        }
    }
    Ok(tags)
}

/// Returns a tag as [`parse_tags`] reads it.
pub fn format_tag(key: &str, value: &str) -> String {
    if value.is_empty() { key.into() } else { format!("{key}={value}") }
}

/// Whether all instances of this agent are out of service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NodeDrain {
    /// Whether the node is drained. That also applies to instances that are registered later.
    pub draining: bool,
    /// The number of instances on this agent.
    pub instances: usize,
    /// Whether the agent has a data directory, so that the drain survives a restart.
    pub persistent: bool,
}

/// An instance of this agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct LocalService {
    /// The name of the service.
    pub name: String,
    /// The id of the instance.
    pub id: String,
    /// Whether the request has replaced an instance with the same id.
    pub replaced: bool,
    /// Whether the whole node is drained.
    pub node_draining: bool,
    /// The port of the instance.
    pub port: u16,
    /// The status of the instance.
    pub status: InstanceStatus,
    /// Why the check fails.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Whether the agent has a data directory, so that registrations and drains survive a restart.
    pub persistent: bool,
}

/// What `/v1/services/{name}` takes in addition to an [`InstanceQuery`].
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct VersionQuery {
    /// The `version` of an earlier response, or `none` at first. If the service has not changed
    /// since, the instances are not sent again.
    pub since: Option<String>,
}

/// What `/v1/sd/prometheus` takes in addition to an [`InstanceQuery`].
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TargetQuery {
    /// List only the instances of this service.
    pub service: Option<String>,
}

/// One instance, in the format of Prometheus's HTTP service discovery.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TargetGroup {
    /// The address and port of the instance.
    pub targets: Vec<String>,
    /// Labels whose names start with `__meta_bruit_`.
    pub labels: BTreeMap<String, String>,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    let read = |path, summary| {
        Operation::new("get", path)
            .scope("read")
            .summary(summary)
            .problem(503, "The agent has not synced with the cluster (`not-synced`).")
    };
    let named =
        |operation: Operation| operation.path("name", "The name of the service, in any case.");
    let write = |method, path, summary| {
        Operation::new(method, path).scope("write:services").summary(summary)
    };
    let change = |method, path, summary| {
        write(method, path, summary)
            .path("name", "The id of the instance, which by default is the name of its service.")
            .json::<LocalService>("The instance on this agent.")
    };
    vec![
        read("/v1/services", "List the services of the cluster.")
            .id("list_services")
            .json::<Services>("The services."),
        named(read(
            "/v1/services/{name}",
            "List the instances of a service. An unknown service has none.",
        ))
        .id("list_service_instances")
        .query::<InstanceQuery>()
        .query::<VersionQuery>()
        .json::<Instances>("The instances."),
        read("/v1/instances", "List the instances of all services.")
            .id("list_instances")
            .query::<InstanceQuery>()
            .json::<Instances>("The instances."),
        read("/v1/sd/prometheus", "List the instances for `http_sd_configs` in Prometheus.")
            .id("list_prometheus_targets")
            .query::<TargetQuery>()
            .query::<InstanceQuery>()
            .json::<Vec<TargetGroup>>("One group for each instance."),
        named(write(
            "put",
            "/v1/services/{name}",
            "Register an instance on this agent, or replace the one with its id.",
        ))
        .id("register_instance")
        .body::<Registration>()
        .json::<LocalService>("The instance on this agent."),
        change("delete", "/v1/services/{name}", "Remove an instance from this agent.")
            .id("deregister_instance"),
        change(
            "post",
            "/v1/services/{name}/drain",
            "Take an instance of this agent out of service.",
        )
        .id("drain_instance"),
        change("post", "/v1/services/{name}/resume", "End the drain of an instance of this agent.")
            .id("resume_instance"),
        change(
            "post",
            "/v1/services/{name}/pass",
            "Report that an instance with a TTL check works.",
        )
        .id("pass_instance")
        .query::<ReportQuery>(),
        change(
            "post",
            "/v1/services/{name}/fail",
            "Report that an instance with a TTL check has failed.",
        )
        .id("fail_instance")
        .query::<ReportQuery>()
        .optional_body::<FailureReport>(),
        write(
            "post",
            "/v1/instances/drain",
            "Take all instances of this agent out of service, including later ones.",
        )
        .id("drain_all_instances")
        .json::<NodeDrain>("The state of the node."),
        write(
            "post",
            "/v1/instances/resume",
            "End the drain of the node. Instances that were drained one by one stay so.",
        )
        .id("resume_all_instances")
        .json::<NodeDrain>("The state of the node."),
    ]
}
