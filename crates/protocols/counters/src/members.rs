//! The peers that run counters.

use bruit_proto::{PeerId, Rng};
use std::collections::BTreeMap;

/// The state of a live member that runs counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Whether it has announced that it has the cluster's counts.
    pub is_ready: bool,
    /// Whether it is suspected of having failed, or receives no datagrams. It then relays nothing.
    pub is_impaired: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Members {
    peers: BTreeMap<PeerId, Peer>,
    /// The ids of those that are not impaired, in ascending order.
    active: Vec<PeerId>,
}

impl Members {
    pub(crate) fn set(&mut self, id: PeerId, peer: Option<Peer>) {
        match peer {
            Some(peer) => self.peers.insert(id, peer),
            None => self.peers.remove(&id),
        };
        let is_active = peer.is_some_and(|peer| !peer.is_impaired);
        match self.active.binary_search(&id) {
            Err(at) if is_active => self.active.insert(at, id),
            Ok(at) if !is_active => _ = self.active.remove(at),
            _ => {}
        }
    }

    pub(crate) fn active(&self) -> &[PeerId] {
        &self.active
    }

    /// Returns the ready peers in the order in which to try them: at random, the impaired last.
    pub(crate) fn ready(&self, rng: &mut Rng) -> impl Iterator<Item = PeerId> + use<> {
        let ready = self.peers.iter().filter(|(_, peer)| peer.is_ready);
        let mut ranked =
            Vec::from_iter(ready.map(|(id, peer)| (peer.is_impaired, rng.bits(), *id)));
        ranked.sort_unstable();
        ranked.into_iter().map(|(_, _, id)| id)
    }
}
