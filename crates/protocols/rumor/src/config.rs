use bruit_data_structures::Invalid;
use std::time::Duration;

/// The direction in which rumors flow during a contact.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exchange {
    /// A node with a hot rumor contacts a peer and sends it. There is no traffic while no rumor is
    /// hot.
    Push,
    /// Every node requests a peer's hot rumors in each cycle.
    Pull,
    /// Each contact both pushes and pulls.
    PushPull,
    /// Push while few nodes have the rumor and pull once many do, using each where it is efficient.
    /// A node that receives a rumor within its first `hops` hops sends it to `copies` peers, once,
    /// in its next cycle. Every node also pulls in each cycle. Minimization is required, so that
    /// pulls transfer only missing rumors. Traffic is close to the minimum of n - 1 copies.
    PushThenPull {
        /// The number of peers that each push goes to.
        copies: u32,
        /// The number of hops for which a rumor is pushed.
        hops: u8,
    },
}

impl Exchange {
    pub(crate) fn pulls(self) -> bool {
        self != Exchange::Push
    }
}

/// The rule by which a node stops spreading a rumor.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Stop after `k` cycles with contacts that count against the rumor.
    Counter {
        /// If `true`, a contact counts only if the peer already had the rumor. Otherwise every
        /// contact counts.
        feedback: bool,
        /// The number of cycles.
        k: u32,
    },
    /// Stop with probability 1 / `k` at each contact that counts against the rumor.
    Coin {
        /// If `true`, a contact counts only if the peer already had the rumor. Otherwise every
        /// contact counts.
        feedback: bool,
        /// The reciprocal of the probability.
        k: u32,
    },
    /// Stop once every peer is known to have the rumor, because it sent or acknowledged it. This
    /// suits small peer sets, such as a partial view. At most [`Config::LINKS`] peers are waited
    /// for.
    Linked,
}

impl Stop {
    /// Returns `true` if receivers must report whether they already had the rumor.
    pub(crate) fn needs_feedback(self) -> bool {
        match self {
            Stop::Counter { feedback, .. } | Stop::Coin { feedback, .. } => feedback,
            Stop::Linked => true,
        }
    }
}

/// The settings for rumor mongering.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The length of a cycle.
    pub every: Duration,
    /// The direction in which rumors flow.
    pub exchange: Exchange,
    /// The rule by which a node stops spreading a rumor.
    pub stop: Stop,
    /// Whether a useful contact resets the counter, as in the paper's tables.
    pub reset: bool,
    /// The fan-out: the number of peers that a node contacts per cycle. The paper uses one.
    pub contacts: u32,
    /// The connection limit: the number of contacts that a node accepts per cycle, unlimited if
    /// `None`.
    pub connections: Option<u32>,
    /// The hunt limit: the number of additional peers that a node tries per cycle after being
    /// refused.
    pub hunt: u32,
    /// Whether nodes compare ids and counters before they send data (minimization).
    pub minimize: bool,
    /// The maximum number of hot rumors. Beyond it, the oldest are dropped and counted.
    pub capacity: usize,
}

impl Default for Config {
    /// Returns push with feedback, a counter of 3 and a 200 ms cycle. This is table 1 of the paper:
    /// about one node in a hundred is missed and is left to anti-entropy.
    fn default() -> Self {
        Config {
            every: Duration::from_millis(200),
            exchange: Exchange::Push,
            stop: Stop::Counter { feedback: true, k: 3 },
            reset: true,
            contacts: 1,
            connections: None,
            hunt: 0,
            minimize: false,
            capacity: 1024,
        }
    }
}

impl Config {
    /// The maximum number of peers that [`Stop::Linked`] waits for: eight times a typical partial
    /// view of 30.
    pub const LINKS: usize = 256;

    /// Returns `true` if a node replies to each rumor. With minimization, the comparison of ids has
    /// already served as the feedback.
    pub(crate) fn sends_feedback(&self) -> bool {
        self.stop.needs_feedback() && !self.minimize
    }

    /// Validates the settings.
    ///
    /// # Errors
    /// Returns an error for the first setting that is out of range.
    pub fn check(&self) -> Result<(), Invalid> {
        let bound = Invalid::unless;
        let k = match self.stop {
            Stop::Counter { k, .. } | Stop::Coin { k, .. } => k,
            Stop::Linked => 1,
        };
        bound((1..=1000).contains(&k), "k must be from 1 to 1000")?;
        bound(!self.every.is_zero(), "the cycle length must be greater than zero")?;
        bound((1..=64).contains(&self.contacts), "contacts must be from 1 to 64 peers per cycle")?;
        bound(self.connections != Some(0), "the connection limit must be at least 1")?;
        bound(self.hunt <= 64, "hunt must be at most 64 peers per cycle")?;
        bound(
            !self.minimize || matches!(self.stop, Stop::Counter { feedback: true, .. }),
            "minimization requires a counter with feedback",
        )?;
        if let Exchange::PushThenPull { copies, hops } = self.exchange {
            bound(
                (1..=64).contains(&copies) && hops < u8::MAX,
                "copies must be from 1 to 64, and hops at most 254",
            )?;
            bound(self.minimize, "push-then-pull requires minimization")?;
        }
        bound(
            (1..=1 << 20).contains(&self.capacity),
            "capacity must be from 1 to 1,048,576 hot rumors",
        )
    }
}
