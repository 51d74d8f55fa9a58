//! Tracks which members run an optional protocol.

use crate::beside::shared::SharedKeyHooks;
use bruit_proto::{Context, PeerId, Peers, Protocol, Sorted};
use std::sync::Arc;

/// The announcement of an optional protocol: a key of endpoint state and its value.
pub(crate) type Capability = (&'static str, Arc<str>);

/// The members that run an optional protocol. It serves as that protocol's peer table.
#[derive(Debug, Default)]
pub(crate) struct Participants {
    peers: Vec<PeerId>,
    /// The protocol's announcement, or `None` if this node does not run the protocol.
    capability: Option<Capability>,
    is_announced: bool,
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

    /// Returns the announcement to publish on the first call, and `None` afterwards.
    pub(crate) fn take_announcement(&mut self) -> Option<Capability> {
        self.capability.clone().filter(|_| !std::mem::replace(&mut self.is_announced, true))
    }

    /// Adds a participant. Returns `false` if it was already present.
    pub(crate) fn add(&mut self, peer: PeerId) -> bool {
        self.peers.binary_search(&peer).map_err(|at| self.peers.insert(at, peer)).is_err()
    }

    /// Removes a participant. Returns whether it was present.
    pub(crate) fn remove(&mut self, peer: PeerId) -> bool {
        self.peers.binary_search(&peer).map(|at| self.peers.remove(at)).is_ok()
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

/// The operations that the stack needs from endpoint state. They are function pointers because the stack is generic over `R`.
pub(crate) struct StateHooks<R: Protocol> {
    /// Announces that this node runs a protocol.
    pub(crate) announce: fn(&mut R, &mut Context<'_, R>, &Capability),
    /// Returns whether a peer has announced a protocol.
    pub(crate) has_announced: fn(&R, PeerId, &Capability) -> bool,
    /// Returns whether any endpoint state of a peer has arrived.
    pub(crate) has_state: fn(&R, PeerId) -> bool,
    /// Returns the peer whose value for one of the given keys may have changed with an event.
    pub(crate) affected_peer: fn(&R::Event, &[&'static str]) -> Option<PeerId>,
    /// The operations that synchronise shared keys with the key-value store.
    pub(crate) shared_keys: SharedKeyHooks<R>,
}
