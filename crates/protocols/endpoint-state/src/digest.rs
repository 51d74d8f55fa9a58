use crate::heart_beat::HeartBeat;
use bruit_proto::PeerId;
use std::fmt;

/// A summary of one copy of a node's state: its generation and highest version.
#[doc(alias = "GossipDigest")]
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Digest {
    /// The node whose state is summarised.
    pub node: PeerId,
    /// The generation of the copy.
    pub generation: u64,
    /// The highest version in the copy, or [`HeartBeat::REMOVED`] if the node was removed.
    pub version: u64,
}

impl fmt::Debug for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let HeartBeat { generation, version } =
            HeartBeat { generation: self.generation, version: self.version };
        write!(f, "{:?}:{:?}", self.node, HeartBeat { generation, version })
    }
}
