//! The status of a ring member.

use std::fmt;
use std::str::FromStr;

/// How a member takes part in the ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum RingStatus {
    /// It owns nothing yet. Other members may send it the data of its future slots.
    Joining,
    /// It owns its slots.
    Ready,
    /// It owns its slots until it has handed them over.
    Leaving,
    /// It has left the ring: it has handed its slots over and owns nothing. It is still a member of
    /// the cluster, and can become `Ready` again. `Event::Left` reports a member that has left the
    /// cluster instead.
    Left,
}

impl RingStatus {
    /// Stored commands refer to this order.
    pub(crate) const ALL: [RingStatus; 4] =
        [RingStatus::Joining, RingStatus::Ready, RingStatus::Leaving, RingStatus::Left];

    /// Returns the name used in endpoint state and in the HTTP API.
    pub const fn name(self) -> &'static str {
        match self {
            RingStatus::Joining => "joining",
            RingStatus::Ready => "ready",
            RingStatus::Leaving => "leaving",
            RingStatus::Left => "left",
        }
    }

    /// Returns whether the member owns slots now.
    pub fn owns(self) -> bool {
        matches!(self, RingStatus::Ready | RingStatus::Leaving)
    }

    /// Returns whether the member owns slots once all planned joins and leaves have completed.
    pub fn stays(self) -> bool {
        matches!(self, RingStatus::Joining | RingStatus::Ready)
    }
}

impl fmt::Display for RingStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The error for a string that is not the name of a [`RingStatus`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UnknownStatus;

impl FromStr for RingStatus {
    type Err = UnknownStatus;

    fn from_str(text: &str) -> Result<RingStatus, UnknownStatus> {
        RingStatus::ALL.into_iter().find(|status| status.name() == text).ok_or(UnknownStatus)
    }
}
