//! A model of all writes to the key-value store and of their durability guarantees, for invariants
//! K1, K2 and K5.

use super::events::Process;
use super::excuses::{Excuse, Excuses};
use super::violation::Invariant;
use bruit_data_structures::Set;
use bruit_kv::{
    Accepted, CopyOrigin, Durability, KeyHash, Kv, Mutation, PURGE_WRITER, Row, Table, Version,
};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long after a write the run polls closely for its acknowledgement.
const ACK_POLL_WINDOW: Duration = Duration::from_millis(100);

/// One version of a key.
#[derive(Debug)]
struct KeyVersion {
    /// The value, or `None` for a delete.
    value: Option<Vec<u8>>,
    /// Whether the value has a TTL.
    has_ttl: bool,
    /// The id of the database that accepted it.
    database: u64,
}

/// A write, with the hosts whose disks are known to contain it.
#[derive(Debug)]
struct TrackedWrite {
    at: Duration,
    stamp: Version,
    /// The id of the database that accepted it.
    database: u64,
    keys: Vec<String>,
    disks: BTreeSet<u32>,
}

/// A write that a process must have once it is synced, because all other synced replicas had it
/// when the process started.
#[derive(Debug)]
struct RequiredWrite {
    /// The index of the write in [`KvModel::durable`].
    index: usize,
    /// The ids of databases in which a replica has since restarted without the write. Such a
    /// replica may serve as the bootstrap source and then catch up before the check runs.
    missed_in: BTreeSet<u64>,
}

/// The record of every write in a run.
#[derive(Debug, Default)]
pub(super) struct KvModel {
    versions: BTreeMap<String, BTreeMap<Version, KeyVersion>>,
    /// The process that issued each version.
    issuers: BTreeMap<Version, Process>,
    /// The time, number of mutations and size in bytes of each write.
    sizes: Vec<(Duration, u64, u64)>,
    /// The writes that await their acknowledgement, by process and write id.
    waiting: BTreeMap<(Process, u32), TrackedWrite>,
    /// The writes that were acknowledged as persisted.
    durable: Vec<TrackedWrite>,
    /// For each host, the writes that its process must have once it is synced.
    required: BTreeMap<u32, Vec<RequiredWrite>>,
    /// The time and host of each disk loss.
    lost: Vec<(Duration, u32)>,
    /// The values that the operator has kept by merging diverged replicas.
    pub(super) contested: BTreeSet<(String, Version)>,
    pub(super) excuses: Excuses,
}

type CheckResult = Result<(), (Invariant, String)>;

impl KvModel {
    /// Records a write that a node accepted, and checks that its version is unique (K5).
    ///
    /// There are two exemptions. Processes with the same name issue versions as one writer, and a
    /// host that lost its disk may have no record of the last versions that it issued.
    pub(super) fn accepted(
        &mut self,
        by: Process,
        at: Duration,
        mutations: &[Mutation],
        (accepted_write, database): (Accepted, u64),
        has_unique_name: bool,
    ) -> CheckResult {
        let Accepted { id, stamp } = accepted_write;
        let before = self.issuers.insert(stamp, by);
        for mutation in mutations {
            let version = KeyVersion {
                value: mutation.value.clone(),
                has_ttl: mutation.ttl.is_some(),
                database,
            };
            self.versions.entry(mutation.key.clone()).or_default().insert(stamp, version);
        }
        let bytes: usize = mutations
            .iter()
            .map(|mutation| mutation.key.len() + mutation.value.as_ref().map_or(0, Vec::len))
            .sum();
        self.sizes.push((at, mutations.len() as u64, bytes as u64));
        let keys = mutations.iter().map(|mutation| mutation.key.clone()).collect();
        self.waiting
            .insert((by, id), TrackedWrite { at, stamp, database, keys, disks: BTreeSet::new() });
        let has_lost_disk = self.lost.iter().any(|lost| lost.1 == by.0);
        match before {
            Some(other)
                if !self.excuses.grant(Excuse::DuplicateName, !has_unique_name)
                    && !self.excuses.grant(Excuse::LostDisk, has_lost_disk) =>
            {
                Err((
                    Invariant::K5,
                    format!("version {stamp:?} was already used for a write by {other:?}"),
                ))
            }
            _ => Ok(()),
        }
    }

