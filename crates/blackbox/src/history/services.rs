//! What clients of service discovery saw.

use super::Outcome;
use crate::node::Node;
use std::collections::BTreeMap;

/// The service that every node offers. It is registered again whenever a node may have lost it.
pub(crate) const PERMANENT: &str = "web";
/// The service that clients drain and resume.
pub(crate) const DRAINED: &str = "db";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Action {
    /// Registers the service with this serial number as a tag.
    Register(u64),
    Remove,
    Drain,
    Resume,
}

/// A change to a node's own instance of a service.
#[derive(Clone, Debug)]
pub(crate) struct Write {
    pub(crate) node: Node,
    /// The id of the instance.
    pub(crate) service: String,
    pub(crate) action: Action,
    pub(crate) outcome: Outcome,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Instance {
    pub(crate) serial: u64,
    pub(crate) is_draining: bool,
    pub(crate) is_healthy: bool,
}

/// A node's list of all instances, by owner and id.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Listing {
    pub(crate) is_stale: bool,
    pub(crate) instances: BTreeMap<(Node, String), Instance>,
}

/// A listing, or the reason why the node gave none.
pub(crate) type Answer = Result<Listing, String>;

#[derive(Clone, Debug)]
pub(crate) enum Event {
    Write(Write),
    Read(Node, Answer),
    /// The answers of all nodes, once they agreed or at the deadline.
    Snapshot(BTreeMap<Node, Answer>),
}

impl Event {
    /// The name under which the summary counts this operation.
    pub(crate) fn kind(&self) -> Option<&'static str> {
        match self {
            Event::Write(Write { outcome: Outcome::Acknowledged, .. }) => {
                Some("service change, acknowledged")
            }
            Event::Write(_) => Some("service change, refused or unknown outcome"),
            Event::Read(_, Ok(Listing { is_stale: false, .. })) => Some("service list, current"),
            Event::Read(_, Ok(_)) => Some("service list, stale"),
            Event::Read(_, Err(_)) => Some("service list, unavailable"),
            Event::Snapshot(_) => None,
        }
    }
}
