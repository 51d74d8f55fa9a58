//! What the dashboard shows first: the failures of the cluster, and its recent changes.

use crate::membership::MemberStatus;
#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};

/// The failures of the cluster, as this agent sees them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Overview {
    /// The members that are suspect or dead, or have instances.
    pub members: Vec<MemberOverview>,
    /// The services that have a failure, a warning or no healthy instance, sorted by name and
    /// without tags. Absent if the agent has no list of services.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub services: Option<Vec<ServiceOverview>>,
    /// Whether the agent has lost all its peers, and answers from its last list.
    pub stale: bool,
    /// Further problems, in words.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub notices: Vec<Notice>,
}

/// A problem that fails no health check.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Notice {
    /// What it concerns: `reload`, `checks` (of nodes), `vanished` or `network`. More may be added.
    pub subject: String,
    /// The problem, for display.
    pub text: String,
}

/// The number of instances with each status.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct InstanceCounts {
    /// Those that are passing.
    pub passing: usize,
    /// Those that are healthy, but have a warning.
    pub warning: usize,
    /// Those that are failing, or whose node is dead.
    pub failing: usize,
    /// Those that an operator has taken out of service.
    pub draining: usize,
}

/// The health of a member and its instances.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MemberOverview {
    /// The name of the member.
    pub name: String,
    /// The status of the member.
    pub status: MemberStatus,
    /// Its instances.
    pub instances: InstanceCounts,
    /// The services of its failing instances, in alphabetical order.
    pub failing_services: Vec<String>,
}

/// The health of a service.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ServiceOverview {
    /// The name of the service.
    pub name: String,
    /// Its instances.
    pub instances: InstanceCounts,
    /// The distinct tags of its instances, in alphabetical order.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<String>,
}

/// The health and tags of all services.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ServicesOverview {
    /// Whether the agent has lost all its peers, and answers from its last list.
    pub stale: bool,
    /// The services, sorted by name.
    pub services: Vec<ServiceOverview>,
}

keywords! {
    /// The status of a member or an instance. An instance is `dead` if its node is, and only the
    /// agent itself can be `isolated`.
    pub enum ChangeStatus {
        Alive = "alive",
        Suspect = "suspect",
        Dead = "dead",
        Left = "left",
        Isolated = "isolated",
        Passing = "passing",
        Warning = "warning",
        Failing = "failing",
        Draining = "draining",
        Removed = "removed",
    }
}

/// A new status of a member or an instance, or a new reason for that of an instance.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct StatusChange {
    /// When this agent learned of the change, as Unix time in milliseconds.
    pub at_ms: u64,
    /// The name of the member.
    pub node: String,
    /// The service of the instance. Absent for a member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service: Option<String>,
    /// The id of the instance. Absent for a member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The previous status. Absent for a member, and for a new instance.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous: Option<ChangeStatus>,
    /// The new status.
    pub status: ChangeStatus,
    /// The reason for the new status.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The number of dropped changes of this member or instance that directly preceded this one.
    pub dropped_before: u64,
}

/// The changes that the agent remembers since its start.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RecentChanges {
    /// The selected changes, newest first.
    pub changes: Vec<StatusChange>,
    /// The number of all changes that were dropped to make room.
    pub dropped: u64,
    /// Whether the agent has fallen behind its events, and may have missed changes of members.
    pub lagged: bool,
}

/// The query of `/v1/changes`.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ChangeQuery {
    /// List only the changes of this member and its instances.
    pub node: Option<String>,
    /// List only the changes of this service's instances.
    pub service: Option<String>,
    /// List at most this many changes.
    pub limit: Option<usize>,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    let read = |path, summary| Operation::new("get", path).scope("read").summary(summary);
    vec![
        read("/v1/overview", "Summarise the failures of members and services.")
            .id("get_overview")
            .json::<Overview>("The summary."),
        read("/v1/overview/services", "List the health and the tags of all services.")
            .id("get_services_overview")
            .problem(503, "The agent has not synced with the cluster (`not-synced`).")
            .json::<ServicesOverview>("The services."),
        read("/v1/changes", "List the recent status changes of members and instances.")
            .id("list_changes")
            .query::<ChangeQuery>()
            .json::<RecentChanges>("The changes."),
    ]
}
