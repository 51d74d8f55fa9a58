//! The clients, which probe every running node, and the invariants that each answer must satisfy.

use super::excuses::Excuse;
use super::hosts::Answers;
use super::run::{Run, Step};
use super::truth::Origin;
use super::writes::Write;
use crate::check::Invariant::{self, N1, N2, N3, N4};
use crate::check::purge_log::Protection;
use bruit_cluster::id;
use bruit_stacks::events::{Covered, EventId};
use bruit_stacks::query::QueryId;
use bruit_stacks::service::DEFAULT_STALE_FOR;
use std::time::Duration;

/// An instance that is missing within this time of its node's becoming ready shows that the node
/// was ready too early.
const JUST_READY: Duration = Duration::from_millis(200);
/// The interval at which a refused query is repeated.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long after its TTL a key may still be served. Each replica counts from when it received the
/// key.
const EXPIRY_TOLERANCE: Duration = Duration::from_secs(1);

/// What determines the writes that a replica holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Contents {
    checksum: u64,
    generation: u64,
    lost: u64,
    /// Whether the replica has a horizon, but not yet the values below it.
    is_partial: bool,
    /// The number of writes that clients have made.
    writes: usize,
}

/// The client of one process.
#[derive(Clone, Debug, Default)]
pub(super) struct Client {
    pub(super) answers: Answers,
    pub(super) protection: Protection,
    has_had_catalog: bool,
    /// When the catalog was last seen without the mark that it is stale.
    current_at: Duration,
    has_read: bool,
    /// The id of the stray or second database that the node has served.
    other_database: Option<u64>,
    /// The contents of the replica when its writes were last listed.
    listed: Option<Contents>,
    /// The live members of the node and the nodes in service when it last accepted a query. Queries
    /// are the most expensive probes, so one is sent after a restart, at the end, and in each new
    /// situation in which it could omit a node.
    asked: Option<(Vec<u32>, Vec<u32>)>,
    must_ask: bool,
    retry_at: Duration,
    /// The queries in progress, each with a member that it should have addressed.
    queries: Vec<(QueryId, Option<u32>)>,
    /// The events that did not address a member, each with that member and the addressed ones.
    incomplete_events: Vec<(EventId, u32, Vec<u32>)>,
    has_query_succeeded: bool,
    summary: String,
}

impl Run {
    /// Makes the writes on a node in one batch. Returns whether it accepted them.
    pub(super) fn write(&mut self, node: u32, writes: &[Write]) -> bool {
        let is_accepted = self.hosts.write(node, writes);
        if is_accepted {
            self.truth.writes.extend(writes);
            self.truth.host_mut(node).writes.extend(writes);
        }
        let version = self.hosts.version_of(writes[0]).filter(|_| is_accepted);
        self.log(|| match version {
            Some(version) if matches!(writes, [Write::Record { .. }]) => {
                format!("n{node} accepts {writes:?} at {:x}", version.at.0)
            }
            Some(_) => format!("n{node} accepts {writes:?}"),
            None => format!("n{node} refuses {writes:?}"),
        });
        is_accepted
    }

    pub(super) fn probe_all(&mut self) -> Step {
        let nodes: Vec<u32> = self.truth.running().collect();
        let now = self.now();
        self.truth.record_old_donors();
        for &node in &nodes {
            let answers = self.hosts.answers(node);
            if answers.is_ready {
                self.truth.process_mut(node).ready_since.get_or_insert(now);
            }
            self.clients[node as usize].answers = answers;
            self.log_answers(node);
            for &other in nodes.iter().filter(|other| **other != node) {
                let could_meet = self.truth.contact_since(node, other).is_none()
                    && !self.truth.are_separated(node, other);
                if could_meet && self.hosts.has_met(node, other) {
                    self.truth.add_contact(node, other, now);
                }
            }
        }
        self.check_purges()?;
        for &node in &nodes {
            self.list_writes(node)?;
            self.update_missed_writes(node);
            self.check_store(node)?;
            self.check_sessions(node)?;
        }
        for &node in &nodes {
            self.check_readiness(node)?;
            self.check_catalog(node)?;
            self.check_ring(node)?;
            self.address_all_members(node);
            self.check_events(node)?;
        }
        for &node in &nodes {
            self.truth.add_members(node);
        }
        self.check_queries()
    }

