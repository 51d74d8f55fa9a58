use bruit_data_structures::Invalid;
use bruit_proto::MAX_PER_TURN;
use std::time::Duration;

/// The send rate of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pace {
    /// The number of items sent per burst.
    pub burst: u32,
    /// The interval between bursts.
    pub every: Duration,
}

impl Default for Pace {
    /// Returns eight items per millisecond: 8,000 packets per second, or about 80 Mbit/s of full
    /// packets.
    fn default() -> Self {
        Pace { burst: 8, every: Duration::from_millis(1) }
    }
}

impl Pace {
    pub(crate) fn check(&self) -> Result<(), Invalid> {
        // Half of a turn's effect limit leaves room for the turn's other effects.
        Invalid::unless(
            (1..=MAX_PER_TURN / 2).contains(&self.burst),
            "a burst must be from 1 to 5,000 sends",
        )?;
        Invalid::unless(
            !self.every.is_zero(),
            "the interval between bursts must be greater than zero",
        )
    }
}
