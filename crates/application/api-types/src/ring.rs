//! The consistent hash ring.

#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};

keywords! {
    /// A member's status in the ring.
    pub enum RingStatus {
        Joining = "joining",
        Ready = "ready",
        Leaving = "leaving",
        Left = "left",
    }
}

/// The query of `GET /v1/ring`.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RingQuery {
    /// Also query each member for its ring version, which takes up to a second.
    pub compare: bool,
}

/// One node's view of the ring.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Ring {
    /// The total number of slots to which keys are hashed.
    pub slots: u16,
    /// A hash that is equal on nodes that agree on the slot owners, or null if the ring has no
    /// owners.
    pub version: Option<String>,
    /// Whether the node has received the ring status of other members, or has determined that it is
    /// alone.
    pub synced: bool,
    /// The ring members, sorted by name.
    pub members: Vec<RingMember>,
}

/// A member of the ring.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RingMember {
    /// The member's name.
    pub name: String,
    /// The member's ring status, which says whether it owns slots. It is independent of its status
    /// in the member list.
    pub standing: RingStatus,
    /// The member's `zone` tag.
    pub zone: Option<String>,
    /// The number of slots of which the member is the primary owner.
    pub slots: u32,
    /// Whether the member's slots are held for it while it is down or not yet ready again.
    pub held: bool,
    /// The member's own ring version, or null if it was not queried, did not respond, or has a ring
    /// without owners.
    pub version: Option<String>,
    /// How the member's ring differs from the local one, if it does.
    pub differs: Option<Difference>,
}

/// A difference between two rings.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(inline))]
#[serde(default)]
pub struct Difference {
    /// The likely cause.
    pub why: String,
    /// How long this agent has observed the difference, in milliseconds.
    pub since_ms: u64,
}

/// The query of `GET /v1/ring/plan`.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct PlanQuery {
    /// The number of owners per slot.
    #[cfg_attr(test, schemars(range(min = 1, max = 16), extend("default" = 1)))]
    pub n: Option<usize>,
    /// Include the slot numbers.
    pub list: bool,
}

/// Slot moves, grouped by source and destination.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Moves"))]
#[serde(default)]
pub struct Plan {
    /// The planned moves.
    pub moves: Vec<Move>,
    /// The moves of the last ring change.
    pub moved: Vec<Move>,
}

/// The slots that move from one member to another.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Move {
    /// The previous owner, or null if the ring was empty.
    pub from: Option<String>,
    /// The new owner.
    pub to: String,
    /// The number of slots.
    #[cfg_attr(test, schemars(range(min = 1)))]
    pub slots: usize,
    /// The slot numbers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub list: Option<Vec<u16>>,
}

/// The query of a lookup.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct OwnersQuery {
    /// The number of owners to return.
    #[cfg_attr(test, schemars(extend("default" = 1)))]
    pub n: Option<usize>,
}

/// The owners of a key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Owners {
    /// The key.
    pub key: String,
    /// The key's slot.
    pub slot: u16,
    /// The owners, primary owner first.
    pub owners: Vec<Owner>,
}

/// An owner of a key.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Owner {
    /// The member's name.
    pub name: String,
    /// The advertised addresses.
    pub addresses: Vec<String>,
    /// The member's `zone` tag.
    pub zone: Option<String>,
    /// The address at which the owner accepts requests for its keys, if it advertises one.
    pub serves: Option<String>,
    /// Whether the owner is currently not serving, while its slots are held for it.
    pub held: bool,
}

/// A request to set the agent's ring status.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewStatus {
    /// The new ring status.
    pub standing: RingStatus,
}

/// A request to drain a member.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Drain {
    /// The member to drain. Defaults to this agent.
    #[cfg_attr(test, schemars(extend("x-nullable" = true)))]
    pub name: Option<String>,
    /// How long the member stays `leaving` and keeps its slots, in milliseconds.
    #[serde(default)]
    pub within_ms: u64,
}

/// A member's ring status after a change.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct StatusChanged {
    /// The member's name.
    pub name: String,
    /// The resulting ring status.
    #[cfg_attr(test, schemars(extend("type" = "string")))]
    pub standing: RingStatus,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/ring")
            .id("get_ring")
            .scope("read")
            .summary(
                "List the members of the consistent hash ring. Fails with the problem `no-ring` \
                 if this agent is not one of them.",
            )
            .query::<crate::observer::AtQuery>()
            .query::<RingQuery>()
            .json::<Ring>("The ring members, sorted by name."),
        Operation::new("put", "/v1/ring")
            .id("set_ring_status")
            .scope("admin")
            .summary("Set this agent's ring status.")
            .body::<NewStatus>()
            .json::<StatusChanged>("The member's resulting ring status."),
        Operation::new("post", "/v1/ring/drain")
            .id("drain_ring_member")
            .scope("admin")
            .summary(
                "Drain a member, which then gives up its slots. Fails with the problem \
                 `unknown-member` if it is not a ring member.",
            )
            .body::<Drain>()
            .json::<StatusChanged>("The member's resulting ring status."),
        Operation::new("get", "/v1/ring/plan")
            .id("get_ring_plan")
            .scope("read")
            .summary(
                "Get the slot moves that will occur when all joining and leaving members complete \
                 their transitions.",
            )
            .query::<crate::observer::AtQuery>()
            .query::<PlanQuery>()
            .json::<Plan>("The slot moves, grouped by source and destination."),
        Operation::new("get", "/v1/ring/keys/{key}")
            .id("get_owners")
            .scope("read")
            .summary(
                "Get the owners of a key, primary owner first. Fails with the problem `no-owner` \
                 if the ring has no owners.",
            )
            .path("key", "The key: any string, which may contain slashes.")
            .query::<OwnersQuery>()
            .json::<Owners>("The owners."),
    ]
}
