//! A rate limiter.

use bruit_proto::Time;

/// The number of units in one token. Tokens are counted in millionths, so each microsecond adds a
/// whole number of units.
const TOKEN: u64 = 1_000_000;

/// A token bucket. At most one second of elapsed time is credited at once.
#[derive(Clone, Copy, Debug)]
pub struct TokenBucket {
    per_second: u64,
    capacity: u64,
    balance: u64,
    updated: Time,
}

impl TokenBucket {
    /// Creates a full bucket that holds one second's worth of tokens.
    pub fn per_second(rate: u64) -> TokenBucket {
        TokenBucket::new(rate, rate, rate, Time::ZERO)
    }

    /// Creates a bucket of `capacity` tokens that holds `initial` tokens at `now`.
    pub fn new(per_second: u64, capacity: u64, initial: u64, now: Time) -> TokenBucket {
        TokenBucket {
            per_second,
            capacity: capacity * TOKEN,
            balance: initial * TOKEN,
            updated: now,
        }
    }

    /// Changes the refill rate.
    pub fn set_rate(&mut self, per_second: u64) {
        self.per_second = per_second;
    }

    /// Takes a token, and returns whether one was available.
    pub fn try_take(&mut self, now: Time) -> bool {
        let micros = now.since(self.updated).as_micros().min(1_000_000) as u64;
        self.updated = now;
        self.balance = (self.balance + micros * self.per_second).min(self.capacity);
        let is_available = self.balance >= TOKEN;
        self.balance -= if is_available { TOKEN } else { 0 };
        is_available
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drain(bucket: &mut TokenBucket, micros: u64) -> usize {
        (0..100).filter(|_| bucket.try_take(Time(micros))).count()
    }

    #[test]
    fn limits_rate_and_burst() {
        let mut bucket = TokenBucket::per_second(8);
        assert_eq!([5, 500_005, 90_000_000].map(|at| drain(&mut bucket, at)), [8, 4, 8]);
    }

    #[test]
    fn capacity_is_independent_of_the_rate() {
        let mut bucket = TokenBucket::new(50, 20, 1, Time(7));
        assert_eq!([7, 100_007, 9_000_000].map(|at| drain(&mut bucket, at)), [1, 5, 20]);
    }
}
