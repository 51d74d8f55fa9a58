//! The errors of registering and resolving services.

use super::{MAX_INSTANCES, MAX_SERVICES_PER_NODE};
use bruit_state::Endpoint;
use std::fmt;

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
    /// The instance exceeds the limit on values of endpoint state, which was configured below its
    /// default.
    TooLarge {
        /// The size of the encoded instance, in bytes.
        size: usize,
        /// The limit, in bytes.
        limit: usize,
    },
    /// The application has set this key of endpoint state, which the instance needs.
    KeyInUse(String),
    /// The node has stopped or is leaving the cluster.
    Stopped,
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
            ServiceError::TooLarge { size, limit } => {
                write!(
                    f,
                    "the service takes {size} bytes, but values of endpoint state are limited to \
                     {limit}; use fewer tags"
                )
            }
            ServiceError::KeyInUse(key) => {
                write!(
                    f,
                    "the service needs the state key {key}, which has another value; remove that \
                     key first"
                )
            }
            ServiceError::Stopped => f.write_str("this node has stopped or is leaving the cluster"),
        }
    }
}

impl std::error::Error for ServiceError {}
