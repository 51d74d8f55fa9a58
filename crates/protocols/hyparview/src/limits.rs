//! Limits on the work that joins and walks cause in one tick.

use crate::HyParView;
use bruit_proto::{Origin, PeerId};

/// The maximum number of joins answered per tick. At 200 bytes per reply this is 25 kB.
const MAX_JOINS_PER_TICK: u32 = 128;
/// The maximum number of joins forwarded per tick. Each starts one walk per neighbour, about 50
/// messages in total.
const MAX_FORWARDS_PER_TICK: u32 = 16;
/// The maximum number of other nodes' walks forwarded or terminated per tick.
const MAX_WALKS_PER_TICK: u32 = 64;

impl HyParView {
    /// Returns whether to answer a join.
    pub(crate) fn admit_join(&mut self) -> bool {
        if self.usage.joins == MAX_JOINS_PER_TICK {
            self.counters.dropped += 1;
            return false;
        }
        self.usage.joins += 1;
        true
    }

    /// Returns whether to start walks for `joiner`, which must ask for itself and must not be a
    /// neighbour yet.
    pub(crate) fn may_start_walks(&mut self, from: Origin, joiner: PeerId) -> bool {
        let allowed = self.usage.forwarded < MAX_FORWARDS_PER_TICK
            && from.peer == Some(joiner)
            && !self.is_linked(joiner);
        if allowed {
            self.usage.forwarded += 1;
        }
        allowed
    }

    /// Returns whether to process a walk from `peer`, which must be a neighbour and within the
    /// per-tick limit.
    pub(crate) fn admit_walk(&mut self, peer: PeerId) -> bool {
        let allowed = self.is_linked(peer) && self.usage.walks < MAX_WALKS_PER_TICK;
        if allowed {
            self.usage.walks += 1;
        } else {
            self.counters.dropped += 1;
        }
        allowed
    }

    /// Returns whether the end of a join's walk may evict a neighbour, at most once per tick.
    pub(crate) fn admit_walk_eviction(&mut self) -> bool {
        if self.usage.displaced > 0 {
            return false;
        }
        self.usage.displaced = 1;
        true
    }
}
