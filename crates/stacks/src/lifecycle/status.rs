//! What the lifecycle reports.

use super::Obstacle;
use std::fmt;

/// Where a node stands in its cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum Phase {
    /// The node has not found its cluster, and has not determined that there is none.
    #[default]
    Searching,
    /// The node has found or started its cluster, and its member list can be relied on.
    Member,
    /// The node belongs to a cluster, but no other member confirms its view. It may be the one that
    /// has failed.
    CutOff,
    /// The node waits for other nodes to confirm its data and events before it leaves.
    HandingOver,
    /// The node is recording and announcing its leave.
    Leaving,
    /// The node has left, and its process may exit.
    Left,
}

impl Phase {
    /// Returns the name of the phase in status output and metrics.
    pub fn name(self) -> &'static str {
        match self {
            Phase::Searching => "searching",
            Phase::Member => "member",
            Phase::CutOff => "cut-off",
            Phase::HandingOver => "handing-over",
            Phase::Leaving => "leaving",
            Phase::Left => "left",
        }
    }

    /// Returns whether a graceful leave has begun.
    pub fn is_departing(self) -> bool {
        matches!(self, Phase::HandingOver | Phase::Leaving | Phase::Left)
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The reason why a node is not a [member](Phase::Member) of its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum Wait {
    /// The node has just started, and gives a cluster that knows it time to call. This ends within
    /// seconds.
    #[error("it has just started, and listens for members that know it")]
    Listening,
    /// The lookup of a seed is still running, has failed, or has found no address. Repair name
    /// resolution, or restart the node without that seed.
    #[error("a seed has not been resolved")]
    Lookup,
    /// A seed has not answered. Start it, or restart the node without that seed. If no cluster is
    /// running, a forced `init` creates one without it.
    #[error("a seed has not answered")]
    Seeds,
    /// The seeds have answered, but have not found their cluster themselves. End their wait.
    #[error("its seeds have not found the cluster themselves")]
    SeedsSearching,
    /// Too few nodes have met to form a new cluster. Start more, or restart the node with a lower
    /// `bootstrap_expect`.
    #[error("{met} of the {expected} nodes that form a new cluster have met")]
    Nodes {
        /// The number of nodes that have met, including this one.
        met: u32,
        /// The configured number.
        expected: u32,
    },
    /// A member of the cluster is running, but this node's member list has not matched its own yet.
    /// If that lasts, the network blocks UDP or TCP.
    #[error("its member list has not matched that of a member yet")]
    Confirmation,
    /// The node has lost contact with its members. Reconnect or start one, or remove them with a
    /// force-leave.
    #[error("it has lost contact with the other members")]
    Members,
    /// A mistake in the setup keeps the node from its cluster. Only errors have this reason:
    /// [`Status::wait`] shows whom the node waits for.
    #[error("{0}")]
    Blocked(Obstacle),
    /// With manual bootstrap, the node has found no cluster. Make its cluster reachable, or create
    /// one with `init` if this is the first start.
    #[error("it has found no cluster, and only `init` creates one")]
    Init,
}

/// A node's report on its lifecycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Status {
    /// Where the node stands.
    pub phase: Phase,
    /// What keeps the node from being a member of its cluster. `None` if it is one, or was one when
    /// it began to leave.
    pub wait: Option<Wait>,
    /// Whether this process has found its cluster. A node that is cut off right after a restart has
    /// not.
    pub has_found_cluster: bool,
    /// Whether the handover failed in the node's last attempt to leave. The next two fields give
    /// the cause.
    pub handover_failed: bool,
    /// Whether no other replica confirmed the node's key-value data in that attempt.
    #[cfg_attr(feature = "serde", serde(default))]
    pub data_unconfirmed: bool,
    /// Whether the node had an event that no other node confirmed in that attempt.
    #[cfg_attr(feature = "serde", serde(default))]
    pub events_unconfirmed: bool,
    /// Whether the node has left without an acknowledgement from any member. They may then list it
    /// as dead instead.
    pub leave_unconfirmed: bool,
    /// Whether the node has left as the last replica of the key-value store. That ends the cluster,
    /// whose keys are then only in the data directories.
    #[cfg_attr(feature = "serde", serde(skip))]
    pub was_last_replica: bool,
}

impl Status {
    /// Returns whether the node only gives its cluster time to reach it, which ends within seconds.
    pub fn is_listening(self) -> bool {
        self.wait == Some(Wait::Listening) && !self.phase.is_departing()
    }
}

impl Default for Status {
    /// Returns the status of a node that has not started yet.
    fn default() -> Status {
        Status {
            phase: Phase::Searching,
            wait: Some(Wait::Listening),
            has_found_cluster: false,
            handover_failed: false,
            data_unconfirmed: false,
            events_unconfirmed: false,
            leave_unconfirmed: false,
            was_last_replica: false,
        }
    }
}
