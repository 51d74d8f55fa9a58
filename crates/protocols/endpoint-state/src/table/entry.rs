use crate::{Endpoint, Status};
use bruit_data_structures::ArrivalWindow;
use bruit_proto::{Duration, Time};
use std::num::NonZero;

/// A node's published state, and the local node's observations of it.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) endpoint: Endpoint,
    pub(crate) alive: bool,
    pub(crate) last_seen: LastSeen,
    /// The time of the outstanding echo request.
    pub(crate) echo: Option<EchoSent>,
    pub(crate) arrivals: Option<ArrivalWindow>,
    /// Whether the last evaluation of phi contradicted `alive`.
    pub(crate) phi_disagrees: bool,
    /// Whether membership reported a graceful leave.
    pub(crate) left: bool,
    /// Whether a peer still replicates the node for a shared value that this copy has rejected.
    pub(crate) is_needed_elsewhere: bool,
    pub(super) is_retired: bool,
}

impl Entry {
    pub(crate) fn new(now: Time) -> Entry {
        Entry {
            endpoint: Endpoint::default(),
            alive: false,
            last_seen: LastSeen::from(now),
            echo: None,
            arrivals: None,
            phi_disagrees: false,
            left: false,
            is_needed_elsewhere: false,
            is_retired: false,
        }
    }

    /// Returns whether the node has [departed](crate::expiry) and is no longer replicated.
    pub(crate) fn is_retired(&self) -> bool {
        self.is_retired
    }

    /// Returns whether checksums and lists of digests cover the node.
    pub(super) fn is_replicated(&self) -> bool {
        !self.is_retired && !self.endpoint.is_blank()
    }

    /// Returns whether the node has stopped, or has been dead for `threshold`, so that its digest
    /// no longer changes.
    pub(crate) fn is_dormant(&self, now: Time, threshold: Duration) -> bool {
        let gone = self.left || self.endpoint.status != Status::Running;
        !self.alive && (gone || self.last_seen.age(now) >= threshold)
    }

    /// Returns the seconds since the last sign of life, for a delta. It rounds up, so that
    /// forwarding never makes a copy younger.
    pub(crate) fn age(&self, now: Time) -> u32 {
        if self.alive {
            return 0;
        }
        let age = self.last_seen.age(now) + Duration::from_millis(999);
        u32::try_from(age.as_secs()).unwrap_or(u32::MAX)
    }
}

/// The time of a node's last sign of life, in microseconds of local time. It accounts for the age
/// that forwarded copies carry, so it is negative if it precedes the local node's start.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastSeen(i64);

impl LastSeen {
    pub(crate) fn from(now: Time) -> LastSeen {
        LastSeen(now.0 as i64)
    }

    /// Returns the time `seconds` before `now`.
    pub(crate) fn aged(seconds: u32, now: Time) -> LastSeen {
        LastSeen(now.0 as i64 - i64::from(seconds) * 1_000_000)
    }

    pub(crate) fn age(self, now: Time) -> Duration {
        Duration::from_micros((now.0 as i64).saturating_sub(self.0).max(0) as u64)
    }
}

/// The time of an echo request, stored plus one microsecond so that `Option<EchoSent>` needs no
/// extra space.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EchoSent(NonZero<u64>);

impl EchoSent {
    pub(crate) fn at(now: Time) -> EchoSent {
        EchoSent(NonZero::<u64>::MIN.saturating_add(now.0))
    }

    pub(crate) fn age(self, now: Time) -> Duration {
        now.since(Time(self.0.get() - 1))
    }
}
