//! The errors of describing, registering and resolving services.

use super::capacity::Space;
use super::{MAX_ID_LEN, MAX_INSTANCE_BYTES, MAX_INSTANCES, MAX_NAME_LEN, MAX_SERVICES_PER_NODE};
use bruit_state::Endpoint;

/// The reason why the description of a service is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidService {
    /// This name is empty or too long, or has a character that is not allowed.
    #[error(
        "invalid service name {0:?}: must have 1 to {MAX_NAME_LEN} ASCII letters, digits, \
         hyphens, underscores and dots, with a letter or digit at both ends"
    )]
    Name(String),
    /// The port is zero.
    #[error("invalid service port 0: must be between 1 and 65535")]
    Port,
    /// The tag with this key has an empty key, `=` in its key, or a control character.
    #[error(
        "invalid service tag {0:?}: the key must not be empty or contain `=`, and neither key nor \
         value may contain control characters"
    )]
    Tag(String),
    /// The tags alone take this many bytes, which is more than [`MAX_INSTANCE_BYTES`].
    #[error(
        "service tags of {0} bytes are too large: the limit is {MAX_INSTANCE_BYTES} for the whole \
         instance"
    )]
    TagsTooLarge(usize),
    /// This id is empty, longer than [`MAX_ID_LEN`], or has a control character.
    #[error(
        "invalid instance id {0:?}: must have 1 to {MAX_ID_LEN} bytes and no control characters"
    )]
    Id(String),
    /// This text is neither a unicast IP address nor a host name.
    #[error(
        "invalid service address {0:?}: must be the IP address or host name at which clients \
         reach it, without a port"
    )]
    Address(String),
    /// The weight is zero.
    #[error("invalid weight 0: must be between 1 and 65535; drain the instance instead")]
    Weight,
    /// The metadata entry with this key has an empty key, `=` in its key, or a control character.
    #[error(
        "invalid metadata {0:?}: the key must not be empty or contain `=`, and neither key nor \
         value may contain control characters"
    )]
    Meta(String),
    /// The instance takes this many bytes, which is more than [`MAX_INSTANCE_BYTES`].
    #[error(
        "the instance is too large: its name, id, address, tags and metadata take at least {0} \
         bytes, but the limit is {MAX_INSTANCE_BYTES}"
    )]
    TooLarge(usize),
    /// This verbatim name, id or address is empty or has a control character.
    #[error(
        "invalid service name, id or address {0:?}: must not be empty or contain control \
         characters"
    )]
    Text(String),
}

/// The reason why a service was not registered, or why the catalog is unavailable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ServiceError {
    /// The node does not know the cluster's services: it has just started or merged, or has been
    /// cut off for too long.
    #[error(
        "this node has not synced the list of services with the cluster; wait until it reaches \
         another member, or force-leave the members that are permanently gone"
    )]
    NotSynced,
    /// The node uses partial membership, so it has no endpoint state.
    #[error(
        "services require full membership, but this node uses partial membership; change the \
         membership mode"
    )]
    PartialMembership,
    /// The node was started without services and without endpoint state.
    #[error("services are not enabled; call `Builder::service` or `Builder::state`")]
    Disabled,
    /// The node already has [`MAX_SERVICES_PER_NODE`] instances.
    #[error(
        "too many service instances on this node: the limit is {MAX_SERVICES_PER_NODE}; remove \
         one first"
    )]
    TooManyServices,
    /// The cluster already has [`MAX_INSTANCES`] instances.
    #[error(
        "too many service instances in the cluster: the limit is {MAX_INSTANCES}; remove one \
         first"
    )]
    TooManyInstances,
    /// The node's other keys of endpoint state leave no room.
    #[error(
        "no room for the service in this node's endpoint state, which holds {} keys and {} KiB; \
         remove a key first",
        Endpoint::MAX_VALUES, Endpoint::MAX_BYTES >> 10
    )]
    StateFull,
    /// The application has set this key of endpoint state, which the instance needs.
    #[error("the service needs the state key {0}, which has another value; remove that key first")]
    KeyInUse(String),
    /// The node has stopped or is leaving the cluster.
    #[error("this node has stopped or is leaving the cluster")]
    Stopped,
    /// The node's instances together would exceed their share of its endpoint state.
    #[error(
        "the service instances of this node would take {bytes} bytes in {keys} keys of endpoint \
         state, but the limit is {} bytes in {} keys; remove one, or shorten their tags and \
         metadata",
        Space::BUDGET.bytes, Space::BUDGET.keys
    )]
    NodeFull {
        /// The number of keys that they would take.
        keys: usize,
        /// The number of bytes that they would take.
        bytes: usize,
    },
}
