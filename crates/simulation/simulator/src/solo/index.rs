use crate::NodeIds;
use bruit_data_structures::Roster;
use bruit_proto::PeerId;
use std::sync::Arc;

/// The mapping between node indices and peer ids.
pub(super) enum Index {
    /// Node `i` has the id `i + 1`.
    Dense,
    /// The ids are spread over the whole ring, so none of them stands for a contact.
    Spread(NodeIds),
    /// Node `i` has the `i`-th id of the roster.
    Roster(Arc<Roster>),
}

impl Index {
    pub(super) fn new(ids: NodeIds) -> Index {
        if ids == NodeIds::CONSECUTIVE { Index::Dense } else { Index::Spread(ids) }
    }

    pub(super) fn id(&self, i: u32) -> PeerId {
        match self {
            Index::Dense => PeerId(u64::from(i) + 1),
            Index::Spread(ids) => ids.id(i),
            Index::Roster(roster) => roster.id(i as usize),
        }
    }

    /// Returns the index of the node with this id, out of `nodes` nodes. Contact `i` is the `i`-th
    /// node, counted from 1.
    pub(super) fn find(&self, id: PeerId, nodes: u32) -> Option<u32> {
        match self {
            Index::Spread(ids) => u32::try_from(ids.index(id)).ok().filter(|i| *i < nodes),
            _ if id.is_contact() => Index::Dense.find(PeerId(id.0 ^ PeerId::contact(0).0), nodes),
            Index::Dense => u32::try_from(id.0.wrapping_sub(1)).ok().filter(|i| *i < nodes),
            Index::Roster(roster) => roster.index_of(id).map(|i| i as u32),
        }
    }
}
