//! The member list, joining and leaving.

#[cfg(test)]
use crate::openapi::Operation;
use crate::tags::Tags;
use serde::{Deserialize, Serialize};

keywords! {
    /// The status of a member.
    pub enum MemberStatus {
        Alive = "alive",
        Suspect = "suspect",
        Dead = "dead",
        Left = "left",
    }
}

keywords! {
    /// Whether a node tracks all members, a few neighbours, or both.
    pub enum MembershipMode {
        Full = "full",
        Both = "both",
        Partial = "partial",
    }
}

/// A member of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Member {
    /// The member's name.
    pub name: String,
    /// The member's status.
    #[cfg_attr(test, schemars(extend("type" = "string")))]
    pub status: MemberStatus,
    /// The advertised addresses.
    pub addresses: Vec<String>,
    /// The tags.
    pub tags: Tags,
    /// The incarnation number to which the status applies.
    pub incarnation: u64,
    /// How long this agent has seen the member in this status, in milliseconds.
    pub since_ms: u64,
    /// The last round trip from this agent to the member. Present only if the request has
    /// `rtt=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rtt: Option<Rtt>,
}

/// The last direct ping that a member acknowledged. Both fields are null if its current process has
/// acknowledged none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default)]
pub struct Rtt {
    /// The round-trip time, in microseconds.
    pub us: Option<u64>,
    /// The age of this sample, in milliseconds.
    pub age_ms: Option<u64>,
}

/// The query of `GET /v1/members`.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MembersQuery {
    /// Only list members with this status.
    #[cfg_attr(test, schemars(extend("type" = "string")))]
    pub status: Option<MemberStatus>,
    /// List the missing members instead: all that have failed and were not removed, including
    /// those that died too long ago to be listed otherwise.
    pub missing: bool,
    /// Include the last round trip to each member.
    pub rtt: bool,
}

/// The query of `GET /v1/members/{name}`.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MemberQuery {
    /// Include the last round trip to the member.
    pub rtt: bool,
}

/// The number of members with each status.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default)]
pub struct MemberCounts {
    /// Members that are alive, including the local node.
    pub alive: usize,
    /// Members that are suspected of having failed.
    pub suspect: usize,
    /// Members that have failed.
    pub dead: usize,
    /// Members that have left.
    pub left: usize,
}

impl MemberCounts {
    /// Returns each status and its count, in alphabetical order.
    pub fn by_status(&self) -> [(&'static str, usize); 4] {
        [("alive", self.alive), ("dead", self.dead), ("left", self.left), ("suspect", self.suspect)]
    }
}

/// The views of an agent that uses partial membership.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Peers {
    /// The membership mode.
    #[cfg_attr(test, schemars(extend("enum" = ["both", "partial"])))]
    pub membership: MembershipMode,
    /// The estimated number of nodes in the cluster. Exact up to 16.
    #[cfg_attr(test, schemars(range(min = 1)))]
    pub size: u32,
    /// The active view.
    pub neighbours: Vec<Peer>,
    /// The passive view: the nodes that replace failed neighbours.
    pub reserve: Vec<Peer>,
    /// A node that this agent tried to join through and that belongs to a full-membership cluster.
    pub full: Option<String>,
}

/// A node in a partial view.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Peer {
    /// The node's name.
    pub name: String,
    /// The advertised addresses.
    pub addresses: Vec<String>,
}

/// A request to create a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default, deny_unknown_fields)]
pub struct Init {
    /// Proceed even if seeds are silent or do not resolve.
    pub force: bool,
}

/// The cluster that has been created.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct NewCluster {
    /// The id of the cluster, in hexadecimal.
    pub cluster: String,
}

/// A request to join a cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Join {
    /// The seeds. Each is `host:port` (the port defaults to 7946), or a DNS SRV service name.
    #[cfg_attr(test, schemars(length(min = 1, max = 256)))]
    pub addresses: Vec<String>,
}

