//! Endpoint state and the phi accrual failure detector.

use crate::membership::MemberStatus;
#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};

/// A query that selects one node.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NodeQuery {
    /// Only include the node with this name.
    pub node: Option<String>,
}

/// The query of a read of a per-node key.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct KeyQuery {
    /// The node whose key is read. Defaults to the local node.
    pub node: Option<String>,
}

/// The endpoint state of one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Endpoint {
    /// The node's name.
    pub node: String,
    /// Whether the configured failure detector considers the node alive.
    pub alive: bool,
    /// The node's generation, which increases when it restarts. Zero until its first update is
    /// received.
    pub generation: u64,
    /// The version up to which this agent has all of the node's updates.
    pub version: u64,
    /// The values that the node wrote.
    pub values: Vec<StateValue>,
}

/// The value of a per-node or shared key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Said"))]
#[serde(default)]
pub struct StateValue {
    /// The node that owns the key or, for a shared key, that last wrote it.
    pub node: String,
    /// The namespace, if the key is shared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The key.
    pub key: String,
    /// The value.
    pub value: String,
    /// The value's version within the node's current generation.
    #[cfg_attr(test, schemars(range(min = 1)))]
    pub version: u64,
}

/// A request to set a key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewValue {
    /// The new value.
    pub value: String,
}

/// A key that was removed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Removed {
    /// The node whose value was removed.
    pub node: String,
    /// The namespace, if the key is shared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The key.
    pub key: String,
    /// A later value written by another node, which remains in effect.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub holds: Option<StateValue>,
}

/// A namespace of shared keys.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Namespace {
    /// The namespace's name.
    pub namespace: String,
    /// The number of keys that have a value on this node. For a rebuild request, the number before
    /// the values were discarded.
    pub keys: usize,
    /// The number of writers whose values the running namespace rebuild has yet to fetch.
    pub left: usize,
}

/// A request to rebuild a namespace.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Reset {
    /// Must be true.
    #[cfg_attr(test, schemars(schema_with = "crate::openapi::always_true"))]
    pub from_peers: bool,
}

/// A three-way exchange of endpoint state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Exchange {
    /// The peer.
    pub with: String,
    /// The digests that the initiator sent.
    pub syn: Vec<String>,
    /// The peer's requests, and the newer values that it sent.
    pub ack: Vec<String>,
    /// The values that the initiator sent in response.
    pub ack2: Vec<String>,
    /// The sizes of SYN, ACK and ACK2 in bytes, excluding their envelopes.
    pub bytes: [usize; 3],
    /// When the ACK arrived, as Unix time in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at_ms: Option<u64>,
    /// Whether the initiator starts an exchange only when checksums differ, not in every round.
    pub on_demand: bool,
}

keywords! {
    /// The failure detector of endpoint state.
    pub enum Detector {
        Swim = "swim",
        Phi = "phi",
        Both = "both",
    }
}

keywords! {
    /// A failure detector's verdict.
    pub enum Liveness {
        Alive = "alive",
        Unreachable = "unreachable",
    }
}

/// The state of the phi accrual failure detector.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Hearts"))]
#[serde(default)]
pub struct PhiReport {
    /// The configured failure detector. With `both`, SWIM decides.
    #[cfg_attr(test, schemars(extend("enum" = ["phi", "both"])))]
    pub detector: Detector,
    /// The phi above which a node is marked unreachable.
    pub threshold: f64,
    /// The remote nodes, sorted by name.
    pub nodes: Vec<NodePhi>,
    /// The most recent disagreements, at most 256, oldest first.
    pub disagreements: Vec<Disagreement>,
}

/// The heartbeat statistics of one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NodePhi {
    /// The node's name.
    pub node: String,
    /// The current phi, or null if no heartbeat has been received from the node.
    pub phi: Option<f64>,
    /// The mean interval between the node's heartbeats, in milliseconds.
    pub mean_ms: Option<u64>,
    /// The number of intervals in that mean.
    pub samples: usize,
    /// The time since the last heartbeat, in milliseconds.
    pub last_ms: Option<u64>,
    /// The node's status according to phi.
    pub by_phi: Option<Liveness>,
    /// The node's status according to SWIM.
    pub by_swim: Option<MemberStatus>,
}

