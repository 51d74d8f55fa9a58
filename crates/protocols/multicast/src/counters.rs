/// Cumulative counters of a multicast node, in messages unless stated otherwise.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Items sent to a peer for the first time.
    pub data: u64,
    /// Items retransmitted because they were requested or not acknowledged.
    pub repairs: u64,
    /// Control messages sent: acknowledgements, requests, session messages and joins.
    pub control: u64,
    /// Control messages received.
    pub heard: u64,
    /// Repair requests, each counted once regardless of the number of recipients.
    pub requests: u64,
    /// Items and sends dropped because a limit was reached, and items that were no longer in any
    /// cache.
    pub dropped: u64,
}
