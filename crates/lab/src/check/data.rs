//! A model of all writes to the key-value store and of their durability guarantees, for invariants K1, K2 and K5.

use super::events::Process;
use super::violation::Invariant;
use bruit_kit::{Set, Version};
use bruit_kv::{Accepted, Base, Kv, Name, Order, Row, Safe, Stamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long after a write the run polls closely for its acknowledgement.
const AWAITED: Duration = Duration::from_millis(100);

/// One version of a key.
#[derive(Debug)]
struct Made {
    /// The value, or `None` for a delete.
    value: Option<Vec<u8>>,
    /// Whether the value has a TTL.
    ends: bool,
}

/// A write, with the hosts whose disks are known to contain it.
#[derive(Debug)]
struct Kept {
    at: Duration,
    stamp: Stamp,
    keys: Vec<String>,
    disks: BTreeSet<u32>,
}

/// A write that a process must have once it is synced, because all other synced replicas had it when the process started.
#[derive(Debug)]
struct Owed {
    /// The index of the write in [`KvModel::durable`].
    kept: usize,
    /// The ids of databases in which a replica has since restarted without the write. Such a replica may serve as the bootstrap
    /// source and then catch up before the check runs.
    missed_in: BTreeSet<u64>,
}

/// The record of every write in a run.
#[derive(Debug, Default)]
pub(super) struct Data {
    made: BTreeMap<String, BTreeMap<Stamp, Made>>,
    /// The process that issued each version.
    stamps: BTreeMap<Stamp, Process>,
    /// The time, number of mutations and size in bytes of each write.
    sizes: Vec<(Duration, u64, u64)>,
    /// The writes that await their acknowledgement, by process and write id.
    waiting: BTreeMap<(Process, u32), Kept>,
    /// The writes that were acknowledged as persisted.
    kept: Vec<Kept>,
    /// For each host, the writes that its process must have once it is synced.
    owed: BTreeMap<u32, Vec<Owed>>,
    /// The time and host of each disk loss.
    lost: Vec<(Duration, u32)>,
}

type Found = Result<(), (Invariant, String)>;

impl Data {
    /// Records a write that a node accepted, and checks that its version is unique (K5).
    ///
    /// There are two exemptions. Processes with the same name issue versions as one writer, and a host that lost its disk may
    /// have no record of the last versions that it issued.
    pub(super) fn accepted(&mut self, by: Process, at: Duration, orders: &[Order], taken: Accepted, alone: bool) -> Found {
        let Accepted { id, stamp } = taken;
        let before = self.stamps.insert(stamp, by);
        for order in orders {
            let made = Made { value: order.value.clone(), ends: order.ttl.is_some() };
            self.made.entry(order.key.clone()).or_default().insert(stamp, made);
        }
        let bytes: usize = orders.iter().map(|order| order.key.len() + order.value.as_ref().map_or(0, Vec::len)).sum();
        self.sizes.push((at, orders.len() as u64, bytes as u64));
        let keys = orders.iter().map(|order| order.key.clone()).collect();
        self.waiting.insert((by, id), Kept { at, stamp, keys, disks: BTreeSet::new() });
        match before {
            Some(other) if alone && !self.lost.iter().any(|lost| lost.1 == by.0) => {
                Err((Invariant::K5, format!("version {stamp:?} was already used for a write by {other:?}")))
            }
            _ => Ok(()),
        }
    }

    /// Returns the latest version of `key` that any node has written.
    pub(super) fn last(&self, key: &str) -> Option<Stamp> {
        self.made.get(key)?.last_key_value().map(|made| *made.0)
    }

    /// Returns the number of mutations since `at` and their total size in bytes.
    pub(super) fn since(&self, at: Duration) -> (u64, u64) {
        let recent = self.sizes.iter().rev().take_while(|made| made.0 >= at);
        recent.fold((0, 0), |sum, made| (sum.0 + made.1, sum.1 + made.2))
    }

    /// Checks that `row` was written with this value and version (K5).
    pub(super) fn is_made(&self, row: &Row) -> Found {
        let made = self.made.get(row.key()).and_then(|made| made.get(&row.stamp()));
        if made.is_some_and(|made| made.value.as_deref() == Some(row.value())) {
            return Ok(());
        }
        Err((Invariant::K5, format!("{row:?} was never written")))
    }

    /// Checks that a write is on as many disks as its acknowledgement reports (K2).
    ///
    /// `disk` returns the replica that a process would restore from the disk of a host. `damaged` is the number of hosts with a
    /// flipped bit that their process has not encountered yet. Their logs are only readable up to that bit, so they count as lost.
    pub(super) fn written(
        &mut self,
        by: Process,
        id: u32,
        safe: Safe,
        (hosts, damaged): (u32, usize),
        disk: impl FnMut(u32) -> Kv,
    ) -> Found {
        let Some(mut kept) = self.waiting.remove(&(by, id)) else { return Ok(()) };
        if safe.disks == 0 {
            return Ok(());
        }
        // Check the writer's disk first, which is usually enough.
        let others = (0..hosts).filter(|host| *host != by.0);
        kept.look([by.0].into_iter().chain(others), safe.disks as usize, disk);
        let lost = damaged + self.lost.iter().filter(|lost| lost.0 >= kept.at).count();
        let (found, told) = (kept.disks.len(), safe.disks as usize);
        let (stamp, is_true) = (kept.stamp, found + lost >= told);
        self.kept.push(kept);
        if is_true { Ok(()) } else { Err((Invariant::K2, format!("{stamp:?} was acknowledged as stored on {told} disks, but is on {found}"))) }
    }

    /// Records that `host` lost its disk.
    pub(super) fn lost(&mut self, host: u32, at: Duration) {
        self.lost.push((at, host));
        self.kept.iter_mut().for_each(|kept| _ = kept.disks.remove(&host));
    }

    /// Searches the disks of the running hosts `up` for writes that are only known to be on `host`, whose process is ending.
    /// The host may never restart, or may restart without its disk.
    pub(super) fn may_go(&mut self, host: u32, up: &[u32], disk: impl FnMut(u32) -> Kv) {
        let lone = |kept: &&mut Kept| kept.disks.contains(&host) && !up.iter().any(|up| kept.disks.contains(up));
        let mut lone: Vec<&mut Kept> = self.kept.iter_mut().filter(lone).collect();
        if lone.is_empty() {
            return;
        }
        let disks: Vec<(u32, Kv)> = up.iter().copied().zip(up.iter().copied().map(disk)).collect();
        for kept in &mut lone {
            let having: Vec<u32> = disks.iter().filter(|(_, kv)| kept.is_in(kv.base())).map(|disk| disk.0).collect();
            kept.disks.extend(having);
        }
    }

    /// Checks that each write persisted by one of `members` is present at all of them, or was overwritten by a later write (K2).
    /// Applies after the fault-free phase.
    pub(super) fn is_kept(&self, members: &[(u32, &Base)]) -> Result<(), (u32, String)> {
        for kept in self.kept.iter().filter(|kept| members.iter().any(|member| kept.disks.contains(&member.0))) {
            for (node, base) in members {
                if let Some(key) = kept.keys.iter().find(|key| !self.is_current(base, key, kept.stamp)) {
                    let (has, disks) = (base.row(key).map(Row::stamp), &kept.disks);
                    return Err((*node, format!("{key} has version {has:?}, but {:?} is stored on disks {disks:?}", kept.stamp)));
                }
            }
        }
        Ok(())
    }

    fn is_current(&self, base: &Base, key: &str, stamp: Stamp) -> bool {
        match base.row(key) {
            Some(row) => row.stamp() >= stamp,
            None => self.made[key].range(stamp..).any(|(_, made)| made.value.is_none() || made.ends),
        }
    }

    /// Returns whether `key` was ever written with a TTL.
    pub(super) fn ends(&self, key: &str) -> bool {
        self.made.get(key).is_some_and(|made| made.values().any(|made| made.ends))
    }

    /// Returns the hashes of all keys that were ever written with a TTL.
    pub(super) fn ending(&self) -> BTreeSet<Name> {
        self.made.keys().filter(|key| self.ends(key)).map(|key| Name::of(key)).collect()
    }

    /// Returns whether a recent write still awaits its acknowledgement.
    pub(super) fn is_awaited(&self, now: Duration) -> bool {
        self.waiting.values().any(|kept| kept.at + AWAITED > now)
    }

    /// Records the writes that the process starting on `host` must obtain: those present in all of the synced replicas `others`.
    pub(super) fn begins(&mut self, host: u32, others: &[&Base]) {
        let known = |kept: &Kept| !others.is_empty() && others.iter().all(|other| kept.is_in(other));
        let known = self.kept.iter().enumerate().filter(|kept| known(kept.1));
        self.owed.insert(host, known.map(|(kept, _)| Owed { kept, missed_in: BTreeSet::new() }).collect());
    }

    /// Records that `kv` counts as synced without bootstrapping, although it may lack the writes made while it was down.
    pub(super) fn comes_back(&mut self, kv: &Kv) {
        for owed in self.owed.values_mut().flatten().filter(|owed| !self.kept[owed.kept].is_in(kv.base())) {
            owed.missed_in.insert(kv.id());
        }
    }

    /// Checks that a replica which reports being synced is complete (K1). It must have each write that all synced replicas had
    /// when it started and that all of `others` have now. A replica that restarted meanwhile only has the data from before it stopped.
    pub(super) fn is_whole(&self, host: u32, kv: &Kv, others: &[&Base]) -> Found {
        let owed = self.owed.get(&host).into_iter().flatten().filter(|owed| !owed.missed_in.contains(&kv.id()));
        match owed
            .map(|owed| &self.kept[owed.kept])
            .find(|kept| !kept.is_in(kv.base()) && others.iter().all(|other| kept.is_in(other)))
        {
            None => Ok(()),
            Some(kept) => Err((Invariant::K1, format!("reports being synced but lacks {:?}, which all other replicas had", kept.stamp))),
        }
    }

    /// Returns the number of unacknowledged writes, including those whose process has ended.
    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// Returns the number of distinct keys ever written.
    pub(super) fn keys(&self) -> usize {
        self.made.len()
    }
}

impl Kept {
    fn is_in(&self, base: &Base) -> bool {
        let version = |key: &String| Version::new(Name::of(key), self.stamp.at).by(self.stamp.by);
        self.keys.iter().all(|key| base.has(version(key)))
    }

    /// Searches the disks of `hosts` for this write, until `count` of them are known to contain it.
    fn look(&mut self, hosts: impl Iterator<Item = u32>, many: usize, mut disk: impl FnMut(u32) -> Kv) {
        for host in hosts {
            if self.disks.len() >= many {
                break;
            }
            if self.is_in(disk(host).base()) {
                self.disks.insert(host);
            }
        }
    }
}
