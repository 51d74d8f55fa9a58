//! The settings of direct mail.

use crate::pace::Pace;
use bruit_data_structures::Invalid;
use std::time::Duration;

/// The retransmission settings for acknowledged mail.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The delay from the end of the first round to the first retransmission. It doubles after each
    /// further round, up to sixteen times this value, so that items that are merely delayed on a
    /// slow link are not retransmitted constantly.
    pub every: Duration,
    /// The maximum number of retransmission rounds.
    pub tries: u32,
    /// The maximum number of peers whose acknowledgement is awaited. Further peers are sent the
    /// item only once.
    pub audience: usize,
}

/// The settings for direct mail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The send rate.
    pub pace: Pace,
    /// The maximum number of items in flight. Further items are dropped and counted.
    pub queue: usize,
    /// The retransmission settings, or `None` if items are not acknowledged.
    pub ack: Option<Ack>,
}

impl Default for Config {
    fn default() -> Self {
        Config { pace: Pace::default(), queue: 256, ack: None }
    }
}

impl Config {
    /// Validates the settings.
    ///
    /// # Errors
    /// Returns an error for the first setting that is out of range.
    pub fn check(&self) -> Result<(), Invalid> {
        self.pace.check()?;
        Invalid::unless(
            (1..=1 << 16).contains(&self.queue),
            "the queue must hold from 1 to 65,536 items",
        )?;
        let Some(Ack { every, tries, audience }) = self.ack else { return Ok(()) };
        Invalid::unless(!every.is_zero(), "the retransmission interval must be greater than zero")?;
        Invalid::unless(
            (1..=1000).contains(&tries),
            "the number of retransmission rounds must be from 1 to 1,000",
        )?;
        Invalid::unless(
            (1..=1 << 20).contains(&audience),
            "the audience must be from 1 to 1,048,576 peers",
        )
    }
}
