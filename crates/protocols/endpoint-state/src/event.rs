use crate::{Endpoint, Key, Value};
use bruit_data_structures::Breach;
use bruit_proto::{PeerId, Time};
use std::sync::Arc;

/// An event of endpoint state. The latest value of each key is always reported, but intermediate
/// values may be skipped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// A node was seen for the first time.
    Joined(PeerId),
    /// A node became alive.
    Alive(PeerId),
    /// A node was declared dead.
    Dead(PeerId),
    /// The value of a key changed. For a shared key, this is the value that is now visible. A
    /// removed key is reported with an empty value.
    Changed {
        /// The node that owns or wrote the key.
        node: PeerId,
        /// The key.
        key: Key,
        /// The new value.
        value: Arc<str>,
    },
    /// A node restarted in a new generation, which discards its previous values.
    Restarted(PeerId),
    /// A node was removed or has expired. If it is the local node, it has stopped and must be
    /// restarted to rejoin.
    Removed(PeerId),
}

/// The reason why a command was refused. A refused command changes nothing.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum Refused {
    /// A key name or namespace has this length, which is not between 1 and [`Key::MAX`] bytes, or the
    /// protocol reserves the name for such a value.
    #[error("{}", describe_name(*.0))]
    Name(usize),
    /// The value is too long.
    #[error("value of {size} bytes is too long: the limit is {limit}")]
    Value {
        /// The length of the value, in bytes.
        size: usize,
        /// The limit in bytes, [`Config::value`](crate::Config::value).
        limit: usize,
    },
    /// The value violates the schema of its key.
    #[error("{value:?} for {key} {breach}")]
    Schema {
        /// The key.
        key: Key,
        /// The rejected value.
        value: Arc<str>,
        /// The violated constraint.
        breach: Breach,
    },
    /// This node's state has reached its limit on the number or total size of values.
    #[error(
        "this node's state is full: the limit is {} keys and {} KiB; remove a key first",
        Endpoint::MAX_VALUES,
        Endpoint::MAX_BYTES >> 10
    )]
    Full,
    /// The node is unknown.
    #[error("unknown node {0:?}")]
    Unknown(PeerId),
    /// A node cannot remove itself. Shut it down instead.
    #[error("a node cannot remove itself; shut it down instead")]
    Own,
    /// The node cannot be removed because it is alive.
    #[error("cannot remove node {0:?} because it is alive; shut it down instead")]
    Alive(PeerId),
    /// The namespace has no keys.
    #[error("namespace {0:?} has no keys")]
    Namespace(String),
    /// This namespace is being rebuilt, and only one can be rebuilt at a time.
    #[error("namespace {0:?} is being rebuilt; wait for that to finish")]
    Rebuilding(String),
    /// The membership protocol decides which nodes are members. Use its force-leave instead.
    #[error("members are managed by the membership protocol; use force-leave instead")]
    Membership,
    /// This node has shut down or was removed.
    #[error("this node has shut down or was removed; restart it")]
    Stopped,
}

fn describe_name(length: usize) -> String {
    match length {
        1..=Key::MAX => "the key is reserved; use another name".into(),
        _ => format!("invalid key or namespace of {length} bytes: must be 1 to {} bytes", Key::MAX),
    }
}

/// The visible value of a shared key, and its writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SharedValue<'a> {
    /// The node that wrote the value.
    pub writer: PeerId,
    /// The value.
    pub value: &'a Value,
}

/// A disagreement between membership and phi about whether a node is alive.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Disagreement {
    /// The node in question.
    pub node: PeerId,
    /// The time at which the disagreement was detected.
    pub at: Time,
    /// Whether membership considered the node alive. Phi indicated the opposite.
    pub alive: bool,
    /// The node's phi at that time.
    pub phi: f64,
}
