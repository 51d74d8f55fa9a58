//! A read-only client for the gossip protocols of Cassandra, Serf and Consul.
//!
//! Each system's module has codecs that do no I/O, and a [`Source`] that asks a node for its
//! [`View`] without joining the cluster. An [`Observation`] asks several nodes, and its [`Tracker`]
//! compares their views.

pub mod cassandra;
mod compare;
mod observation;
mod report;
mod selection;
pub mod serf;
mod source;
mod tracker;
mod view;

pub use observation::Observation;
pub use report::{Disagreement, Kind, NamedMember, NodeReport, Report};
pub use source::{MAX_INFLATED, MAX_MEMBERS, MAX_MESSAGE, PollError, Session, Source};
pub use tracker::{Denied, MAX_NODES, Tracker};
pub use view::{CassandraDetails, Details, Member, SerfDetails, Status, UserEvent, View};
