//! The membership history.

#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};

keywords! {
    /// A membership change that an operator can request.
    pub enum Action {
        Join = "join",
        Leave = "leave",
        ForceLeave = "force-leave",
        Prune = "prune",
    }
}

/// A membership change that an operator requested.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Asked"))]
#[serde(default)]
pub struct HistoryEntry {
    /// The time of the request on the agent that received it, as Unix time in milliseconds.
    pub at_ms: u64,
    /// The requested change.
    pub what: Action,
    /// The node to which the request applies.
    pub node: String,
    /// The requester.
    pub by: String,
    /// The Lamport timestamp, which is later than that of every entry the agent had.
    #[cfg_attr(test, schemars(range(min = 1)))]
    pub ltime: u64,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/history")
            .id("list_history")
            .scope("read")
            .summary(
                "List the joins, leaves and force-leaves that operators have requested, oldest \
                 first. The history is replicated to all agents.",
            )
            .json::<Vec<HistoryEntry>>("The most recent 10,000 entries."),
    ]
}
