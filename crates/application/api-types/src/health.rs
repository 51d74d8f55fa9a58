//! Health checks and probes.

#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The response header of an agent that has not found its cluster. The check `joined` has the
/// cause.
pub const SEARCHING_HEADER: &str = "bruit-searching";

/// The result of all health checks.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Health {
    /// Whether all checks pass.
    pub ok: bool,
    /// Whether the agent should receive traffic.
    pub ready: bool,
    /// Whether the member list can be relied on, which it can in the phase `member`.
    pub synced: bool,
    /// The phase of the agent's lifecycle: `searching`, `member`, `cut-off`, `handing-over`,
    /// `leaving` or `left`.
    pub phase: String,
    /// Whether each check passes.
    #[cfg_attr(test, schemars(with = "Checks"))]
    pub checks: BTreeMap<String, bool>,
    /// The cause and remedy of each failed check. While an agent with manual bootstrap has no
    /// cluster, the checks that fail only for that reason have no entry of their own.
    pub problems: BTreeMap<String, String>,
    /// The Lifeguard local health score; 0 is healthy.
    pub local_health: u8,
    /// The current write error of the data directory, if any.
    pub disk: Option<String>,
    /// The problems of the key-value store, if any.
    pub database: Option<String>,
}

/// Declares [`HealthCheck`], and the struct from which the OpenAPI document describes
/// [`Health::checks`].
macro_rules! checks {
    ($(
        $(#[doc = $doc:literal])+
        $(#[serde $options:tt])?
        $variant:ident => $name:ident: $result:ty,
    )+) => {
        /// A health check of the agent.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum HealthCheck {
            $($(#[doc = $doc])+ $variant,)+
        }

        impl HealthCheck {
            /// All checks. Some run only with certain settings.
            pub const ALL: &[HealthCheck] = &[$(HealthCheck::$variant),+];

            /// Returns the name under which the check is reported.
            pub fn name(self) -> &'static str {
                match self {
                    $(HealthCheck::$variant => stringify!($name),)+
                }
            }
        }

        /// The checks that an agent of this version runs.
        #[cfg(test)]
        #[derive(Serialize, schemars::JsonSchema)]
        #[schemars(inline)]
        struct Checks {
            $($(#[doc = $doc])+ $(#[serde $options])? $name: $result,)+
        }
    };
}

checks! {
    /// The agent is not leaving.
    Running => running: bool,
    /// The agent has found its cluster, or has formed a new one.
    Joined => joined: bool,
    /// The agent is still in contact with the cluster.
    Connected => connected: bool,
    /// The agent has a list of services. Not with partial membership.
    #[serde(skip_serializing_if = "Option::is_none")]
    Catalog => catalog: Option<bool>,
    /// The TLS certificate and its issuer are within their dates. Only on agents that have one.
    #[serde(skip_serializing_if = "Option::is_none")]
    Certificate => certificate: Option<bool>,
    /// The agent's clock is not known to differ from those of most members.
    Clock => clock: bool,
    /// The agent has copied the cluster's counts, and has dropped none in the last minute. Only on
    /// agents with counters.
    #[serde(skip_serializing_if = "Option::is_none")]
    Counters => counters: Option<bool>,
    /// The agent's ring has all members. Only on members of the ring.
    #[serde(skip_serializing_if = "Option::is_none")]
    Ring => ring: Option<bool>,
    /// A running member of the ring owns slots. Only on members of the ring.
    #[serde(skip_serializing_if = "Option::is_none")]
    RingOwned => ring_owned: Option<bool>,
    /// No repair of keys, services or events is stalled.
    Progress => progress: bool,
    /// The local health score is 0, and the agent is not being stalled repeatedly.
    Responsive => responsive: bool,
    /// UDP, TCP and the advertised address work.
    Reachable => reachable: bool,
    /// The first check of each service has ended since the start. Only on agents that have
    /// services.
    #[serde(skip_serializing_if = "Option::is_none")]
    Services => services: Option<bool>,
    /// Always passes, because all supported releases can share a cluster.
    #[serde(skip_serializing_if = "Option::is_none")]
    Compatible => compatible: Option<bool>,
    /// The key-value store uses less than 90 % of its limit.
    Space => space: bool,
    /// The data directory can be written.
    Stored => stored: bool,
    /// No member has another database or does not follow a purge, and no writes that a merge or
    /// a purge has discarded await review.
    NoSplitBrain => no_split_brain: bool,
    /// The program at `upstream` accepts connections. Only on agents that forward.
    #[serde(skip_serializing_if = "Option::is_none")]
    Upstream => upstream: Option<bool>,
    /// The key-value store has a complete copy and has caught up after its start.
    KvSynced => kv_synced: bool,
}

/// The query of `/readyz`.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ReadyQuery {
    /// List the result of each check.
    pub verbose: Option<String>,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/health")
            .id("get_health")
            .scope("read")
            .summary("Run the agent's health checks.")
            .json::<Health>("The result of each check."),
        Operation::new("get", "/livez")
            .id("get_liveness")
            .public()
            .summary("Liveness probe: passes if the node's task is responsive.")
            .text(&["text/plain"], "The agent is live."),
        Operation::new("get", "/readyz")
            .id("get_readiness")
            .public()
            .summary(
                "Readiness probe: passes if the agent is not leaving, has found its cluster, and \
                 has the data of all its features.",
            )
            .query::<ReadyQuery>()
            .text(&["text/plain"], "The agent is ready."),
    ]
}
