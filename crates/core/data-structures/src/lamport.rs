/// A Lamport clock (Lamport 1978, "Time, clocks, and the ordering of events", rules IR1 and IR2).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default, Hash)]
pub struct Lamport(u64);

/// The error for a peer's timestamp that is too far ahead of the local clock. The local clock is
/// unchanged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooFarAhead;

impl Lamport {
    /// How far a peer's time may be ahead of the local clock. A gap of over a million unseen events
    /// indicates a fault.
    pub const MAX_JUMP: u64 = 1 << 20;
    /// The greatest accepted time. At a thousand events a second, 2^48 lasts eight thousand years.
    pub const MAX: u64 = 1 << 48;

    /// A clock at time zero.
    pub const START: Lamport = Lamport(0);

    /// Returns the greatest time seen, or zero if there was none.
    pub const fn now(self) -> u64 {
        self.0
    }

    /// Advances the clock and returns the time of a new event, greater than all seen so far.
    pub const fn tick(&mut self) -> u64 {
        self.0 += 1;
        self.0
    }

    /// Advances the clock to a peer's time. A clock at zero has no reference, so it accepts any
    /// time up to [`MAX`](Lamport::MAX).
    ///
    /// # Errors
    /// [`TooFarAhead`] if `time` is more than [`MAX_JUMP`](Lamport::MAX_JUMP) ahead, or greater
    /// than [`MAX`](Lamport::MAX).
    pub fn witness(&mut self, time: u64) -> Result<(), TooFarAhead> {
        if time > Self::MAX || (self.0 > 0 && time > self.0 + Self::MAX_JUMP) {
            return Err(TooFarAhead);
        }
        self.0 = self.0.max(time);
        Ok(())
    }

    /// Advances the clock towards `time` as far as [`witness`](Lamport::witness) would allow. After
    /// a long partition, the clocks of both sides converge in a few steps.
    pub fn witness_clamped(&mut self, time: u64) {
        let limit = if self.0 == 0 { Self::MAX } else { Self::MAX.min(self.0 + Self::MAX_JUMP) };
        self.0 = self.0.max(time.min(limit));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tick_exceeds_all_witnessed_times() {
        let mut clock = Lamport::default();
        assert_eq!(clock.tick(), 1);
        assert_eq!(clock.witness(7), Ok(()));
        assert_eq!(clock.witness(3), Ok(()));
        assert_eq!(clock.tick(), 8);
    }

    #[test]
    fn huge_jumps_are_rejected_or_clamped() {
        let mut clock = Lamport::default();
        clock.tick();
        assert_eq!(clock.witness(2 + Lamport::MAX_JUMP), Err(TooFarAhead));
        assert_eq!(clock.now(), 1);
        clock.witness_clamped(u64::MAX);
        assert_eq!(clock.now(), 1 + Lamport::MAX_JUMP);
        assert_eq!(Lamport::default().witness(u64::MAX), Err(TooFarAhead));
        assert_eq!(Lamport::default().witness(1 << 40), Ok(()));
    }
}
