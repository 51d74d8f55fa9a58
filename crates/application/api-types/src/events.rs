//! User events.

use crate::left_out::LeftOut;
#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};

/// Precedes the name of an event that was fired through Consul's API without a token.
pub const CONSUL_UNAUTHENTICATED_PREFIX: &str = "_consul:";
/// Precedes the name of an event whose payload begins with Consul's filters. It is delivered to all
/// members, including those that the filters exclude.
pub const CONSUL_FILTERED_PREFIX: &str = "_consul-filtered:";

/// Returns whether the name of an event has one of the prefixes of Consul's API.
pub fn has_consul_prefix(name: &str) -> bool {
    name.starts_with(CONSUL_UNAUTHENTICATED_PREFIX) || name.starts_with(CONSUL_FILTERED_PREFIX)
}

/// A request to broadcast an event.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewEvent {
    /// The event's name.
    pub name: String,
    /// A text payload.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
    /// A binary payload. Mutually exclusive with `payload`.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("contentEncoding" = "base64")))]
    pub payload_base64: Option<String>,
    /// Tag filters, each `key=glob`. A member must match all of them.
    #[serde(default)]
    pub to: Vec<String>,
    /// A glob that member names must match.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// The acknowledgements to wait for: `all`, a number of members, or a percentage such as `90%`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait: Option<String>,
    /// How long to wait for acknowledgements, in milliseconds. Defaults to 10000.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(max = 55000)))]
    pub timeout_ms: Option<u64>,
}

/// An event that was broadcast. The fields about acknowledgements are present only if the request
/// has `wait`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Event"))]
#[serde(default)]
pub struct SentEvent {
    /// The event's name.
    pub name: String,
    /// The event's id: its origin and serial number, both in hexadecimal.
    pub id: String,
    /// The number of live members that matched the filter when the event was sent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub addressed: Option<usize>,
    /// The number of addressed members that are known to have received the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub covered: Option<usize>,
    /// The addressed members that have not acknowledged the event. Null above 2000 members, where
    /// they are only counted.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("x-nullable" = true)))]
    pub missing: Option<Option<Vec<String>>>,
    /// The matching members that are dead.
    #[serde(flatten)]
    pub left_out: LeftOut,
    /// How long the agent waited, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub took_ms: Option<u64>,
    /// Whether the number of acknowledgements requested with `wait` was reached. False if no member
    /// is addressed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub met: Option<bool>,
    /// Present if the request has no `wait` and the agent is not in contact with its cluster, so
    /// that the event is delayed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

keywords! {
    /// Whether a node lacks an event, forwards it, or has stopped forwarding it.
    pub enum InfectionState {
        Susceptible = "susceptible",
        Infective = "infective",
        Removed = "removed",
    }
}

/// A recent event. One that the node is known to be missing has only `state`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Infection"))]
#[serde(default)]
pub struct RecentEvent {
    /// The event's id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The event's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The node at which the event originated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// The event's Lamport time.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ltime: Option<u64>,
    /// The age of the event, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age_ms: Option<u64>,
    /// The dissemination state on this node.
    pub state: InfectionState,
    /// The remaining transmissions of an infective event. Only known with the `backlog`
    /// dissemination protocol.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("x-nullable" = true)))]
    pub sends_left: Option<Option<u32>>,
    /// The number of hops that the event took.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hop: Option<u8>,
    /// The node from which the event was received, or null at its origin.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("x-nullable" = true)))]
    pub via: Option<Option<String>>,
}

/// The query of `GET /v1/events/tree`.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TreeQuery {
    /// The event's id. Defaults to the most recent event.
    pub id: Option<String>,
}

/// The infection tree of an event.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Tree {
    /// The event's id.
    pub id: String,
    /// The event's name, or null if this agent does not have the event.
    pub name: Option<String>,
    /// The members that have the event.
    pub nodes: Vec<Branch>,
    /// The members that do not have the event.
    pub lacking: Vec<String>,
    /// The members that did not respond.
    pub silent: Vec<String>,
}

/// A node in an infection tree.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Branch {
    /// The node's name.
    pub node: String,
    /// The node from which the event was received, or null at its origin.
    pub via: Option<String>,
    /// The number of hops that the event took.
    pub hop: u8,
    /// The time at which the node received the event, as Unix time in milliseconds on this agent's
    /// clock.
    pub at_ms: u64,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/events")
            .id("list_events")
            .scope("read")
            .summary(
                "List the agent's recent events with their dissemination state, oldest first. \
                 Events that it is known to be missing come last and have no name.",
            )
            .json::<Vec<RecentEvent>>("The events."),
        Operation::new("post", "/v1/events")
            .id("send_event")
            .scope("execute:events")
            .summary(
                "Broadcast a user event to all members or to a filtered group. With `wait`, wait \
                 for acknowledgements.",
            )
            .query::<crate::observer::AtQuery>()
            .body::<NewEvent>()
            .json::<SentEvent>(
                "The event was broadcast. With `wait`, the response also reports how many members \
                 acknowledged it.",
            )
            .problem(
                429,
                "The event was not sent, because for five seconds the cluster has exceeded \
                 `events.max_rate`, the highest rate at which delivery is assured. `Retry-After` \
                 gives the time to wait.",
            ),
        Operation::new("get", "/v1/events/tree")
            .id("trace_event")
            .scope("read")
            .summary(
                "Trace how an event spread, by querying each live member for the node from which \
                 it received the event. Takes at most twenty seconds.",
            )
            .query::<TreeQuery>()
            .json::<Tree>("The infection tree."),
    ]
}
