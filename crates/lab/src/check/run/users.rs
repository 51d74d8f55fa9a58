//! Simulated clients and operator of the key-value store, and the checks of invariants K1 to K6.

use super::Run;
use crate::case::Act;
use crate::check::data::Data;
use crate::check::violation::{Invariant, Violation};
use crate::check::watch::Watcher;
use crate::cluster::{copy, id};
use bruit_kit::Order::Place;
use bruit_kit::{Ledger, Span, Version};
use bruit_kv::{Ack, Event, Expected, Kv, Name, Order, Row, Stage, SyncState};
use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::Duration;

/// How long a write waits for acknowledgements from other nodes.
const WAIT: Duration = Duration::from_secs(5);
/// The interval at which the operator looks for conflicting databases in the fault-free phase, in milliseconds.
const OPERATOR: u64 = 2_000;

/// The state of all simulated clients.
pub(super) struct Users {
    ear: Sender<(u32, Event)>,
    heard: Receiver<(u32, Event)>,
    pub(super) data: Data,
    /// One watcher per host.
    watchers: Vec<Watcher>,
    /// Hosts whose incomplete copy the operator has just accepted.
    accepted: BTreeSet<u32>,
    /// Hosts whose clock was changed.
    set: BTreeSet<u32>,
    /// Hosts with a bit flip on disk since their last start.
    damaged: BTreeSet<u32>,
    /// A violation found during a write, to be reported when events are next collected.
    wrong: Option<Violation>,
}

impl Users {
    pub(super) fn new(hosts: u32) -> Users {
        let (ear, heard) = channel();
        let watchers = (0..hosts).map(|_| Watcher::default()).collect();
        let (data, set, damaged) = (Data::default(), BTreeSet::new(), BTreeSet::new());
        Users { ear, heard, data, watchers, accepted: BTreeSet::new(), set, damaged, wrong: None }
    }

    pub(super) fn ear(&self) -> Sender<(u32, Event)> {
        self.ear.clone()
    }

    pub(super) fn clock_set(&mut self, host: u32) {
        self.set.insert(host);
    }

    pub(super) fn disk_damaged(&mut self, host: u32) {
        self.damaged.insert(host);
    }

    /// Records the start of a process. Returns whether its disk has lost data.
    pub(super) fn started(&mut self, host: u32, wiped: bool, at: Duration) -> bool {
        let lost = self.damaged.remove(&host) || wiped;
        if lost {
            self.data.lost(host, at);
        }
        lost
    }
}

