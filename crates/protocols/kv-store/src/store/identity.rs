//! Which database the local copy belongs to.
//!
//! A database that a node brings along, as from a machine image, must not pass for that of its
//! cluster:
//!
//! * A *vacant* database has no values and has never had a second replica, so nothing depends on
//!   it. Its node sets it aside and searches like a new node. Its tombstones are dropped when it
//!   gives way, since they would delete the cluster's keys.
//! * Any other database must be [admitted](crate::admission).

use super::Store;
use super::downtime::Downtime;
use crate::admission::{Admission, Standing};
use crate::{Origin, SyncState};
use bruit_data_structures::{Ledger, Order, Span};
use bruit_proto::{Duration, Time};

/// For this long a new node accepts only donors that were readable before it started, since others
/// may lack recent writes.
const PREFER_ESTABLISHED: Duration = Duration::from_secs(2);

impl Store {
    pub(crate) fn id(&self) -> u64 {
        self.origin.id
    }

    pub(crate) fn has_database(&self) -> bool {
        self.origin.has_database()
    }

    /// Returns the id of the database and those that were merged into it, unless nothing depends on
    /// that database.
    pub fn identity(&self) -> Option<(u64, &[u64])> {
        (self.has_database() && !self.is_vacant()).then(|| (self.id(), self.merged()))
    }

    /// Returns whether the result of [`found`](crate::Kv::found) is on disk.
    pub fn is_identity_stored(&self) -> bool {
        self.saver.has_passed_barrier()
    }

    pub(crate) fn merged(&self) -> &[u64] {
        &self.origin.merged
    }

    pub(crate) fn origin(&self) -> &Origin {
        &self.origin
    }

    /// Returns the origin in its on-disk form.
    pub(crate) fn stored_origin(&self) -> Origin {
        self.origin.to_stored(self.set_aside, self.created_at)
    }

    /// Returns the age of the database in milliseconds.
    pub(crate) fn database_age(&self, now: Time) -> u64 {
        self.millis(now).saturating_sub(self.created_at).saturating_add(self.downtime.missed())
    }

    /// Returns the origin with the current age and state of the copy.
    pub(crate) fn own_origin(&self, now: Time) -> Origin {
        // A bootstrapping node reports that data exists, even before the first entry has arrived.
        let filled = self.has_data() || self.state() == SyncState::Bootstrapping;
        let age = if self.has_database() {
            self.database_age(now)
        } else {
            let searched = now.since(self.sync.since());
            if searched < PREFER_ESTABLISHED { searched.as_millis() as u64 } else { 0 }
        };
        let mut origin =
            Origin { age, filled, whole: self.state().is_readable(), ..self.origin.clone() };
        if self.generation().is_purged() {
            origin.establish();
        }
        origin
    }

    /// Switches to another database.
    pub(crate) fn set_origin(&mut self, now: Time, origin: Origin) {
        if self.is_vacant() && self.set_aside != Some(origin.id) {
            self.table.drop_tombstones();
        }
        if self.set_aside.take().is_some() {
            self.saver.set_complete_at(None);
        }
        self.saver.set_admission(Admission::shared(self.me));
        self.created_at = self.millis(now).saturating_sub(origin.age);
        self.origin = origin;
        self.downtime = Downtime::default();
        self.saver.set_unreported_downtime(0);
        self.saver.save_metadata();
    }

    /// Lists a younger database as merged, which makes its nodes adopt this one.
    pub(crate) fn absorb(&mut self, theirs: &Origin) {
        self.origin.absorb(theirs);
        self.saver.save_metadata();
    }

    /// Records the merges that a replica knows of, so that any replica can tell a node that has
    /// missed one.
    pub(crate) fn learn_merged(&mut self, theirs: &Origin) {
        let origin = &mut self.origin;
        let before = origin.merged.clone();
        origin.add_merged(&[&before[..], &theirs.merged].concat());
        if origin.merged != before {
            self.saver.save_metadata();
        }
    }

    /// Reports that the node has no stored members. Call this before it starts.
    ///
    /// Logs of earlier releases do not record whether their database has had a second replica.
    /// Without this call, it is assumed to have had one.
    pub fn set_no_stored_members(&mut self) {
        if self.saver.admission().is_some() || !self.state().is_readable() {
            return;
        }
        let is_own =
            self.table.versions(Order::KeyHash, Span::ALL).all(|version| version.by == self.me);
        let standing = if is_own { Standing::Alone } else { Standing::Copied };
        self.saver.set_admission(Admission { owner: self.me, standing, is_replicated: false });
    }

    pub(crate) fn admission(&self) -> Admission {
        self.saver
            .admission()
            .map_or(Admission::shared(self.me), |stored| stored.opened_by(self.me))
    }

    /// Returns `true` if the admission can still change.
    pub(crate) fn is_admission_open(&self) -> bool {
        self.has_database() && self.saver.admission() != Some(Admission::shared(self.me))
    }

    /// Returns `true` if the node has a database that may not be its cluster's.
    pub(crate) fn awaits_admission(&self) -> bool {
        self.has_database() && self.admission().is_pending()
    }

    /// Returns `true` if the store holds a key that is not a shared key, or a tombstone or horizon
    /// that another replica may need.
    pub(crate) fn has_data(&self) -> bool {
        self.generation().is_purged()
            || self.has_values()
            || (self.table.tombstones() > 0 && !self.is_vacant())
    }

    fn has_values(&self) -> bool {
        self.table.len() > self.table.shared().0
    }

    pub(crate) fn is_vacant(&self) -> bool {
        let is_complete = self.state().is_readable() || self.set_aside.is_some();
        is_complete
            && !self.admission().is_replicated
            && !self.has_values()
            && !self.table.horizon.target_generation().is_purged()
    }

    /// Stops naming a vacant database, so that the node searches for that of the cluster.
    pub(crate) fn set_aside(&mut self) {
        self.set_aside = Some(self.origin.take_id());
    }

    /// Returns the id of the database that has been set aside, if any.
    pub(crate) fn set_aside_id(&self) -> Option<u64> {
        self.set_aside
    }
}
