//! What a replica knows of its peers' generations, and what it may exchange with each.
//!
//! Writes and acknowledgements flow between generations. Comparisons do not, because they would
//! only find the purged tombstones. Instead the earlier generation [follows](super::follow).

use super::{Cx, Kv};
use crate::generation::{Generation, Source};
use crate::message::Message;
use crate::origin::Origin;
use crate::peer_generations::{GenerationProgress, PeerGeneration, Stance};
use crate::replicas::Role;
use bruit_data_structures::Hlc;
use bruit_proto::{Context, PeerId, mutant};

impl Kv {
    /// Returns the generation of the local copy.
    pub fn generation(&self) -> &Generation {
        self.table().generation()
    }

    /// Returns the timestamp that new versions must exceed.
    pub fn version_floor(&self) -> Hlc {
        if mutant("write below the horizon") {
            Hlc::default()
        } else {
            self.table().horizon.target_generation().horizon()
        }
    }

    /// Returns the peers that have yet to report their generation to this purged replica. They
    /// exchange no data with it until then.
    pub fn outdated_peers(&self) -> impl Iterator<Item = PeerId> {
        self.replicas.having(|role| role == Role::UnknownGeneration)
    }

    pub(super) fn source(&self) -> Source {
        Source { database: self.id(), generation: self.generation().id() }
    }

    pub(super) fn is_settled(&self) -> bool {
        !self.is_following() && !self.table().horizon.is_partial()
    }

    /// Returns `true` if this node and `peer` have settled in the same generation.
    pub(super) fn shares_generation(&self, peer: PeerId) -> bool {
        self.is_settled()
            && self.generations.get(&peer).is_none_or(|known| known.progress.is_settled)
            && self.has_same_generation(peer)
    }

    /// Like [`shares_generation`](Kv::shares_generation), but either node may be following a purge.
    pub(super) fn has_same_generation(&self, peer: PeerId) -> bool {
        let own = self.generation();
        let known = self.generations.get(&peer);
        known.map_or(!own.is_purged(), |known| known.source().generation == own.id())
            && !self.is_between_sides
    }

    /// Returns the readable peers, if all of them have yet to follow this node's generation. Until
    /// one has, this node cannot repair its own copy.
    pub(super) fn awaited_followers(&self) -> Vec<PeerId> {
        let is_alone_in_generation = self.generation().is_purged()
            && self.is_settled()
            && !self.replicas.readable().any(|peer| self.shares_generation(peer))
            && !self.is_behind();
        if is_alone_in_generation { self.replicas.readable().collect() } else { Vec::new() }
    }

    /// Builds a handshake. It reports the generation once either side has been purged.
    pub(super) fn handshake(
        &self,
        cx: &Context<'_, Kv>,
        peer: PeerId,
        origin: Origin,
        is_request: bool,
    ) -> Message {
        let needs_generation = self.generation().is_purged()
            || self.generations.contains_key(&peer)
            || self.is_following()
            || !self.saver.refusals().is_empty();
        if !needs_generation {
            return Message::Handshake { origin, is_request, progress: None };
        }
        let progress = GenerationProgress {
            generation: self.generation().clone(),
            is_settled: self.is_settled(),
            is_readable: self.state().is_readable(),
            is_stalled: self.progress.is_copy_stalled(),
            stance: Stance {
                protected_until: self.protection.until(cx.now, self.saver.compared_at()),
                refusals: self.saver.refusals().to_vec(),
                is_divided: self.is_divided(),
            },
        };
        Message::Handshake { origin, is_request, progress: Some(Box::new(progress)) }
    }

    pub(super) fn handshake_request(&self, cx: &Context<'_, Kv>, peer: PeerId) -> Message {
        self.handshake(cx, peer, self.advertised_origin(cx.now, peer), true)
    }

    /// Records the generation in a handshake. Returns `false` if the peer must be asked for it.
    pub(super) fn note_generation(
        &mut self,
        cx: Cx<'_, '_>,
        peer: PeerId,
        origin: &Origin,
        progress: Option<GenerationProgress>,
    ) -> bool {
        self.follower.request_review();
        let Some(progress) = progress else {
            self.generations.remove(&peer);
            if self.generation().is_purged() {
                self.contacts.add(peer);
                self.replicas.set(peer, Role::UnknownGeneration);
            }
            return !self.generation().is_purged();
        };
        if self.generations.get(&peer).is_none_or(|known| known.progress != progress) {
            self.discovery.reset_backoff();
            self.repair.resume_full_rate();
        }
        let known =
            PeerGeneration { origin: origin.clone(), received_at: cx.now, progress, join: None };
        self.generations.insert(peer, known);
        true
    }
}
