use bruit_data_structures::Invalid;
use std::time::Duration;

/// HyParView settings. The nodes of one cluster may use different values.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The size of the active view, "fanout + 1". Default: 5, as in the paper, which is enough for
    /// 10,000 nodes.
    pub active: usize,
    /// The size of the passive view. Default: 100; the paper uses 30.
    ///
    /// A node whose views contain only dead nodes is cut off. When 95 % of the nodes fail at once,
    /// that affects 0.95^105 = 0.5 % of the nodes, compared with 17 % for a size of 30.
    pub passive: usize,
    /// The length in hops of the random walk of a shuffle or a join (the paper's ARWL). In a
    /// cluster of n nodes a join uses log2 n hops if that is more. Default: 6.
    pub walk: u8,
    /// The number of remaining hops at which a joiner is added to the passive view (the paper's
    /// PRWL). Default: 3.
    pub walk_passive: u8,
    /// The number of active view entries in a shuffle (the paper's ka). Default: 3.
    pub shuffle_active: usize,
    /// The number of passive view entries in a shuffle (the paper's kp). Default: 4.
    pub shuffle_passive: usize,
    /// The interval between a node's shuffles. Default: 30 s.
    pub shuffle_every: Duration,
    /// The tick interval. A neighbour that has sent nothing for this long is pinged. Default: 1 s.
    pub every: Duration,
    /// The number of consecutive unanswered pings after which a neighbour has failed. Default: 6.
    /// With 20 % packet loss, six pings or their acks are lost in a row once in 460 times.
    pub pings: u32,
    /// How long a node waits for a reply before it repeats a ping, or sends a neighbour request to
    /// another candidate. A reply still counts for [`pings`](Config::pings) times as long. Default:
    /// 500 ms.
    pub answer: Duration,
}

impl Config {
    /// The maximum size of the active view. A ping carries the size in five bits.
    pub const MAX_ACTIVE: usize = 16;
    /// The maximum length of a random walk, in hops.
    pub const MAX_WALK: u8 = 32;
    /// The maximum size of the passive view.
    pub const MAX_PASSIVE: usize = 1000;

    /// Returns how long a peer may take to answer before it counts as failed.
    pub(crate) fn max_silence(&self) -> Duration {
        self.answer * self.pings
    }

    /// Validates the settings.
    ///
    /// # Errors
    /// Describes the first setting that is out of range.
    pub fn check(&self) -> Result<(), Invalid> {
        let shuffle_size = self.shuffle_active + self.shuffle_passive;
        Invalid::unless(
            (2..=Config::MAX_ACTIVE).contains(&self.active),
            "the active view size must be between 2 and 16",
        )?;
        Invalid::unless(
            (2..=Config::MAX_PASSIVE).contains(&self.passive),
            "the passive view size must be between 2 and 1,000",
        )?;
        Invalid::unless(
            (1..=Config::MAX_WALK).contains(&self.walk),
            "the walk length must be between 1 and 32 hops",
        )?;
        Invalid::unless(
            self.walk_passive < self.walk,
            "the passive walk length must be less than the walk length",
        )?;
        Invalid::unless(
            shuffle_size < crate::message::MAX_DESCRIPTORS,
            "a shuffle must contain at most 15 active and passive entries",
        )?;
        Invalid::unless(
            !self.shuffle_every.is_zero() && !self.every.is_zero(),
            "the shuffle and tick intervals must not be zero",
        )?;
        Invalid::unless(
            (2..=100).contains(&self.pings),
            "the limit of unanswered pings must be between 2 and 100",
        )?;
        Invalid::unless(!self.answer.is_zero(), "the reply timeout must not be zero")
    }
}

impl Default for Config {
    /// Returns settings for networks with round trips of less than three seconds.
    fn default() -> Self {
        Config {
            active: 5,
            passive: 100,
            walk: 6,
            walk_passive: 3,
            shuffle_active: 3,
            shuffle_passive: 4,
            shuffle_every: Duration::from_secs(30),
            every: Duration::from_secs(1),
            pings: 6,
            answer: Duration::from_millis(500),
        }
    }
}
