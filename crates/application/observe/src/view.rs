//! One node's view of its cluster, in terms that are common to all systems.
//!
//! All text in a view comes from the network. Escape it before writing it to a terminal.

use serde::Serialize;
use std::collections::BTreeMap;
use std::net::SocketAddr;

/// What one node knows about its cluster.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct View {
    /// The members by name. A Cassandra endpoint is named by its address and port.
    pub members: BTreeMap<String, Member>,
    /// Recent user events, oldest first. Cassandra has none.
    pub events: Vec<UserEvent>,
    /// Whether the node has stated the address at which it was asked as its own. Serf never says
    /// which member it is.
    pub is_identified: bool,
    /// Whether the node replied in plaintext although the client has a key.
    pub is_unauthenticated: bool,
}

/// A member, as one node sees it.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Member {
    /// Its gossip address. Serf forgets the address of a member that has failed or left.
    pub address: Option<SocketAddr>,
    /// Whether it is running.
    pub status: Status,
    /// The fields that are specific to its system.
    #[serde(flatten)]
    pub details: Details,
}

/// Whether a member is running.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(into = "String")]
pub enum Status {
    /// It is running.
    Alive,
    /// It has missed a probe, and may still refute the suspicion.
    Suspect,
    /// It has stopped responding, or is a Cassandra node that was shut down.
    Failed,
    /// It has left the cluster, or was removed.
    Left,
    /// Its heartbeat has not been watched for long enough to tell.
    Pending,
    /// A state that this client does not know, by its number on the wire.
    Unknown(u64),
}

impl Status {
    /// Returns whether the member is alive or only suspected.
    pub fn is_running(self) -> bool {
        matches!(self, Status::Alive | Status::Suspect)
    }
}

impl From<Status> for String {
    fn from(status: Status) -> String {
        status.to_string()
    }
}

impl std::fmt::Display for Status {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Status::Alive => f.pad("alive"),
            Status::Suspect => f.pad("suspect"),
            Status::Failed => f.pad("failed"),
            Status::Left => f.pad("left"),
            Status::Pending => f.pad("pending"),
            Status::Unknown(number) => f.pad(&format!("state-{number}")),
        }
    }
}

/// The fields of a member that are specific to its system.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Details {
    /// A Cassandra endpoint.
    Cassandra(CassandraDetails),
    /// A Serf or Consul agent.
    Serf(SerfDetails),
}

/// The gossip state of a Cassandra endpoint.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct CassandraDetails {
    /// Its data centre.
    pub datacenter: Option<String>,
    /// Its rack.
    pub rack: Option<String>,
    /// Its release, such as `5.0.9`.
    pub release: Option<String>,
    /// The first word of its `STATUS_WITH_PORT` or `STATUS`, such as `NORMAL`.
    pub state: Option<String>,
    /// Its generation, which changes when it restarts.
    pub generation: i32,
    /// The version of its heartbeat.
    pub heartbeat: i32,
    /// The size of its data in bytes.
    pub load: Option<f64>,
    /// Its schema version.
    pub schema: Option<String>,
    /// The number of its tokens.
    pub tokens: usize,
    /// The suspicion level, from the heartbeats that the asked node has passed on.
    pub phi: Option<f64>,
    /// Its other application states by name. A state that this client does not know is named by its
    /// number.
    pub other_states: BTreeMap<String, String>,
}

/// The gossip state of a Serf or Consul agent.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct SerfDetails {
    /// Its incarnation, unless the node has forgotten it.
    pub incarnation: Option<u32>,
    /// Its tags.
    pub tags: BTreeMap<String, String>,
}

/// A user event of Serf or Consul.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct UserEvent {
    /// Its Lamport time.
    pub time: u64,
    /// Its name.
    pub name: String,
    /// Its payload, with invalid UTF-8 replaced.
    pub payload: String,
}
