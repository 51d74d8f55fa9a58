//! Finds out how much of the local node's state given peers hold, and sends them the rest.
//!
//! A peer responds to a [`Message::DigestRequest`] with a SYN that has its digest of this node,
//! and the usual exchange follows.

use crate::{Cx, Digest, Message, Syn, Table};
use bruit_proto::{Origin, PeerId};
use std::collections::BTreeMap;

/// The peers that were asked, and the generation and version that each has reported. The caller
/// limits their number.
#[derive(Debug, Default)]
pub(crate) struct Copies(BTreeMap<PeerId, Option<(u64, u64)>>);

impl Copies {
    pub(crate) fn check(&mut self, cx: Cx, me: PeerId, peer: PeerId) {
        self.0.entry(peer).or_default();
        cx.send(peer, Message::DigestRequest { node: me });
    }

    /// Returns the version that `peer` has reported for the current generation.
    pub(crate) fn version(&self, table: &Table, peer: PeerId) -> u64 {
        let reported = self.0.get(&peer).copied().flatten();
        reported.filter(|it| it.0 == table.own().heart_beat.generation).map_or(0, |it| it.1)
    }

    /// Records what a SYN shows about its sender's copy. Returns whether that is new.
    pub(crate) fn on_syn(&mut self, table: &Table, from: Origin, syn: &Syn) -> bool {
        if self.0.is_empty() || !(syn.first..=syn.last).contains(&table.me()) {
            return false;
        }
        let missing = Digest { node: table.me(), generation: 0, version: 0 };
        self.on_digests(table, from, &syn.digests) || self.on_digests(table, from, &[missing])
    }

    /// Records what a peer's digests show about its copy. Returns whether that is new.
    pub(crate) fn on_digests(&mut self, table: &Table, from: Origin, digests: &[Digest]) -> bool {
        let own = table.own().digest(table.me());
        let Some(known) = from.peer.and_then(|peer| self.0.get_mut(&peer)) else {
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
}
