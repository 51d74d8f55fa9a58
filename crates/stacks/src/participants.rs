//! Tracks which members run an optional protocol.

use bruit_proto::{PeerId, Peers, Sorted};
use std::sync::Arc;

/// The announcement of an optional protocol: a key of endpoint state and its value.
pub(crate) type Capability = (&'static str, Arc<str>);

/// The members that run an optional protocol. It serves as that protocol's peer table.
#[derive(Debug, Default)]
pub(crate) struct Participants {
    peers: Vec<PeerId>,
    /// The protocol's announcement, or `None` if this node does not run the protocol.
    capability: Option<Capability>,
    /// Every member counts as a participant, whether or not it has announced the protocol.
    pub(crate) includes_all: bool,
}

impl Participants {
    pub(crate) fn new(capability: Capability) -> Participants {
        Participants { capability: Some(capability), ..Participants::default() }
    }

    pub(crate) fn capability(&self) -> Option<&Capability> {
        self.capability.as_ref()
    }

    /// Adds a participant. Returns `false` if it was already present.
    pub(crate) fn add(&mut self, peer: PeerId) -> bool {
        let Err(at) = self.peers.binary_search(&peer) else { return false };
        self.peers.insert(at, peer);
        true
    }

    /// Removes a participant. Returns whether it was present.
    pub(crate) fn remove(&mut self, peer: PeerId) -> bool {
        let Ok(at) = self.peers.binary_search(&peer) else { return false };
        self.peers.remove(at);
        true
    }
}

impl Peers for Participants {
    fn len(&self) -> u32 {
        Sorted(&self.peers).len()
    }
    fn get(&self, i: u32) -> PeerId {
        Sorted(&self.peers).get(i)
    }
    fn contains(&self, peer: PeerId) -> bool {
        Sorted(&self.peers).contains(peer)
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        Sorted(&self.peers).next(peer)
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        Sorted(&self.peers).previous(peer)
    }
}
