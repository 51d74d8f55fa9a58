//! A read-only client for the gossip protocols of Cassandra, Serf and Consul.
//!
//! Each system's module has codecs that do no I/O, and a [`Source`] that asks a node for its [`View`] without joining the cluster.

mod source;
mod view;

pub use source::{MAX_INFLATED, MAX_MEMBERS, MAX_MESSAGE, PollError, Session, Source};
pub use view::{CassandraDetails, Details, Member, SerfDetails, Status, UserEvent, View};
