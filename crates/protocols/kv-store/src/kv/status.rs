//! Reading a replica's data and status.

use super::Kv;
use crate::lineage::admission_obstacle;
use crate::{
    Awaiting, Counters, Generation, Handover, HandoverState, Lineage, Links, Refused, Repairer,
    Row, Store, SyncState, SyncStatus, Table,
};
use bruit_data_structures::Stall;
use bruit_proto::{PeerId, Time, mutant};

impl Kv {
    /// Returns the local copy, with its identity and its limits.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// Returns what the replica knows of its peers.
    pub fn links(&self) -> &Links {
        &self.links
    }

    /// Returns the state of merges and purges.
    pub fn lineage(&self) -> &Lineage {
        &self.lineage
    }

    /// Returns the replica's anti-entropy.
    pub fn repair(&self) -> &Repairer {
        &self.repair
    }

    /// Returns the last [handover](Kv::hand_over).
    pub fn handover(&self) -> &Handover {
        &self.handover
    }

    /// Returns the local data, whether or not it is complete.
    pub fn table(&self) -> &Table {
        self.store.table()
    }

    /// Returns the id of the database, or zero while the node has none.
    pub fn id(&self) -> u64 {
        self.store.id()
    }

    /// Returns the generation of the local copy.
    pub fn generation(&self) -> &Generation {
        self.store.generation()
    }

    /// Returns the row of a key, or `None` if the key has no value.
    ///
    /// # Errors
    /// [`Refused::ReplicaUnavailable`] if the replica is not readable.
    pub fn get(&self, key: &str) -> Result<Option<&Row>, Refused> {
        if !(mutant("yielding replica serves during its copy")
            && self.table().displaced.is_holding())
        {
            self.store.check_readable()?;
        }
        if mutant("stray replica refuses reads")
            && admission_obstacle(&self.store, &self.links) == Some(Awaiting::Merge)
        {
            return Err(Refused::ReplicaUnavailable);
        }
        Ok(self.table().row(key))
    }

    /// Returns the sync state, which describes how complete the local copy is.
    pub fn state(&self) -> SyncState {
        self.store.state()
    }

    /// Returns `true` if the node should receive traffic: it is readable, has its cluster's
    /// database and, after a restart, has caught up with a synced replica, or with all that it
    /// reaches.
    pub fn is_ready(&self) -> bool {
        match self.state() {
            _ if admission_obstacle(&self.store, &self.links).is_some() => false,
            SyncState::CatchingUp => {
                // The peers become replicas only once this node has followed the merge.
                let has_missed_merge = self.lineage.is_changing_database(&self.links)
                    && self.links.conflicting_peers().next().is_none();
                !self.repair.gates_readiness()
                    || (self.links.has_no_catch_up_source() && !has_missed_merge)
            }
            state => state.is_readable(),
        }
    }

    /// Returns the sync state with its cause and progress.
    pub fn sync_status(&self, now: Time) -> SyncStatus {
        let replicas = self.links.replicas();
        let copier = self.repair.copier();
        let is_fetching = self.repair.reconciler().is_fetching();
        let has_donor = replicas.active().iter().any(|peer| replicas.is_readable(*peer));
        let is_transferring = (is_fetching && has_donor)
            || (self.store.is_following()
                && !self.lineage.is_copy_interrupted(&self.store, &self.links));
        let awaiting = match self.state() {
            SyncState::Synced => None,
            _ if self.links.is_between_sides() => Some(Awaiting::EndOfDivergence),
            SyncState::Discovering => {
                self.lineage.obstacle(&self.links).or(Some(Awaiting::Members))
            }
            _ if self.store.is_over_capacity() => Some(Awaiting::Room),
            _ if is_transferring || copier.has_fetcher(now) => Some(Awaiting::Transfer),
            SyncState::CatchingUp if has_donor => Some(Awaiting::Comparison),
            _ if has_donor && self.links.lacks_purged_donor(&self.store) => {
                Some(Awaiting::PurgedDonor)
            }
            // The zone's gateway brings the data, so this node has not looked for a donor yet.
            SyncState::Bootstrapping if copier.holds_back(now) => Some(Awaiting::Transfer),
            _ => Some(Awaiting::Donor),
        };
        SyncStatus {
            state: self.state(),
            ready: self.is_ready(),
            awaiting: admission_obstacle(&self.store, &self.links).or(awaiting),
            progress: is_fetching.then(|| copier.permille()),
            lag: self.repair.comparisons().lag(self.table()),
            last_comparison: self.repair.comparisons().succeeded_at().map(|at| now.since(at)),
        }
    }

    /// Returns `true` if a pending decision depends on the [outlook](Links::set_outlook). Otherwise
    /// it need not be kept current.
    pub fn needs_outlook(&self) -> bool {
        self.is_deciding()
            || self.store.is_admission_open()
            || !self.table().inherited.is_empty()
            || self.lineage.purge_status().is_some_and(|status| !status.is_finished())
    }

    /// Returns `true` if a pending decision depends on the replies of peers.
    pub(super) fn is_deciding(&self) -> bool {
        self.state() != SyncState::Synced
            || self.store.awaits_admission()
            || self.handover.state() == Some(HandoverState::Running)
    }

    /// Returns the differences from other replicas that repair is failing to close.
    pub fn stall(&self, now: Time) -> Option<Stall> {
        self.repair.stall(&self.store, &self.links, self.lineage.follower().is_copying(), now)
    }

    /// Returns the replicas that this node exchanges data with, sorted by id.
    ///
    /// In a large cluster this includes peers that have announced the store and have not been
    /// contacted yet. A handshake verifies their database before any data flows.
    pub fn replicas(&self) -> &[PeerId] {
        self.links.replicas().all()
    }

    /// Returns the [conflicting peers](Links::conflicting_peers) that have another part of this
    /// database. One part was purged without the other, so new keys cannot be told from deleted
    /// ones. A [merge](Kv::merge) keeps both.
    pub fn diverged_peers(&self) -> impl Iterator<Item = PeerId> {
        self.links.diverged_peers(&self.store)
    }

    /// Returns the peers whose data a replica that is catching up has yet to match or fetch.
    pub fn unmatched_peers(&self) -> Vec<PeerId> {
        self.repair.unmatched_peers(&self.links)
    }

    /// Returns the counters of this replica.
    pub fn counters(&self) -> Counters {
        let mut counters = self.counters;
        self.broadcast.count(&mut counters);
        counters.dropped += self.links.deferred().dropped();
        counters
    }

    /// Returns the number of pending writes, pending requests and peer roles. Conformance tests
    /// check that it stays bounded.
    pub fn tracked_entries(&self) -> usize {
        self.acks.len() + self.links.replicas().len()
    }

    /// Panics if the replica is inconsistent. Only the simulator calls this, between turns.
    #[doc(hidden)]
    pub fn check_invariants(&self) {
        self.table().check_invariants();
        self.lineage.follower().check_invariants(self.table());
        let links_have_database = self.links.replicas().has_database();
        assert_eq!(links_have_database, self.store.has_database(), "the links follow the store");
        if self.state().is_readable() {
            assert!(self.store.has_database(), "a readable replica has a database");
            let set_aside = self.store.set_aside_id();
            assert!(set_aside.is_none(), "a database that is set aside is not served");
        }
        if self.is_ready() {
            assert!(!self.store.admission().blocks_readiness(), "a ready replica is not stray");
        }
    }
}
