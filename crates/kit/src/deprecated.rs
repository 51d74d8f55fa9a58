//! Deprecated aliases of renamed items.

use crate::{
    ArrivalWindow, Checksum, ChecksumIndex, DedupWindow, Hlc, InlineVec, Lamport, RatelessIblt, RetransmitQueue, Roster, Segment,
    Session, SpanningTree, Version,
};
use bruit_proto::{Duration, PeerId, Time};

impl<K> Version<K> {
    /// Former name of [`fingerprint`](Self::fingerprint).
    #[deprecated(since = "0.2.0", note = "renamed to `fingerprint`")]
    pub fn print(&self, key_hash: u64) -> u64 {
        self.fingerprint(key_hash)
    }
}

impl Roster {
    /// Former name of [`index_of`](Self::index_of).
    #[deprecated(since = "0.2.0", note = "renamed to `index_of`")]
    pub fn place(&self, id: PeerId) -> Option<usize> {
        self.index_of(id)
    }

    /// Former name of [`count_below`](Self::count_below).
    #[deprecated(since = "0.2.0", note = "renamed to `count_below`")]
    pub fn before(&self, id: PeerId) -> usize {
        self.count_below(id)
    }

    /// Former name of [`count_up_to`](Self::count_up_to).
    #[deprecated(since = "0.2.0", note = "renamed to `count_up_to`")]
    pub fn upto(&self, id: PeerId) -> usize {
        self.count_up_to(id)
    }
}

// Temporary

/// Former name of [`RetransmitQueue`].
#[deprecated(since = "0.2.0", note = "renamed to `RetransmitQueue`")]
pub type Backlog<K, B> = RetransmitQueue<K, B>;

/// Former name of [`InlineVec`].
#[deprecated(since = "0.2.0", note = "renamed to `InlineVec`")]
pub type Few<T> = InlineVec<T>;

/// Former name of [`TooFarAhead`](crate::TooFarAhead).
#[deprecated(since = "0.2.0", note = "renamed to `TooFarAhead`")]
pub use crate::TooFarAhead as TooFar;

/// Former name of [`Position`](crate::Position).
#[deprecated(since = "0.2.0", note = "renamed to `Position`")]
pub use crate::Position as Mark;

/// Former name of [`Checksum`].
#[deprecated(since = "0.2.0", note = "renamed to `Checksum`")]
pub type Sum = Checksum;

/// Former name of [`ChecksumIndex`].
#[deprecated(since = "0.2.0", note = "renamed to `ChecksumIndex`")]
pub type Sums<T> = ChecksumIndex<T>;

/// Former name of [`MergeOutcome`](crate::MergeOutcome).
#[deprecated(since = "0.2.0", note = "renamed to `MergeOutcome`")]
pub use crate::MergeOutcome as Taken;

/// Former name of [`ArrivalWindow`].
#[deprecated(since = "0.2.0", note = "renamed to `ArrivalWindow`")]
pub type Arrivals = ArrivalWindow;

/// Former name of [`SpanningTree`].
#[deprecated(since = "0.2.0", note = "renamed to `SpanningTree`")]
pub type Ring<'a> = SpanningTree<'a>;

/// Former name of [`RatelessIblt`].
#[deprecated(since = "0.2.0", note = "renamed to `RatelessIblt`")]
pub type Sketch = RatelessIblt;

/// Former name of [`DedupWindow`].
#[deprecated(since = "0.2.0", note = "renamed to `DedupWindow`")]
pub type Window<K, V> = DedupWindow<K, V>;

impl<K: Copy + Ord, B> RetransmitQueue<K, B> {
    /// Former name of [`has_unsent`](Self::has_unsent).
    #[deprecated(since = "0.2.0", note = "renamed to `has_unsent`")]
    pub fn has_untold(&self) -> bool {
        self.has_unsent()
    }
}

impl Hlc {
    /// Former name of [`MAX_JUMP`](Self::MAX_JUMP).
    #[deprecated(since = "0.2.0", note = "renamed to `MAX_JUMP`")]
    pub const JUMP: u64 = Self::MAX_JUMP;
}

