//! Limits how many checks of suspects a node makes in a period.

use crate::view::View;
use bruit_proto::Time;

/// The maximum number per period of each [`Limited`] check.
const MAX_CHECKS: [u32; 4] = [8, 4_096, 32, 256];

/// A check that is limited to so many per period.
#[derive(Clone, Copy)]
pub(super) enum Limited {
    /// Every node pings every suspect, so without a limit a partition would cause n^2 pings at
    /// once. The suspects of a survey do not count, because its own rate limits them.
    LastCall,
    /// The pings that check other members' verdicts, one for each suspicion. The limit covers the
    /// loss of a third of 10,000 members.
    VerdictCheck,
    /// A connection that checks whether a suspect is paused.
    PauseCheck,
    /// The pings that check the deaths that a sync reports. A node can miss hundreds in a mass
    /// failure.
    SyncedDeath,
}

pub(super) struct Limits {
    /// For each [`Limited`] check, when the current period ends and how many were made in it.
    checks: [(Time, u32); 4],
}

bruit_data_structures::idle!(Limits { checks: [(Time::ZERO, 0); 4] });

impl Limits {
    /// Counts a check, and returns whether it is within the limit for the current period.
    pub(super) fn admit(&mut self, check: Limited, view: &View, now: Time) -> bool {
        let period = view.timing().paced(view.config().probe_every);
        let (until, count) = &mut self.checks[check as usize];
        if now >= *until {
            *until = now + period;
            *count = 0;
        }
        *count += 1;
        *count <= MAX_CHECKS[check as usize]
    }
}