    fn log_answers(&mut self, node: u32) {
        if self.timeline.is_some() {
            let summary = self.hosts.describe(node, &self.clients[node as usize].answers);
            if summary != self.clients[node as usize].summary {
                self.log(|| format!("  n{node}: {summary}"));
                self.clients[node as usize].summary = summary;
            }
        }
    }

    /// Passes if there is an excuse, and records it.
    pub(super) fn excuse(
        &mut self,
        excuse: Option<Excuse>,
        invariant: Invariant,
        node: u32,
        what: impl Fn() -> String,
    ) -> Step {
        let Some(excuse) = excuse else { return Err(self.violation(invariant, node, what())) };
        if self.excuses.get_mut().insert(excuse) {
            self.log(|| format!("  n{node} {}; excused: {}", what(), excuse.name()));
        }
        Ok(())
    }

    /// Updates the writes that a replica holds, and checks that it has lost none.
    fn list_writes(&mut self, node: u32) -> Step {
        let kv = self.hosts.kv(node);
        let is_partial = kv.generation().is_purged() && !kv.state().is_readable();
        let listed = Some(Contents {
            checksum: kv.table().checksum(),
            generation: kv.generation().id(),
            lost: kv.store().lost_total(),
            is_partial,
            writes: self.truth.writes.len(),
        });
        if std::mem::replace(&mut self.clients[node as usize].listed, listed) == listed {
            return Ok(());
        }
        self.record_dropped_writes(node);
        let table = self.hosts.kv(node).table();
        let held: Vec<Write> = self
            .truth
            .writes
            .iter()
            .copied()
            .filter(|write| self.hosts.is_applied(*write, table))
            .collect();
        // A merge takes the entries of the younger database out of the table for a while.
        let is_kept = |write: &Write| {
            held.contains(write)
                || table.held_version(&write.key()).is_some()
                || self.allows(Excuse::DiscardedWrite, self.is_dropped_at(node, *write))
                || self.is_revived(node, *write)
        };
        let lost = self
            .truth
            .host(node)
            .writes
            .iter()
            .copied()
            .find(|write| write.is_final() && !is_kept(write));
        let is_certain = |write: &Write| !is_partial || table.last_write(&write.key()).is_some();
        self.truth.host_mut(node).writes.extend(held.into_iter().filter(is_certain));
        let Some(lost) = lost else { return Ok(()) };
        let excuse = (self.truth.is_merged_by_operator && lost == Write::Original)
            .then_some(Excuse::Override);
        let has_returned = lost.is_removal() && table.row(&lost.key()).is_some();
        let effect = if has_returned { ", and the deleted key has returned" } else { "" };
        self.excuse(excuse, N1, node, || format!("has lost the write {lost:?}{effect}"))
    }

    fn check_store(&mut self, node: u32) -> Step {
        let client = &mut self.clients[node as usize];
        let Answers { is_ready, has_shared_key, .. } = client.answers;
        let Some(has_shared_key) = has_shared_key else {
            if std::mem::take(&mut client.has_read) {
                let excuse = self.truth.excuse_interruption(node, self.now());
                return self.excuse(excuse, N3, node, || "no longer serves reads".into());
            }
            return Ok(());
        };
        client.has_read = true;
        if self.truth.writes.is_empty() {
            return Ok(());
        }
        let process = self.truth.process(node);
        // The operator's merge keeps the last write, and a replica serves while it catches up.
        let is_overridden = process.has_second_database && self.truth.is_merged_by_operator;
        let is_stray = process.origin == Origin::Stray && !is_ready;
        let has_original = self.truth.holds(node, Write::Original);
        let database = Some(self.hosts.kv(node).id());
        let is_established =
            [self.hosts.database_of(Write::Original), self.purges.database].contains(&database);
        if !has_original && (client.other_database.is_none() || !is_established) {
            client.other_database = database;
        }
        // A replica that joins a purged database keeps its id until it has copied all keys.
        let is_apart = client.other_database == database && !(has_original && is_established);
        if (is_stray || process.has_second_database) && (is_apart || !has_original) {
            let excuse = match (is_apart, is_stray) {
                (true, true) => Some(Excuse::StrayDatabase),
                (true, false) => Some(Excuse::Unmerged),
                (false, _) => is_overridden.then_some(Excuse::Override),
            };
            // If it has the shared key, its own value has taken the place of the established one.
            let invariant = if has_shared_key { N1 } else { N2 };
            return self.excuse(excuse, invariant, node, || "lacks its cluster's keys".into());
        }
        if !has_original {
            let excuse = self.truth.excuse_second_database(node, self.now());
            self.truth.process_mut(node).has_second_database = true;
            // Some second databases stay empty, because those are merged differently.
            let stays_empty = bruit_proto::mix(self.now().as_micros() as u64).is_multiple_of(4);
            let writes_key = !has_shared_key && (excuse.is_none() || !stays_empty);
            if writes_key && self.write(node, &[Write::Rival(node), Write::Unrivalled(node)]) {
                return self.excuse(excuse, N1, node, || {
                    "accepts a create-only put of a key that its cluster has".into()
                });
            }
            return self.excuse(excuse, N2, node, || {
                "serves a database without its cluster's keys".into()
            });
        }
        for write in [Write::Delete, Write::Recent] {
            if self.truth.writes.contains(&write)
                && !self.truth.holds(node, write)
                && !self.is_discarded(write)
                && !self.is_revived(node, write)
            {
                let invariant = if is_ready { N4 } else { N2 };
                let started = self.truth.process(node).started;
                let has_diverged = self.purges.has_diverged_since(node, started);
                let excuse = self
                    .truth
                    .excuse_outdated(node, write, is_ready)
                    .or(has_diverged.then_some(Excuse::Diverged))
                    .or(is_overridden.then_some(Excuse::Override));
                self.excuse(excuse, invariant, node, || {
                    format!("serves reads without the write {write:?}")
                })?;
            }
        }
        Ok(())
    }

