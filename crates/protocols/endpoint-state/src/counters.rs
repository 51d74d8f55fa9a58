/// Cumulative counters of endpoint state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Counters {
    /// Gossip rounds started.
    pub rounds: u64,
    /// SYNs sent.
    pub syns: u64,
    /// ACKs sent.
    pub acks: u64,
    /// ACK2s sent.
    pub ack2s: u64,
    /// Updates pushed directly to peers.
    pub relayed: u64,
    /// Updates piggybacked on other packets.
    pub piggybacked: u64,
    /// Received checksums that differed from the local one.
    pub differing: u64,
    /// Received deltas that contained new information.
    pub news: u64,
    /// Received deltas that contained nothing new.
    pub same: u64,
    /// Received deltas that skipped versions, which were then requested.
    pub gaps: u64,
    /// Deltas ignored because their node was recently dropped.
    pub quarantined: u64,
    /// Deltas ignored because their node had been silent for too long.
    pub expired: u64,
    /// Deltas rejected because they exceeded a limit.
    pub refused: u64,
    /// Received values that violated their schema, over all nodes and keys.
    pub breaches: u64,
    /// Schema violations that were not attributed, because 256 pairs of node and key were already
    /// being counted.
    pub unnamed: u64,
    /// Values rejected because their timestamp was too far in the future.
    pub too_far: u64,
    /// Nodes or shared keys that were not stored because their table was full.
    pub full: u64,
    /// Updates dropped because the piggyback queue was full.
    pub backlog_dropped: u64,
    /// Stored rows of an earlier process that could not be decoded.
    pub unreadable: u64,
    /// Disk writes that failed.
    pub unsaved: u64,
    /// Disagreements between membership and phi about a node.
    pub disagreements: u64,
    /// Nodes that phi declared dead.
    pub convicted: u64,
    /// Generations that this node started in order to supersede a peer's copy of its state.
    pub renewed: u64,
}
