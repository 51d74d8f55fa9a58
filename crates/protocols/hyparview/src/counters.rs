/// HyParView counters, cumulative since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Neighbours added to the active view.
    pub linked: u64,
    /// Neighbours removed because they did not respond.
    pub failed: u64,
    /// Neighbours evicted to make room for another node.
    pub displaced: u64,
    /// Join and neighbour requests sent.
    pub asked: u64,
    /// Requests that were refused.
    pub refused: u64,
    /// Incoming joins and random walks dropped because they exceeded the per-tick limit.
    pub dropped: u64,
    /// Link swaps started with a node of another island.
    pub islands: u64,
}