    /// Records a copy that a node has stored. Other nodes may store the same version, but only with
    /// the same value (K5), or with its tombstone once it has expired.
    pub(super) fn copied(
        &mut self,
        by: Process,
        at: Duration,
        mut copy: Mutation,
        (accepted, database): (Accepted, u64),
    ) -> CheckResult {
        let stamp = accepted.stamp;
        if let Some(known) = self.versions.get(&copy.key).and_then(|it| it.get(&stamp)) {
            if known.value != copy.value && !(known.has_ttl && copy.value.is_none()) {
                return Err((Invariant::K5, format!("{stamp:?} of {} has two values", copy.key)));
            }
            copy.value.clone_from(&known.value);
        }
        self.issuers.remove(&stamp);
        self.accepted(by, at, &[copy], (accepted, database), true)
    }

    /// Returns whether `version` of `key`, or a later one, is a copy.
    pub(super) fn is_copied_since(&self, key: &str, version: Version) -> bool {
        self.versions[key].range(version..).any(|(it, _)| CopyOrigin::of_writer(it.by).is_some())
    }

    /// Returns the latest version of `key` that any node has written.
    pub(super) fn last(&self, key: &str) -> Option<Version> {
        self.versions.get(key)?.last_key_value().map(|entry| *entry.0)
    }

    /// Returns the number of mutations since `at` and their total size in bytes.
    pub(super) fn since(&self, at: Duration) -> (u64, u64) {
        let recent = self.sizes.iter().rev().take_while(|size| size.0 >= at);
        recent.fold((0, 0), |sum, size| (sum.0 + size.1, sum.1 + size.2))
    }

    /// Checks that `row` was written with this value and version (K5).
    pub(super) fn check_written(&self, row: &Row) -> CheckResult {
        let version =
            self.versions.get(row.key()).and_then(|versions| versions.get(&row.version()));
        if version.is_some_and(|version| version.value.as_deref() == Some(row.value())) {
            return Ok(());
        }
        Err((Invariant::K5, format!("{row:?} was never written")))
    }

    /// Checks that a write is on as many disks as its acknowledgement reports (K2).
    ///
    /// `disk` returns the replica that a process would restore from the disk of a host. `damaged`
    /// is the number of hosts with a flipped bit that their process has not encountered yet. Their
    /// logs are only readable up to that bit, so they count as lost.
    pub(super) fn written(
        &mut self,
        by: Process,
        id: u32,
        safe: Durability,
        (hosts, damaged): (u32, usize),
        mut disk: impl FnMut(u32) -> Kv,
    ) -> CheckResult {
        let Some(mut write) = self.waiting.remove(&(by, id)) else { return Ok(()) };
        if safe.disks == 0 {
            return Ok(());
        }
        // Check the writer's disk first, which is usually enough.
        let others = (0..hosts).filter(|host| *host != by.0);
        for host in [by.0].into_iter().chain(others) {
            if write.disks.len() < safe.disks as usize && self.is_stored(&write, &disk(host)) {
                write.disks.insert(host);
            }
        }
        let lost = damaged + self.lost.iter().filter(|lost| lost.0 >= write.at).count();
        let found = write.disks.len();
        let reported = safe.disks as usize;
        let stamp = write.stamp;
        let holds =
            found >= reported || self.excuses.grant(Excuse::LostDisk, found + lost >= reported);
        self.durable.push(write);
        if holds {
            Ok(())
        } else {
            Err((
                Invariant::K2,
                format!(
                    "{stamp:?} was acknowledged as stored on {reported} disks, but is on {found}"
                ),
            ))
        }
    }

    /// Returns whether a replica has `write` or later ones, in its table, purged or set aside.
    fn is_stored(&self, write: &TrackedWrite, kv: &Kv) -> bool {
        let is_held = |key| kv.table().held_version(key) >= Some(write.stamp);
        write.keys.iter().all(|key| {
            write.has_key_in(key, kv.table())
                || is_held(key)
                || self.is_merged_away(write, key, kv)
                || self.is_purged(key, write.stamp, kv.table())
        })
    }

