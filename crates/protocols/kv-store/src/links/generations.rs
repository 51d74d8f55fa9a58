//! What a replica knows of its peers' generations, and what it may exchange with each.
//!
//! Writes and acknowledgements flow between generations. Comparisons do not, because they would
//! only find the purged tombstones. Instead the earlier generation [follows](crate::lineage).

use super::Links;
use crate::divergence::refuses;
use crate::generation::Source;
use crate::meeting::Join;
use crate::peer_generations::{GenerationProgress, PeerGeneration, PeerGenerations};
use crate::replicas::Role;
use crate::{Cx, Message, Origin, Store, SyncState};
use bruit_proto::{Path, PeerId};

impl Links {
    pub(crate) fn generations(&self) -> &PeerGenerations {
        &self.generations
    }

    /// Records the generation in a handshake. Returns `true` if it reports a new state.
    pub(crate) fn note_generation(
        &mut self,
        cx: Cx,
        store: &Store,
        peer: PeerId,
        origin: &Origin,
        progress: Option<GenerationProgress>,
    ) -> bool {
        let Some(progress) = progress else {
            self.generations.remove(&peer);
            if store.generation().is_purged() {
                self.add_contact(peer);
                self.replicas.set(peer, Role::UnknownGeneration);
            }
            return false;
        };
        let is_new = self.generations.get(&peer).is_none_or(|known| known.progress != progress);
        if is_new {
            self.reset_backoff();
        }
        let known =
            PeerGeneration { origin: origin.clone(), received_at: cx.now, progress, join: None };
        self.generations.insert(peer, known);
        is_new
    }

    /// Returns the peers that have yet to report their generation to this purged replica. They
    /// exchange no data with it until then.
    pub fn outdated_peers(&self) -> impl Iterator<Item = PeerId> {
        self.replicas.having(|role| role == Role::UnknownGeneration)
    }

    /// Returns `true` if this node and `peer` have settled in the same generation.
    pub(crate) fn shares_generation(&self, store: &Store, peer: PeerId) -> bool {
        store.is_settled()
            && self.generations.get(&peer).is_none_or(|known| known.progress.is_settled)
            && self.has_same_generation(store, peer)
    }

    /// Like [`shares_generation`](Links::shares_generation), but either node may be following a
    /// purge.
    pub(crate) fn has_same_generation(&self, store: &Store, peer: PeerId) -> bool {
        let own = store.generation();
        let known = self.generations.get(&peer);
        known.map_or(!own.is_purged(), |known| known.source().generation == own.id())
            && !self.is_between_sides
    }

    /// Returns the readable peers, if all of them have yet to follow this node's generation. Until
    /// one has, this node cannot repair its own copy.
    pub(crate) fn awaited_followers(&self, store: &Store) -> Vec<PeerId> {
        let is_alone_in_generation = store.generation().is_purged()
            && store.is_settled()
            && !self.replicas.readable().any(|peer| self.shares_generation(store, peer))
            && !self.is_behind(store);
        if is_alone_in_generation { self.replicas.readable().collect() } else { Vec::new() }
    }

    /// Returns the replicas that can supply a copy of the local generation, sorted by id.
    pub(crate) fn settled_replicas(&self, store: &Store) -> Vec<PeerId> {
        let active = self.replicas.active().iter().copied();
        active.filter(|peer| self.shares_generation(store, *peer)).collect()
    }

    /// Returns `true` if a peer has a generation that this node is about to follow.
    pub(crate) fn is_behind(&self, store: &Store) -> bool {
        self.generations.iter().any(|(peer, known)| self.wants(store, *peer, known))
    }

    /// Returns `true` if the copy is incomplete, and no live replica has reached its generation.
    pub(crate) fn lacks_purged_donor(&self, store: &Store) -> bool {
        !store.state().is_readable() && store.generation().is_purged() && !self.is_behind(store)
    }

    /// Returns `true` if `peer` offers a generation that this node should move to.
    pub(crate) fn wants(&self, store: &Store, peer: PeerId, known: &PeerGeneration) -> bool {
        let theirs = &known.progress.generation;
        let needs_copy = store.table().horizon.is_partial() || !store.state().is_readable();
        let is_wanted = theirs.rank() > store.generation().rank()
            || (needs_copy && theirs.is_purged() && theirs.id() == store.generation().id());
        let is_offered = known.join.is_some()
            || (is_wanted
                && known.origin.id == store.id()
                && self.replicas.is_readable(peer)
                && !self.is_between_sides);
        is_offered
            && (known.join == Some(Join::Unite)
                || !refuses(store.saver().refusals(), known.source()))
    }

    /// Records how this node is to join the database of `peer`.
    pub(crate) fn set_join(&mut self, peer: PeerId, join: Join) {
        self.generations.entry(peer).and_modify(|known| known.join = Some(join));
    }

    pub(crate) fn forget_joins(&mut self) {
        for known in self.generations.values_mut() {
            known.join = None;
        }
    }

    /// Disregards `peer` as a donor of `source` until its next handshake. Returns `false` if it has
    /// another copy.
    pub(crate) fn suspend_donor(&mut self, peer: PeerId, source: Source) -> bool {
        let known = self.generations.get_mut(&peer).filter(|known| known.source() == source);
        let Some(known) = known else { return false };
        known.progress.is_settled = false;
        self.reset_backoff();
        true
    }

    /// Returns `true` if `peer` may take this node's copy as complete.
    fn may_donate_to(&self, store: &Store, peer: PeerId) -> bool {
        match store.state() {
            _ if self.withholds_copy_from(store, peer) => false,
            SyncState::Synced => true,
            // A new node is better off waiting if this one can catch up first. Readable replicas
            // catch up from each other.
            SyncState::CatchingUp => {
                self.replicas.is_readable(peer) || self.has_no_catch_up_source()
            }
            _ => false,
        }
    }

    /// Tells the receiver of a transfer which copy it gets. Returns `false` if it may not get one.
    pub(crate) fn donate(&self, cx: Cx, store: &Store, path: Path, peer: PeerId) -> bool {
        if !self.may_donate_to(store, peer) {
            return false;
        }
        if !store.is_settled() || !self.generations.contains_key(&peer) {
            return self.shares_generation(store, peer);
        }
        cx.reply(path, Message::Donation { source: store.source() });
        true
    }
}
