use bruit_proto::PeerId;

/// The timers of [`Rumor`](crate::Rumor).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Starts the next cycle.
    Cycle,
}

/// The events that [`Rumor`](crate::Rumor) emits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<Id, Item> {
    /// An item was received for the first time.
    News {
        /// The item.
        item: Item,
        /// The peer that sent the item, or `None` if its id is unknown.
        via: Option<PeerId>,
        /// The hop count, starting at 1. The value 255 means at least 255, or unknown.
        hop: u8,
    },
    /// The local node has stopped spreading this rumor.
    Removed(Id),
}

/// Cumulative counters of a [`Rumor`](crate::Rumor) node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Items sent, which the paper calls traffic.
    pub told: u64,
    /// Received items that were unknown at the start of the cycle. Every copy received within that
    /// cycle counts.
    pub news: u64,
    /// Hot rumors dropped because the capacity was reached.
    pub dropped: u64,
}
