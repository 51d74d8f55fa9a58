//! The peers with which a node exchanges state: the live members, except for those that have said
//! that they run no endpoint state. Pushes and the tree would end at such a member.

use bruit_proto::PeerId;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(crate) struct Partners {
    /// The remote nodes that are alive, sorted by id.
    live: Vec<PeerId>,
    /// The live members without endpoint state.
    stateless: BTreeSet<PeerId>,
    /// The other live nodes, sorted by id. Only kept while `stateless` is not empty.
    others: Vec<PeerId>,
}

impl Partners {
    /// Returns the live nodes that may run endpoint state, sorted by id.
    pub(crate) fn ids(&self) -> &[PeerId] {
        if self.stateless.is_empty() { &self.live } else { &self.others }
    }

    pub(crate) fn live(&self) -> &[PeerId] {
        &self.live
    }

    pub(crate) fn stateless_count(&self) -> usize {
        self.stateless.len()
    }

    pub(crate) fn is_stateless(&self, peer: PeerId) -> bool {
        self.stateless.contains(&peer)
    }

    pub(super) fn set_live(&mut self, peer: PeerId, is_live: bool) {
        set_listed(&mut self.live, peer, is_live);
        if !self.stateless.is_empty() {
            set_listed(&mut self.others, peer, is_live && !self.stateless.contains(&peer));
        }
    }

    pub(super) fn set_stateless(&mut self, peer: PeerId, is_stateless: bool) {
        if self.stateless.is_empty() {
            self.others = self.live.clone();
        }
        if is_stateless {
            self.stateless.insert(peer);
        } else {
            self.stateless.remove(&peer);
        }
        self.set_live(peer, self.live.binary_search(&peer).is_ok());
        if self.stateless.is_empty() {
            *self = Partners { live: std::mem::take(&mut self.live), ..Partners::default() };
        }
    }
}

fn set_listed(sorted: &mut Vec<PeerId>, peer: PeerId, is_listed: bool) {
    match (sorted.binary_search(&peer), is_listed) {
        (Ok(at), false) => _ = sorted.remove(at),
        (Err(at), true) => sorted.insert(at, peer),
        _ => {}
    }
}
