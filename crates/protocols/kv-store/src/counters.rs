/// The cumulative counters of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Puts and deletes made on this node.
    pub written: u64,
    /// New items received through the broadcast tree.
    pub heard: u64,
    /// Items received through the broadcast tree but not stored, usually because they were
    /// duplicates.
    pub known: u64,
    /// Items sent down the broadcast tree, counted once per recipient.
    pub told: u64,
    /// Updates dropped because a queue was full or a handshake timed out. Anti-entropy delivers
    /// them later.
    pub dropped: u64,
    /// Messages ignored because the sender has another database or has not completed the handshake.
    pub strangers: u64,
    /// Batches that failed to reach the disk. They are retried.
    pub lost: u64,
}
