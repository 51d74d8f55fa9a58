use std::time::Duration;

/// Configuration of the [`History`](crate::History) protocol. All nodes must use the same `limit`.
/// Other settings may differ.
#[derive(Clone, Debug)]
pub struct Config {
    /// The number of retained entries, at most [`Config::MAX_LIMIT`]. Older entries are folded into
    /// the checkpoint. Nodes with different limits never converge, and keep starting sync sessions.
    pub limit: usize,
    /// The interval at which a digest is sent to a random peer. Defaults to one second, as in
    /// Dynamo.
    ///
    /// After 0.9 intervals, the digest is piggybacked on the next outgoing packet. After 1.5
    /// intervals, it gets its own packet.
    pub compare: Duration,
    /// Idle timeout of a sync session.
    pub silence: Duration,
    /// Maximum duration of a sync session. A full history, 10,000 entries of 60 bytes, takes one
    /// second at 5 Mbit/s.
    pub longest: Duration,
    /// Minimum interval between outbound sync sessions.
    pub every: Duration,
    /// Maximum interval between outbound sync sessions. The interval doubles after each session
    /// that fails or transfers nothing.
    pub every_max: Duration,
    /// The time after startup during which a node refuses new entries unless it has synced with a
    /// peer.
    ///
    /// Defaults to five seconds. In each second, the node contacts one peer, and is contacted by
    /// one with probability 1 - 1/e.
    pub patience: Duration,
}

/// The error returned when a [`Config`] value is out of range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadConfig {
    /// `limit` is zero or above [`Config::MAX_LIMIT`].
    #[error(
        "invalid history limit of {0} entries: must be between 1 and {max}",
        max = Config::MAX_LIMIT
    )]
    Limit(usize),
    /// `compare` is shorter than one millisecond.
    #[error("invalid history comparison interval: must be at least 1 ms")]
    Compare,
}

impl Config {
    /// Upper limit of [`limit`](Config::limit). With 20-byte names, an entry takes about 150 bytes
    /// of memory, or 1.5 MB in total.
    pub const MAX_LIMIT: usize = 10_000;

    /// Validates the configuration.
    ///
    /// # Errors
    /// Returns a [`BadConfig`] for the first value that is out of range.
    pub fn check(&self) -> Result<(), BadConfig> {
        if !(1..=Config::MAX_LIMIT).contains(&self.limit) {
            return Err(BadConfig::Limit(self.limit));
        }
        if self.compare < Duration::from_millis(1) {
            return Err(BadConfig::Compare);
        }
        Ok(())
    }
}

impl Default for Config {
    fn default() -> Self {
        Config {
            limit: Config::MAX_LIMIT,
            compare: Duration::from_secs(1),
            silence: Duration::from_secs(10),
            longest: Duration::from_secs(60),
            every: Duration::from_millis(250),
            every_max: Duration::from_secs(30),
            patience: Duration::from_secs(5),
        }
    }
}
