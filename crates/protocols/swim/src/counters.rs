/// SWIM counters, cumulative since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Probes started.
    pub probes: u64,
    /// Probes whose direct ping timed out, so that indirect pings were sent.
    pub probes_indirect: u64,
    /// Probes that got no ack, directly or indirectly.
    pub probes_failed: u64,
    /// Suspicions started, by a local probe or by an update from a peer.
    pub suspicions: u64,
    /// Suspicions that ended in a refutation.
    pub refuted: u64,
    /// Members that the local node declared dead.
    pub declared_dead: u64,
    /// Accusations against the local node that it refuted.
    pub refutations: u64,
    /// Delta syncs started.
    pub deltas: u64,
    /// Full syncs served.
    pub full_syncs: u64,
    /// Joiners redirected to another member.
    pub sent_on: u64,
    /// Membership updates dropped because the broadcast queue was full.
    pub news_dropped: u64,
    /// Sync sessions refused because too many were open, or closed because their send queue was
    /// full.
    pub talks_refused: u64,
    /// Indirect ping requests dropped because too many were in flight.
    pub relays_refused: u64,
    /// Members rejected because the member table was full.
    pub members_refused: u64,
    /// Persisted rows that could not be decoded at startup.
    pub unreadable: u64,
    /// Batches that failed to persist. Their contents are written again.
    pub unsaved: u64,
}
