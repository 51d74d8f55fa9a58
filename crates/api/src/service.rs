//! Service discovery: the catalog of the cluster, and the registrations of one agent.

#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

keywords! {
    /// The status that an instance's agent has published for it.
    pub enum InstanceStatus {
        Passing = "passing",
        Failing = "failing",
        Draining = "draining",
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
    /// The instances, sorted by service and node.
    pub instances: Vec<Instance>,
}

/// A service on one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Instance {
    /// The name of the service.
    pub service: String,
    /// The name of the node.
    pub node: String,
    /// The IP address that the node advertises.
    pub address: String,
    /// The port of the instance.
    pub port: u16,
    /// The tags of the instance.
    pub tags: BTreeMap<String, String>,
    /// The status that the node last published.
    pub status: InstanceStatus,
    /// Whether the status is `passing` and the node is alive or suspect.
    pub healthy: bool,
    /// Why the check fails, or that the node is down.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

impl Instance {
    /// Returns `address:port`, with an IPv6 address in brackets.
    pub fn endpoint(&self) -> String {
        let Instance { address, port, .. } = self;
        if address.contains(':') { format!("[{address}]:{port}") } else { format!("{address}:{port}") }
    }
}

/// The query of the routes that list instances.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct InstanceQuery {
    /// List only the healthy instances (true), or only the others (false).
    pub healthy: Option<bool>,
}

/// A service to register, with at most one check. Without a check, the instance is always passing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Registration {
    /// The port on which the instance listens.
    pub port: u16,
    /// The tags of the instance.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub tags: BTreeMap<String, String>,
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
    /// The number of consecutive passes after which an instance that has failed is passing again. The default is 2.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub success_threshold: Option<u32>,
    /// The number of consecutive failures after which a passing instance is failing. The default is 2.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failure_threshold: Option<u32>,
    /// Whether an https check accepts any certificate.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls_skip_verify: bool,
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

/// A service of this agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct LocalService {
    /// The name of the service.
    pub name: String,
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

/// The query of `/v1/sd/prometheus`.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TargetQuery {
    /// List only the instances of this service.
    pub service: Option<String>,
    /// List only the healthy instances (true), or only the others (false).
    pub healthy: Option<bool>,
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
    let named = |operation: Operation| operation.path("name", "The name of the service: a DNS label, in any case.");
    let change = |method, path, summary| {
        named(Operation::new(method, path))
            .scope("write:services")
            .summary(summary)
            .json::<LocalService>("The service on this agent.")
    };
    vec![
        read("/v1/services", "List the services of the cluster.").json::<Services>("The services."),
        named(read("/v1/services/{name}", "List the instances of a service. An unknown service has none."))
            .query::<InstanceQuery>()
            .json::<Instances>("The instances."),
        read("/v1/instances", "List the instances of all services.").query::<InstanceQuery>().json::<Instances>("The instances."),
        read("/v1/sd/prometheus", "List the instances for `http_sd_configs` in Prometheus.").query::<TargetQuery>().json::<Vec<
            TargetGroup,
        >>(
            "One group for each instance.",
        ),
        change("put", "/v1/services/{name}", "Register a service on this agent, or replace its registration.")
            .body::<Registration>(),
        change("delete", "/v1/services/{name}", "Remove a service from this agent."),
        change("post", "/v1/services/{name}/drain", "Take this agent's instance out of service."),
        change("post", "/v1/services/{name}/resume", "End the drain of this agent's instance."),
        change("post", "/v1/services/{name}/pass", "Report that a service with a TTL check works."),
        change("post", "/v1/services/{name}/fail", "Report that a service with a TTL check has failed.")
            .optional_body::<FailureReport>(),
    ]
}