    /// Returns whether a purge stands in for a tombstone that superseded `stamp`: the key has no
    /// value, and was deleted or given a TTL between that version and the horizon.
    pub(super) fn is_purged(&self, key: &str, stamp: Version, table: &Table) -> bool {
        let horizon = match table.last_write(key) {
            None => table.generation().horizon(),
            Some(write) if write.stamp.by == PURGE_WRITER => write.stamp.at,
            Some(_) => return false,
        };
        self.versions[key].range(stamp..).any(|(stamp, version)| {
            stamp.at <= horizon && (version.value.is_none() || version.has_ttl)
        })
    }

    /// Excuses a value that has returned when the operator merged diverged replicas.
    pub(super) fn is_revived(&self, row: &Row) -> bool {
        let is_contested = self.contested.contains(&(row.key().to_owned(), row.version()));
        self.excuses.grant(Excuse::Merged, is_contested)
    }

    /// Returns whether one database accepted both versions of `key`.
    pub(super) fn is_same_database(&self, key: &str, a: Version, b: Version) -> bool {
        let database = |stamp| self.versions[key].get(&stamp).map(|version| version.database);
        database(a) == database(b)
    }

    /// Returns whether an automatic merge has accounted for `write` or a later write of `key`: the
    /// replica reports it as lost, or it was made in another database and differs in nothing that
    /// could be saved.
    fn is_merged_away(&self, write: &TrackedWrite, key: &str, kv: &Kv) -> bool {
        let current = kv.table().row(key).map(Row::value);
        let is_redundant = |version: &KeyVersion| {
            // The delete of a value with a TTL is stored like its expiry.
            version.value.as_deref() == current
                || version.has_ttl
                || (version.value.is_none() && self.has_ttl(key))
        };
        self.versions[key].range(write.stamp..).any(|(stamp, version)| {
            kv.table().lost().any(|lost| {
                (lost.key.as_str(), lost.version, &lost.value) == (key, *stamp, &version.value)
            }) || (write.database != kv.id() && is_redundant(version))
        })
    }

    /// Records that `host` lost its disk.
    pub(super) fn lost(&mut self, host: u32, at: Duration) {
        self.lost.push((at, host));
        for write in self.durable.iter_mut() {
            _ = write.disks.remove(&host);
        }
    }

    /// Searches the disks of the running hosts `up` for writes that are only known to be on `host`,
    /// whose process is ending. The host may never restart, or may restart without its disk.
    pub(super) fn locate_writes(&mut self, host: u32, up: &[u32], disk: impl FnMut(u32) -> Kv) {
        let is_only_here = |write: &&mut TrackedWrite| {
            write.disks.contains(&host) && !up.iter().any(|up| write.disks.contains(up))
        };
        let mut only_here: Vec<&mut TrackedWrite> =
            self.durable.iter_mut().filter(is_only_here).collect();
        if only_here.is_empty() {
            return;
        }
        let disks: Vec<(u32, Kv)> = up.iter().copied().zip(up.iter().copied().map(disk)).collect();
        for write in &mut only_here {
            let holders: Vec<u32> =
                disks.iter().filter(|(_, kv)| write.is_in(kv.table())).map(|disk| disk.0).collect();
            write.disks.extend(holders);
        }
    }

    /// Checks that each write persisted by one of `members` is present at all of them, was
    /// overwritten by a later write, or was saved as lost in a merge or purge (K2). Applies after
    /// the fault-free phase.
    pub(super) fn check_durable(&self, members: &[(u32, &Kv)]) -> Result<(), (u32, String)> {
        for write in self
            .durable
            .iter()
            .filter(|write| members.iter().any(|member| write.disks.contains(&member.0)))
        {
            let is_merged_away =
                |key| members.iter().any(|(_, kv)| self.is_merged_away(write, key, kv));
            for (node, kv) in members {
                let base = kv.table();
                if let Some(key) = write.keys.iter().find(|key| {
                    !self.is_current(base, key, write.stamp)
                        && !self.excuses.grant(Excuse::Discarded, is_merged_away(key))
                }) {
                    let has = base.row(key).map(Row::version);
                    let disks = &write.disks;
                    return Err((
                        *node,
                        format!(
                            "{key} has version {has:?}, but {:?} is stored on disks {disks:?}",
                            write.stamp
                        ),
                    ));
                }
            }
        }
        Ok(())
    }

    fn is_current(&self, base: &Table, key: &str, stamp: Version) -> bool {
        match base.row(key) {
            Some(row) => row.version() >= stamp || self.is_revived(row),
            None => self.versions[key]
                .range(stamp..)
                .any(|(_, version)| version.value.is_none() || version.has_ttl),
        }
    }

