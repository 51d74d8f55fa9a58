use bruit_data_structures::Invalid;
use std::time::Duration;

/// The settings for [`Plumtree`](crate::Plumtree). They may differ between the nodes of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// The minimum interval between announcements to a neighbour. Items that arrive in between are
    /// announced together.
    pub announce: Duration,
    /// The paper's first timeout: how long a node waits for an announced item before requesting it.
    /// It must exceed the lag of the slowest path in the tree behind the fastest path outside it,
    /// or links are grafted needlessly. 1 s is enough for 14 hops of 70 ms.
    pub graft: Duration,
    /// The paper's second timeout, about one round trip: how long a node waits for a requested item
    /// before trying the next peer.
    pub graft_retry: Duration,
    /// The number of hops tolerated beyond 2 log2 n, the diameter of a good tree of n nodes. An
    /// item that exceeds this triggers an optimisation: the link that announced a shorter path
    /// becomes eager, and the delivering link lazy. The paper uses a fixed hop difference instead,
    /// under which a tree with many senders never settles.
    pub slack: u8,
}

impl Config {
    /// The maximum number of neighbours served, since one turn sends an item to each. Of a larger
    /// table, the first are used.
    pub const MAX_LINKS: u32 = 32;
    /// The maximum number of missing items announced by only one neighbour, per neighbour. With
    /// five neighbours that is 80 entries of 64 bytes, or 5 KiB.
    pub const MAX_UNCONFIRMED: usize = 16;
    /// The maximum number of ids per message: 48 entries of 21 bytes fit in the smallest packet.
    pub const MAX_IDS: usize = 48;

    /// Returns settings for a network in which most items reach every node within `span`. The graft
    /// timeout is three times that.
    pub fn within(span: Duration) -> Config {
        Config { announce: span / 3, graft: span * 3, graft_retry: span, ..Config::default() }
    }

    /// Validates the settings.
    ///
    /// # Errors
    /// Returns an error for the first setting that is out of range.
    pub fn check(&self) -> Result<(), Invalid> {
        Invalid::unless(
            !self.announce.is_zero(),
            "the announcement interval must be greater than zero",
        )?;
        Invalid::unless(
            !self.graft.is_zero() && !self.graft_retry.is_zero(),
            "the graft timeouts must be greater than zero",
        )
    }
}

impl Default for Config {
    fn default() -> Self {
        Config {
            announce: Duration::from_millis(50),
            graft: Duration::from_secs(1),
            graft_retry: Duration::from_millis(250),
            slack: 3,
        }
    }
}