/// A time at which phi and SWIM disagreed on whether a node was alive.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Disagreement {
    /// The node's name.
    pub node: String,
    /// Unix time in milliseconds.
    pub at_ms: u64,
    /// The verdict of SWIM.
    pub by_swim: Liveness,
    /// The verdict of phi.
    pub by_phi: Liveness,
    /// The phi at that time.
    pub phi: f64,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/state")
            .id("list_state")
            .scope("read")
            .summary(
                "List the endpoint state of each node, sorted by name. A shared key is listed \
                 under the node that wrote its latest value.",
            )
            .query::<NodeQuery>()
            .json::<Vec<Endpoint>>("The nodes."),
        Operation::new("get", "/v1/state/keys/{key}")
            .id("get_node_key")
            .scope("read")
            .summary("Get the value of a per-node key.")
            .path("key", "The per-node key.")
            .query::<KeyQuery>()
            .json::<StateValue>("The value."),
        Operation::new("put", "/v1/state/keys/{key}")
            .id("set_node_key")
            .scope("write:state")
            .summary("Set a per-node key on the local node.")
            .path("key", "The per-node key.")
            .query::<crate::observer::AtQuery>()
            .body::<NewValue>()
            .json::<StateValue>("The value."),
        Operation::new("delete", "/v1/state/keys/{key}")
            .id("delete_node_key")
            .scope("write:state")
            .summary(
                "Remove a per-node key from the local node. Fails with the problem `unknown-key` \
                 if the key is not set.",
            )
            .path("key", "The per-node key.")
            .query::<crate::observer::AtQuery>()
            .json::<Removed>("The removed key."),
        Operation::new("get", "/v1/state/namespaces/{namespace}")
            .id("get_namespace")
            .scope("read")
            .summary(
                "Get the local number of keys in a namespace, and the progress of its rebuild.",
            )
            .path("namespace", "The namespace.")
            .json::<Namespace>("The namespace."),
        Operation::new("post", "/v1/state/namespaces/{namespace}")
            .id("rebuild_namespace")
            .scope("admin")
            .summary(
                "Rebuild a namespace: discard the values that other nodes wrote, and fetch them \
                 again at a limited rate. Returns once the rebuild has started.",
            )
            .path("namespace", "The namespace.")
            .body::<Reset>()
            .json::<Namespace>("The namespace."),
        Operation::new("get", "/v1/state/namespaces/{namespace}/{key}")
            .id("get_shared_key")
            .scope("read")
            .summary("Get the latest value of a shared key, and the node that wrote it.")
            .path("namespace", "The namespace.")
            .path("key", "The key.")
            .json::<StateValue>("The value."),
        Operation::new("put", "/v1/state/namespaces/{namespace}/{key}")
            .id("set_shared_key")
            .scope_per_key()
            .summary("Set a shared key. The last write wins on all nodes.")
            .path("namespace", "The namespace.")
            .path("key", "The key.")
            .query::<crate::observer::AtQuery>()
            .body::<NewValue>()
            .json::<StateValue>("The value."),
        Operation::new("delete", "/v1/state/namespaces/{namespace}/{key}")
            .id("delete_shared_key")
            .scope_per_key()
            .summary(
                "Remove the agent's write of a shared key. Fails with the problem \
                 `written-elsewhere` if another agent must remove its own write first.",
            )
            .path("namespace", "The namespace.")
            .path("key", "The key.")
            .query::<crate::observer::AtQuery>()
            .json::<Removed>("The removed key."),
        Operation::new("get", "/v1/phi")
            .id("list_phi")
            .scope("read")
            .summary(
                "Get the phi accrual value of each remote node, sorted by name, and the recent \
                 disagreements between phi and SWIM. Fails with the problem `no-heartbeats` if \
                 the detector is swim.",
            )
            .query::<NodeQuery>()
            .json::<PhiReport>("The state of the phi accrual failure detector."),
        Operation::new("get", "/v1/trace")
            .id("get_state_exchange")
            .scope("read")
            .summary(
                "Get the last endpoint state exchange that the agent initiated, in \
                 node:generation:version notation. Fails with the problem `no-exchange` if there \
                 has been none.",
            )
            .query::<crate::observer::AtQuery>()
            .json::<Exchange>("The exchange."),
    ]
}
