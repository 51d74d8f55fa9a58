//! When a periodic check runs next.

use bruit::proto::Rng;
use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

/// The mean pause before the first retry.
const FIRST_RETRY: Duration = Duration::from_secs(1);

/// The pauses between the runs of one check. Two runs never start more than an interval apart,
/// unless the first takes longer.
///
/// Until its first pass, a check is retried with a backoff, because a server often starts a moment
/// after it is registered. The retries and the first pause after a pass are random, so that checks
/// which start together spread over their interval.
pub struct Schedule {
    /// The mean pause before the next retry, or `None` after the first pass.
    retry: Option<Duration>,
    rng: Rng,
}

impl Default for Schedule {
    fn default() -> Schedule {
        Schedule::seeded(RandomState::new().hash_one(()))
    }
}

impl Schedule {
    fn seeded(seed: u64) -> Schedule {
        Schedule { retry: Some(FIRST_RETRY), rng: Rng::seeded(seed) }
    }

    /// Returns the pause after a run that took the time `elapsed`.
    pub fn pause(&mut self, has_passed: bool, interval: Duration, elapsed: Duration) -> Duration {
        let left = interval.saturating_sub(elapsed);
        let Some(retry) = self.retry.take() else { return left };
        if has_passed {
            return self.rng.between(Duration::ZERO, left);
        }
        self.retry = Some(retry.min(interval) * 2);
        self.rng.between(retry / 2, retry * 3 / 2).min(left)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(300);
    const RUN: Duration = Duration::from_millis(100);

    #[test]
    fn retries_back_off_from_a_second_to_the_interval() {
        for seed in 0..20 {
            let mut schedule = Schedule::seeded(seed);
            let pauses = Vec::from_iter((0..100).map(|_| schedule.pause(false, INTERVAL, RUN)));
            for (pause, mean) in pauses.iter().zip([1.0, 2.0, 4.0, 8.0]) {
                assert!((0.5..=1.5).contains(&(pause.as_secs_f64() / mean)), "{pauses:?}");
            }
            assert!(pauses[10..].iter().all(|pause| *pause == INTERVAL - RUN), "{pauses:?}");
        }
    }

    #[test]
    fn checks_that_pass_together_spread_over_the_interval_and_then_keep_it() {
        let mut tenths = [0; 10];
        for seed in 0..1000 {
            let mut schedule = Schedule::seeded(seed);
            tenths[schedule.pause(true, INTERVAL, RUN).as_secs() as usize / 30] += 1;
            for has_passed in [true, false, true] {
                assert_eq!(schedule.pause(has_passed, INTERVAL, RUN), INTERVAL - RUN);
            }
        }
        assert!(tenths.iter().all(|count| (60..140).contains(count)), "{tenths:?}");
    }
}
