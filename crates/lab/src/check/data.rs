//! What users wrote to the database, and what they were promised: K2 and K5.

use super::events::Process;
use super::violation::Invariant;
use bruit_kit::{Set, Version};
use bruit_kv::{Accepted, Base, Kv, Name, Order, Row, Safe, Stamp};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// For so long a user who has written does nothing else but wait.
const AWAITED: Duration = Duration::from_millis(100);

/// What a write made of a key.
#[derive(Debug)]
struct Made {
    /// Nothing: it was deleted.
    value: Option<Vec<u8>>,
    /// Whether the value is gone by itself some day.
    ends: bool,
}

/// A write and the disks that have it.
#[derive(Debug)]
struct Kept {
    at: Duration,
    stamp: Stamp,
    keys: Vec<String>,
    disks: BTreeSet<u32>,
}

/// A write that all others had when a process began.
#[derive(Debug)]
struct Owed {
    /// Its place in [`Data::kept`].
    kept: usize,
    /// Databases of which a node has come back without it since: that one may be the donor, and catch up before anybody looks.
    missed_in: BTreeSet<u64>,
}

/// All that was ever written.
#[derive(Debug, Default)]
pub(super) struct Data {
    made: BTreeMap<String, BTreeMap<Stamp, Made>>,
    /// Whose write a stamp was.
    stamps: BTreeMap<Stamp, Process>,
    /// When how many changes of how many bytes were made.
    sizes: Vec<(Duration, u64, u64)>,
    /// Writes whose users wait, by process and number.
    waiting: BTreeMap<(Process, u32), Kept>,
    /// Writes that are on disks, as their users were told.
    kept: Vec<Kept>,
    /// What each host's process must have to be whole.
    owed: BTreeMap<u32, Vec<Owed>>,
    /// When disks were lost, and whose.
    lost: Vec<(Duration, u32)>,
}

type Found = Result<(), (Invariant, String)>;

impl Data {
    /// A node took a write. While two processes go by one name, their stamps are one writer's; and whose disk was lost may know
    /// nothing of its last ones.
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
                Err((Invariant::K5, format!("{stamp:?} is the stamp of a write of {other:?}, too")))
            }
            _ => Ok(()),
        }
    }

    /// The last version of a key that anybody made.
    pub(super) fn last(&self, key: &str) -> Option<Stamp> {
        self.made.get(key)?.last_key_value().map(|made| *made.0)
    }

    /// How many changes of how many bytes were made since then.
    pub(super) fn since(&self, at: Duration) -> (u64, u64) {
        let recent = self.sizes.iter().rev().take_while(|made| made.0 >= at);
        recent.fold((0, 0), |sum, made| (sum.0 + made.1, sum.1 + made.2))
    }

    /// K5: what a node has was written, under this stamp.
    pub(super) fn is_made(&self, row: &Row) -> Found {
        let made = self.made.get(row.key()).and_then(|made| made.get(&row.stamp()));
        if made.is_some_and(|made| made.value.as_deref() == Some(row.value())) {
            return Ok(());
        }
        Err((Invariant::K5, format!("{row:?} was never written")))
    }

    /// K2: a user was told on how many disks a write is. `disk`: what a process would have that starts from a host's disk. On so many
    /// hosts something flipped that their processes have not seen yet: the log is read no further than there.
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
        // Its own first: mostly that is all.
        let others = (0..hosts).filter(|host| *host != by.0);
        kept.look([by.0].into_iter().chain(others), safe.disks as usize, disk);
        let lost = damaged + self.lost.iter().filter(|lost| lost.0 >= kept.at).count();
        let (found, told) = (kept.disks.len(), safe.disks as usize);
        let (stamp, is_true) = (kept.stamp, found + lost >= told);
        self.kept.push(kept);
        if is_true { Ok(()) } else { Err((Invariant::K2, format!("{stamp:?} is said to be on {told} disks and is on {found}"))) }
    }

    /// A host's disk is lost.
    pub(super) fn lost(&mut self, host: u32, at: Duration) {
        self.lost.push((at, host));
        self.kept.iter_mut().for_each(|kept| _ = kept.disks.remove(&host));
    }

    /// A host may not come back, or not with its disk: where else is what only it was known to have? `up`: whose process runs.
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

    /// K2, after the calm: what is on the disk of one of these is current at all of them, or overwritten by a later write.
    pub(super) fn is_kept(&self, members: &[(u32, &Base)]) -> Result<(), (u32, String)> {
        for kept in self.kept.iter().filter(|kept| members.iter().any(|member| kept.disks.contains(&member.0))) {
            for (node, base) in members {
                if let Some(key) = kept.keys.iter().find(|key| !self.is_current(base, key, kept.stamp)) {
                    let (has, disks) = (base.row(key).map(Row::stamp), &kept.disks);
                    return Err((*node, format!("{key} was written at {:?}, is on disks {disks:?}, and is {has:?}", kept.stamp)));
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

    /// Whether a key ever had a value that is gone by itself.
    pub(super) fn ends(&self, key: &str) -> bool {
        self.made.get(key).is_some_and(|made| made.values().any(|made| made.ends))
    }

    /// All such keys.
    pub(super) fn ending(&self) -> BTreeSet<Name> {
        self.made.keys().filter(|key| self.ends(key)).map(|key| Name::of(key)).collect()
    }

    /// Whether somebody has just written and waits.
    pub(super) fn is_awaited(&self, now: Duration) -> bool {
        self.waiting.values().any(|kept| kept.at + AWAITED > now)
    }

    /// A process starts at this host, when the others that are whole have this.
    pub(super) fn begins(&mut self, host: u32, others: &[&Base]) {
        let known = |kept: &Kept| !others.is_empty() && others.iter().all(|other| kept.is_in(other));
        let known = self.kept.iter().enumerate().filter(|kept| known(kept.1));
        self.owed.insert(host, known.map(|(kept, _)| Owed { kept, missed_in: BTreeSet::new() }).collect());
    }

    /// A process starts from a disk that has all there was when the one before ended.
    pub(super) fn comes_back(&mut self, kv: &Kv) {
        for owed in self.owed.values_mut().flatten().filter(|owed| !self.kept[owed.kept].is_in(kv.base())) {
            owed.missed_in.insert(kv.id());
        }
    }

    /// K1: a process says that it is whole. It has what all others had who were whole when it began, and have now: one that came back
    /// meanwhile has all that there was when it went.
    pub(super) fn is_whole(&self, host: u32, kv: &Kv, others: &[&Base]) -> Found {
        let owed = self.owed.get(&host).into_iter().flatten().filter(|owed| !owed.missed_in.contains(&kv.id()));
        match owed
            .map(|owed| &self.kept[owed.kept])
            .find(|kept| !kept.is_in(kv.base()) && others.iter().all(|other| kept.is_in(other)))
        {
            None => Ok(()),
            Some(kept) => Err((Invariant::K1, format!("says that it is whole and lacks {:?}, which all had", kept.stamp))),
        }
    }

    /// Writes that somebody waits for, or waited for when their process ended.
    pub(super) fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// How many keys were ever written.
    pub(super) fn keys(&self) -> usize {
        self.made.len()
    }
}

impl Kept {
    fn is_in(&self, base: &Base) -> bool {
        let version = |key: &String| Version::new(Name::of(key), self.stamp.at).by(self.stamp.by);
        self.keys.iter().all(|key| base.has(version(key)))
    }

    /// Looks for so many disks that have it.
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
