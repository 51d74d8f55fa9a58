/// Monotonic counters of the [`Events`](crate::Events) protocol, since the start of the process.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Counters {
    /// Events published by the local node.
    pub said: u64,
    /// Distinct events added to the window, including local ones.
    pub news: u64,
    /// Events first received by IP multicast.
    pub overheard: u64,
    /// Events delivered to the application.
    pub delivered: u64,
    /// Received copies of events that were already in the window.
    pub duplicates: u64,
    /// Received copies of events that have left the window of this node or of a peer: old
    /// duplicates, or events that arrived too late.
    pub old: u64,
    /// Copies rejected because their Lamport time was too far ahead.
    pub too_far: u64,
    /// Copies relayed when an event was first received or published, at once or with the next
    /// batch.
    pub relayed: u64,
    /// Copies piggybacked on other packets.
    pub piggybacked: u64,
    /// Copies pushed in response to a digest mismatch or a request.
    pub pushed: u64,
    /// Copies sent in repair sessions.
    pub repaired: u64,
    /// Checks sent to ring neighbours.
    pub checked: u64,
    /// Received digests that did not match the local digest.
    pub differing: u64,
    /// Outbound repair sessions started.
    pub asked: u64,
    /// Inbound repair sessions accepted.
    pub answered: u64,
    /// Inbound repair sessions refused because too many were active.
    pub turned_away: u64,
    /// Outbound repair sessions that failed.
    pub failed: u64,
    /// Coverage reports sent.
    pub reported: u64,
    /// Coverage reports received.
    pub reports: u64,
    /// Coverage trackers and coverage reports dropped because a capacity limit was reached.
    pub covers_dropped: u64,
    /// Events evicted from the window.
    pub evicted: u64,
    /// Events dropped from the retransmit queue because it was full.
    pub backlog_dropped: u64,
    /// Persisted rows that could not be decoded at startup.
    pub unreadable: u64,
    /// Batches that could not be persisted. Their changes are retried.
    pub unsaved: u64,
}
