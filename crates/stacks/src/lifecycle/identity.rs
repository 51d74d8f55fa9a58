//! Which cluster a node belongs to. A cluster has the id of its database.
//!
//! With manual bootstrap, a node without a cluster is outside the [`Boundary`] of all others, also
//! of those without one. They answer it with an *introduction*, and it chooses one cluster before
//! any has learned of it, so it carries nothing from one to another. Introductions also let a node
//! that has missed a merge recognise its cluster under the new id.

use super::CALL_INTERVAL;
use bruit_proto::boundary::Boundary;
use bruit_proto::{PeerId, Time, mutant};
use std::collections::BTreeMap;

/// A node chooses as soon as this many seeds have introduced themselves.
const ENOUGH_OFFERS: usize = 3;
/// As many ids as can have been merged into a database.
const MAX_ALIASES: usize = 16;

/// Who creates a cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
#[cfg_attr(
    feature = "serde",
    derive(serde::Serialize, serde::Deserialize),
    serde(rename_all = "snake_case")
)]
pub enum Bootstrap {
    /// New nodes form a cluster once every seed has answered and none belongs to one. Clusters that
    /// meet become one.
    #[default]
    Auto,
    /// Only the operator creates a cluster, which then exchanges nothing with any other. This needs
    /// the key-value store, a disk and full membership.
    Manual,
}

/// A contact with another cluster, which this node has refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ForeignCluster {
    /// The id of that cluster.
    pub id: u64,
    /// The node that belongs to it. Its name may also exist in the local cluster.
    pub peer: PeerId,
    /// A seed or other contact of this node that leads to that cluster, if one is known.
    pub contact: Option<PeerId>,
    /// When that was.
    pub at: Time,
}

#[derive(Debug, Default)]
pub(super) struct Identity {
    /// The id of the cluster, followed by those that were merged into it.
    ids: Vec<u64>,
    /// The ids under which members from before or after a merge have introduced themselves.
    aliases: Vec<u64>,
    /// The clusters of the nodes that this one has contacted, while it has none.
    offers: BTreeMap<PeerId, u64>,
    /// When the node chooses among the offers at the latest.
    choose_at: Option<Time>,
    /// The cluster of the last node that has called this one, while it has none.
    caller: Option<u64>,
    /// Whether a node outside the boundary has been in contact.
    has_met_outsider: bool,
    /// Whether the node has been given the current boundary.
    is_applied: bool,
}

impl Identity {
    pub(super) fn cluster(&self) -> Option<u64> {
        self.ids.first().copied()
    }

    pub(super) fn ids(&self) -> &[u64] {
        &self.ids
    }

    /// Sets the id of the cluster and the merged ones.
    pub(super) fn set(&mut self, ids: Option<(u64, &[u64])>) {
        if self.ids.split_first().map(|(id, merged)| (*id, merged)) != ids {
            let ids = ids.map_or(Vec::new(), |(id, merged)| [&[id], merged].concat());
            *self =
                Identity { ids, has_met_outsider: self.has_met_outsider, ..Identity::default() };
        }
    }

    /// Returns whether the node has a cluster, or has heard of one that it can join.
    pub(super) fn knows_of_cluster(&self) -> bool {
        self.cluster().or(self.caller).is_some() || !self.offers.is_empty()
    }

    /// Notes that the node is about to answer one that may be outside its boundary. Other protocols
    /// piggyback on that answer, so it must be marked.
    pub(super) fn on_outsider(&mut self) {
        self.is_applied &= std::mem::replace(&mut self.has_met_outsider, true);
    }

    /// Returns whether the cluster with these ids is the local one. If so, admits its members.
    pub(super) fn recognise(&mut self, theirs: &[u64]) -> bool {
        let Some((mine, id)) = self.ids.first().zip(theirs.first()) else { return false };
        // A common merged id proves nothing: both may have absorbed the database of one image.
        let is_same = (theirs.contains(mine) || self.ids.contains(id))
            && !mutant("merged id counts as another cluster");
        if is_same && id != mine && !self.aliases.contains(id) && self.aliases.len() < MAX_ALIASES {
            self.aliases.push(*id);
            self.is_applied = false;
        }
        is_same
    }

    pub(super) fn on_offer(&mut self, peer: PeerId, cluster: u64, now: Time) {
        self.offers.insert(peer, cluster);
        self.choose_at.get_or_insert(now + CALL_INTERVAL);
        if self.offers.len() >= ENOUGH_OFFERS {
            self.choose_at = Some(now);
        }
    }

    pub(super) fn on_caller(&mut self, cluster: u64) {
        self.caller = Some(cluster);
    }

    pub(super) fn deadline(&self) -> Option<Time> {
        self.choose_at
    }

    /// Takes the cluster of most seeds, since one address may have passed to another cluster.
    /// Returns whether there was any.
    pub(super) fn choose_offer(&mut self) -> bool {
        let count = |id: &u64| self.offers.values().filter(|other| *other == id).count();
        let Some(id) = self.offers.values().copied().max_by_key(count) else { return false };
        self.set(Some((id, &[])));
        true
    }

    /// Chooses a cluster if that is due, and returns whether it has. A caller may only know an
    /// earlier owner of this node's address, so the seeds go first while the node `is_listening`.
    pub(super) fn choose(&mut self, now: Time, is_listening: bool) -> bool {
        match (self.choose_at, self.caller) {
            (Some(at), _) => now >= at && self.choose_offer(),
            (None, Some(id)) if !is_listening || mutant("joiner follows its first caller") => {
                self.set(Some((id, &[])));
                true
            }
            (None, _) => false,
        }
    }

    /// Returns whether the [boundary](Identity::boundary) has changed since the last call.
    pub(super) fn take_change(&mut self) -> bool {
        !std::mem::replace(&mut self.is_applied, true)
    }

    pub(super) fn boundary(&self, is_manual: bool) -> Option<Boundary> {
        (is_manual || self.cluster().is_some()).then(|| Boundary {
            ids: self.cluster().into_iter().chain(self.aliases.iter().copied()).collect(),
            is_strict: is_manual,
            marks_all: is_manual || self.has_met_outsider,
        })
    }
}
