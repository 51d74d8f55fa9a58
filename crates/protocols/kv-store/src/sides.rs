//! Keeps a node that needs a copy from taking a side of [diverged](crate::divergence) replicas.
//!
//! Neither the size of a side nor its purges show whether it is the stale one, and stopping a side
//! does not show that its keys are unwanted. So each replica stores its [`Rivals`], and gives no
//! copy while it has any. An empty or damaged node waits for as long as a peer reports that.

use crate::peer_generations::{PeerGeneration, PeerGenerations};
use bruit_proto::{PeerId, Reader};
use std::collections::BTreeMap;

/// The maximum number of rivals, in a row of 256 KiB. That exceeds any cluster with the store.
const MAX_RIVALS: usize = 1 << 14;

/// The members that a replica has diverged from, each with the id of its generation. One stays until
/// it returns without that side's data, one side follows the other, or the operator removes it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Rivals(BTreeMap<PeerId, u64>);

impl Rivals {
    pub(crate) fn from_row(row: &[u8]) -> Rivals {
        let mut input = Reader::new(row);
        Rivals(
            std::iter::from_fn(|| Some((PeerId(input.u64().ok()?), input.u64().ok()?))).collect(),
        )
    }

    /// Returns the stored form, or `None` if there is nothing to store.
    pub(crate) fn to_row(&self) -> Option<Vec<u8>> {
        let words = self.0.iter().flat_map(|(peer, generation)| [peer.0, *generation]);
        (!self.is_empty()).then(|| words.flat_map(u64::to_be_bytes).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn members(&self) -> impl Iterator<Item = PeerId> {
        self.0.keys().copied()
    }

    pub(crate) fn add(&mut self, peer: PeerId, generation: u64) {
        if self.0.len() < MAX_RIVALS {
            self.0.insert(peer, generation);
        }
    }

    pub(crate) fn remove(&mut self, peer: PeerId) {
        self.0.remove(&peer);
    }

    pub(crate) fn remove_side_of(&mut self, peer: PeerId) {
        if let Some(&generation) = self.0.get(&peer) {
            self.remove_side(generation);
        }
    }

    /// Removes the members of a generation that the replica has entered.
    pub(crate) fn remove_side(&mut self, generation: u64) {
        self.0.retain(|_, theirs| *theirs != generation);
    }
}

/// Returns `true` if some live peer reports a divergence.
pub(crate) fn are_divided(peers: &PeerGenerations) -> bool {
    peers.values().any(PeerGeneration::is_divided)
}
