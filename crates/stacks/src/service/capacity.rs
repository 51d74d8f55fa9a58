//! How much of a node's endpoint state its instances may take.

use super::encoding;
use super::{MAX_REASON_LEN, MAX_SERVICES_PER_NODE, Service, ServiceError, Status};
use bruit_state::Endpoint;
use std::iter::Sum;
use std::ops::{Add, Sub};

/// The most that endpoint state counts for the lengths and the version of a key.
const KEY_OVERHEAD: usize = 14;

/// An amount of endpoint state.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Space {
    pub(super) keys: usize,
    pub(super) bytes: usize,
}

impl Space {
    /// All of a node's state.
    pub(super) const STATE: Space =
        Space { keys: Endpoint::MAX_VALUES, bytes: Endpoint::MAX_BYTES };
    /// The share of instances. The rest is left to the announcements of protocols and to the
    /// application.
    pub(super) const BUDGET: Space = Space { keys: 240, bytes: 56 << 10 };

    pub(super) fn of_value(key: &str, value: &str) -> Space {
        Space { keys: 1, bytes: key.len() + value.len() + KEY_OVERHEAD }
    }

    /// Returns what an instance takes with its longest status. Whatever a node has accepted thus
    /// fits when its checks fail, and after a restart.
    pub(super) fn reserved_for(service: &Service) -> Space {
        let longest =
            service.clone().with_status(Status::Warning).with_reason(&" ".repeat(MAX_REASON_LEN));
        let entries = encoding::encode(&longest, 0);
        entries.iter().map(|entry| Space::of_value(&entry.key, &entry.value)).sum()
    }

    pub(super) fn fits(self, limit: Space) -> bool {
        self.keys <= limit.keys && self.bytes <= limit.bytes
    }
}

impl Add for Space {
    type Output = Space;

    fn add(self, other: Space) -> Space {
        Space { keys: self.keys + other.keys, bytes: self.bytes + other.bytes }
    }
}

/// Saturates at zero.
impl Sub for Space {
    type Output = Space;

    fn sub(self, other: Space) -> Space {
        Space {
            keys: self.keys.saturating_sub(other.keys),
            bytes: self.bytes.saturating_sub(other.bytes),
        }
    }
}

impl Sum for Space {
    fn sum<I: Iterator<Item = Space>>(all: I) -> Space {
        all.fold(Space::default(), Add::add)
    }
}

/// Checks that one node can hold all these instances, whatever their status.
///
/// # Errors
/// Returns [`ServiceError::TooManyServices`] or [`ServiceError::NodeFull`].
pub fn check_capacity<'a>(
    services: impl IntoIterator<Item = &'a Service>,
) -> Result<(), ServiceError> {
    check_reservations(services.into_iter().map(Space::reserved_for))
}

pub(super) fn check_reservations(mut all: impl Iterator<Item = Space>) -> Result<(), ServiceError> {
    let total: Space = all.by_ref().take(MAX_SERVICES_PER_NODE).sum();
    if all.next().is_some() {
        return Err(ServiceError::TooManyServices);
    }
    if !total.fits(Space::BUDGET) {
        return Err(ServiceError::NodeFull { keys: total.keys, bytes: total.bytes });
    }
    Ok(())
}
