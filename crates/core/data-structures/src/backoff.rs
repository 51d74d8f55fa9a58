//! Exponential backoff.

use bruit_proto::Duration;

/// A schedule of delays that double with each failure, from `initial` up to `max`.
///
/// The unit is a [`Duration`], or a `u32` for a number of ticks. The caller counts the failures and
/// adds any jitter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff<T = Duration> {
    initial: T,
    max: T,
}

impl<T: Delay> Backoff<T> {
    /// Creates a schedule that starts at `initial` and never exceeds `max`.
    pub const fn new(initial: T, max: T) -> Self {
        Backoff { initial, max }
    }

    /// Creates a schedule that starts at `initial` and doubles at most `doublings` times.
    pub fn with_doublings(initial: T, doublings: u32) -> Self {
        Backoff { initial, max: initial.doubled(doublings) }
    }

    /// Returns the delay after `failures` earlier failures: `initial` for none.
    pub fn delay(self, failures: u32) -> T {
        self.initial.doubled(failures).min(self.max)
    }
}

/// The unit of a [`Backoff`].
pub trait Delay: Copy + Ord {
    /// Returns the value doubled `times` times, saturating on overflow.
    fn doubled(self, times: u32) -> Self;
}

impl Delay for u32 {
    fn doubled(self, times: u32) -> u32 {
        self.saturating_mul(2u32.saturating_pow(times))
    }
}

impl Delay for Duration {
    fn doubled(self, times: u32) -> Duration {
        self.saturating_mul(2u32.saturating_pow(times))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doubles_up_to_the_maximum() {
        let backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(3));
        assert_eq!(
            [0, 1, 2, 3, u32::MAX].map(|failures| backoff.delay(failures).as_millis()),
            [500, 1000, 2000, 3000, 3000]
        );
    }

    #[test]
    fn limits_the_number_of_doublings() {
        assert_eq!(
            [0, 1, 2, 3, 40].map(|failures| Backoff::with_doublings(3u32, 2).delay(failures)),
            [3, 6, 12, 12, 12]
        );
    }
}
