use bruit_proto::Duration;

/// The local health score (Lifeguard section IV-A). Zero is healthy; higher scores suggest that the
/// local node is at fault.
#[derive(Debug)]
pub(crate) struct Health {
    score: u8,
    limit: u8,
}

impl Health {
    /// Creates a score of zero that always stays below `limit`.
    pub(crate) fn new(limit: u8) -> Health {
        Health { score: 0, limit: limit.max(1) }
    }

    pub(crate) fn score(&self) -> u8 {
        self.score
    }

    /// Raises the score after a failed probe, a missed nack, a refutation or a pause.
    pub(crate) fn raise(&mut self, by: u8) {
        self.score = self.score.saturating_add(by).min(self.limit - 1);
    }

    /// Lowers the score after a successful probe.
    pub(crate) fn lower(&mut self) {
        self.score = self.score.saturating_sub(1);
    }

    /// Clears the score once the missed answers have proved to be the fault of other members.
    pub(crate) fn reset(&mut self) {
        self.score = 0;
    }

    /// Multiplies an interval by the score plus one (Lifeguard's LHA-Probe).
    pub(crate) fn scale(&self, span: Duration) -> Duration {
        span * u32::from(self.score + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Lifeguard section IV-A: saturates at both ends; interval and timeout scale by LHM + 1.
    #[test]
    fn saturates_and_scales() {
        let mut h = Health::new(8);
        h.lower();
        assert_eq!(h.score(), 0);
        h.raise(3);
        assert_eq!(h.scale(Duration::from_secs(1)), Duration::from_secs(4));
        h.raise(200);
        assert_eq!(h.score(), 7);
    }
}