impl Lamport {
    /// Former name of [`MAX_JUMP`](Self::MAX_JUMP).
    #[deprecated(since = "0.2.0", note = "renamed to `MAX_JUMP`")]
    pub const JUMP: u64 = Self::MAX_JUMP;

    /// Former name of [`witness_clamped`](Self::witness_clamped).
    #[deprecated(since = "0.2.0", note = "renamed to `witness_clamped`")]
    pub fn approach(&mut self, time: u64) {
        self.witness_clamped(time)
    }
}

impl ArrivalWindow {
    /// Former name of [`record`](Self::record).
    #[deprecated(since = "0.2.0", note = "renamed to `record`")]
    pub fn arrive(&mut self, now: Time, first: Duration, longest: Duration) {
        self.record(now, first, longest)
    }

    /// Former name of [`phi_exponential`](Self::phi_exponential).
    #[deprecated(since = "0.2.0", note = "renamed to `phi_exponential`")]
    pub fn exponential(&self, now: Time) -> f64 {
        self.phi_exponential(now)
    }

    /// Former name of [`phi_normal`](Self::phi_normal).
    #[deprecated(since = "0.2.0", note = "renamed to `phi_normal`")]
    pub fn normal(&self, now: Time) -> f64 {
        self.phi_normal(now)
    }
}

impl SpanningTree<'_> {
    /// Former name of [`root_node`](Self::root_node).
    #[deprecated(since = "0.2.0", note = "renamed to `root_node`")]
    pub fn top(&self) -> PeerId {
        self.root_node()
    }

    /// Former name of [`children`](Self::children).
    #[deprecated(since = "0.2.0", note = "renamed to `children`")]
    pub fn below(&self, segment: Segment, holder: PeerId) -> Vec<(PeerId, Segment)> {
        self.children(segment, holder)
    }

    /// Former name of [`descendants`](Self::descendants).
    #[deprecated(since = "0.2.0", note = "renamed to `descendants`")]
    pub fn among(&self, segment: Segment, holder: PeerId) -> impl Iterator<Item = PeerId> {
        self.descendants(segment, holder)
    }
}

impl<S: Default, W, I> Session<S, W, I> {
    /// Former name of [`is_outbound`](Self::is_outbound).
    #[deprecated(since = "0.2.0", note = "renamed to `is_outbound`")]
    pub fn is_ours(&self) -> bool {
        self.is_outbound()
    }

    /// Former name of [`is_connecting`](Self::is_connecting).
    #[deprecated(since = "0.2.0", note = "renamed to `is_connecting`")]
    pub fn is_dialled(&self) -> bool {
        self.is_connecting()
    }

    /// Former name of [`has_peer_responded`](Self::has_peer_responded).
    #[deprecated(since = "0.2.0", note = "renamed to `has_peer_responded`")]
    pub fn is_heard(&self) -> bool {
        self.has_peer_responded()
    }

    /// Former name of [`is_queue_empty`](Self::is_queue_empty).
    #[deprecated(since = "0.2.0", note = "renamed to `is_queue_empty`")]
    pub fn is_silent(&self) -> bool {
        self.is_queue_empty()
    }

    /// Former name of [`accept_turn`](Self::accept_turn).
    #[deprecated(since = "0.2.0", note = "renamed to `accept_turn`")]
    pub fn hears(&mut self) -> bool {
        self.accept_turn()
    }

    /// Former name of [`queue_message`](Self::queue_message).
    #[deprecated(since = "0.2.0", note = "renamed to `queue_message`")]
    pub fn say(&mut self, message: W) {
        self.queue_message(message)
    }

    /// Former name of [`queue_items`](Self::queue_items).
    #[deprecated(since = "0.2.0", note = "renamed to `queue_items`")]
    pub fn give(&mut self, items: impl IntoIterator<Item = I>) {
        self.queue_items(items)
    }
}

impl RatelessIblt {
    /// Former name of [`cells_needed`](Self::cells_needed).
    #[deprecated(since = "0.2.0", note = "renamed to `cells_needed`")]
    pub fn enough(differences: u64) -> usize {
        Self::cells_needed(differences)
    }
}
