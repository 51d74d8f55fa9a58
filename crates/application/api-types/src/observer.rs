//! The snapshots that the web page shows.

use crate::demo::{SceneCaption, SceneResult};
use crate::events::InfectionState;
use crate::membership::{Member, MemberStatus, MembershipMode};
#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The query that selects one of the watched nodes.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AtQuery {
    /// The node that handles the request. Required in the demo; an agent accepts only its own name.
    pub at: Option<String>,
}

keywords! {
    /// The run state of a watched node.
    pub enum RunState {
        Running = "runs",
        Paused = "paused",
        Partitioned = "cut",
        Stopped = "stopped",
    }
}

/// A snapshot of the watched nodes' membership views and recent events.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Picture {
    /// Whether this is the demo, which can inject faults.
    pub demo: bool,
    /// The name of the agent's local node, or null in the demo.
    pub me: Option<String>,
    /// The membership mode of the watched nodes.
    pub membership: MembershipMode,
    /// Whether the watched nodes are ring members.
    pub ring: bool,
    /// An id in /v1/stream. The snapshot reflects all events up to this one.
    pub entry: String,
    /// The time of the snapshot, as Unix time in milliseconds.
    pub now_ms: u64,
    /// The interval between endpoint state rounds, in milliseconds.
    #[cfg_attr(test, schemars(range(min = 1)))]
    pub round_ms: u64,
    /// The packet loss that the demo injects, in percent.
    #[cfg_attr(test, schemars(range(max = 100)))]
    pub loss: u32,
    /// The watched nodes, followed by the other members in their views.
    pub nodes: Vec<PictureNode>,
    /// The view of each watched node that responded, keyed by node name and then by member name.
    pub views: BTreeMap<String, BTreeMap<String, MemberView>>,
    /// The recent events, oldest first.
    #[cfg_attr(test, schemars(length(max = 64)))]
    pub events: Vec<PictureEvent>,
    /// The watched nodes that have each event, keyed by event id.
    pub infections: BTreeMap<String, Vec<Delivery>>,
    /// Demo only: the current scene. Absent once the scenes have ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub caption: Option<SceneCaption>,
    /// Demo only: the results of the scenes played so far, in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scenes: Option<Vec<SceneResult>>,
    /// Demo only: the names of all scenes that can be played, in order.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub steps: Option<Vec<String>>,
}

/// A node in a snapshot.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct PictureNode {
    /// The node's name.
    pub name: String,
    /// The first advertised address.
    pub address: Option<String>,
    /// The member's `zone` tag.
    pub zone: Option<String>,
    /// Whether this process watches the node.
    pub watched: bool,
    /// The node's run state.
    pub runs: RunState,
}

/// One node's view of one member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MemberView {
    /// The member's status.
    pub status: MemberStatus,
    /// The incarnation number to which the status applies.
    pub incarnation: u64,
    /// How long the member has had this status, in milliseconds.
    pub since_ms: u64,
    /// The nodes that suspect the member, while it is suspect.
    pub by: Option<Vec<String>>,
    /// The phi accrual value, if heartbeats are enabled.
    pub phi: Option<f64>,
}

/// A recent event.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct PictureEvent {
    /// The event's id.
    pub id: String,
    /// The event's name.
    pub name: String,
    /// The payload, in base64 if it is not valid UTF-8.
    pub payload: String,
    /// The node at which the event originated.
    pub from: String,
    /// Unix time in milliseconds.
    #[cfg_attr(test, schemars(range(min = 0)))]
    pub at_ms: f64,
    /// The number of watched nodes that had not stopped at that time.
    pub addressed: usize,
}

/// The delivery of an event to a watched node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Delivery {
    /// The node's name.
    pub node: String,
    /// The node from which the event was received.
    pub via: Option<String>,
    /// The number of hops that the event took.
    pub hop: u8,
    /// Unix time in milliseconds.
    #[cfg_attr(test, schemars(range(min = 0)))]
    pub at_ms: f64,
    /// Whether the node still forwards the event.
    #[cfg_attr(test, schemars(extend("enum" = ["infective", "removed"])))]
    pub state: InfectionState,
    /// The time at which the node stopped forwarding the event, as Unix time in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 0)))]
    pub removed_ms: Option<f64>,
}

/// The internal state of a watched node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Inside"))]
#[serde(default)]
pub struct NodeDetails {
    /// The node's name.
    pub name: String,
    /// The Lifeguard local health score; 0 is healthy.
    pub health: u8,
    /// The members, sorted by name.
    pub view: Vec<Member>,
    /// The pending timers.
    pub timers: Vec<Timer>,
    /// The number of events, history entries and endpoints that the node stores.
    pub queue: BTreeMap<String, Option<usize>>,
    /// The most recent sampled packets.
    #[cfg_attr(test, schemars(length(max = 20)))]
    pub packets: Vec<Packet>,
}

/// A pending timer.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Timer {
    /// The timer's name, as `protocol.timer`.
    pub name: String,
    /// The time until it fires, in milliseconds.
    pub in_ms: u64,
}

keywords! {
    /// Whether a packet was received or sent.
    pub enum PacketDirection {
        In = "in",
        Out = "out",
    }
}

/// A sampled packet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Packet {
    /// Unix time in milliseconds.
    pub at_ms: u64,
    /// Whether the packet was received or sent.
    pub dir: PacketDirection,
    /// The other node.
    pub peer: String,
    /// The size, in bytes.
    pub bytes: usize,
    /// Whether the packet was encrypted.
    pub sealed: bool,
    /// The decoded messages.
    pub messages: Vec<String>,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/")
            .id("get_page")
            .public()
            .summary("Get the web page that visualises the cluster.")
            .text(&["text/html"], "HTML."),
        Operation::new("get", "/page/{file}")
            .id("get_page_file")
            .public()
            .summary("Get a static file of the web page.")
            .path("file", "The file name.")
            .text(&["image/svg+xml", "text/css", "text/javascript"], "The file."),
        Operation::new("get", "/v1/picture")
            .id("get_picture")
            .scope("read")
            .summary(
                "Get a snapshot of the watched nodes' membership views and recent events. An \
                 agent watches its local node; the demo watches all of its nodes.",
            )
            .json::<Picture>("The snapshot."),
        Operation::new("get", "/v1/nodes/{name}")
            .id("get_watched_node")
            .scope("read")
            .summary(
                "Get a watched node's members, timers and recent packets. A request enables \
                 packet sampling on that node for five seconds.",
            )
            .path("name", "The node's name.")
            .json::<NodeDetails>("The node's details."),
    ]
}
