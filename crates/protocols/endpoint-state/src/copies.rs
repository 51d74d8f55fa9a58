//! Finds out how much of the local node's state given peers hold, and sends them the rest.
//!
//! A peer responds to a [`Message::DigestRequest`] with a SYN that has its digest of this node,
//! and the usual exchange follows.

use crate::digest::Digest;
use crate::message::{Ack, Ack2, Message, Syn};
use crate::state::State;
use bruit_proto::{Context, Origin, PeerId};
use std::collections::BTreeMap;

/// The peers that were asked, and the generation and version that each has reported. The caller
/// limits their number.
#[derive(Debug, Default)]
pub(crate) struct Copies(BTreeMap<PeerId, Option<(u64, u64)>>);

impl State {
    /// Asks `peer` for the version of its copy of this node's state, and then sends it what it
    /// lacks. [`copy_version`](State::copy_version) reports the result. Repeat the call if that
    /// makes no progress.
    pub fn check_copy(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        if self.is_running() {
            self.copies.0.entry(peer).or_default();
            cx.send(peer, Message::DigestRequest { node: self.me });
        }
    }

    /// Returns the version up to which `peer` has shown, since it was first checked, that it holds
    /// this node's state.
    pub fn copy_version(&self, peer: PeerId) -> u64 {
        let reported = self.copies.0.get(&peer).copied().flatten();
        reported
            .filter(|(generation, _)| *generation == self.own().heart_beat.generation)
            .map_or(0, |(_, version)| version)
    }

    /// Discards the checks of copies and their results.
    pub fn clear_copy_checks(&mut self) {
        self.copies.0.clear();
    }

    /// Records what a SYN shows about its sender's copy. Returns whether that is new.
    pub(crate) fn note_copy_in_syn(&mut self, from: Origin, syn: &Syn) -> bool {
        if self.copies.0.is_empty() || !(syn.first..=syn.last).contains(&self.me) {
            return false;
        }
        let missing = Digest { node: self.me, generation: 0, version: 0 };
        self.note_copy(from, &syn.digests) || self.note_copy(from, &[missing])
    }

    /// Records what a peer's digests show about its copy. Returns whether that is new.
    pub(crate) fn note_copy(&mut self, from: Origin, digests: &[Digest]) -> bool {
        let own = self.own().digest(self.me);
        let Some(known) = from.peer.and_then(|peer| self.copies.0.get_mut(&peer)) else {
            return false;
        };
        let reported = digests
            .iter()
            .find(|digest| digest.node == own.node)
            .map(|digest| (digest.generation, digest.version));
        // A digest ahead of the local one describes an earlier process, or requests a new
        // generation.
        let is_new = reported > *known && reported <= Some((own.generation, own.version));
        if is_new {
            *known = reported;
        }
        is_new
    }

    /// Returns whether the receiver of `reply` gets some of this node's state, and will not
    /// continue the exchange by itself.
    pub(crate) fn ends_own_transfer(&self, reply: &Message) -> bool {
        let (Message::Ack(Ack { deltas, .. }) | Message::Ack2(Ack2 { deltas, .. })) = reply else {
            return false;
        };
        deltas
            .iter()
            .any(|delta| delta.node == self.me && (delta.heartbeat > 0 || self.config.beats()))
    }
}