    fn check_sessions(&self, node: u32) -> Step {
        for (key, expiry) in &self.truth.sessions {
            if self.now() > *expiry + EXPIRY_TOLERANCE
                && self.hosts.kv(node).get(key).is_ok_and(|row| row.is_some())
            {
                return Err(self.violation(
                    N2,
                    node,
                    format!("serves {key}, which expired at {expiry:.0?}"),
                ));
            }
        }
        Ok(())
    }

    fn check_readiness(&self, node: u32) -> Step {
        let answers = &self.clients[node as usize].answers;
        if !answers.is_ready {
            return Ok(());
        }
        let features = [
            ("reads", answers.has_shared_key.is_some()),
            ("writes", answers.accepts_writes),
            ("services", answers.catalog.is_some()),
            ("the ring", answers.ring.is_some()),
            // While a member is missing, that is the true outcome of such a request.
            (
                "requests to all members",
                answers.reaches_all_members
                    || self.allows(
                        Excuse::MissingMember,
                        self.truth.is_member_missing(node, self.now()),
                    ),
            ),
        ];
        match features.iter().find(|(_, is_served)| !is_served) {
            Some((feature, _)) => {
                Err(self.violation(N4, node, format!("is ready, but refuses {feature}")))
            }
            None => Ok(()),
        }
    }

    /// Returns the other nodes in service.
    fn expected_members(&self, node: u32) -> Vec<u32> {
        self.truth
            .running()
            .filter(|other| *other != node && self.truth.is_in_service(*other))
            .collect()
    }

    fn check_catalog(&mut self, node: u32) -> Step {
        let now = self.now();
        let client = &mut self.clients[node as usize];
        let Some(catalog) = client.answers.catalog.clone() else {
            let has_expired = now >= client.current_at + DEFAULT_STALE_FOR;
            if std::mem::take(&mut client.has_had_catalog)
                && self.truth.process(node).leaving_since.is_none()
                && !self.allows(Excuse::ExpiredCatalog, has_expired)
            {
                let excuse = self.truth.excuse_interruption(node, self.now());
                return self.excuse(excuse, N3, node, || "no longer lists services".into());
            }
            return Ok(());
        };
        let is_first = !std::mem::replace(&mut client.has_had_catalog, true);
        if catalog.is_stale {
            return Ok(());
        }
        client.current_at = now;
        for member in self.expected_members(node) {
            let process = self.truth.process(member);
            let is_just_ready = !is_first
                && self.truth.contact_since(node, member).is_some()
                && process.ready_since.is_some_and(|since| self.now() < since + JUST_READY);
            // Later changes of the port take time to spread.
            let is_listed =
                |port: Option<u16>| port.is_some_and(|port| !is_just_ready || port == process.port);
            let ports = catalog.ports[member as usize];
            if is_listed(ports.service) && ports.containers.into_iter().all(is_listed) {
                continue;
            }
            let excuse = self.truth.excuse_omission(node, member, self.now());
            if is_just_ready {
                self.excuse(excuse, N4, member, || {
                    format!("is ready, but n{node} does not list its instance")
                })?;
            } else {
                self.excuse(excuse, N2, node, || format!("lacks a healthy instance of n{member}"))?;
            }
        }
        Ok(())
    }

