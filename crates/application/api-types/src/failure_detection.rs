//! Direct pings, and the explanation of a suspicion.

mod report;

pub use report::{Report, ReportStep};

use crate::membership::MemberStatus;
#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};

/// The result of a direct ping.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Pong {
    /// The member's name.
    pub name: String,
    /// The round-trip time, in microseconds.
    pub rtt_us: u64,
}

/// The result of pinging every live member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Reachability {
    /// The number of members that were pinged.
    pub asked: usize,
    /// The number of members that responded.
    pub answered: usize,
    /// The members that did not respond.
    pub silent: Vec<String>,
    /// The round-trip times, in microseconds.
    pub rtt_us: RoundTrips,
}

/// Round-trip statistics.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default)]
pub struct RoundTrips {
    /// The median, or null if no member responded.
    pub median: Option<u64>,
    /// The maximum, or null if no member responded.
    pub max: Option<u64>,
}

/// A member's status and its last suspicion.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Why"))]
#[serde(default)]
pub struct Explanation {
    /// The node's name.
    pub node: String,
    /// The current status, or null if the member has been removed from the member list.
    pub status: Option<MemberStatus>,
    /// How long the member has had this status, in milliseconds.
    pub since_ms: Option<u64>,
    /// The current phi, or null if no heartbeats are received from the member.
    pub phi: Option<f64>,
    /// The last suspicion, if the agent has a record of one.
    pub case: Option<Suspicion>,
    /// The last death, if the agent has a record of one. Later suspicions do not replace it.
    pub last_death: Option<Death>,
    /// The explanation in words, as `bruit why` and the dashboard show it.
    pub report: Report,
}

/// A death as one agent observed it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Death {
    /// Unix time in milliseconds.
    pub at_ms: u64,
    /// When the member came back, as Unix time in milliseconds, or null if it has not.
    pub returned_at_ms: Option<u64>,
    /// The names of the members that suspected it, the initiator first.
    pub accusers: Vec<String>,
    /// The likely cause in words, from the evidence at the time, as in the agent's log.
    pub cause: String,
}

/// A suspicion as one agent observed it.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Case"))]
#[serde(default)]
pub struct Suspicion {
    /// Unix time in milliseconds.
    pub at_ms: u64,
    /// The incarnation number to which the status applies.
    pub incarnation: u64,
    /// The node that reported this to the agent, or null if the agent detected it directly.
    pub heard_from: Option<String>,
    /// The node that first suspected the member, followed by those that confirmed the suspicion.
    /// Empty if it was never suspected.
    pub accusers: Vec<Accuser>,
    /// The agent's local health score at the time, before its own failed probe was counted: from 0
    /// (healthy) to 7.
    pub own_health: u8,
    /// The steps of the agent's own probe. Empty if a peer reported the suspicion.
    pub own_probe: Vec<ProbeStep>,
    /// When the member's host accepted a TCP connection during the suspicion, as Unix time in
    /// milliseconds. That is the evidence for a paused process, which stays suspect for
    /// `pause_tolerance`. Null if it accepted none.
    pub accepted_at_ms: Option<u64>,
    /// The phi at the start of the suspicion.
    pub phi: Option<f64>,
    /// The outcome, or null while the member is still suspected.
    pub end: Option<SuspicionEnd>,
}

/// A node that suspected a member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Accuser {
    /// The node's name.
    pub node: String,
    /// Unix time in milliseconds.
    pub at_ms: u64,
}

keywords! {
    /// What a probe did or observed.
    pub enum ProbeAction {
        Ping = "ping",
        AskHelper = "ask-helper",
        Stream = "stream",
        StreamFailed = "stream-failed",
        Nack = "nack",
        Silence = "silence",
    }
}

/// One step of a probe.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ProbeStep {
    /// Unix time in milliseconds.
    pub at_ms: u64,
    /// The action.
    pub what: ProbeAction,
    /// The node that was asked for an indirect ping, or that sent a nack.
    pub helper: Option<String>,
}

keywords! {
    /// How a suspicion ended.
    pub enum Outcome {
        Refuted = "refuted",
        Dead = "dead",
        Left = "left",
    }
}

/// The end of a suspicion.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct SuspicionEnd {
    /// Unix time in milliseconds.
    pub at_ms: u64,
    /// The outcome.
    pub how: Outcome,
    /// The node that reported this to the agent, or null if the agent detected it directly.
    pub heard_from: Option<String>,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/members/{name}/why")
            .id("explain_member")
            .scope("read")
            .summary(
                "Explain a member's status: its last suspicion as this agent observed it, or how \
                 it died or left without one.",
            )
            .path("name", "The member's name.")
            .json::<Explanation>("The member's status and its last suspicion."),
        Operation::new("post", "/v1/members/{name}/ping")
            .id("ping_member")
            .scope("execute")
            .summary(
                "Ping a member directly, without affecting failure detection. Fails with the \
                 problem `silent` if it does not respond.",
            )
            .path("name", "The member's name.")
            .json::<Pong>("The member responded."),
        Operation::new("post", "/v1/reachability")
            .id("check_reachability")
            .scope("execute")
            .summary(
                "Ping every live member directly. A member counts as silent after three \
                 unanswered pings.",
            )
            .json::<Reachability>("The members that did not respond, and round-trip statistics."),
    ]
}
