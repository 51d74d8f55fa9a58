//! A model of the purges of a run and of what each may remove, for invariants K7 and K8.

use super::excuses::Excuse;
use super::kv_model::KvModel;
use super::purge_log::Commit;
use super::violation::Invariant;
use bruit_kv::{Generation, Kv, LossCause, PURGE_WRITER, Version};
use std::collections::BTreeMap;
use std::time::Duration;

type CheckResult = Result<(), (Invariant, String)>;
type Versions = BTreeMap<String, Version>;

struct Purge {
    commit: Commit,
    /// Whether the replica has not purged, but is a damaged copy that the operator has accepted.
    is_accepted: bool,
    /// The deletes at or below the horizon.
    deletes: Versions,
}

/// What one process has held while it had one database.
#[derive(Clone, Default)]
struct Replica {
    database: u64,
    /// The generation, checksum and number of losses at the last check.
    checked: Option<(u64, u64, u64)>,
    /// The values without a TTL at the last check.
    values: Versions,
    /// The latest delete of each key that it has stored, or that its generation has purged.
    deletes: Versions,
}

/// The record of every committed purge in a run.
#[derive(Default)]
pub(super) struct PurgeModel {
    purges: Vec<Purge>,
    replicas: BTreeMap<u32, Replica>,
}

impl PurgeModel {
    pub(super) fn on_process_start(&mut self, host: u32) {
        self.replicas.remove(&host);
    }

    /// Returns whether `generation` comes from a purge that has not been recorded.
    pub(super) fn is_new(&self, generation: &Generation) -> bool {
        generation.is_purged()
            && self.purges.iter().all(|purge| purge.commit.generation.id() != generation.id())
    }

    /// Records that the data of `kv` defines its generation: it has purged, or the operator has
    /// accepted its damaged copy. Returns whether that is a fork.
    pub(super) fn record(&mut self, host: u32, kv: &Kv, now: Duration) -> bool {
        let commit = Commit::of(kv, now);
        let is_fork = commit.is_fork(self.purges.iter().map(|purge| &purge.commit));
        let mut deletes = self.replica(host, kv).deletes.clone();
        deletes.retain(|_, version| version.at <= kv.generation().horizon());
        let is_accepted = !self.is_new(kv.generation());
        self.purges.push(Purge { commit, is_accepted, deletes });
        is_fork
    }

    /// Returns the record of a host. It starts anew when a merge changes the database.
    fn replica(&mut self, host: u32, kv: &Kv) -> &mut Replica {
        let replica = self.replicas.entry(host).or_default();
        if replica.database != kv.id() {
            *replica = Replica { database: kv.id(), ..Replica::default() };
        }
        replica
    }

    /// Checks the changes of a readable replica since the last call.
    pub(super) fn check(
        &mut self,
        host: u32,
        kv: &Kv,
        writes: &KvModel,
        now: Duration,
    ) -> CheckResult {
        let state = (kv.generation().id(), kv.table().checksum(), kv.store().lost_total());
        if self.replica(host, kv).checked.replace(state) == Some(state) {
            return Ok(());
        }
        self.check_losses_permitted(kv, writes, now)?;
        let replica = self.replicas.entry(host).or_default();
        let is_known = |purge: &&Purge| kv.generation().descends_from(&purge.commit.generation);
        for (key, version) in self.purges.iter().filter(is_known).flat_map(|purge| &purge.deletes) {
            replica.record_delete(key, *version);
        }
        for key in writes.key_names().filter(|key| kv.table().row(key).is_none()) {
            if let Some(version) = written_version(kv, key) {
                replica.record_delete(key, version);
            }
        }
        replica.check_deletes_hold(kv, writes)?;
        replica.check_losses_reported(kv, writes)
    }

    /// Checks that each dropped value is at or below the horizon of a purger that lacked it (K8).
    fn check_losses_permitted(&self, kv: &Kv, writes: &KvModel, now: Duration) -> CheckResult {
        for lost in kv.table().lost().filter(|lost| lost.cause == LossCause::Purge) {
            let permits = |purge: &Purge| purge.commit.drops(&lost.key, lost.version, now);
            if !self.purges.iter().any(|purge| !purge.is_accepted && permits(purge))
                && !writes.excuses.grant(Excuse::AcceptedCopy, self.purges.iter().any(permits))
            {
                let message = format!(
                    "dropped version {} of {}, which no purge lacked below its horizon",
                    lost.version, lost.key
                );
                return Err((Invariant::K8, message));
            }
        }
        Ok(())
    }
}

impl Replica {
    fn record_delete(&mut self, key: &str, version: Version) {
        let latest = self.deletes.entry(key.into()).or_default();
        *latest = version.max(*latest);
    }

    /// Checks that no value is older than a known delete of its key (K7). A merge keeps a key that
    /// one database has purged and the other holds.
    fn check_deletes_hold(&self, kv: &Kv, writes: &KvModel) -> CheckResult {
        for (key, deleted) in &self.deletes {
            if let Some(row) = kv.table().row(key)
                && row.version() < *deleted
                && !writes.is_revived(row)
                && !writes
                    .excuses
                    .grant(Excuse::Merged, !writes.is_same_database(key, row.version(), *deleted))
            {
                let message =
                    format!("has version {} of {key}, which {deleted} deleted", row.version());
                return Err((Invariant::K7, message));
            }
        }
        Ok(())
    }

    /// Checks that each value of the last check is present, superseded or reported as lost (K8).
    fn check_losses_reported(&mut self, kv: &Kv, writes: &KvModel) -> CheckResult {
        for (key, version) in std::mem::replace(&mut self.values, permanent_values(kv)) {
            let is_accounted_for = written_version(kv, &key) >= Some(version)
                || kv.table().lost().any(|lost| lost.key == key && lost.version >= version)
                // A tombstone can arrive and be purged between two checks.
                || writes.is_purged(&key, version, kv.table());
            if !is_accounted_for {
                let message = format!("dropped version {version} of {key} without reporting it");
                return Err((Invariant::K8, message));
            }
        }
        Ok(())
    }
}

/// Returns the version of a key's value or tombstone, if a client wrote it.
fn written_version(kv: &Kv, key: &str) -> Option<Version> {
    kv.table().last_write(key).map(|write| write.stamp).filter(|stamp| stamp.by != PURGE_WRITER)
}

fn permanent_values(kv: &Kv) -> Versions {
    let rows = kv.table().scan("", None).filter(|row| kv.table().remaining_ttl(row).is_none());
    rows.map(|row| (row.key().into(), row.version())).collect()
}