    /// A new owner takes time to spread, so this checks only that a node's ring has the owners that
    /// were there before the node.
    fn check_ring(&mut self, node: u32) -> Step {
        let started = self.truth.process(node).started;
        let answers = &self.clients[node as usize].answers;
        if !answers.is_ring_synced && !answers.is_ready {
            return Ok(());
        }
        let Some(ring) = answers.ring.clone() else { return Ok(()) };
        for member in self.expected_members(node) {
            if self.truth.process(member).ready_since.is_some_and(|since| since < started)
                && !ring.contains(&member)
            {
                let excuse = self.truth.excuse_missing_owner(node, member, self.now());
                self.excuse(excuse, N2, node, || format!("has a ring without n{member}"))?;
            }
        }
        Ok(())
    }

    /// Returns a node in service that is not among `addressed`, unless that is excused.
    fn omitted(&mut self, node: u32, addressed: &[u32]) -> Option<u32> {
        for member in
            self.expected_members(node).into_iter().filter(|member| !addressed.contains(member))
        {
            let Some(excuse) = self.truth.excuse_omission(node, member, self.now()) else {
                return Some(member);
            };
            self.excuses.get_mut().insert(excuse);
        }
        None
    }

    /// Sends a query to all members, and an event that waits for all of them.
    fn address_all_members(&mut self, node: u32) {
        let now = self.now();
        let client = &self.clients[node as usize];
        if now < client.retry_at && !client.answers.reaches_all_members {
            return;
        }
        let live = self.hosts.live_members(node);
        let expected = self.expected_members(node);
        let is_due = client.asked.is_none() && self.truth.process(node).started > Duration::ZERO;
        let may_omit = expected.iter().any(|member| !live.contains(member));
        let situation = Some((live.clone(), expected));
        if client.asked == situation || !(may_omit || is_due || client.must_ask) {
            return;
        }
        if let Some(event) = self.hosts.send_event(node)
            && let Some(omitted) = self.omitted(node, &live)
        {
            self.clients[node as usize].incomplete_events.push((event, omitted, live));
        }
        let Some((query, addressed)) = self.hosts.ask(node) else {
            self.clients[node as usize].retry_at = now + RETRY_INTERVAL;
            return;
        };
        let omitted = self.omitted(node, &addressed);
        let client = &mut self.clients[node as usize];
        client.asked = situation;
        client.must_ask = false;
        client.queries.push((query, omitted));
    }

    fn check_events(&self, node: u32) -> Step {
        for (event, omitted, addressed) in &self.clients[node as usize].incomplete_events {
            if let Some(Covered::Named(covered)) = self.hosts.stack(node).events().covered(*event)
                && addressed.iter().all(|member| covered.contains(&id(*member)))
            {
                return Err(self.violation(
                    N2,
                    node,
                    format!("reports that all members have an event, without n{omitted}"),
                ));
            }
        }
        Ok(())
    }

    fn check_queries(&mut self) -> Step {
        for (node, query, has_succeeded) in self.hosts.finished_queries() {
            let client = &mut self.clients[node as usize];
            let Some(index) = client.queries.iter().position(|(id, _)| *id == query) else {
                continue;
            };
            client.has_query_succeeded |= has_succeeded;
            if let (_, Some(omitted)) = client.queries.remove(index)
                && has_succeeded
            {
                return Err(self.violation(
                    N2,
                    node,
                    format!("reports that all members answered a query, without n{omitted}"),
                ));
            }
        }
        Ok(())
    }

    /// Checks that a query to all members succeeds on every node, at the end of a run.
    pub(super) fn ask_all_members(&mut self) -> Step {
        for client in &mut self.clients {
            client.asked = None;
            client.must_ask = true;
            client.queries.clear();
            client.has_query_succeeded = false;
        }
        self.eventually(|run| {
            match run.truth.running().find(|node| !run.clients[*node as usize].has_query_succeeded)
            {
                Some(node) => Err(run.violation(
                    N3,
                    node,
                    "fails a query to all members in a repaired cluster".into(),
                )),
                None => Ok(()),
            }
        })
    }
}
