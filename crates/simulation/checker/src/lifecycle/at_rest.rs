//! The invariants that must hold once the nodes have had time after a change.

use super::excuses::Excuse;
use super::hosts::Ports;
use super::run::{Run, Step};
use super::scenario::Block;
use super::truth::{Origin, Truth};
use super::writes::Write;
use crate::check::Invariant::{N1, N2, N3};
use std::collections::BTreeMap;

impl Truth {
    /// Returns whether a node has a database, and enough witnesses to know that it is not the one
    /// that is cut off.
    fn can_vouch(&self, node: u32) -> bool {
        let members = &self.host(node).members;
        // A second database gives way to the established one, even if the transfer from a faulty
        // node cannot end.
        let must_yield = self.process(node).has_second_database
            && self
                .contacts(node)
                .any(|other| self.is_faulty(other) && !self.process(other).is_blank());
        let has_database =
            (!self.process(node).is_blank() || self.is_in_service(node)) && !must_yield;
        let side = self.healthy_side(node);
        let expected = self.process(node).bootstrap_expect as usize;
        let has_company =
            side.iter().any(|other| members.contains_key(other)) || side.len() >= expected.max(2);
        let may_resume = self.host(node).inherited.is_empty()
            && (expected <= 1 || self.has_all_seeds_among(node, &side));
        let misses_nobody = members.is_empty() && (self.is_in_service(node) || may_resume);
        let has_lost_only_peer = self.hosts.len() == 2 && self.process(node).is_blank();
        has_database && (has_company || misses_nobody || has_lost_only_peer)
    }

    /// Returns whether a node has everything that it needs to become ready without the operator.
    pub(super) fn must_be_ready(&self, node: u32) -> bool {
        let side = self.healthy_side(node);
        let can_found = |founder: u32| {
            let is_healthy = |seed: &u32| !self.is_faulty(*seed);
            self.looks_like_first_start(founder, &self.side(founder).collect::<Vec<_>>())
                && self.seeds(founder).is_some_and(|seeds| seeds.iter().all(is_healthy))
                && side.len() >= self.process(founder).bootstrap_expect as usize
        };
        let is_fit = !self.is_faulty(node) && self.process(node).origin != Origin::Stray;
        is_fit && side.iter().any(|other| self.can_vouch(*other) || can_found(*other))
    }
}

impl Run {
    pub(super) fn check_at_rest(&self) -> Step {
        for node in self.truth.running() {
            let is_ready = self.clients[node as usize].answers.is_ready;
            if !is_ready && self.truth.must_be_ready(node) {
                return Err(self.violation(
                    N3,
                    node,
                    format!("is not ready: {}", self.hosts.cause(node)),
                ));
            }
            self.check_catalog_is_current(node)?;
            if is_ready && !self.truth.is_faulty(node) {
                self.check_replica_is_current(node)?;
                self.check_ring_is_current(node)?;
            }
        }
        Ok(())
    }

    /// Returns whether a node may not stay cut off. A member confirms it over TCP too.
    fn must_be_current(&self, node: u32) -> bool {
        let is_current = |other: u32| {
            self.clients[other as usize].answers.catalog.as_ref().is_some_and(|it| !it.is_stale)
        };
        match self.truth.fault {
            None => self.truth.must_be_ready(node),
            Some(fault) => fault.block == Block::Udp && self.truth.contacts(node).any(is_current),
        }
    }

    fn check_catalog_is_current(&self, node: u32) -> Step {
        let answers = &self.clients[node as usize].answers;
        let Some(catalog) = &answers.catalog else { return Ok(()) };
        if catalog.is_stale {
            if self.must_be_current(node) {
                return Err(self.violation(
                    N3,
                    node,
                    "marks its services as stale, although it reaches its cluster".into(),
                ));
            }
            return Ok(());
        }
        for member in self.truth.nodes() {
            let is_reachable = member == node || self.truth.contact_since(node, member).is_some();
            let Ports { service: listed, containers } = catalog.ports[member as usize];
            let actual = self.truth.host(member).process.as_ref().map(|process| process.port);
            if listed != actual
                && (listed.is_some() || (is_reachable && self.truth.is_in_service(member)))
            {
                let message = format!(
                    "lists the port of n{member} as {listed:?} instead of {actual:?}, and not as \
                     stale"
                );
                return Err(self.violation(N2, node, message));
            }
            if containers.iter().any(|port| *port != listed) {
                let message = format!(
                    "lists the ports of the containers of n{member} as {containers:?} instead of \
                     {listed:?}"
                );
                return Err(self.violation(N2, node, message));
            }
        }
        Ok(())
    }

