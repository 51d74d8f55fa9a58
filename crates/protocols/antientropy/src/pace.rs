use bruit_proto::{Duration, Time};

/// The number of cycles after a change during which exchanges run at the full rate. A node that
/// missed the change is contacted once per cycle on average, so the chance that no peer contacts it
/// in this time is below 1%.
const ACTIVE_CYCLES: u32 = 5;

/// The round trips of an exchange: two by datagram, and two until its stream carries an offer.
const ROUND_TRIPS: u32 = 4;

/// Reduces the rate of exchanges while the data is unchanged and in sync.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Pace {
    /// The total checksum in the last cycle.
    sum: u64,
    /// The number of cycles for which the checksum has not changed.
    steady: u32,
    /// The last total checksum that matched a peer's.
    agreed: Option<u64>,
    /// When the last exchange that takes longer than a cycle should have ended.
    slow_until: Time,
}

impl Pace {
    /// Records a checksum of all items that matched a peer's.
    pub(crate) fn agreed(&mut self, sum: u64) {
        self.agreed = Some(sum);
    }

    /// Returns to the full rate, because a peer with different data may have appeared.
    pub(crate) fn wake(&mut self) {
        self.steady = 0;
        self.agreed = None;
    }

    /// Returns to the full rate for [`ACTIVE_CYCLES`], without waiting for another match
    /// afterwards.
    pub(crate) fn resume(&mut self) {
        self.steady = 0;
    }

    /// Returns `true` if an exchange with this round trip may start. Slow ones do not overlap.
    pub(crate) fn admit(&mut self, now: Time, round_trip: Duration, cycle: Duration) -> bool {
        let duration = round_trip * ROUND_TRIPS;
        if duration <= cycle {
            return true;
        }
        let is_free = now >= self.slow_until;
        if is_free {
            self.slow_until = now + duration;
        }
        is_free
    }

    /// Starts a cycle, and returns `true` if it should have an exchange.
    pub(crate) fn next(&mut self, sum: u64, rest: u32) -> bool {
        self.steady = if self.sum == sum { self.steady.saturating_add(1) } else { 0 };
        self.sum = sum;
        self.agreed != Some(sum) || self.steady < ACTIVE_CYCLES || self.steady.is_multiple_of(rest)
    }
}
