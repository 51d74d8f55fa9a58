//! Limits, their windows, and the arithmetic of a decision.

use crate::error::Error;
use bruit_proto::Wall;
use std::time::Duration;

/// The most that a counter may reach within a window.
///
/// A window is a whole number of seconds, up to a day. Windows are aligned to Unix time, so daily
/// ones begin at midnight UTC.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    max: u64,
    window: Duration,
    is_sliding: bool,
}

/// The state of a counter after a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use = "check `allowed`: a refusal is not an error"]
#[non_exhaustive]
pub struct Usage {
    /// Whether `take` has admitted and counted the amount. For `get`, whether it would admit 1.
    pub allowed: bool,
    /// The count, including an amount that was admitted.
    pub used: u64,
    /// The difference between the limit and the count, or zero if the count is greater.
    pub remaining: u64,
    /// The time until the refused amount fits, if nothing else is counted. Zero if it was allowed.
    pub retry_after: Duration,
}

/// The counts of a counter in the current and the previous window.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Counts {
    pub(crate) current: u64,
    pub(crate) previous: u64,
}

impl Limit {
    /// Returns a limit of `max` in a sliding window. The count is that of the current window, plus
    /// that of the previous one in proportion to how much of it the sliding window still covers.
    pub const fn new(max: u64, window: Duration) -> Limit {
        Limit { max, window, is_sliding: true }
    }

    /// Returns a limit of `max` in fixed windows, for quotas. The count starts from zero in each, so
    /// twice the limit can be admitted around the end of a window.
    pub const fn fixed(max: u64, window: Duration) -> Limit {
        Limit { max, window, is_sliding: false }
    }

    /// Validates the limit.
    ///
    /// # Errors
    /// Returns [`Error::InvalidLimit`] or [`Error::InvalidWindow`].
    pub fn check(&self) -> Result<(), Error> {
        if self.max == 0 {
            return Err(Error::InvalidLimit);
        }
        if self.window.subsec_nanos() != 0 || Window::new(self.window.as_secs(), 0).is_none() {
            return Err(Error::InvalidWindow(self.window));
        }
        Ok(())
    }

    pub(crate) fn window_at(&self, wall: Wall) -> Result<Window, Error> {
        self.check()?;
        Ok(Window::at(self.window.as_secs() as u32, wall))
    }

    /// Decides whether `amount` fits. The usage does not include it. The limit must be valid.
    pub(crate) fn decide(&self, counts: Counts, amount: u64, wall: Wall) -> Result<Usage, Error> {
        let room =
            self.max.checked_sub(amount).ok_or(Error::ExceedsLimit { amount, limit: self.max })?;
        let length = self.window.as_millis();
        let left = length - u128::from(wall.0 % length as u64);
        let carried = if self.is_sliding { u128::from(counts.previous) * left / length } else { 0 };
        let used = counts.current.saturating_add(carried as u64);
        // The most time that can be left of a window into which `count` carries at most `room`.
        let latest = |count, room| ((u128::from(room) + 1) * length - 1) / u128::from(count);
        let wait = if used <= room {
            0
        } else if !self.is_sliding {
            left
        } else if counts.current <= room {
            left - latest(counts.previous, room - counts.current)
        } else {
            left + length - latest(counts.current, room)
        };
        Ok(Usage {
            allowed: used <= room,
            used,
            remaining: self.max.saturating_sub(used),
            retry_after: Duration::from_millis(wait as u64),
        })
    }
}

/// A period in which counts accumulate.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Window {
    seconds: u32,
    number: u64,
}

impl Window {
    const MAX_SECONDS: u64 = 24 * 60 * 60;

    /// Returns the window of this length that begins `number` lengths after 1970, or `None` if the
    /// length is out of range.
    pub fn new(seconds: u64, number: u64) -> Option<Window> {
        (1..=Window::MAX_SECONDS)
            .contains(&seconds)
            .then_some(Window { seconds: seconds as u32, number })
    }

    fn at(seconds: u32, wall: Wall) -> Window {
        Window { seconds, number: wall.0 / (u64::from(seconds) * 1000) }
    }

    pub(crate) fn seconds(self) -> u32 {
        self.seconds
    }

    pub(crate) fn number(self) -> u64 {
        self.number
    }

    pub(crate) fn offset(self, windows: i64) -> Window {
        Window { number: self.number.wrapping_add_signed(windows), ..self }
    }

    /// Returns whether a node with this clock stores the window.
    pub(crate) fn is_live(self, wall: Wall) -> bool {
        self.number.abs_diff(Window::at(self.seconds, wall).number) <= 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Rng;

    const TEN_SECONDS: Duration = Duration::from_secs(10);

    #[test]
    fn sliding_window_carries_the_covered_share_of_the_previous_count() {
        let counts = Counts { current: 10, previous: 100 };
        let used = |limit: Limit, ms| limit.decide(counts, 1, Wall(ms)).unwrap().used;
        let sliding = Limit::new(100, TEN_SECONDS);
        assert_eq!([20_000, 22_500, 29_999].map(|ms| used(sliding, ms)), [110, 85, 10]);
        assert_eq!(used(Limit::fixed(100, TEN_SECONDS), 20_000), 10);
    }

    #[test]
    fn retry_after_is_the_first_millisecond_at_which_the_amount_fits() {
        let mut rng = Rng::seeded(1);
        for case in 0..5000 {
            let scale = [3, 300, 30_000][case % 3];
            let max = 1 + rng.below(scale);
            let limit = [Limit::new, Limit::fixed][case % 2](max.into(), TEN_SECONDS);
            let amount = rng.below(max + 1).into();
            let current = rng.below(2 * max).into();
            let previous = rng.below(2 * max).into();
            let at = |ms: u64| {
                let counts = match ms / 10_000 {
                    0 => Counts { current, previous },
                    1 => Counts { current: 0, previous: current },
                    _ => Counts { current: 0, previous: 0 },
                };
                limit.decide(counts, amount, Wall(ms)).unwrap()
            };
            let now = rng.below(10_000).into();
            let then = now + at(now).retry_after.as_millis() as u64;
            assert!(at(then).allowed, "case {case}");
            assert!(then == now || !at(then - 1).allowed, "case {case}");
        }
    }

    #[test]
    fn extreme_values_do_not_overflow() {
        let counts = Counts { current: u64::MAX, previous: u64::MAX };
        let limit = Limit::new(u64::MAX, Duration::from_secs(86_400));
        assert!(!limit.decide(counts, 1, Wall(u64::MAX)).unwrap().allowed);
    }

    #[test]
    fn invalid_limits_are_refused() {
        assert_eq!(Limit::new(0, TEN_SECONDS).check(), Err(Error::InvalidLimit));
        for window in [0, 500, 1500, 86_401_000].map(Duration::from_millis) {
            assert_eq!(Limit::new(1, window).check(), Err(Error::InvalidWindow(window)));
        }
    }
}