    fn check_ring_is_current(&self, node: u32) -> Step {
        let ring = self.clients[node as usize].answers.ring.as_deref().unwrap_or_default();
        let is_ready = |member: &u32| self.clients[*member as usize].answers.is_ready;
        match self
            .truth
            .healthy_side(node)
            .into_iter()
            .filter(is_ready)
            .find(|member| !ring.contains(member))
        {
            Some(member) => Err(self.violation(N2, node, format!("has a ring without n{member}"))),
            None => Ok(()),
        }
    }

    /// Checks that a node has every write that a reachable node has had, and that the values which
    /// lost a merge are saved.
    fn check_replica_is_current(&self, node: u32) -> Step {
        let table = self.hosts.kv(node).table();
        let sources = self
            .truth
            .healthy_side(node)
            .into_iter()
            .filter(|source| self.clients[*source as usize].answers.is_ready);
        let has_second_database =
            sources.clone().any(|source| self.truth.process(source).has_second_database);
        if has_second_database
            && self.allows(
                Excuse::Unmerged,
                sources.clone().any(|source| self.hosts.has_conflicting_database(source)),
            )
        {
            return Ok(());
        }
        let mut writes = BTreeMap::new();
        for source in sources {
            writes.extend(self.truth.host(source).writes.iter().map(|write| (*write, source)));
        }
        for (write, source) in writes {
            let is_superseded = || match write {
                Write::Obsolete => self.hosts.is_applied(Write::Delete, table),
                Write::Original | Write::Rival(_) if self.truth.is_merged_by_operator => {
                    self.allows(Excuse::Override, true)
                }
                Write::Rival(_) => {
                    self.allows(Excuse::DiscardedWrite, self.is_saved(write))
                        || self
                            .allows(Excuse::ConcurrentWrite, self.has_concurrent_rival(node, write))
                }
                _ => self.is_discarded(write) || self.is_revived(node, write),
            };
            if !self.hosts.is_applied(write, table) && !is_superseded() {
                return Err(self.violation(
                    N1,
                    node,
                    format!("lacks the write {write:?}, which n{source} had"),
                ));
            }
        }
        Ok(())
    }

    /// Checks that every node of a repaired cluster has every write, unless a crash has destroyed
    /// its last replica or a purge has dropped and reported it.
    pub(super) fn check_no_write_is_lost(&self) -> Step {
        let is_overwritten =
            |write: Write| write == Write::Original && self.truth.is_merged_by_operator;
        for &write in &self.truth.writes {
            if write.is_final()
                && let Some(node) = self
                    .truth
                    .running()
                    .find(|node| !self.hosts.is_applied(write, self.hosts.kv(*node).table()))
                && !self.is_discarded(write)
                && !self.is_revived(node, write)
                && !self
                    .truth
                    .forfeited
                    .get(&write)
                    .is_some_and(|excuse| self.allows(*excuse, true))
                && !self.allows(Excuse::Override, is_overwritten(write))
            {
                return Err(self.violation(
                    N1,
                    node,
                    format!("lacks the write {write:?}, although a replica survived each crash"),
                ));
            }
        }
        Ok(())
    }

    /// Checks that no node lists a member as live that does not run.
    pub(super) fn check_failures_are_known(&self) -> Step {
        for node in self.truth.running() {
            if let Some(member) = self
                .hosts
                .live_members(node)
                .into_iter()
                .find(|member| !self.truth.is_running(*member))
            {
                return Err(self.violation(
                    N2,
                    node,
                    format!("still lists n{member} as live, although it reaches other survivors"),
                ));
            }
        }
        Ok(())
    }

    fn is_saved(&self, write: Write) -> bool {
        self.truth.running().any(|node| self.hosts.has_saved(node, write))
    }

    /// Returns whether another create-only put of the key went to the same database. They are
    /// conditional only on their own node, so the later one wins.
    fn has_concurrent_rival(&self, node: u32, write: Write) -> bool {
        let database = |write: &Write| self.hosts.database_of(*write);
        let table = self.hosts.kv(node).table();
        let mut rivals = self
            .truth
            .writes
            .iter()
            .filter(|other| matches!(other, Write::Rival(_)) && **other != write);
        rivals.any(|other| {
            database(other) == database(&write) && (other.is_in(table) || self.is_saved(*other))
        })
    }
}
