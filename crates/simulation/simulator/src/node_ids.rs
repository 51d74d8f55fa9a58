use bruit_proto::PeerId;

/// The ids of simulated nodes. They start at 1, and ascend with the node index in equal steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeIds {
    step: u64,
}

impl NodeIds {
    /// Node `i` has the id `i + 1`.
    pub const CONSECUTIVE: NodeIds = NodeIds { step: 1 };

    /// Returns ids that spread this many nodes evenly over the ring of all ids.
    pub fn spread(nodes: u32) -> NodeIds {
        NodeIds { step: u64::MAX / u64::from(nodes.max(1)) }
    }

    /// Returns the id of node `i`.
    #[inline]
    pub fn id(self, i: u32) -> PeerId {
        PeerId(u64::from(i) * self.step + 1)
    }

    /// Returns the index of the last node whose id is at most `id`. It may be beyond the last node,
    /// and is for the id 0.
    #[inline]
    pub fn index(self, id: PeerId) -> u64 {
        let offset = id.0.wrapping_sub(1);
        // This runs for every message, so the common case avoids a division.
        if self.step <= 1 { offset } else { offset / self.step }
    }
}
