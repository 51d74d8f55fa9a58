//! Tracks the state of each peer's copy.

use bruit_proto::{PeerId, Rng};
use std::collections::{BTreeMap, BTreeSet};

/// The number of replicas whose replies suffice for a decision. A large cluster always has some
/// unresponsive peer.
pub(crate) const WITNESSES: usize = 3;

/// Information from the membership layer about members that may hold a copy but are not among the
/// store's peers.
///
/// A new node creates a database only when none of the flags is set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Outlook {
    /// The node has not found its cluster, or is about to join another.
    pub joining: bool,
    /// A seed has not been resolved, or is not a live member. It may hold a copy.
    pub unreached_seeds: bool,
    /// A live member has not announced yet whether it runs the store.
    pub unknown_members: bool,
    /// A member that may hold a copy has failed or is unreachable.
    pub failed_members: bool,
    /// The number of other live members, including those that have not announced the store.
    pub members: u32,
}

/// A peer's state, as reported in its last handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Role {
    /// The peer is new and has no database.
    New,
    /// The peer has a complete but empty database, and this node has none yet.
    Empty { database: u64 },
    /// The peer has another database, or an incomplete copy of one, and the two nodes have not
    /// agreed on one yet.
    Unsettled,
    /// The peer has an independently created database or a diverged part of this one, which only
    /// the operator can merge.
    Conflicting { database: u64, readable: bool },
    /// The local database has been purged, and the peer has yet to report its generation.
    UnknownGeneration,
    /// The peer has the same database.
    Replica { readable: bool, has_data: bool },
}

/// The filter that selects the replicas this node exchanges data with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Accept {
    /// All replicas, because this node is readable.
    #[default]
    All,
    /// Readable replicas only, because two incomplete copies cannot complete each other.
    Readable,
    /// Readable replicas with data only. Data is known to exist, so an empty replica is stale. It
    /// would otherwise copy this node's partial data and offer it back as complete.
    WithData,
}

impl Accept {
    fn admits(self, role: Role) -> bool {
        let Role::Replica { readable, has_data } = role else { return false };
        match self {
            Accept::All => true,
            Accept::Readable => readable,
            Accept::WithData => readable && has_data,
        }
    }
}

/// Adds `peer` to a sorted list or removes it.
fn include(list: &mut Vec<PeerId>, peer: PeerId, is_included: bool) {
    match (list.binary_search(&peer), is_included) {
        (Err(at), true) => list.insert(at, peer),
        (Ok(at), false) => _ = list.remove(at),
        _ => {}
    }
}

/// Chooses `count` of the `peers` that `skip` does not exclude, or all of them if there are fewer.
pub(crate) fn choose(
    rng: &mut Rng,
    peers: &[PeerId],
    count: usize,
    skip: impl Fn(PeerId) -> bool,
) -> Vec<PeerId> {
    if peers.is_empty() || count == 0 {
        return Vec::new();
    }
    let (before, after) = peers.split_at(rng.below(peers.len() as u32) as usize);
    after.iter().chain(before).copied().filter(|peer| !skip(*peer)).take(count).collect()
}

/// The role of each live peer that has completed a handshake, and the peers that are presumed to be
/// replicas without one.
#[derive(Debug, Default)]
pub(crate) struct Replicas {
    roles: BTreeMap<PeerId, Role>,
    accept: Accept,
    /// The peers that `accept` admits, sorted.
    active: Vec<PeerId>,
    /// The peers that count as replicas while their role is unknown.
    presumable: BTreeSet<PeerId>,
    /// The active and the presumed replicas, sorted.
    all: Vec<PeerId>,
    /// Whether this node has a database. Without one, no peer is presumed to be a replica.
    has_database: bool,
    /// The number of live peers that run the store.
    peer_count: usize,
    outlook: Outlook,
}

impl Replicas {
    pub(crate) fn outlook(&self) -> Outlook {
        self.outlook
    }

    pub(crate) fn set_outlook(&mut self, outlook: Outlook) {
        self.outlook = outlook;
    }

