//! The operator's decisions about a database: creating it, and merging or accepting it.

use super::Lineage;
use crate::admission::Admission;
use crate::meeting::MergeRequest;
use crate::replicas::Role;
use crate::{Cx, Links, Store};
use bruit_proto::mutant;
use std::collections::BTreeSet;

/// What [`Kv::merge`](crate::Kv::merge) does to a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MergeEffect {
    /// It merges its database with that of the conflicting peers. The last write to each key wins.
    Merge,
    /// It does so with the next independently created database that it meets.
    MergeLater,
    /// It accepts its incomplete copy as complete.
    AcceptCopy,
    /// It stops searching, and creates an empty database.
    CreateDatabase,
    /// Nothing, because a replica is sending it the rest of its copy.
    RefusedWhileCopying,
    /// Nothing, because with manual bootstrap it neither founds a cluster nor merges two.
    RefusedWhileManual,
    /// Nothing, because its copy is incomplete, and only a complete replica can merge the diverged sides.
    RefusedWhileDiverged,
}

impl Lineage {
    /// Returns what the operator's merge would do now. `copies` says whether the replica is
    /// waiting for the end of a transfer.
    pub(crate) fn merge_effect(&self, store: &Store, links: &Links, copies: bool) -> MergeEffect {
        let is_readable = store.state().is_readable();
        let has_cluster = store.has_database() || self.cluster.is_some();

        if links.is_between_sides() {
            MergeEffect::RefusedWhileDiverged
        } else if is_readable && links.diverged_peers(store).next().is_some() {
            MergeEffect::Merge
        } else if self.is_manual && (is_readable || !has_cluster) {
            MergeEffect::RefusedWhileManual
        } else if is_readable && links.conflicting_peers().next().is_some() {
            MergeEffect::Merge
        } else if is_readable {
            MergeEffect::MergeLater
        } else if copies && !mutant("merge accepts half a copy") {
            MergeEffect::RefusedWhileCopying
        } else if store.has_database() {
            MergeEffect::AcceptCopy
        } else {
            MergeEffect::CreateDatabase
        }
    }

    /// Agrees to a merge with the peers that conflict now, and starts it with a handshake.
    pub(crate) fn request_merge(&mut self, cx: Cx, store: &Store, links: &mut Links) {
        self.merge_request = Some(merge_request(store, links));
        for peer in links.conflicting_peers().collect::<Vec<_>>() {
            links.send_handshake(cx, store, peer);
        }
    }

    pub(crate) fn set_manual(&mut self, cluster: Option<u64>) {
        self.is_manual = true;
        self.cluster = cluster;
    }

    /// Creates the database of a new cluster.
    pub(crate) fn found(&mut self, cx: Cx, store: &mut Store, links: &mut Links) {
        self.create_if_missing(cx, store, links);
        self.provisional = false;
        let admission = Admission::shared(store.me());
        store.saver_mut().set_admission(admission);
        store.saver_mut().save_generation();
    }
}

/// Returns a request for the peers that conflict now. Diverged ones come first.
fn merge_request(store: &Store, links: &Links) -> MergeRequest {
    let diverged = links.diverged_peers(store).filter_map(|peer| links.generations().get(&peer));
    let theirs: Vec<_> = diverged.map(|known| known.source()).collect();
    if !theirs.is_empty() {
        return MergeRequest::Diverged { mine: store.source(), theirs };
    }
    let database = |peer| match links.replicas().role(peer) {
        Some(Role::Conflicting { database, .. }) => Some(database),
        _ => None,
    };
    let ids: BTreeSet<u64> = links.conflicting_peers().filter_map(database).collect();
    if ids.is_empty() { MergeRequest::NextDatabase } else { MergeRequest::Databases(ids) }
}
