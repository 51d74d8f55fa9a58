use bruit_proto::{Duration, Time, Wall};

/// A deadline on both clocks of one node. It has passed as soon as either clock has reached it.
///
/// The monotonic clock may stop while a virtual machine is frozen, and the wall clock can be set
/// back, so neither suffices alone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Deadline {
    /// The deadline on the monotonic clock.
    pub monotonic: Time,
    /// The deadline on the wall clock.
    pub wall: Wall,
}

impl Deadline {
    /// Returns the deadline that is `timeout` after these clock readings.
    pub fn after(now: Time, wall: Wall, timeout: Duration) -> Deadline {
        let millis = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
        Deadline { monotonic: now + timeout, wall: Wall(wall.0.saturating_add(millis)) }
    }

    /// Returns the time that remains at these clock readings, or zero if the deadline has passed.
    pub fn remaining(self, now: Time, wall: Wall) -> Duration {
        self.monotonic.since(now).min(Duration::from_millis(self.wall.0.saturating_sub(wall.0)))
    }
}