    pub(crate) fn set_peer_count(&mut self, count: usize) {
        self.peer_count = count;
    }

    /// Returns `true` if every peer has completed a handshake.
    pub(crate) fn all_replied(&self) -> bool {
        self.roles.len() >= self.peer_count
    }

    /// Returns `true` if every live member that may run the store has completed a handshake.
    pub(crate) fn knows_all_members(&self) -> bool {
        self.all_replied() && !self.outlook.unknown_members && !self.outlook.joining
    }

    /// Returns `true` if another live member runs the store.
    pub(crate) fn has_peers(&self) -> bool {
        self.peer_count > 0
    }

    pub(crate) fn roles(&self) -> impl Iterator<Item = Role> {
        self.roles.values().copied()
    }

    pub(crate) fn role(&self, peer: PeerId) -> Option<Role> {
        self.roles.get(&peer).copied()
    }

    /// Sets a peer's role and returns the previous one.
    pub(crate) fn set(&mut self, peer: PeerId, role: Role) -> Option<Role> {
        let old = self.roles.insert(peer, role);
        self.update(peer);
        old
    }

    /// Counts `peer` as a replica until a handshake shows its role.
    pub(crate) fn presume(&mut self, peer: PeerId) {
        self.presumable.insert(peer);
        self.update(peer);
    }

    pub(crate) fn is_presumed(&self, peer: PeerId) -> bool {
        self.presumable.contains(&peer) && !self.roles.contains_key(&peer)
    }

    pub(crate) fn forget_role(&mut self, peer: PeerId) {
        self.roles.remove(&peer);
        self.update(peer);
    }

    pub(crate) fn remove(&mut self, peer: PeerId) {
        self.presumable.remove(&peer);
        self.forget_role(peer);
    }

    fn update(&mut self, peer: PeerId) {
        let is_active = self.role(peer).is_some_and(|role| self.accept.admits(role));
        let is_presumed = self.is_presumed(peer);
        include(&mut self.active, peer, is_active);
        include(&mut self.all, peer, is_active || is_presumed);
    }

    /// Forgets all roles.
    pub(crate) fn clear(&mut self) {
        self.roles.clear();
        self.accept(self.accept);
    }

    pub(crate) fn accept(&mut self, accept: Accept) {
        self.accept = accept;
        self.active = self.having(|role| accept.admits(role)).collect();
        self.all = self
            .presumable
            .iter()
            .filter(|peer| !self.roles.contains_key(peer))
            .chain(&self.active)
            .copied()
            .collect();
        self.all.sort_unstable();
    }

    pub(crate) fn has_database(&self) -> bool {
        self.has_database
    }

    pub(crate) fn set_has_database(&mut self, has_database: bool) {
        self.has_database = has_database;
    }

    /// Returns the active and the presumed replicas, sorted by id.
    pub(crate) fn all(&self) -> &[PeerId] {
        if self.has_database { &self.all } else { &self.active }
    }

    /// Returns the replicas that this node exchanges data with, sorted by id.
    pub(crate) fn active(&self) -> &[PeerId] {
        &self.active
    }

    pub(crate) fn is_active(&self, peer: PeerId) -> bool {
        self.active.binary_search(&peer).is_ok()
    }

    pub(crate) fn is_readable(&self, peer: PeerId) -> bool {
        self.role(peer).is_some_and(|role| Accept::Readable.admits(role))
    }

    /// Returns the replicas with a complete copy, sorted by id.
    pub(crate) fn readable(&self) -> impl Iterator<Item = PeerId> {
        self.having(|role| Accept::Readable.admits(role))
    }

    pub(crate) fn having(&self, test: impl Fn(Role) -> bool) -> impl Iterator<Item = PeerId> {
        self.roles.iter().filter(move |(_, role)| test(**role)).map(|(peer, _)| *peer)
    }

    /// Returns the number of peers with a known role.
    pub(crate) fn len(&self) -> usize {
        self.roles.len()
    }
}
