//! The events of `/v1/stream`.

use crate::events::InfectionState;
use crate::membership::Member;
use crate::observer::RunState;
#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The query of `/v1/stream`.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct StreamQuery {
    /// Also stream this many sampled packets per second from each watched node (at most 50, and 500
    /// in total), as well as traffic totals, exchanges and averages. These events have no id.
    pub packets: u32,
    /// Also stream the user events that the agent holds without delivering them, marked as
    /// `replayed`. After a gap, stream the events of the window that were in it. For a client that
    /// records which events it has processed.
    pub replay: bool,
}

keywords! {
    /// The kind of an [`Activity`].
    pub enum ActivityKind {
        Up = "up",
        Suspect = "suspect",
        Refuted = "refuted",
        Dead = "dead",
        Left = "left",
        Changed = "changed",
        Event = "event",
        Missed = "missed",
        Infection = "infection",
        State = "state",
        StateRemoved = "state-removed",
        Joined = "joined",
        JoinFailed = "join-failed",
        Mismatch = "mismatch",
        Misdirected = "misdirected",
        NameTaken = "name-taken",
        Isolated = "isolated",
        Reconnected = "reconnected",
        RingAlone = "ring-alone",
        RingUnowned = "ring-unowned",
        RingDiffers = "ring-differs",
        RingHealthy = "ring-well",
        RunState = "runs",
        Loss = "loss",
        Caption = "caption",
        Scene = "scene",
        Packet = "packet",
        Traffic = "traffic",
        Exchange = "exchange",
        Averages = "kept",
        Lagged = "lagged",
    }
}

keywords! {
    /// What a stream has missed, other than events with an id.
    pub enum Missed {
        Packets = "packets",
    }
}

/// An event of the stream. Its kind determines which other fields it has.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Happening"))]
#[serde(default)]
pub struct Activity {
    /// The kind of event.
    pub kind: ActivityKind,
    /// For `packet`, `traffic`, `exchange` and `kept`.
    #[serde(flatten)]
    pub sample: Sample,
    /// For `runs`, `loss`, `caption` and `scene`.
    #[serde(flatten)]
    pub demo: Demo,
    /// The size in bytes of one packet, of the total traffic, or of SYN, ACK and ACK2.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes: Option<Size>,
    /// The watched node that observed this.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at: Option<String>,
    /// Unix time in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 0)))]
    pub at_ms: Option<serde_json::Number>,
    /// The member whose status or record changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub member: Option<Member>,
    /// The node that suspects the member.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The name of the user event, or of the node concerned.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// The origin of a user event, or the sender of a packet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
    /// For `event` and `infection`.
    #[serde(flatten)]
    pub delivery: Delivery,
    /// The node whose state or run state changed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub node: Option<String>,
    /// For `state` and `state-removed`.
    #[serde(flatten)]
    pub change: StateChange,
    /// For `join-failed`, `mismatch` and `ring-differs`.
    #[serde(flatten)]
    pub fault: Fault,
    /// For `missed` and `lagged`.
    #[serde(flatten)]
    pub gap: Gap,
}

impl Activity {
    /// Creates an event that has only its kind.
    pub fn new(kind: ActivityKind) -> Activity {
        Activity { kind, ..Activity::default() }
    }
}

/// A sample of the traffic, an exchange or the averages.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Sample {
    /// The receiver of a packet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
    /// The kinds of the packet's messages, such as `swim.ping`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub messages: Option<Vec<String>>,
    /// The number of packets that all watched nodes sent in this second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub packets: Option<u64>,
    /// The number of sent and received packets that were sampled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sampled: Option<u64>,
    /// The number of sent and received packets that were not sampled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub passed: Option<u64>,
    /// The peer in an exchange.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub with: Option<String>,
    /// The digests that began an exchange.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub syn: Option<Vec<String>>,
    /// The peer's response in an exchange.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ack: Option<Vec<String>>,
    /// The values that ended an exchange.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ack2: Option<Vec<String>>,
    /// The averages of the active standing queries.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kept: Option<Vec<StandingQuery>>,
}

