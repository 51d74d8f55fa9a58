//! Reading a replica's data and status.

use super::Kv;
use super::handover::HandoverState;
use crate::changes::{Changes, Cursor};
use crate::counters::Counters;
use crate::refused::Refused;
use crate::replicas::{Outlook, Role};
use crate::row::Row;
use crate::sync::{Awaiting, SyncState, SyncStatus};
use crate::table::Table;
use bruit_antientropy as antientropy;
use bruit_proto::{PeerId, Time, mutant};

impl Kv {
    /// Returns the local data, whether or not it is complete.
    pub fn table(&self) -> &Table {
        self.repair.ledger()
    }

    /// Returns the row of a key, or `None` if the key has no value.
    ///
    /// # Errors
    /// [`Refused::ReplicaUnavailable`] if the replica is not readable.
    pub fn get(&self, key: &str) -> Result<Option<&Row>, Refused> {
        if !(mutant("yielding replica serves during its copy")
            && self.table().displaced.is_holding())
        {
            self.check_readable()?;
        }
        if mutant("stray replica refuses reads")
            && self.admission_obstacle() == Some(Awaiting::Merge)
        {
            return Err(Refused::ReplicaUnavailable);
        }
        Ok(self.table().row(key))
    }

    /// Returns up to `limit` changes after the cursor `from` to keys that start with `prefix`.
    pub fn changes(&self, from: Cursor, prefix: &str, limit: usize) -> Changes {
        self.table().changes(from, prefix, limit)
    }

    /// Checks that the replica is [readable](SyncState::is_readable).
    ///
    /// # Errors
    /// [`Refused::ReplicaUnavailable`] if it is not: a key that is missing here may exist
    /// elsewhere.
    pub fn check_readable(&self) -> Result<(), Refused> {
        if self.state().is_readable() { Ok(()) } else { Err(Refused::ReplicaUnavailable) }
    }

    /// Returns the sync state, which describes how complete the local copy is.
    pub fn state(&self) -> SyncState {
        self.sync.state()
    }

    /// Returns `true` if the node should receive traffic: it is readable, has its cluster's
    /// database and, after a restart, has caught up with a synced replica, or with all that it
    /// reaches.
    pub fn is_ready(&self) -> bool {
        match self.state() {
            _ if self.admission_obstacle().is_some() => false,
            SyncState::CatchingUp => {
                // The peers become replicas only once this node has followed the merge.
                let has_missed_merge =
                    self.is_changing_database() && self.conflicting_peers().next().is_none();
                !self.catch_up.gates_readiness()
                    || (self.has_no_catch_up_source() && !has_missed_merge)
            }
            state => state.is_readable(),
        }
    }

    /// Returns the sync state with its cause and progress.
    pub fn sync_status(&self, now: Time) -> SyncStatus {
        let has_donor = self.replicas.active().iter().any(|peer| self.replicas.is_readable(*peer));
        let is_transferring = (self.repair.is_fetching() && has_donor)
            || (self.is_following() && !self.is_copy_interrupted());
        let awaiting = match self.state() {
            SyncState::Synced => None,
            _ if self.is_between_sides => Some(Awaiting::EndOfDivergence),
            SyncState::Discovering => self.obstacle().or(Some(Awaiting::Members)),
            _ if self.is_over_capacity() => Some(Awaiting::Room),
            _ if is_transferring || self.copier.has_fetcher(now) => Some(Awaiting::Transfer),
            SyncState::CatchingUp if has_donor => Some(Awaiting::Comparison),
            _ if has_donor && self.lacks_purged_donor() => Some(Awaiting::PurgedDonor),
            // The zone's gateway brings the data, so this node has not looked for a donor yet.
            SyncState::Bootstrapping if self.copier.holds_back(now) => Some(Awaiting::Transfer),
            _ => Some(Awaiting::Donor),
        };
        SyncStatus {
            state: self.state(),
            ready: self.is_ready(),
            awaiting: self.admission_obstacle().or(awaiting),
            progress: self.repair.is_fetching().then(|| self.copier.permille()),
            lag: self.comparisons.lag(self.table()),
            last_comparison: self.comparisons.succeeded_at().map(|at| now.since(at)),
        }
    }

    /// Returns the value last passed to [`set_outlook`](Kv::set_outlook).
    pub fn outlook(&self) -> Outlook {
        self.replicas.outlook()
    }

    /// Returns `true` if a pending decision depends on the [outlook](Kv::set_outlook). Otherwise it
    /// need not be kept current.
    pub fn needs_outlook(&self) -> bool {
        self.is_deciding()
            || self.is_admission_open()
            || !self.table().inherited.is_empty()
            || self.purge_status().is_some_and(|status| !status.is_finished())
    }

    /// Returns `true` if a pending decision depends on the replies of peers.
    pub(super) fn is_deciding(&self) -> bool {
        self.state() != SyncState::Synced
            || self.awaits_admission()
            || self.handover() == Some(HandoverState::Running)
    }

    /// Returns the id of the database, or zero while the node has none.
    pub fn id(&self) -> u64 {
        self.discovery.id()
    }

    /// Returns the accounted size, in bytes, above which local writes are refused.
    pub fn max(&self) -> u64 {
        self.table().write_limit()
    }

    /// Returns the replicas that this node exchanges data with, sorted by id.
    ///
    /// In a large cluster this includes peers that have announced the store and have not been
    /// contacted yet. A handshake verifies their database before any data flows.
    pub fn replicas(&self) -> &[PeerId] {
        self.replicas.all(self.id())
    }

    /// Returns the peers that have an independently created database, or have
    /// [diverged](Kv::diverged_peers).
    pub fn conflicting_peers(&self) -> impl Iterator<Item = PeerId> {
        self.replicas.having(|role| matches!(role, Role::Conflicting { .. }))
    }

    /// Returns the peers that have been sent a handshake and have not answered it, by datagram or
    /// on a stream.
    pub fn unanswered_peers(&self) -> impl Iterator<Item = PeerId> {
        self.contacts.iter().filter(|peer| self.replicas.role(*peer).is_none())
    }

    /// Returns the counters of this replica.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Returns the anti-entropy counters.
    pub fn repairs(&self) -> antientropy::Counters {
        self.repair.counters()
    }

    /// Returns the number of changes that are not on disk yet, and whether the last batch was lost.
    pub fn unsaved(&self) -> (usize, bool) {
        (self.table().unsaved.len(), self.saver.is_failing())
    }

    /// Returns the number of pending writes, pending requests and peer roles. Conformance tests
    /// check that it stays bounded.
    pub fn tracked_entries(&self) -> usize {
        self.acks.len() + self.replicas.len()
    }
}