    /// Returns whether `key` was ever written with a TTL.
    pub(super) fn has_ttl(&self, key: &str) -> bool {
        self.versions
            .get(key)
            .is_some_and(|versions| versions.values().any(|version| version.has_ttl))
    }

    /// Returns a key for which two replicas differ in more than the progress of its expiry.
    pub(super) fn differing_key(&self, one: &Table, other: &Table) -> Option<&str> {
        self.key_names().find(|key| {
            let has_ttl = |stamp| self.versions[*key].get(&stamp).is_some_and(|v| v.has_ttl);
            let is_expiring = match (one.last_write(key), other.last_write(key)) {
                (None, None) => return false,
                (Some(a), Some(b)) if (a.stamp, &a.value) == (b.stamp, &b.value) => return false,
                (Some(a), Some(b)) => a.stamp == b.stamp && has_ttl(a.stamp),
                // The delete of a value with a TTL is collected like its expiry.
                (Some(only), None) | (None, Some(only)) => {
                    has_ttl(only.stamp) || (only.value.is_none() && self.has_ttl(key))
                }
            };
            !self.excuses.grant(Excuse::Expiry, is_expiring)
        })
    }

    /// Returns whether a recent write still awaits its acknowledgement.
    pub(super) fn has_recent_pending_write(&self, now: Duration) -> bool {
        self.waiting.values().any(|write| write.at + ACK_POLL_WINDOW > now)
    }

    /// Records the writes that the process starting on `host` must obtain: those present in all of
    /// the synced replicas `others`.
    pub(super) fn on_replica_start(&mut self, host: u32, others: &[&Table]) {
        let is_everywhere = |write: &TrackedWrite| {
            !others.is_empty() && others.iter().all(|other| write.is_in(other))
        };
        let writes = self.durable.iter().enumerate().filter(|write| is_everywhere(write.1));
        self.required.insert(
            host,
            writes.map(|(index, _)| RequiredWrite { index, missed_in: BTreeSet::new() }).collect(),
        );
    }

    /// Records that `kv` counts as synced without bootstrapping, although it may lack the writes
    /// made while it was down.
    pub(super) fn on_synced_without_bootstrap(&mut self, kv: &Kv) {
        for required in self
            .required
            .values_mut()
            .flatten()
            .filter(|required| !self.durable[required.index].is_in(kv.table()))
        {
            required.missed_in.insert(kv.id());
        }
    }

    /// Checks that a replica which reports being synced is complete (K1). It must have each write
    /// that all synced replicas had when it started and that all of `others` have now. A replica
    /// that restarted meanwhile only has the data from before it stopped.
    pub(super) fn check_synced(&self, host: u32, kv: &Kv, others: &[&Table]) -> CheckResult {
        let is_violated = |required: &&RequiredWrite| {
            let write = &self.durable[required.index];
            let is_stale = || {
                required.missed_in.contains(&kv.id())
                    || !others.iter().all(|other| write.is_in(other))
            };
            !write.is_in(kv.table()) && !self.excuses.grant(Excuse::StaleDonor, is_stale())
        };
        let violated = self.required.get(&host).into_iter().flatten().find(is_violated);
        match violated.map(|required| &self.durable[required.index]) {
            None => Ok(()),
            Some(write) => Err((
                Invariant::K1,
                format!(
                    "reports being synced but lacks {:?}, which all other replicas had",
                    write.stamp
                ),
            )),
        }
    }

    /// Returns the number of unacknowledged writes, including those whose process has ended.
    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Returns all keys ever written.
    pub(super) fn key_names(&self) -> impl Iterator<Item = &str> {
        self.versions.keys().map(String::as_str)
    }

    /// Returns the number of distinct keys ever written.
    pub(super) fn keys(&self) -> usize {
        self.versions.len()
    }
}

impl TrackedWrite {
    fn is_in(&self, base: &Table) -> bool {
        self.keys.iter().all(|key| self.has_key_in(key, base))
    }

    fn has_key_in(&self, key: &str, base: &Table) -> bool {
        base.has(
            bruit_data_structures::Version::new(KeyHash::of(key), self.stamp.at).by(self.stamp.by),
        ) && base.last_write(key).is_some_and(|write| write.stamp.by != PURGE_WRITER)
    }
}