/// The result of a join.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Joined {
    /// Always true.
    #[cfg_attr(test, schemars(schema_with = "crate::openapi::always_true"))]
    pub joined: bool,
    /// The number of live members known after the join.
    pub live: usize,
}

/// A request to leave the cluster.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Leave {
    /// Leave without handing over data.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
}

/// The result of a leave.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Left {
    /// Always true.
    #[cfg_attr(test, schemars(schema_with = "crate::openapi::always_true"))]
    pub left: bool,
    /// Present if no member has acknowledged the leave, so that they may list the agent as dead
    /// instead, if the agent was the last replica, or if it leaves discarded writes behind.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// A request to mark a failed member as left.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ForceLeave {
    /// The member's name.
    pub name: String,
    /// Also remove the member from the member list.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(test, schemars(extend("default" = false)))]
    pub prune: bool,
    /// Proceed even if the member responds to a ping.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[cfg_attr(test, schemars(extend("default" = false)))]
    pub force: bool,
}

/// A request to give up the missing members that are not listed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct ForceLeaveUnlisted {
    /// Prune them instead of listing them as left.
    #[serde(default)]
    pub prune: bool,
}

/// The result of a force-leave.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ForcedLeave {
    /// The member's name.
    pub name: String,
    /// Whether the member was also removed from the member list.
    pub pruned: bool,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/members")
            .id("list_members")
            .scope("read")
            .summary("List all known members, sorted by name.")
            .query::<MembersQuery>()
            .json::<Vec<Member>>("The members."),
        Operation::new("get", "/v1/peers")
            .id("get_partial_view")
            .scope("read")
            .summary(
                "Get the partial view of an agent that uses partial membership. Returns 409 under \
                 full membership.",
            )
            .json::<Peers>("The active and passive views."),
        Operation::new("get", "/v1/members/{name}")
            .id("get_member")
            .scope("read")
            .summary("Get one member.")
            .path("name", "The member's name.")
            .query::<MemberQuery>()
            .json::<Member>("The member."),
        Operation::new("post", "/v1/init")
            .id("init_cluster")
            .scope("admin")
            .summary(
                "Create a cluster. Fails with the problem `init-refused` if the agent or a seed \
                 belongs to one, or if a seed is silent. This can take 40 seconds.",
            )
            .optional_body::<Init>()
            .json::<NewCluster>("The cluster has been created."),
        Operation::new("post", "/v1/join")
            .id("join_cluster")
            .scope("admin")
            .summary("Join a cluster through the given seeds.")
            .body::<Join>()
            .json::<Joined>(
                "The agent has received the member list from the first seed to respond.",
            ),
        Operation::new("post", "/v1/leave")
            .id("leave_cluster")
            .scope("admin")
            .summary(
                "Hand over key-value data and events, leave the cluster gracefully and exit. If \
                 no other node confirms them, the request fails with the problem `not-safe` and \
                 the agent keeps running.",
            )
            .query::<crate::observer::AtQuery>()
            .optional_body::<Leave>()
            .json::<Left>("The agent has left."),
        Operation::new("post", "/v1/force-leave")
            .id("force_leave")
            .scope("admin")
            .summary(
                "Mark a failed member as left. Unless forced, returns 409 if the member responds \
                 to a ping, because it would refute the change.",
            )
            .body::<ForceLeave>()
            .json::<ForcedLeave>("The member has been marked as left."),
        Operation::new("post", "/v1/force-leave/unlisted")
            .id("force_leave_unlisted")
            .scope("admin")
            .summary(
                "Mark the members as left that died too long ago to be listed. A restarted agent \
                 also stops waiting for silent seeds.",
            )
            .body::<ForceLeaveUnlisted>()
            .json::<Vec<ForcedLeave>>("The members that have been marked as left."),
        Operation::new("post", "/v1/force-leave/left")
            .id("prune_left_members")
            .scope("admin")
            .summary(
                "Prune every member that has left, including those that only the history names. \
                 Returns 503 unless the agent is in contact with its cluster.",
            )
            .json::<Vec<ForcedLeave>>("The members that have been pruned, sorted by name."),
    ]
}
