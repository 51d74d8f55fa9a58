//! Reading a replica's data and status.

use crate::base::Base;
use crate::changes::{Changes, Place};
use crate::counters::Counters;
use crate::handover::HandoverState;
use crate::kv::Kv;
use crate::refused::Refused;
use crate::replicas::{Outlook, Role};
use crate::row::Row;
use crate::sync::{Awaiting, Stage, SyncState, SyncStatus};
use bruit_antientropy as antientropy;
use bruit_proto::{PeerId, Time};

impl Kv {
    /// The local data, whether or not it is complete.
    pub fn base(&self) -> &Base {
        self.repair.ledger()
    }

    /// The value of a key.
    ///
    /// # Errors
    /// [`Refused::NotWhole`] if the replica is not readable.
    pub fn get(&self, key: &str) -> Result<Option<&Row>, Refused> {
        self.must_be_whole()?;
        Ok(self.base().row(key))
    }

    /// Up to `most` changes after the cursor `from`, of keys that start with `prefix`.
    pub fn changes(&self, from: Place, prefix: &str, most: usize) -> Changes {
        self.base().changes(from, prefix, most)
    }

    /// Checks that the replica is [readable](SyncState::is_readable).
    ///
    /// # Errors
    /// [`Refused::NotWhole`] if it is not: a key that is missing here may exist elsewhere.
    pub fn must_be_whole(&self) -> Result<(), Refused> {
        if self.state().is_readable() { Ok(()) } else { Err(Refused::NotWhole) }
    }

    /// How complete the local copy is.
    pub fn state(&self) -> SyncState {
        self.sync.state()
    }

    /// A coarser view of [`state`](Kv::state).
    pub fn stage(&self) -> Stage {
        match self.state() {
            SyncState::Discovering => Stage::Looking,
            SyncState::Bootstrapping | SyncState::Degraded(_) => Stage::Filling(self.transfer.permille()),
            SyncState::CatchingUp | SyncState::Synced => Stage::Whole,
        }
    }

    /// Whether the node should receive traffic: it is readable and, after a restart, has caught up with the replicas that it can
    /// reach.
    pub fn is_ready(&self) -> bool {
        match self.state() {
            SyncState::CatchingUp => !self.catch_up.gates_readiness() || self.has_nobody_to_catch_up_from(),
            state => state.is_readable(),
        }
    }

    /// The sync state with its cause and progress.
    pub fn sync_status(&self, now: Time) -> SyncStatus {
        let has_donor = self.replicas.active().iter().any(|peer| self.replicas.is_readable(*peer));
        let is_transferring = self.repair.is_fetching() && has_donor;
        let awaiting = match self.state() {
            SyncState::Synced => None,
            SyncState::Discovering => self.obstacle().or(Some(Awaiting::Members)),
            _ if self.is_over_capacity() => Some(Awaiting::Room),
            _ if is_transferring => Some(Awaiting::Transfer),
            SyncState::CatchingUp if has_donor => Some(Awaiting::Comparison),
            _ => Some(Awaiting::Donor),
        };
        SyncStatus {
            state: self.state(),
            ready: self.is_ready(),
            awaiting,
            progress: self.repair.is_fetching().then(|| self.transfer.permille()),
            lag: self.comparisons.lag(),
            last_comparison: self.comparisons.succeeded_at().map(|at| now.since(at)),
        }
    }

    /// What [`set_outlook`](Kv::set_outlook) last set.
    pub fn outlook(&self) -> Outlook {
        self.outlook
    }

    /// Whether a decision depends on the [outlook](Kv::set_outlook) now. Otherwise it need not be kept current.
    pub fn needs_outlook(&self) -> bool {
        self.state() != SyncState::Synced || self.handover() == Some(HandoverState::Running)
    }

    /// The id of the database; zero while the node has none.
    pub fn id(&self) -> u64 {
        self.origin.id
    }

    /// The accounted size above which local writes are refused.
    pub fn max(&self) -> u64 {
        self.base().write_limit()
    }

    /// The replicas that this node exchanges data with, sorted by id.
    #[doc(alias = "replicas")]
    pub fn friends(&self) -> &[PeerId] {
        self.replicas.active()
    }

    /// The peers that have an independently created database.
    pub fn apart(&self) -> impl Iterator<Item = PeerId> {
        self.replicas.having(|role| role == Role::Apart)
    }

    /// The counters of this replica.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// The counters of anti-entropy.
    pub fn repairs(&self) -> antientropy::Counters {
        self.repair.counters()
    }

    /// The number of changes that are not on disk yet, and whether the last batch was lost.
    pub fn unsaved(&self) -> (usize, bool) {
        (self.base().unsaved.len(), self.saver.is_failing())
    }

    /// The number of table entries besides the data, for conformance tests.
    pub fn holds(&self) -> usize {
        self.writes.len() + self.requests.len() + self.replicas.len()
    }
}
