//! The rhythm that the periodic work of a node's protocols shares, so that an idle node wakes once
//! for all of them.

use crate::time::Time;
use std::time::Duration;

/// The times at which a node wakes in any case: `next`, and every `period` before and after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tick {
    pub(crate) next: Time,
    pub(crate) period: Duration,
}

impl Tick {
    /// Returns the delay until the tick that is nearest to `delay` from now, unless that differs
    /// from `delay` by more than half.
    pub(crate) fn round(self, now: Time, delay: Duration) -> Option<Duration> {
        let period = self.period.as_micros() as i128;
        let distance = i128::from(self.next.0) - i128::from((now + delay).0);
        let shift = (distance + period / 2).checked_rem_euclid(period)? - period / 2;
        let delay = delay.as_micros() as i128;
        (shift.abs() <= delay / 2).then(|| Duration::from_micros((delay + shift) as u64))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_delay_moves_to_the_nearest_tick_by_at_most_half() {
        let round = |next: u64, period| {
            let tick = Tick { next: Time(next * 1000), period: Duration::from_millis(period) };
            tick.round(Time(10_000_000), Duration::from_secs(1)).map(|delay| delay.as_millis())
        };
        assert_eq!(round(11_000, 1000), Some(1000));
        assert_eq!(round(10_300, 1000), Some(1300));
        assert_eq!(round(10_700, 1000), Some(700));
        assert_eq!(round(3_700, 1000), Some(700));
        assert_eq!(round(10_200, 200), Some(1000));
        assert_eq!(round(15_000, 5000), None);
        assert_eq!(round(10_000, 0), None);
    }
}