/// What the demo does to its cluster, and the result.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Demo {
    /// Demo only: the node's run state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub runs: Option<RunState>,
    /// Demo only: the injected packet loss, in percent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(max = 100)))]
    pub percent: Option<u32>,
    /// The name of the scene. A `caption` event without it means that the scenes have ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub step: Option<String>,
    /// The property that the scene demonstrates.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub claim: Option<String>,
    /// The condition that stops the scene's timer.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub goal: Option<String>,
    /// For `caption`: what the demo is doing to prepare the cluster for the scene. Absent once the
    /// scene has begun.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub preparation: Option<String>,
    /// The observed result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seen: Option<String>,
    /// The scene's time limit, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bound: Option<u64>,
    /// Whether the scene reached its goal, even if it exceeded the time limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub done: Option<bool>,
    /// Whether the scene reached its goal within the time limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ok: Option<bool>,
    /// The time from the scene's first action until its goal was reached, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ms: Option<u64>,
}

/// A user event, and how it has reached a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Delivery {
    /// The user event's Lamport timestamp.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ltime: Option<u64>,
    /// The user event's id: its origin and serial number, both in hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
    /// The node from which the user event was received, or null at its origin.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("x-nullable" = true)))]
    pub via: Option<Option<String>>,
    /// The number of hops that the user event took.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub hop: Option<u8>,
    /// Present if a later event of the same sender was delivered before the user event.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub late: Option<bool>,
    /// Present if an earlier process of the agent has delivered the user event, or it was sent
    /// before the agent joined.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replayed: Option<bool>,
    /// The time from the sending of a user event until `at_ms`, in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub age_ms: Option<u64>,
    /// For `infection`: the node has stopped forwarding the event.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("enum" = ["removed"])))]
    pub state: Option<InfectionState>,
    /// The user event's payload, if it is valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload: Option<String>,
    /// The user event's payload in base64, if it is not valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub payload_base64: Option<String>,
}

/// A changed or removed key of endpoint state.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct StateChange {
    /// The namespace, if the key is shared.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub namespace: Option<String>,
    /// The key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The new value of the key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
}

/// A failure to join, or to agree with another node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Fault {
    /// The cause of a failure or difference.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub why: Option<String>,
    /// The address through which a join failed, or that of a node with which this one cannot
    /// communicate. If that node opened the connection, the port is the connection's source port.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub address: Option<String>,
    /// The seed name that resolved to `address`, or that could not be resolved.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seed: Option<String>,
}

/// What a node or a stream has missed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Gap {
    /// For `lagged`: present if the missed items are packet samples rather than events with an id.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub of: Option<Missed>,
    /// The number of events that were missed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub missed: Option<u64>,
    /// For `lagged`: the client's last id is from a previous run of the agent.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restarted: Option<bool>,
}

/// One or several sizes, in bytes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Size {
    /// The size of a packet, or a total.
    Total(u64),
    /// The sizes of SYN, ACK and ACK2.
    Exchange([usize; 3]),
}

#[cfg(test)]
crate::openapi::schema!(Size, |_| {
    "type": ["integer", "array"],
    "minimum": 0,
    "items": { "type": "integer" },
});

/// A standing query, as the watched nodes see it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct StandingQuery {
    /// The gauge's name.
    pub number: String,
    /// The member filter, as `key=glob` terms. Empty if the query covers all members.
    pub group: String,
    /// The values at each watched node, keyed by node name.
    pub nodes: BTreeMap<String, Estimate>,
}

/// One node's view of a standing query.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Estimate {
    /// The node's own gauge value.
    pub own: Option<f64>,
    /// The last average that the node received.
    pub average: Option<f64>,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/stream")
            .id("stream_activity")
            .scope("read")
            .summary(
                "Stream cluster activity as server-sent events. Ids have the form \
                 `session.number`, and a stream starts with the id of its position. A gap is \
                 reported as a `lagged` event.",
            )
            .query::<StreamQuery>()
            .header("Last-Event-ID", "Resume after the event with this id.")
            .stream::<Activity>(),
    ]
}
