use bruit_proto::Time;

/// A token bucket that holds one second's worth of tokens.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RateLimit {
    per_second: u64,
    /// The available tokens, in millionths.
    credit: u64,
    at: Option<Time>,
}

impl RateLimit {
    pub(crate) fn new(per_second: u64) -> RateLimit {
        RateLimit { per_second, credit: per_second * 1_000_000, at: None }
    }

    /// Takes a token, and returns whether one was available.
    pub(crate) fn allow(&mut self, now: Time) -> bool {
        let waited = self.at.map_or(0, |at| now.since(at).as_micros().min(1_000_000) as u64);
        self.at = Some(now);
        self.credit = (self.credit + waited * self.per_second).min(self.per_second * 1_000_000);
        let is_allowed = self.credit >= 1_000_000;
        self.credit -= if is_allowed { 1_000_000 } else { 0 };
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_rate_and_burst() {
        let mut limit = RateLimit::new(8);
        let taken = |limit: &mut RateLimit, t: u64| (0..100).filter(|_| limit.allow(Time(t))).count();
        assert_eq!(taken(&mut limit, 5), 8);
        assert_eq!(taken(&mut limit, 500_005), 4);
        assert_eq!(taken(&mut limit, 90_000_000), 8);
    }
}
