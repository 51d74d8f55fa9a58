//! The routes that exist only in `bruit demo`.

#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};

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
crate::openapi::schema!(Direction, |_| { "enum": [Direction::Both, Direction::In, Direction::Out] });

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

/// The result of an action.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Done {
    /// Always true.
    #[cfg_attr(test, schemars(schema_with = "crate::openapi::always_true"))]
    pub done: bool,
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
            .scope("admin")
            .summary("Demo only: kill a node, like `kill -9`.")
            .body::<NodeRequest>()
            .json::<Done>("The action was applied."),
        Operation::new("post", "/v1/demo/pause")
            .scope("admin")
            .summary("Demo only: pause a node, like SIGSTOP.")
            .body::<NodeRequest>()
            .json::<Done>("The action was applied."),
        Operation::new("post", "/v1/demo/resume")
            .scope("admin")
            .summary("Demo only: resume a paused node, like SIGCONT.")
            .body::<NodeRequest>()
            .json::<Done>("The action was applied."),
        Operation::new("post", "/v1/demo/restart")
            .scope("admin")
            .summary("Demo only: restart a node as a new process.")
            .body::<NodeRequest>()
            .json::<Done>("The action was applied."),
        Operation::new("post", "/v1/demo/cut")
            .scope("admin")
            .summary(
                "Demo only: partition these nodes from all others, in both directions or only for inbound or outbound traffic.",
            )
            .body::<Partition>()
            .json::<Done>("The action was applied."),
        Operation::new("post", "/v1/demo/heal")
            .scope("admin")
            .summary("Demo only: heal all partitions.")
            .json::<Done>("The action was applied."),
        Operation::new("post", "/v1/demo/loss")
            .scope("admin")
            .summary("Demo only: drop this percentage of all datagrams.")
            .body::<Loss>()
            .json::<Done>("The action was applied."),
        Operation::new("get", "/v1/scenes")
            .scope("read")
            .summary("Demo only: list the results of the scenes played so far, in order.")
            .json::<Vec<SceneResult>>("The scenes."),
    ]
}
