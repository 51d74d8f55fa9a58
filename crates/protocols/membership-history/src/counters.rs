/// Monotonic counters of the [`History`](crate::History) protocol, since the start of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Counters {
    /// Local entries that were persisted.
    pub stored: u64,
    /// Local entries that were discarded because they could not be persisted.
    pub lost: u64,
    /// New entries received from peers.
    pub learned: u64,
    /// Received entries that were already in the log.
    pub duplicates: u64,
    /// Received entries at or below the checkpoint.
    pub old: u64,
    /// Entries rejected because their Lamport time was too far ahead.
    pub too_far: u64,
    /// Entries folded into the checkpoint.
    pub folded: u64,
    /// Checkpoints adopted from peers.
    pub adopted: u64,
    /// Batches of received entries that could not be persisted. They are retried.
    pub unsaved: u64,
    /// Persisted records that were damaged at startup. Their contents are fetched from peers again.
    pub damaged: u64,
    /// Digests sent.
    pub compared: u64,
    /// Received digests that did not match the local digest.
    pub differed: u64,
    /// Outbound sync sessions started.
    pub asked: u64,
    /// Outbound sync sessions that failed.
    pub failed: u64,
    /// Inbound sync sessions accepted.
    pub answered: u64,
    /// Inbound sync sessions refused because too many were active, or because both nodes started
    /// one simultaneously.
    pub turned_away: u64,
    /// Entries sent in sync sessions.
    pub given: u64,
}
