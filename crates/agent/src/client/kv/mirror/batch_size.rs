//! Fits the number of keys in a request to the link, so that even one that keeps failing carries
//! some, and a key that spoils its requests ends up alone.

use bruit::kv::MAX_CHANGES;
use std::time::Duration;

/// How much longer than a round trip a request should take.
const TARGET: Duration = Duration::from_secs(1);

pub(super) struct BatchSize {
    keys: usize,
    /// The shortest duration since the last request of a single key, which cannot be made smaller.
    round_trip: Duration,
}

impl BatchSize {
    pub(super) fn new(keys: usize) -> BatchSize {
        BatchSize { keys, round_trip: Duration::MAX }
    }

    pub(super) fn get(&self) -> usize {
        self.keys
    }

    /// A request that was not full shows nothing about a larger one.
    pub(super) fn on_success(&mut self, keys: usize, took: Duration) {
        self.round_trip = if keys == 1 { took } else { self.round_trip.min(took) };
        if took > self.round_trip + TARGET {
            self.on_failure(keys);
        } else {
            self.keys = self.keys.max(2 * keys).min(MAX_CHANGES);
        }
    }

    pub(super) fn on_failure(&mut self, keys: usize) {
        self.keys = (keys / 2).max(1);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the size after 30 full requests on a link with these times in milliseconds.
    fn settle(size: &mut BatchSize, round_trip: usize, per_key: usize) -> usize {
        for _ in 0..30 {
            let took = round_trip + per_key * size.get();
            size.on_success(size.get(), Duration::from_millis(took as u64));
        }
        size.get()
    }

    #[test]
    fn the_size_follows_the_bandwidth_and_not_the_round_trip() {
        let mut size = BatchSize::new(8);
        assert_eq!(settle(&mut size, 10, 0), 1000);
        assert!((16..=64).contains(&settle(&mut size, 10, 30)));
        assert_eq!(settle(&mut size, 3000, 0), 1000);
        size.on_failure(3);
        size.on_success(1, Duration::ZERO);
        size.on_success(1, Duration::ZERO);
        assert_eq!(size.get(), 2);
    }
}
