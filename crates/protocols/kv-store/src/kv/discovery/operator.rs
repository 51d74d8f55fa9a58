//! The operator's decisions about a database: creating it, and merging or accepting it.

use crate::admission::Admission;
use crate::kv::Kv;
use crate::meeting::MergeRequest;
use crate::replicas::Role;
use crate::sync::{Awaiting, Input};
use bruit_proto::{Context, Time, mutant};
use std::collections::BTreeSet;

/// What [`Kv::merge`] does to a replica.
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

impl Kv {
    /// Returns what [`merge`](Kv::merge) would do now.
    pub fn merge_effect(&self, now: Time) -> MergeEffect {
        let is_readable = self.state().is_readable();
        let has_cluster = self.discovery.has_database() || self.discovery.cluster.is_some();
        let is_copying = self.sync_status(now).awaiting == Some(Awaiting::Transfer);
        if self.is_between_sides {
            MergeEffect::RefusedWhileDiverged
        } else if is_readable && self.diverged_peers().next().is_some() {
            MergeEffect::Merge
        } else if self.discovery.is_manual && (is_readable || !has_cluster) {
            MergeEffect::RefusedWhileManual
        } else if is_readable && self.conflicting_peers().next().is_some() {
            MergeEffect::Merge
        } else if is_readable {
            MergeEffect::MergeLater
        } else if is_copying && !mutant("merge accepts half a copy") {
            MergeEffect::RefusedWhileCopying
        } else if self.discovery.has_database() {
            MergeEffect::AcceptCopy
        } else {
            MergeEffect::CreateDatabase
        }
    }

    /// Applies the operator's override, whose [effect](Kv::merge_effect) depends on the state of the
    /// replica.
    pub fn merge(&mut self, cx: &mut Context<'_, Self>) {
        match self.merge_effect(cx.now) {
            MergeEffect::Merge | MergeEffect::MergeLater => {
                self.discovery.merge_request = Some(self.merge_request());
                for peer in self.conflicting_peers().collect::<Vec<_>>() {
                    self.send_handshake(cx, peer);
                }
            }
            MergeEffect::AcceptCopy | MergeEffect::CreateDatabase => {
                if self.is_copy_interrupted() {
                    self.abandon_following(cx);
                }
                self.create_if_missing(cx);
                self.table_mut().horizon.set_partial(false);
                self.apply(cx, Input::OperatorAccepted);
                self.flush(cx);
            }
            MergeEffect::RefusedWhileCopying
            | MergeEffect::RefusedWhileManual
            | MergeEffect::RefusedWhileDiverged => {}
        }
    }

    /// Returns a request for the peers that conflict now. Diverged ones come first.
    fn merge_request(&self) -> MergeRequest {
        let diverged = self.diverged_peers().filter_map(|peer| self.generations.get(&peer));
        let theirs: Vec<_> = diverged.map(|known| known.source()).collect();
        if !theirs.is_empty() {
            return MergeRequest::Diverged { mine: self.source(), theirs };
        }
        let database = |peer| match self.replicas.role(peer) {
            Some(Role::Conflicting { database, .. }) => Some(database),
            _ => None,
        };
        let ids: BTreeSet<u64> = self.conflicting_peers().filter_map(database).collect();
        if ids.is_empty() { MergeRequest::NextDatabase } else { MergeRequest::Databases(ids) }
    }

    /// Leaves the creation of a database to [`found`](Kv::found). If the node has chosen a
    /// `cluster`, it takes no other database.
    pub fn set_manual(&mut self, cluster: Option<u64>) {
        self.discovery.is_manual = true;
        self.discovery.cluster = cluster;
    }

    /// Creates the database of a new cluster, which is an [identity](Kv::identity) from the start.
    /// It survives a crash once [`is_identity_stored`](Kv::is_identity_stored).
    pub fn found(&mut self, cx: &mut Context<'_, Self>) {
        self.create_if_missing(cx);
        self.discovery.provisional = false;
        self.saver.set_admission(Admission::shared(self.me));
        self.saver.save_generation();
        self.apply(cx, Input::OperatorAccepted);
        self.flush(cx);
    }

    /// Returns whether the result of [`found`](Kv::found) is on disk.
    pub fn is_identity_stored(&self) -> bool {
        self.saver.has_passed_barrier()
    }

    /// Returns the id of the database and those that were merged into it, unless nothing depends on
    /// that database.
    pub fn identity(&self) -> Option<(u64, &[u64])> {
        (self.discovery.has_database() && !self.is_vacant())
            .then(|| (self.id(), self.discovery.merged()))
    }

    /// Returns whether a peer has offered an empty database, which this node has not taken yet.
    pub fn has_offer(&self) -> bool {
        self.discovery.offer.is_some()
    }
}
