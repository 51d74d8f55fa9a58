//! Keeps a database that a node brings along, as from a machine image, from passing for that of its
//! cluster.
//!
//! * A *vacant* database has no values and has never had a second replica, so nothing depends on
//!   it. Its node sets it aside and searches like a new node. Its tombstones are dropped when it
//!   gives way, since they would delete the cluster's keys.
//! * Any other database must be [admitted](crate::admission).

use super::{Cx, Kv};
use crate::admission::{Admission, Evidence, Standing};
use crate::replicas::Role;
use crate::sync::{Awaiting, Input};
use bruit_data_structures::{Ledger, Order, Span};
use bruit_proto::mutant;

impl Kv {
    /// Reports that the node has no stored members. Call this before it starts.
    ///
    /// Logs of earlier releases do not record whether their database has had a second replica.
    /// Without this call, it is assumed to have had one.
    pub fn set_no_stored_members(&mut self) {
        if self.saver.admission().is_some() || !self.state().is_readable() {
            return;
        }
        let is_own =
            self.table().versions(Order::KeyHash, Span::ALL).all(|version| version.by == self.me);
        let standing = if is_own { Standing::Alone } else { Standing::Copied };
        self.saver.set_admission(Admission { owner: self.me, standing, is_replicated: false });
    }

    pub(super) fn admission(&self) -> Admission {
        self.saver
            .admission()
            .map_or(Admission::shared(self.me), |stored| stored.opened_by(self.me))
    }

    /// Returns `true` if the store holds a key that is not a shared key, or a tombstone or horizon
    /// that another replica may need.
    pub(super) fn has_data(&self) -> bool {
        self.generation().is_purged()
            || self.has_values()
            || (self.table().tombstones() > 0 && !self.is_vacant())
    }

    fn has_values(&self) -> bool {
        self.table().len() > self.table().shared().0
    }

    pub(super) fn is_vacant(&self) -> bool {
        let is_complete = self.state().is_readable() || self.discovery.is_set_aside();
        is_complete
            && !self.admission().is_replicated
            && !self.has_values()
            && !self.table().horizon.target_generation().is_purged()
    }

    /// Stops serving a vacant database, and searches for that of the cluster.
    pub(super) fn set_database_aside(&mut self, cx: Cx<'_, '_>) {
        self.discovery.set_aside();
        self.replicas.clear();
        self.apply(cx, Input::JoinedCluster);
        // The log remains a complete copy of the vacant database.
        self.saver.set_complete_at(Some(0));
    }

    /// Returns `true` if the admission can still change.
    pub(super) fn is_admission_open(&self) -> bool {
        self.discovery.has_database() && self.saver.admission() != Some(Admission::shared(self.me))
    }

    /// Returns `true` if the node has a database that may not be its cluster's.
    pub(super) fn awaits_admission(&self) -> bool {
        self.discovery.has_database() && self.admission().is_pending()
    }

    pub(super) fn advance_admission(&mut self) {
        // The peers of a database that this node has yet to follow no longer count as conflicting.
        if !self.is_admission_open()
            || (self.is_changing_database() && !mutant("stray node is ready during its merge"))
        {
            return;
        }
        let outlook = self.replicas.outlook();
        let mut evidence = Evidence {
            is_member: !outlook.joining,
            has_members: outlook.members > 0 || self.replicas.len() > 0,
            has_reply: self.replicas.len() > 0,
            has_all_replies: self.knows_all_databases(),
            has_failed_members: outlook.failed_members,
            merged: self.discovery.merged(),
            ..Evidence::default()
        };
        for role in self.replicas.roles() {
            match role {
                Role::Replica { .. } => evidence.has_replica = true,
                Role::Conflicting { database, .. } if database == self.id() => {}
                Role::Conflicting { database, readable: true } => {
                    evidence.other_offered = Some(database)
                }
                Role::Conflicting { database, readable: false } => evidence.other = Some(database),
                Role::New | Role::Empty { .. } | Role::Unsettled | Role::UnknownGeneration => {}
            }
        }
        evidence.other = evidence.other_offered.or(evidence.other);
        let old = self.admission();
        let mut new = old.next(evidence);
        // The database stays the identity of its cluster even if it loses all values.
        if self.discovery.is_manual() && !new.is_pending() && !self.is_vacant() {
            new = Admission::shared(self.me);
        }
        self.saver.set_admission(new);
        if old.is_pending() && old.standing != new.standing {
            self.discovery.announce();
        }
    }

    /// Returns `true` if the local database has been compared with those of all live members. A
    /// purged one cannot be until a member has reported its generation.
    fn knows_all_databases(&self) -> bool {
        self.replicas.knows_all_members()
            && (self.outdated_peers().next().is_none() || mutant("purged stray is admitted early"))
    }

    /// Returns what keeps a readable database from counting as that of the cluster.
    pub(super) fn admission_obstacle(&self) -> Option<Awaiting> {
        if !self.state().is_readable()
            || !self.admission().blocks_readiness()
            || mutant("joiner with a stray database is ready")
        {
            None
        } else if self.conflicting_peers().next().is_some() {
            Some(Awaiting::Merge)
        } else if self.knows_all_databases() {
            Some(Awaiting::FailedMembers)
        } else {
            Some(Awaiting::Members)
        }
    }
}
