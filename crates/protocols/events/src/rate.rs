//! The cluster-wide rate limit, which keeps each event in the window for long enough to be
//! repaired.

use crate::config::Config;
use bruit_data_structures::Invalid;
use bruit_proto::{Duration, Time};
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// The minimum time for which an event should stay in the window: one second to detect a gap under
/// load, and another for the repair session.
const MIN_RETENTION: Duration = Duration::from_secs(2);
/// The event rate is measured over this fraction of the window and of [`MIN_RETENTION`]: 512 events
/// in 250 ms by default.
const RATE_DIVISOR: usize = 8;
/// The mean encoded size of an event for which a window has room, in bytes.
const BYTES_PER_EVENT: usize = 256;

/// The number of events per second that a cluster sustains, from which the size of the window is
/// derived.
///
/// All nodes should use the same value, because a node that lacks an event gives it up once any
/// peer has evicted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MaxRate(u32);

impl MaxRate {
    /// The default and lowest rate, 2,000 events per second. Its window is that of
    /// [`Config::default`].
    pub const DEFAULT: MaxRate = MaxRate(2_000);
    /// The highest rate, 25,000 events per second.
    pub const MAX: MaxRate = MaxRate(25_000);

    /// Validates a number of events per second.
    ///
    /// # Errors
    /// Fails if the rate is below [`MaxRate::DEFAULT`] or above [`MaxRate::MAX`].
    pub fn new(per_second: u32) -> Result<MaxRate, Invalid> {
        let rate = MaxRate(per_second);
        let is_valid = (MaxRate::DEFAULT..=MaxRate::MAX).contains(&rate);
        Invalid::unless(is_valid, "the maximum event rate must be from 2,000 to 25,000 per second")
            .map(|()| rate)
    }

    /// Returns the number of events per second.
    pub const fn per_second(self) -> u32 {
        self.0
    }

    /// Returns the number of events in the window: those of just over two seconds.
    pub const fn window(self) -> usize {
        self.0 as usize * Config::MAX_WINDOW / MaxRate::DEFAULT.0 as usize
    }

    /// Returns the total encoded size of the events in the window, in bytes. Events above 256 bytes
    /// reach this limit first.
    pub const fn window_bytes(self) -> usize {
        self.window() * BYTES_PER_EVENT
    }
}

impl Default for MaxRate {
    fn default() -> MaxRate {
        MaxRate::DEFAULT
    }
}

/// Measures the rate at which a window fills, without scanning it.
#[derive(Debug)]
pub(crate) struct Throttle {
    /// For the latest events, oldest first: when each stops counting, and its size. Holds at most
    /// one burst.
    recent: BinaryHeap<Reverse<(Time, usize)>>,
    bytes: usize,
    burst_len: usize,
    burst_bytes: usize,
}

impl Throttle {
    /// Creates the throttle for a window with these limits.
    pub(crate) fn new(max_len: usize, max_bytes: usize) -> Throttle {
        let burst_len = max_len.div_ceil(RATE_DIVISOR);
        let burst_bytes = max_bytes.div_ceil(RATE_DIVISOR);
        Throttle { recent: BinaryHeap::new(), bytes: 0, burst_len, burst_bytes }
    }

    /// Counts a new event of this age and size.
    pub(crate) fn record(&mut self, now: Time, age: Duration, size: usize) {
        let Some(left) = (MIN_RETENTION / RATE_DIVISOR as u32).checked_sub(age) else { return };
        self.recent.push(Reverse((now + left, size)));
        self.bytes += size;
        while let Some(&Reverse((until, size))) = self.recent.peek()
            && (until <= now || self.is_burst(self.recent.len() - 1, self.bytes - size))
        {
            self.recent.pop();
            self.bytes -= size;
        }
    }

    fn is_burst(&self, len: usize, bytes: usize) -> bool {
        len >= self.burst_len || bytes >= self.burst_bytes
    }

    /// Returns how long to wait until the rate limit allows another event, or `None` if it allows
    /// one now.
    pub(crate) fn delay(&self, now: Time) -> Option<Duration> {
        let Reverse((until, _)) = *self.recent.peek()?;
        (until > now && self.is_burst(self.recent.len(), self.bytes)).then(|| until.since(now))
    }
}