impl Run<'_> {
    fn kv(&self, node: u32) -> Option<&Kv> {
        self.world.is_up(node).then(|| self.world.protocol(node).kv()).flatten()
    }

    /// Performs a batch write. The node rejects it if the replica is not synced or if a version condition fails.
    pub(super) fn write(&mut self, act: &Act) {
        let Act::Write { node, key, keys, bytes, ttl_ms, if_last, disks } = act else { return };
        let Some(kv) = self.kv(*node) else { return };
        let order = |key: u32| {
            let text = format!("key/{key:03}");
            let last = self.users.data.last(&text).map_or(Expected::Nothing, Expected::Version);
            let value = bytes.map(|bytes| (0..bytes).map(|i| (self.next as u32 + key + i) as u8).collect());
            let ttl = (*ttl_ms > 0 && value.is_some()).then(|| Duration::from_millis(*ttl_ms));
            Order { key: text, value, ttl, only_if: if_last.then_some(last) }
        };
        let mut orders: Vec<Order> = (*key..key + keys).map(order).collect();
        // A batch delete includes only the keys that exist at this node.
        orders.retain(|order| order.value.is_some() || *keys == 1 || kv.base().row(&order.key).is_some());
        let before = orders.iter().filter_map(|order| kv.base().row(&order.key)).map(Row::stamp).max();
        let ack = (*disks > 1).then_some(Ack { nodes: *disks, within: WAIT });
        let taken = self.world.command(*node, |full, cx| full.in_kv(cx, |kv, cx| kv.write(cx, &orders, ack)));
        if let Some(Ok(taken)) = taken {
            let alone = self.known[*node as usize].as_ref().is_some_and(|known| self.holders(known.id) == 1);
            let found = self.users.data.accepted(self.process(*node), self.world.now(), &orders, taken, alone);
            let is_later = before.is_none_or(|before| before < taken.stamp);
            let earlier = || (Invariant::K4, format!("overwrote {before:?} with {:?}, which is not newer", taken.stamp));
            let wrong = found
                .and(is_later.then_some(()).ok_or_else(earlier))
                .err()
                .map(|(invariant, what)| self.violation(invariant, Some(*node), what));
            self.users.wrong = self.users.wrong.take().or(wrong);
        }
    }

    /// Drains and checks the events that the replicas emitted.
    pub(super) fn hear_of_data(&mut self) -> Result<(), Violation> {
        let heard: Vec<(u32, Event)> = self.users.heard.try_iter().collect();
        for (node, event) in heard {
            self.note(Some((self.world.now(), node)), || format!("{event:?}"));
            match event {
                Event::Written { id: write, safe, .. } => {
                    let (process, hosts, world) = (self.process(node), self.case.nodes, &mut self.world);
                    let hosts = (hosts, self.users.damaged.len());
                    let found = self.users.data.written(process, write, safe, hosts, |host| copy(id(host), world.disk(host)));
                    found.map_err(|(invariant, what)| self.violation(invariant, Some(node), what))?;
                }
                Event::Changed(_) => self.users.watchers[node as usize].told(),
                Event::Whole => self.is_whole(node)?,
                Event::Apart(_) => {}
            }
        }
        self.users.wrong.take().map_or(Ok(()), Err)
    }

    /// Records which writes the replica of a newly started process must obtain.
    pub(super) fn begins(&mut self, node: u32) {
        let up = |other: &u32| *other != node && self.world.is_up(*other);
        let others = (0..self.case.nodes).filter(up).filter_map(|other| self.world.protocol(other).kv());
        let others: Vec<_> = others.filter(|other| other.stage() == Stage::Whole).map(Kv::base).collect();
        self.users.data.begins(node, &others);
        self.users.accepted.remove(&node);
        if let Some(kv) = self.world.protocol(node).kv().filter(|kv| kv.stage() == Stage::Whole) {
            self.users.data.comes_back(kv);
        }
    }

    /// Updates for each unsynced replica whether its seeds have been reached, as the library does.
    pub(super) fn check_seeds(&mut self) {
        if self.case.kv {
            (0..self.case.nodes).for_each(|node| self.check_seeds_of(node));
        }
    }

    pub(super) fn check_seeds_of(&mut self, node: u32) {
        let Some(kv) = self.kv(node).filter(|kv| kv.state() != SyncState::Synced && self.can_act(node)) else { return };
        let swim = self.world.protocol(node).swim();
        let is_reached = |seed: &u32| *seed == node || swim.member(id(*seed)).is_some_and(|member| member.is_live());
        let is_awaiting = !self.case.seeds.iter().all(is_reached);
        if is_awaiting != kv.is_awaiting_seeds() {
            self.world.command(node, |full, cx| full.in_kv(cx, |kv, _| kv.set_awaiting_seeds(is_awaiting)));
        }
    }

    /// Checks that a replica which has become readable is complete (K1).
    ///
    /// It is compared with the other readable replicas of its database: the running ones, or else those on disks. If there are
    /// none, it has created the database, and is compared with its seeds.
    fn is_whole(&mut self, node: u32) -> Result<(), Violation> {
        // Messages for one of two processes with the same name may reach the other.
        let is_unique = self.known[node as usize].as_ref().is_some_and(|known| self.holders(known.id) == 1);
        let Some(database) = self.kv(node).filter(|kv| kv.state().is_readable()).map(Kv::id) else { return Ok(()) };
        if self.users.accepted.remove(&node) || !is_unique {
            return Ok(());
        }
        let hosts = self.case.nodes;
        let others = || (0..hosts).filter(|other| *other != node);
        let is_replica = |kv: &&Kv| kv.id() == database && kv.state().is_readable();
        let mut disks: Vec<(u32, Kv)> = Vec::new();
        if !others().filter_map(|other| self.kv(other)).any(|kv| is_replica(&kv)) {
            disks = others().map(|host| (host, copy(id(host), self.world.disk(host)))).collect();
        }
        let running = others().filter_map(|other| self.kv(other));
        let mut witnesses: Vec<&Kv> = running.chain(disks.iter().map(|(_, kv)| kv)).filter(is_replica).collect();
        if witnesses.is_empty() {
            let seeds = disks.iter().filter(|(host, kv)| self.case.seeds.contains(host) && kv.state().is_readable());
            witnesses.extend(seeds.map(|(_, kv)| kv));
        }
        let (Some(kv), false) = (self.kv(node), witnesses.is_empty()) else { return Ok(()) };
        let found = self.users.data.is_whole(node, kv, &witnesses.into_iter().map(Kv::base).collect::<Vec<_>>());
        found.map_err(|(invariant, what)| self.violation(invariant, Some(node), what))
    }

    /// Returns whether a replica is waiting for data that no running node has, which only the operator can resolve.
    fn is_orphaned(&self, node: u32) -> bool {
        let Some(kv) = self.kv(node).filter(|kv| !kv.state().is_readable()) else { return false };
        let mut readable = (0..self.case.nodes).filter_map(|other| self.kv(other)).filter(|kv| kv.state().is_readable());
        let has_data = |kv: &Kv| !kv.base().is_empty() || kv.base().gone() > 0;
        match kv.state() {
            SyncState::Discovering => readable.next().is_none() && (kv.is_awaiting_seeds() || kv.outlook().failed_members),
            _ => !readable.any(|other| (kv.id() == 0 || other.id() == kv.id()) && has_data(other)),
        }
    }

    /// Updates the known locations of writes before the process on `node` ends, since the host may never restart.
    pub(super) fn may_go(&mut self, node: u32) {
        let up: Vec<u32> = (0..self.case.nodes).filter(|host| *host != node && self.world.is_up(*host)).collect();
        let world = &mut self.world;
        self.users.data.may_go(node, &up, |host| copy(id(host), world.disk(host)));
    }

    /// Lets the watcher on `node` read pending changes, which checks K3, K4 and K5.
    pub(super) fn watch(&mut self, node: u32) -> Result<(), Violation> {
        let life = self.world.life(node);
        let Some(kv) = self.world.protocol(node).kv() else { return Ok(()) };
        let Users { watchers, data, set, .. } = &mut self.users;
        let found = watchers[node as usize].read(life, kv.base(), data, set.contains(&node));
        found.map_err(|(invariant, what)| self.violation(invariant, Some(node), what))
    }

    /// Checks that the replica has not changed without notifying its watcher (K3), and that its size is bounded (K6).
    pub(super) fn measure(&self, node: u32) -> Result<(), Violation> {
        let Some(kv) = self.kv(node) else { return Ok(()) };
        let found = self.users.watchers[node as usize].is_true(kv.base());
        found.map_err(|(invariant, what)| self.violation(invariant, Some(node), what))?;
        let (base, keys, waiting) = (kv.base(), self.users.data.keys(), self.users.data.waiting());
        let (has, holds, most) = (base.len() + base.gone(), kv.holds(), 2 * self.case.nodes as usize + waiting);
        if has <= keys && holds <= most {
            return Ok(());
        }
        let what = format!("has {has} keys of {keys} written, and tracks {holds} other entries with a limit of {most}");
        Err(self.violation(Invariant::K6, Some(node), what))
    }

    /// Acts as the operator after the faults: merges independent databases, and accepts a replica that has no bootstrap source.
    pub(super) fn operate(&mut self, before: Duration) {
        let turn = |at: Duration| at.as_millis() as u64 / OPERATOR;
        if !self.calm || turn(before) == turn(self.world.now()) {
            return;
        }
        let has_conflict = |kv: &Kv| kv.state().is_readable() && kv.apart().next().is_some();
        let is_apart = |node: &u32| self.can_act(*node) && self.kv(*node).is_some_and(has_conflict);
        let orphan = (0..self.case.nodes).find(|node| self.can_act(*node) && self.is_orphaned(*node));
        let Some(node) = orphan.or_else(|| (0..self.case.nodes).find(is_apart)) else { return };
        self.note(None, || format!("operator runs merge at node {node}"));
        let _ = self.world.command(node, |full, cx| full.in_kv(cx, |kv, cx| kv.merge(cx)));
        if let (Some(_), Some(kv)) = (orphan, self.world.protocol(node).kv()) {
            self.users.accepted.insert(node);
            self.users.data.comes_back(kv);
        }
    }

    /// Checks that all replicas are equal (K1) and contain the acknowledged writes (K2). Keys that ever had a TTL are excluded
    /// from the comparison, because each node expires and purges them by its own clock.
    pub(super) fn all_hold_the_same(&self, members: &[u32]) -> Result<(), Violation> {
        let copies: Vec<(u32, &Kv)> = members.iter().filter_map(|node| Some((*node, self.kv(*node)?))).collect();
        let Some((first, one)) = copies.first() else { return Ok(()) };
        let lasting = |kv: &'_ Kv| -> Vec<Row> {
            let rows = kv.base().scan("", None).filter(|row| !self.users.data.ends(row.key()));
            rows.cloned().collect()
        };
        let (rows, ending) = (lasting(one), self.users.data.ending());
        for (node, kv) in &copies {
            let what = if kv.stage() != Stage::Whole || !kv.is_ready() {
                format!("is {} and not ready", kv.state())
            } else if kv.id() != one.id() {
                format!("has a different database than node {first}")
            } else if let Some(key) = differing(kv, one).find(|key| !ending.contains(key)) {
                format!("has a different version of {key:?} than node {first}")
            } else if !lasting(kv).iter().map(told).eq(rows.iter().map(told)) {
                format!("has different values than node {first}")
            } else {
                continue;
            };
            return Err(self.violation(Invariant::K1, Some(*node), what));
        }
        let bases: Vec<_> = copies.iter().map(|(node, kv)| (*node, kv.base())).collect();
        self.users.data.is_kept(&bases).map_err(|(node, what)| self.violation(Invariant::K2, Some(node), what))
    }
}

/// Returns the keys that have different versions in the two replicas, or that only one of them has.
fn differing(one: &Kv, other: &Kv) -> impl Iterator<Item = Name> {
    let versions = |kv: &Kv| -> BTreeSet<Version<Name>> { kv.base().versions(Place, Span::ALL).collect() };
    let (one, other) = (versions(one), versions(other));
    let differing: Vec<Name> = one.symmetric_difference(&other).map(|version| version.key).collect();
    differing.into_iter()
}

fn told(row: &Row) -> (&str, bruit_kv::Stamp, &[u8]) {
    (row.key(), row.stamp(), row.value())
}
