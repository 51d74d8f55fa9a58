//! The errors of describing, registering and resolving services.

use super::capacity::Space;
use super::{MAX_ID_LEN, MAX_INSTANCE_BYTES, MAX_INSTANCES, MAX_NAME_LEN, MAX_SERVICES_PER_NODE};
use bruit_state::Endpoint;
use std::fmt;

/// The reason why the description of a service is invalid.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum InvalidService {
    /// This name is empty or too long, or has a character that is not allowed.
    Name(String),
    /// The port is zero.
    Port,
    /// The tag with this key has an empty key, `=` in its key, or a control character.
    Tag(String),
    /// The tags alone take this many bytes, which is more than [`MAX_INSTANCE_BYTES`].
    TagsTooLarge(usize),
    /// This id is empty, longer than [`MAX_ID_LEN`], or has a control character.
    Id(String),
    /// This text is neither a unicast IP address nor a host name.
    Address(String),
    /// The weight is zero.
    Weight,
    /// The metadata entry with this key has an empty key, `=` in its key, or a control character.
    Meta(String),
    /// The instance takes this many bytes, which is more than [`MAX_INSTANCE_BYTES`].
    TooLarge(usize),
    /// This verbatim name, id or address is empty or has a control character.
    Text(String),
}

impl fmt::Display for InvalidService {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            InvalidService::Name(name) => write!(
                f,
                "invalid service name {name:?}: must have 1 to {MAX_NAME_LEN} ASCII letters, \
                 digits, hyphens, underscores and dots, with a letter or digit at both ends"
            ),
            InvalidService::Port => {
                f.write_str("invalid service port 0: must be between 1 and 65535")
            }
            InvalidService::Tag(key) => write!(
                f,
                "invalid service tag {key:?}: the key must not be empty or contain `=`, and \
                 neither key nor value may contain control characters"
            ),
            InvalidService::TagsTooLarge(size) => {
                write!(
                    f,
                    "service tags of {size} bytes are too large: the limit is \
                     {MAX_INSTANCE_BYTES} for the whole instance"
                )
            }
            InvalidService::Id(id) => {
                write!(
                    f,
                    "invalid instance id {id:?}: must have 1 to {MAX_ID_LEN} bytes and no control \
                     characters"
                )
            }
            InvalidService::Address(text) => write!(
                f,
                "invalid service address {text:?}: must be the IP address or host name at which \
                 clients reach it, without a port"
            ),
            InvalidService::Weight => f.write_str(
                "invalid weight 0: must be between 1 and 65535; drain the instance instead",
            ),
            InvalidService::Meta(key) => write!(
                f,
                "invalid metadata {key:?}: the key must not be empty or contain `=`, and neither \
                 key nor value may contain control characters"
            ),
            InvalidService::Text(text) => write!(
                f,
                "invalid service name, id or address {text:?}: must not be empty or contain \
                 control characters"
            ),
            InvalidService::TooLarge(size) => write!(
                f,
                "the instance is too large: its name, id, address, tags and metadata take at \
                 least {size} bytes, but the limit is {MAX_INSTANCE_BYTES}"
            ),
        }
    }
}

impl std::error::Error for InvalidService {}

/// The reason why a service was not registered, or why the catalog is unavailable.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ServiceError {
    /// The node does not know the cluster's services: it has just started or merged, or has been
    /// cut off for too long.
    NotSynced,
    /// The node uses partial membership, so it has no endpoint state.
    PartialMembership,
    /// The node was started without services and without endpoint state.
    Disabled,
    /// The node already has [`MAX_SERVICES_PER_NODE`] instances.
    TooManyServices,
    /// The cluster already has [`MAX_INSTANCES`] instances.
    TooManyInstances,
    /// The node's other keys of endpoint state leave no room.
    StateFull,
    /// The application has set this key of endpoint state, which the instance needs.
    KeyInUse(String),
    /// The node has stopped or is leaving the cluster.
    Stopped,
    /// The node's instances together would exceed their share of its endpoint state.
    NodeFull {
        /// The number of keys that they would take.
        keys: usize,
        /// The number of bytes that they would take.
        bytes: usize,
    },
}

impl fmt::Display for ServiceError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ServiceError::NotSynced => f.write_str(
                "this node has not synced the list of services with the cluster; wait until it \
                 reaches another member, or force-leave the members that are permanently gone",
            ),
            ServiceError::PartialMembership => f.write_str(
                "services require full membership, but this node uses partial membership; change \
                 the membership mode",
            ),
            ServiceError::Disabled => {
                f.write_str("services are not enabled; call `Builder::service` or `Builder::state`")
            }
            ServiceError::TooManyServices => {
                write!(
                    f,
                    "too many service instances on this node: the limit is \
                     {MAX_SERVICES_PER_NODE}; remove one first"
                )
            }
            ServiceError::TooManyInstances => {
                write!(
                    f,
                    "too many service instances in the cluster: the limit is {MAX_INSTANCES}; \
                     remove one first"
                )
            }
            ServiceError::StateFull => write!(
                f,
                "no room for the service in this node's endpoint state, which holds {} keys and \
                 {} KiB; remove a key first",
                Endpoint::MAX_VALUES,
                Endpoint::MAX_BYTES >> 10
            ),
            ServiceError::KeyInUse(key) => {
                write!(
                    f,
                    "the service needs the state key {key}, which has another value; remove that \
                     key first"
                )
            }
            ServiceError::NodeFull { keys, bytes } => write!(
                f,
                "the service instances of this node would take {bytes} bytes in {keys} keys of \
                 endpoint state, but the limit is {} bytes in {} keys; remove one, or shorten \
                 their tags and metadata",
                Space::BUDGET.bytes,
                Space::BUDGET.keys
            ),
            ServiceError::Stopped => f.write_str("this node has stopped or is leaving the cluster"),
        }
    }
}

impl std::error::Error for ServiceError {}
