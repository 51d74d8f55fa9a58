//! The result of comparing the views of several nodes.

use crate::view::{Member, Status, UserEvent};
use serde::Serialize;
use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

/// The state of a cluster according to the nodes that were asked.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Report {
    /// The nodes that are being asked, and the seeds that did not answer.
    pub nodes: Vec<NodeReport>,
    /// The age of the newest view. If no node answers, the fields below keep their last values
    /// while it grows.
    pub age_seconds: Option<u64>,
    /// All members that any node knows, by name.
    pub members: Vec<NamedMember>,
    /// The differences that have lasted longer than gossip needs to resolve them.
    pub disagreements: Vec<Disagreement>,
    /// Recent user events, oldest first.
    pub events: Vec<UserEvent>,
    /// Whether there is nothing to wait for: the nodes have answered or failed, every status is
    /// known, and no difference is too recent to be reported.
    pub settled: bool,
}

impl Report {
    /// Returns whether the latest request to any node succeeded.
    pub fn is_current(&self) -> bool {
        self.nodes.iter().any(NodeReport::is_answering)
    }

    /// Returns the number of answering nodes that are certainly distinct. Any alias may be one of
    /// the others.
    pub fn answering(&self) -> usize {
        let distinct = self.nodes.iter().filter(|node| node.is_answering() && !node.alias).count();
        distinct.max(self.is_current().into())
    }

    /// Returns the number of members with each status.
    pub fn counts(&self) -> BTreeMap<Status, usize> {
        let mut counts = BTreeMap::new();
        for named in self.members.iter() {
            *counts.entry(named.member.status).or_default() += 1;
        }
        counts
    }
}

/// A node that was asked for its view.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct NodeReport {
    /// Its gossip address.
    pub address: SocketAddr,
    /// The time since its last answer.
    pub age_seconds: Option<u64>,
    /// Why the latest request failed.
    pub error: Option<String>,
    /// Whether no member has this address. The node may then be the same as another one, which its
    /// answers do not reveal.
    pub alias: bool,
    /// Whether its last answer was plaintext although the client has a key.
    pub unauthenticated: bool,
}

impl NodeReport {
    /// Returns whether the latest request succeeded.
    pub fn is_answering(&self) -> bool {
        self.age_seconds.is_some() && self.error.is_none()
    }
}

/// A member, as the best informed node sees it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct NamedMember {
    /// Its name.
    pub name: String,
    /// Its state.
    #[serde(flatten)]
    pub member: Member,
}

/// A lasting difference between nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Disagreement {
    /// What differs.
    pub kind: Kind,
    /// The member that it concerns. The schema concerns the whole cluster.
    pub member: Option<String>,
    /// The time since the difference was first seen.
    pub seconds: u64,
    /// Each value, with the nodes that have it.
    pub values: BTreeMap<String, Vec<String>>,
}

/// The subject of a disagreement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// Whether a member is running.
    Status,
    /// Whether a member exists.
    Presence,
    /// The tags of a Serf or Consul agent.
    Tags,
    /// The state of a Cassandra endpoint in the ring.
    State,
    /// The generation of a Cassandra endpoint.
    Generation,
    /// The schema version among the running Cassandra endpoints.
    Schema,
}

impl Kind {
    /// All kinds.
    pub const ALL: [Kind; 6] =
        [Kind::Status, Kind::Presence, Kind::Tags, Kind::State, Kind::Generation, Kind::Schema];
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}
