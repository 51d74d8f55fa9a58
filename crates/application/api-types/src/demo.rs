//! The routes that exist only in `bruit demo`.

#[cfg(test)]
use crate::openapi::Operation;
use crate::state::StateValue;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A request to act on one node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NodeRequest {
    /// The node's name.
    pub node: String,
}

/// The traffic that a partition blocks, as seen from the partitioned nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Direction {
    /// All traffic.
    #[default]
    Both,
    /// Inbound traffic.
    In,
    /// Outbound traffic.
    Out,
}

#[cfg(test)]
crate::openapi::schema!(Direction, |_| {
    "enum": [Direction::Both, Direction::In, Direction::Out],
});

/// A request to partition nodes from all others.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Partition {
    /// The names of the nodes.
    pub nodes: Vec<String>,
    /// The traffic to block.
    #[serde(default)]
    pub way: Direction,
}

/// A request to inject packet loss.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Loss {
    /// The percentage of datagrams to drop.
    #[cfg_attr(test, schemars(range(max = 100)))]
    pub percent: u32,
}

/// A request to play a scene.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct SceneRequest {
    /// The name of the scene.
    pub step: String,
}

/// The query that selects a key of endpoint state.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
pub struct CopiesQuery {
    /// The key. Required.
    pub key: String,
    /// The node that owns the key. Either this or `namespace` is required.
    pub node: Option<String>,
    /// The namespace of a shared key.
    pub namespace: Option<String>,
}

/// The nodes' copies of one key of endpoint state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct KeyCopies {
    /// The copy of each node that is neither stopped nor paused, keyed by node name. It is null if
    /// the node has none.
    pub copies: BTreeMap<String, Option<StateValue>>,
}

/// The result of an action.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Done {
    /// Always true.
    #[cfg_attr(test, schemars(schema_with = "crate::openapi::always_true"))]
    pub done: bool,
    /// A description of the effect, for humans.
    pub detail: String,
}

/// The description of the scene that the demo is showing.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct SceneCaption {
    /// The name of the scene.
    pub step: String,
    /// The property that the scene demonstrates.
    pub claim: String,
    /// The condition that stops the scene's timer.
    pub goal: String,
    /// The scene's time limit, in milliseconds.
    pub bound: u64,
    /// What the demo is doing to prepare the cluster for the scene. Absent once the scene has
    /// begun.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preparation: Option<String>,
}

/// The result of a scene.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Scene"))]
#[serde(default)]
pub struct SceneResult {
    /// The name of the scene.
    pub step: String,
    /// The property that the scene demonstrates.
    pub claim: String,
    /// The condition that stops the scene's timer.
    pub goal: String,
    /// The observed result.
    pub seen: String,
    /// The scene's time limit, in milliseconds.
    pub bound: u64,
    /// Whether the scene reached its goal, even if it exceeded the time limit.
    pub done: bool,
    /// Whether the scene reached its goal within the time limit.
    pub ok: bool,
    /// The time from the scene's first action until its goal was reached, in milliseconds.
    pub ms: u64,
    /// The number of bytes that all nodes sent during the scene.
    pub bytes: u64,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("post", "/v1/demo/kill")
            .id("kill_node")
            .scope("admin")
            .summary("Kill a node, like `kill -9`.")
            .body::<NodeRequest>()
            .json::<Done>("The action was applied."),
        Operation::new("post", "/v1/demo/pause")
            .id("pause_node")
            .scope("admin")
            .summary("Pause a node, like SIGSTOP.")
            .body::<NodeRequest>()
            .json::<Done>("The action was applied."),
        Operation::new("post", "/v1/demo/resume")
            .id("resume_node")
            .scope("admin")
            .summary("Resume a paused node, like SIGCONT.")
            .body::<NodeRequest>()
            .json::<Done>("The action was applied."),
        Operation::new("post", "/v1/demo/restart")
            .id("restart_node")
            .scope("admin")
            .summary("Restart a node as a new process.")
            .body::<NodeRequest>()
            .json::<Done>("The action was applied."),
        Operation::new("post", "/v1/demo/cut")
            .id("partition_nodes")
            .scope("admin")
            .summary(
                "Partition these nodes from all others, in both directions or only for \
                 inbound or outbound traffic.",
            )
            .body::<Partition>()
            .json::<Done>("The action was applied."),
        Operation::new("post", "/v1/demo/heal")
            .id("heal_partitions")
            .scope("admin")
            .summary("Heal all partitions.")
            .json::<Done>("The action was applied."),
        Operation::new("post", "/v1/demo/loss")
            .id("set_loss")
            .scope("admin")
            .summary("Drop this percentage of all datagrams.")
            .body::<Loss>()
            .json::<Done>("The action was applied."),
        Operation::new("post", "/v1/demo/play")
            .id("play_scene")
            .scope("admin")
            .summary(
                "Interrupt the current scene, prepare the cluster for this one, and \
                 play it.",
            )
            .body::<SceneRequest>()
            .json::<Done>("The preparation has begun. The result will appear in `/v1/scenes`."),
        Operation::new("get", "/v1/demo/copies")
            .id("list_copies")
            .scope("read")
            .summary("Read a key of endpoint state on every node.")
            .query::<CopiesQuery>()
            .json::<KeyCopies>("The copies."),
        Operation::new("get", "/v1/scenes")
            .id("list_scenes")
            .scope("read")
            .summary(
                "List the results of the scenes played so far, in order. Playing a \
                 scene again discards its result.",
            )
            .json::<Vec<SceneResult>>("The scenes."),
    ]
}
