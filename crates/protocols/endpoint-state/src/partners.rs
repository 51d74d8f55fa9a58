//! The peers with which a node exchanges state: the live members, except for those that have said
//! that they run no endpoint state. Pushes and the tree would end at such a member.

use crate::detect::Detection;
use crate::message::Message;
use crate::state::State;
use crate::wire::SUM_MASK;
use bruit_proto::{Change, Context, PeerId, Peers, Sorted, Time};
use std::collections::BTreeSet;

/// Exists while some live member runs no endpoint state.
#[derive(Debug)]
pub(crate) struct Partners {
    /// The live members without endpoint state.
    stateless: BTreeSet<PeerId>,
    /// The other live members, sorted by id.
    peers: Vec<PeerId>,
    compare_at: Time,
}

impl Partners {
    pub(crate) fn set_live(&mut self, peer: PeerId, is_live: bool) {
        let is_partner = is_live && !self.stateless.contains(&peer);
        match (self.peers.binary_search(&peer), is_partner) {
            (Ok(at), false) => _ = self.peers.remove(at),
            (Err(at), true) => self.peers.insert(at, peer),
            _ => {}
        }
    }
}

impl Detection {
    /// Returns the live nodes that may run endpoint state, sorted by id.
    pub(crate) fn partners(&self) -> &[PeerId] {
        self.partners.as_ref().map_or(self.live(), |partners| &partners.peers)
    }
}

impl State {
    /// Records whether a member runs endpoint state. Call this after each change of the member.
    pub fn set_runs_state(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, runs_state: bool) {
        let is_stateless = !runs_state && cx.peers.contains(peer);
        if is_stateless == self.is_stateless(peer) {
            return;
        }
        let mut partners = self.detection.partners.take().unwrap_or_else(|| Partners {
            stateless: BTreeSet::new(),
            peers: self.detection.live().to_vec(),
            compare_at: cx.now + self.config.every,
        });
        if is_stateless {
            partners.stateless.insert(peer);
        } else {
            partners.stateless.remove(&peer);
        }
        partners.set_live(peer, self.is_alive(peer));
        self.detection.partners = (!partners.stateless.is_empty()).then_some(partners);
        if is_stateless {
            self.remove_earlier_state(cx, peer);
        } else if cx.peers.contains(peer) && !self.is_alive(peer) {
            self.liveness().on_peer(self, cx, peer, Change::Up);
        }
        if self.is_running() && !self.config.beats() {
            self.set_deadline(cx);
        }
    }

    /// Removes what an earlier process of a member has published, because no new generation will
    /// replace it. It stays if it may have the only copy of shared values.
    fn remove_earlier_state(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        let Some(endpoint) = self.endpoint(peer).filter(|held| !held.is_blank()) else { return };
        if !endpoint.is_partial() && !endpoint.has_shared_values() {
            self.prune(cx, peer);
        }
    }

    pub(crate) fn is_stateless(&self, peer: PeerId) -> bool {
        self.detection.partners.as_ref().is_some_and(|it| it.stateless.contains(&peer))
    }

    /// Selects the peers to gossip with: the [`partners`](Detection::partners), or the `members` if
    /// they are the same, because their table may prefer nearby ones.
    pub(crate) fn gossip_peers<'a>(
        &self,
        partners: &'a dyn Peers,
        members: &'a dyn Peers,
    ) -> &'a dyn Peers {
        match self.detection.partners {
            Some(_) => partners,
            None => self.liveness().peers(partners, members),
        }
    }

    pub(crate) fn comparison_deadline(&self) -> Option<Time> {
        self.detection.partners.as_ref().map(|partners| partners.compare_at)
    }

    /// Checksums travel on the probes of membership. This replaces those on probes of members
    /// without state, so that repair is no slower for them.
    pub(crate) fn compare_with_partner(&mut self, cx: &mut Context<'_, Self>) {
        let Some(partners) = self.detection.partners.as_mut() else { return };
        if cx.now < partners.compare_at {
            return;
        }
        partners.compare_at = cx.now + self.config.every;
        let peers = Sorted(&partners.peers);
        if cx.rng.below(peers.len() + partners.stateless.len() as u32) >= peers.len()
            && let Some(peer) = peers.one(cx.rng, &|_| false)
        {
            cx.send(peer, Message::Checksum { sum: self.table.checksum() & SUM_MASK });
        }
    }
}
