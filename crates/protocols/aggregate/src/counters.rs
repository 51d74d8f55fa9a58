/// The cumulative counters of the aggregation protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Messages sent by datagram.
    pub sent: u64,
    /// One-off queries started by this node.
    pub asked: u64,
    /// Reports rejected because they were inconsistent or matched no request.
    pub rejected: u64,
    /// Reports that were duplicates or arrived after their query had ended.
    pub late: u64,
    /// Requests refused because a table was full or their wave could no longer be joined.
    pub refused: u64,
    /// Requests whose member list differed from the local one, so that this node reported only its
    /// own value.
    pub differing: u64,
    /// Messages from unknown peers.
    pub strangers: u64,
}
