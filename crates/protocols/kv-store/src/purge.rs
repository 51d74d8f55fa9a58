//! The options, progress and errors of a [purge](crate::Kv::purge).

use bruit_proto::{Duration, PeerId, Wall};

/// Selects the tombstones that a purge removes, and the checks that precede it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PurgeOptions {
    /// Only tombstones of at least this age are removed. Defaults to seven days.
    pub older_than: Duration,
    /// Whether to purge although members are lost.
    pub force: bool,
    /// Whether to run the checks and count the tombstones without removing any.
    pub dry_run: bool,
    pub(crate) min_age: Duration,
}

impl Default for PurgeOptions {
    fn default() -> Self {
        PurgeOptions {
            older_than: Duration::from_secs(7 * 24 * 3600),
            force: false,
            dry_run: false,
            min_age: PurgeOptions::MIN_AGE,
        }
    }
}

impl PurgeOptions {
    /// The lowest permitted age: one hour. It keeps current writes above the horizon.
    pub const MIN_AGE: Duration = Duration::from_secs(3600);

    /// Sets the age from which tombstones are removed.
    #[must_use]
    pub fn older_than(self, older_than: Duration) -> Self {
        PurgeOptions { older_than, ..self }
    }

    /// Sets whether to purge although members are lost.
    #[must_use]
    pub fn force(self, force: bool) -> Self {
        PurgeOptions { force, ..self }
    }

    /// Sets whether to change nothing.
    #[must_use]
    pub fn dry_run(self, dry_run: bool) -> Self {
        PurgeOptions { dry_run, ..self }
    }

    /// Permits any age, for simulations that last less than an hour. This is not stable API.
    #[doc(hidden)]
    #[must_use]
    pub fn without_min_age(self) -> Self {
        PurgeOptions { min_age: Duration::ZERO, ..self }
    }
}

/// The step that a purge has reached.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum PurgeStage {
    /// The live replicas are reporting their clocks and data. Nothing has changed yet.
    Checking,
    /// The local tombstones are being removed.
    Removing,
    /// The other live replicas are following.
    Replicating,
    /// All live replicas have followed, or a dry run has passed its checks.
    Done,
    /// A check has failed, and nothing has changed.
    Refused(PurgeError),
}

/// The progress of the last purge that was started on a node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PurgeStatus {
    /// Counts the purges of this process, from one.
    pub id: u32,
    /// The options that the purge was started with.
    pub options: PurgeOptions,
    /// The step that it has reached.
    pub stage: PurgeStage,
    /// The number of tombstones that are old enough.
    pub tombstones: u64,
    /// Their accounted size, in bytes.
    pub bytes: u64,
    /// The time of the newest of them, or `None` if there is none.
    pub horizon: Option<Wall>,
    /// The progress of the local removal, in thousandths.
    pub progress: u16,
    /// The number of other replicas that take part. One that fails before it has followed does not
    /// count.
    pub replicas: usize,
    /// The replicas that have yet to report or to follow.
    pub waiting_for: Vec<PeerId>,
}

impl PurgeStatus {
    /// Returns `true` if the purge is done or was refused.
    pub fn is_finished(&self) -> bool {
        matches!(self.stage, PurgeStage::Done | PurgeStage::Refused(_))
    }
}

/// The reason why a purge was refused. A refused purge changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PurgeError {
    /// The age is below [`PurgeOptions::MIN_AGE`].
    #[error("only tombstones that are at least an hour old can be purged")]
    TooRecent,
    /// This node is running or following another purge.
    #[error("another purge is in progress: wait for it to end")]
    Running,
    /// This node is not synced, does not know its cluster yet, or is leaving.
    #[error(
        "this node's key-value store is not synced, or the node is leaving: retry, or use \
         another node"
    )]
    NotSynced,
    /// The last write to this node's disk failed.
    #[error("writing to disk failed: check whether the disk is full or broken")]
    Disk,
    /// These members are lost, and have not been removed from the cluster.
    #[error(
        "a member is lost, and may have writes that no other has: bring it back, remove \
         it from the cluster, or force the purge"
    )]
    LostMembers(Vec<PeerId>),
    /// Never returned, because all supported releases can follow a purge.
    #[error("a replica runs a release that cannot follow a purge: upgrade it")]
    TooOld(Vec<PeerId>),
    /// The clocks of these replicas differ from the local one by more than a minute.
    #[error(
        "a replica's clock differs from this node's by more than a minute: correct the \
         wrong one"
    )]
    Clocks(Vec<PeerId>),
    /// These replicas have not answered.
    #[error("a replica has not answered: check its link to this node")]
    Unanswered(Vec<PeerId>),
    /// These replicas are not synced with this node, or cannot write to their disks.
    #[error(
        "a replica is not synced with this node, or cannot write to its disk: check its \
         health, and retry"
    )]
    Differing(Vec<PeerId>),
    /// This node is alone, and cannot reach a seed at which its cluster may be running.
    #[error(
        "this node is alone and cannot reach a seed, so its cluster may be running \
         elsewhere: restore the connection, or force the purge"
    )]
    UnreachedSeed,
}

impl PurgeError {
    /// Returns the members that cause the refusal.
    pub fn peers(&self) -> &[PeerId] {
        match self {
            PurgeError::LostMembers(peers)
            | PurgeError::TooOld(peers)
            | PurgeError::Clocks(peers)
            | PurgeError::Unanswered(peers)
            | PurgeError::Differing(peers) => peers,
            _ => &[],
        }
    }
}
