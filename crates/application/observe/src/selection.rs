//! Chooses the nodes that are asked.
//!
//! A node keeps its slot while it answers. Nodes on one side of a partition agree with each other,
//! so one slot is lent to members that they report as failed: such a member is either down, or has
//! a different view.

use crate::report::NamedMember;
use crate::tracker::MAX_NODES;
use crate::view::Status;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

/// How long a node that did not answer keeps its slot. It limits the rate of connections to a
/// cluster that is unreachable.
const REPLACE_AFTER: Duration = Duration::from_secs(1);
/// How long a node that did not answer is passed over.
const RETRY_AFTER: Duration = Duration::from_secs(60);

pub(crate) struct Selection {
    seeds: Vec<SocketAddr>,
    /// The number of nodes that the user wants asked.
    wanted: usize,
    /// The number of slots.
    limit: usize,
    /// The seeds that are not asked, because they are other addresses of nodes that are.
    redundant: BTreeSet<SocketAddr>,
    /// The nodes that are asked, oldest first.
    slots: Vec<Slot>,
    /// The time at which each node may be tried again. It holds only seeds and current members.
    retry_at: BTreeMap<SocketAddr, Duration>,
}

struct Slot {
    node: SocketAddr,
    /// The time of the first request in the current series of failures.
    failing_since: Option<Duration>,
    /// Whether the node was chosen for being reported as failed, and has not answered since.
    is_trial: bool,
}

impl Selection {
    pub(crate) fn new(seeds: Vec<SocketAddr>, limit: usize) -> Selection {
        Selection {
            seeds,
            wanted: limit,
            limit,
            redundant: BTreeSet::new(),
            slots: Vec::new(),
            retry_at: BTreeMap::new(),
        }
    }

    pub(crate) fn seeds(&self) -> &[SocketAddr] {
        &self.seeds
    }

    pub(crate) fn set_seeds(&mut self, seeds: Vec<SocketAddr>) {
        self.seeds = seeds;
    }

    /// Takes the seeds that may be other addresses of members. They get additional slots, unless
    /// there is nothing to compare.
    pub(crate) fn set_aliases(&mut self, aliases: &BTreeSet<SocketAddr>, are_redundant: bool) {
        self.redundant = if are_redundant { aliases.clone() } else { BTreeSet::new() };
        self.slots.retain(|slot| !self.redundant.contains(&slot.node));
        let asked = self.nodes().filter(|node| aliases.contains(node)).count();
        self.limit =
            if self.wanted > 1 { (self.wanted + asked).min(MAX_NODES) } else { self.wanted };
        self.slots.truncate(self.limit);
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = SocketAddr> {
        self.slots.iter().map(|slot| slot.node)
    }

    pub(crate) fn contains(&self, node: SocketAddr) -> bool {
        self.nodes().any(|asked| asked == node)
    }

    pub(crate) fn on_answer(&mut self, node: SocketAddr) {
        if let Some(slot) = self.slots.iter_mut().find(|slot| slot.node == node) {
            slot.failing_since = None;
            slot.is_trial = false;
        }
        self.retry_at.remove(&node);
    }

    pub(crate) fn on_failure(&mut self, node: SocketAddr, now: Duration) {
        if let Some(slot) = self.slots.iter_mut().find(|slot| slot.node == node) {
            slot.failing_since.get_or_insert(now);
        }
        self.retry_at.insert(node, now + RETRY_AFTER);
    }

    /// Stops asking a node for good if it was only on trial, and returns whether it was.
    pub(crate) fn abandon_trial(&mut self, node: SocketAddr) -> bool {
        let Some(index) = self.slots.iter().position(|slot| slot.node == node && slot.is_trial)
        else {
            return false;
        };
        self.slots.remove(index);
        self.retry_at.insert(node, Duration::MAX);
        true
    }

    /// Reassigns the slots, and returns whether a node is still waiting for one. `reported_failed`
    /// are the members that any node reports as failed. None is put on trial while `views_differ`,
    /// because it could displace the node that differs.
    pub(crate) fn update(
        &mut self,
        members: &[NamedMember],
        reported_failed: &BTreeSet<SocketAddr>,
        views_differ: bool,
        now: Duration,
    ) -> bool {
        let present = members.iter().filter(|named| named.member.status != Status::Left);
        let addresses = present.clone().filter_map(|named| named.member.address);
        let known: BTreeSet<SocketAddr> = self.seeds.iter().copied().chain(addresses).collect();
        self.retry_at.retain(|node, _| known.contains(node));
        // The last node stays, so that there is an error to show.
        if self.nodes().any(|node| known.contains(&node)) {
            self.slots.retain(|slot| slot.failing_since.is_none() || known.contains(&slot.node));
        }
        let running = present
            .filter(|named| named.member.status != Status::Failed)
            .filter_map(|named| named.member.address);
        let running =
            self.seeds.iter().copied().filter(|seed| !self.redundant.contains(seed)).chain(running);
        let running = self.candidates(running, now);
        let failed = self.candidates(reported_failed.iter().copied(), now);
        let awaits_trial = !views_differ && self.assign_trial(&failed, reported_failed, now);
        let unassigned = running.into_iter().filter(|node| !self.assign(*node, false, now)).count();
        awaits_trial
            || (unassigned > 0 && self.slots.iter().any(|slot| slot.failing_since.is_some()))
    }

    /// Returns the first of `nodes` that may be asked, with those that have never failed before
    /// those that failed longest ago.
    fn candidates(
        &self,
        nodes: impl Iterator<Item = SocketAddr>,
        now: Duration,
    ) -> Vec<SocketAddr> {
        let is_due = |node: &SocketAddr| {
            !self.contains(*node) && self.retry_at.get(node).is_none_or(|at| *at <= now)
        };
        let mut seen = BTreeSet::new();
        let mut due: Vec<_> = nodes.filter(|node| is_due(node) && seen.insert(*node)).collect();
        due.sort_by_key(|node| self.retry_at.get(node));
        due.truncate(self.limit);
        due
    }

    /// Puts a member that is reported as failed on trial. Returns whether one has to wait for the
    /// current trial.
    fn assign_trial(
        &mut self,
        due: &[SocketAddr],
        reported_failed: &BTreeSet<SocketAddr>,
        now: Duration,
    ) -> bool {
        let answering =
            self.slots.iter().filter(|slot| slot.failing_since.is_none() && !slot.is_trial);
        let is_refuted = answering.clone().any(|slot| reported_failed.contains(&slot.node));
        if is_refuted {
            return false;
        }
        let Some(&node) = due.first() else { return false };
        if answering.count() == self.limit {
            // With a single slot there is nothing to compare.
            if self.limit == 1 {
                return false;
            }
            self.slots.pop();
        }
        let is_busy = self.slots.iter().any(|slot| slot.is_trial && slot.failing_since.is_none());
        is_busy || !self.assign(node, true, now)
    }

    /// Gives `node` a free slot, or that of a node that does not answer. Returns whether it has
    /// one.
    fn assign(&mut self, node: SocketAddr, is_trial: bool, now: Duration) -> bool {
        if self.contains(node) {
            return true;
        }
        if self.slots.len() == self.limit {
            let is_spent =
                |slot: &Slot| slot.failing_since.is_some_and(|since| since + REPLACE_AFTER <= now);
            let Some(index) = self.slots.iter().position(is_spent) else { return false };
            self.slots.remove(index);
        }
        self.slots.push(Slot { node, failing_since: None, is_trial });
        true
    }
}
