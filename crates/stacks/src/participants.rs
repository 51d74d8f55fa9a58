//! Who else speaks a protocol that not all nodes have.

use crate::beside::shared::Shelf;
use bruit_proto::{Context, PeerId, Peers, Protocol, Sorted};
use std::sync::Arc;

/// A protocol, as nodes say that they speak it: a key of endpoint state, and its value there.
pub(crate) type Spoken = (&'static str, Arc<str>);

/// The members that speak it: the table of peers that it is given.
#[derive(Debug, Default)]
pub(crate) struct Participants {
    peers: Vec<PeerId>,
    /// Nothing, if this node does not.
    spoken: Option<Spoken>,
    introduced: bool,
    /// Every member counts as a participant, whether or not it has announced the protocol.
    pub(crate) includes_all: bool,
}

impl Participants {
    pub(crate) fn of(spoken: Spoken) -> Participants {
        Participants { spoken: Some(spoken), ..Participants::default() }
    }

    pub(crate) fn spoken(&self) -> Option<&Spoken> {
        self.spoken.as_ref()
    }

    /// What nobody was told yet that this node speaks. Once.
    pub(crate) fn introduce(&mut self) -> Option<Spoken> {
        self.spoken.clone().filter(|_| !std::mem::replace(&mut self.introduced, true))
    }

    /// Whether this is news.
    pub(crate) fn add(&mut self, peer: PeerId) -> bool {
        self.peers.binary_search(&peer).map_err(|at| self.peers.insert(at, peer)).is_err()
    }

    /// Whether it was there.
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

/// Where nodes say what they speak: a part whose type the composition does not know brings these with it.
pub(crate) struct Board<R: Protocol> {
    /// Says that this node speaks something.
    pub(crate) say: fn(&mut R, &mut Context<'_, R>, &Spoken),
    /// Whether a peer says so.
    pub(crate) says: fn(&R, PeerId, &Spoken) -> bool,
    /// Whether any endpoint state of a peer has arrived.
    pub(crate) knows: fn(&R, PeerId) -> bool,
    /// Who may have said something else now, under one of these keys.
    pub(crate) about: fn(&R::Event, &[&'static str]) -> Option<PeerId>,
    /// What keeps shared keys in the database.
    pub(crate) shelf: Shelf<R>,
}
