//! The agent as a whole: its description, settings and log filter.

use crate::encryption::EncryptMode;
use crate::membership::{MemberCounts, MembershipMode};
#[cfg(test)]
use crate::openapi::Operation;
use crate::tags::Tags;
use serde::{Deserialize, Serialize};

keywords! {
    /// The lifecycle phase of an agent.
    pub enum Phase {
        Running = "running",
        Leaving = "leaving",
    }
}

keywords! {
    /// A timing profile for the network.
    pub enum Profile {
        Lan = "lan",
        Wan = "wan",
        Local = "local",
    }
}

keywords! {
    /// Who creates a cluster: the agents, or only the operator.
    pub enum BootstrapMode {
        Auto = "auto",
        Manual = "manual",
    }
}

/// The identity, addresses and member counts of an agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Info {
    /// The node's name.
    pub name: String,
    /// The agent's version.
    pub version: String,
    /// The process id.
    pub pid: u32,
    /// Whether the agent is running or leaving.
    pub phase: Phase,
    /// The bound gossip address.
    pub bound: String,
    /// The TCP address of this API, if it has one.
    pub http: Option<String>,
    /// Whether that address requires a token, at least for changes. Absent if it does not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub http_auth: bool,
    /// The advertised addresses.
    pub advertised: Vec<String>,
    /// The membership mode.
    pub membership: MembershipMode,
    /// The timing profile.
    pub profile: Profile,
    /// The bootstrap mode.
    pub bootstrap: BootstrapMode,
    /// The id of the agent's cluster, in hexadecimal, if it has one.
    pub cluster: Option<String>,
    /// The cluster label.
    pub label: String,
    /// The encryption mode.
    pub encrypt: EncryptMode,
    /// The directory for persistent state.
    pub data_dir: Option<String>,
    /// Unix time in milliseconds.
    pub started_ms: u64,
    /// The time since the start, in milliseconds.
    pub uptime_ms: u64,
    /// The tags.
    pub tags: Tags,
    /// The number of members with each status.
    pub members: MemberCounts,
}

/// What the caller may do through the listener that it is connected to.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Access {
    /// Whether the caller may make any changes. Those from web pages of other origins are refused
    /// regardless.
    pub writable: bool,
    /// The name of the caller's token, if it has a valid one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// The scopes of the caller's token, or those that the listener gives to a client without one.
    /// Absent on the control socket.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scopes: Option<Vec<String>>,
}

/// The settings that a reload changed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Reloaded {
    /// Changed settings that took effect immediately.
    pub changed: Vec<String>,
    /// Changed settings that take effect after a restart.
    pub restart: Vec<String>,
    /// Likely mistakes that did not prevent the reload, each with its remedy.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}

/// The log filter in effect.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Log"))]
#[serde(default)]
pub struct LogFilter {
    /// `error`, `warn`, `info`, `debug`, `trace` or `off`; or per-module levels, such as
    /// `info,bruit=debug`.
    pub filter: String,
}

/// A request to change the log filter.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewLogFilter {
    /// `error`, `warn`, `info`, `debug`, `trace` or `off`; or per-module levels, such as
    /// `info,bruit=debug`.
    pub filter: String,
}

/// The settings in effect. The agent builds this object from its settings table, so only the schema
/// is declared here.
#[cfg(test)]
#[derive(Serialize, schemars::JsonSchema)]
struct Config {
    tags: std::collections::BTreeMap<String, Setting>,
    services: std::collections::BTreeMap<String, Setting>,
    events: std::collections::BTreeMap<String, Setting>,
    state: Section,
    aggregate: Section,
    kv: std::collections::BTreeMap<String, Setting>,
    dns: std::collections::BTreeMap<String, Setting>,
    consul: std::collections::BTreeMap<String, Setting>,
    counters: std::collections::BTreeMap<String, Setting>,
    #[serde(skip_serializing_if = "Option::is_none")]
    tokens: Option<std::collections::BTreeMap<String, Setting>>,
    #[serde(flatten)]
    others: std::collections::BTreeMap<String, Setting>,
}

/// A table of settings that includes value schemas.
#[cfg(test)]
#[derive(Serialize, schemars::JsonSchema)]
#[schemars(inline)]
struct Section {
    schema: std::collections::BTreeMap<String, Setting>,
    #[serde(flatten)]
    others: std::collections::BTreeMap<String, Setting>,
}

/// One setting and its origin.
#[cfg(test)]
#[derive(Serialize, schemars::JsonSchema)]
struct Setting {
    /// The setting's value. An object represents a schema, a service or a token.
    #[schemars(extend(
        "type" = ["string", "array", "number", "object"],
        "items" = { "type": "string" }
    ))]
    value: serde_json::Value,
    /// The source of the value: `default`, a file and line, an environment variable or a flag.
    origin: String,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/info")
            .id("get_info")
            .scope("read")
            .summary("Get information about the agent.")
            .json::<Info>("The agent's identity, addresses and member counts."),
        Operation::new("get", "/v1/access")
            .id("get_access")
            .public()
            .summary("Get the caller's permissions.")
            .json::<Access>("The caller's permissions."),
        Operation::new("get", "/v1/config")
            .id("get_config")
            .scope("admin")
            .summary("Get the settings in effect, each with its origin.")
            .json::<Config>("The settings."),
        Operation::new("post", "/v1/reload")
            .id("reload_config")
            .scope("admin")
            .summary(
                "Reload the settings. If any is invalid, none are applied and the request fails \
                 with the problem `bad-config`.",
            )
            .json::<Reloaded>("The settings that changed."),
        Operation::new("get", "/v1/log")
            .id("get_log_filter")
            .scope("read")
            .summary("Get the log filter.")
            .json::<LogFilter>("The filter."),
        Operation::new("put", "/v1/log")
            .id("set_log_filter")
            .scope("admin")
            .summary(
                "Change the log filter, until the `log` setting changes or the agent restarts.",
            )
            .body::<NewLogFilter>()
            .json::<LogFilter>("The filter."),
        Operation::new("get", "/v1/openapi.json")
            .id("get_openapi")
            .public()
            .summary("Get this OpenAPI document.")
            .json::<serde_json::Map<String, serde_json::Value>>("OpenAPI 3.1."),
        Operation::new("get", "/metrics")
            .id("get_metrics")
            .scope("read")
            .summary("Get metrics in the Prometheus text format.")
            .text(&["text/plain"], "The metrics, in base units."),
    ]
}
