//! The rules of the key-value store.

mod snapshot;
#[cfg(test)]
mod tests;

pub(crate) use snapshot::{disagreements, watch_mismatch};

use super::copies::{Change, Copies};
use super::purge::Purges;
use super::{Rule, Timeline, Verdict, evidence};
use crate::faults::{CLOCK_ADVANCE, Fault};
use crate::history::kv::{
    Event, Interface, Listing, Mutation, Read, ReadOutcome, Scope, Snapshot, Stored, ValueId,
    Version, Write, WriteOutcome,
};
use crate::history::{self, ClusterEvent, Entry, History};
use crate::node::{Node, NodeSet};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// Writes at nodes with correct clocks are ordered by time if they are further apart than this.
/// Timestamps may lead the clock by about a second after a restart, and by about another after a
/// write from a fast clock.
const ORDER_MARGIN: Duration = Duration::from_secs(3);
/// A value may expire this much before its TTL has passed, because agents round their clocks.
const EARLY_EXPIRY: Duration = Duration::from_secs(1);
/// A value may outlive its TTL by this much, because the TTL does not run while the value is in
/// transit.
const LATE_EXPIRY: Duration = Duration::from_secs(60);

/// A change to one key that was not refused.
struct Update<'a> {
    entry: &'a Entry,
    node: Node,
    mutation: &'a Mutation,
    is_acknowledged: bool,
    /// From the acknowledgement, or else from a read that returned the value.
    version: Option<Version>,
    copies: Copies,
}

/// What a node returned for a key.
#[derive(Clone, Copy)]
struct Observation<'a> {
    entry: &'a Entry,
    node: Node,
    key: &'a str,
    stored: Option<&'a Stored>,
}

struct Checker<'a> {
    history: &'a History,
    timeline: &'a Timeline<'a>,
    /// The writes to each key, greatest version first.
    updates: BTreeMap<&'a str, Vec<Update<'a>>>,
    /// Nodes whose clocks were stepped at some time.
    skewed: NodeSet,
    purges: Purges<'a>,
}

pub(super) fn check(history: &History, timeline: &Timeline<'_>, verdict: &mut Verdict) {
    let checker = Checker::new(history, timeline);
    for (entry, event) in history.kv_events() {
        match event {
            Event::Read(read) => checker.check_read(entry, read, verdict),
            Event::Snapshot(snapshot) => {
                snapshot::check(history, entry, snapshot, verdict);
                checker.check_converged_state(entry, snapshot, verdict);
            }
            Event::Write(write) => checker.check_create_only(entry, write, verdict),
            Event::Watch(..) => {}
        }
    }
    for (key, updates) in checker.updates.iter() {
        checker.check_order(key, updates, verdict);
    }
}

/// Whether a node has lacked a write that it must have.
pub(crate) fn lacks_writes(history: &History) -> bool {
    let mut verdict = Verdict::default();
    check(history, &Timeline::new(history), &mut verdict);
    verdict.violations.keys().any(|rule| matches!(rule, Rule::LostWrite | Rule::IncompleteReplica))
}

impl<'a> Checker<'a> {
    fn new(history: &'a History, timeline: &'a Timeline<'a>) -> Checker<'a> {
        let observed = observed_versions(history);
        let changes = changes(history);
        let mut updates = BTreeMap::<&str, Vec<Update<'_>>>::new();
        for (entry, event) in history.kv_events() {
            let Event::Write(write) = event else { continue };
            let (acknowledged, copies) = match write.outcome {
                WriteOutcome::Acknowledged { version, copies } => (Some(version), copies),
                WriteOutcome::Unknown(_) => (None, 0),
                WriteOutcome::Refused(_) => continue,
            };
            for mutation in &write.mutations {
                let is_in = |keys: &Listing| {
                    mutation.value.is_some()
                        && keys.get(&mutation.key).is_some_and(|s| s.value == mutation.value)
                };
                let changes = changes.iter().map(|(time, change, state)| match state {
                    Some(keys) => (*time, Change::Converged { seen: is_in(keys) }),
                    None => (*time, *change),
                });
                updates.entry(&mutation.key).or_default().push(Update {
                    entry,
                    node: write.node,
                    mutation,
                    is_acknowledged: acknowledged.is_some(),
                    version: acknowledged.or_else(|| observed.get(&mutation.value?).copied()),
                    copies: Copies::trace(
                        history.nodes,
                        write.node,
                        copies,
                        entry.span,
                        &changes.collect::<Vec<_>>(),
                    ),
                });
            }
        }
        for updates in updates.values_mut() {
            updates.sort_by_key(|update| Reverse(update.version));
        }
        let stepped = |(_, event): (_, &ClusterEvent)| match event {
            ClusterEvent::Fault(Fault::StepClock { node, .. }) => Some(*node),
            _ => None,
        };
        Checker {
            history,
            timeline,
            updates,
            skewed: history.cluster_events().filter_map(stepped).collect(),
            purges: Purges::new(history),
        }
    }

    fn check_read(&self, entry: &Entry, read: &Read, verdict: &mut Verdict) {
        if read.interface == Interface::AfterReady {
            verdict.require(
                Rule::Readiness,
                entry,
                !matches!(read.outcome, ReadOutcome::Unavailable),
                || {
                    evidence(
                        format!("{} passed /readyz before it was synced", read.node),
                        self.timeline.recent_faults(entry).chain([entry]),
                    )
                },
            );
        }
        let ReadOutcome::Answered(keys) = &read.outcome else { return };
        let rule = if self.has_lost_data(read.node, entry) {
            Rule::IncompleteReplica
        } else {
            Rule::LostWrite
        };
        for key in self.keys_in(&read.scope, keys) {
            let observation = Observation { entry, node: read.node, key, stored: keys.get(key) };
            self.check_observation(
                observation,
                rule,
                |copies| copies.is_visible(read.node, entry.span),
                verdict,
            );
        }
    }

    /// A create-only write that succeeds shows that its node did not have the key.
    fn check_create_only(&self, entry: &Entry, write: &Write, verdict: &mut Verdict) {
        if write.interface != Interface::CreateOnly {
            return;
        }
        let (WriteOutcome::Acknowledged { .. }, [Mutation { key, .. }]) =
            (&write.outcome, &write.mutations[..])
        else {
            return verdict.require(Rule::CreateOnly, entry, true, String::new);
        };
        let observation = Observation { entry, node: write.node, key, stored: None };
        self.check_observation(
            observation,
            Rule::CreateOnly,
            |copies| copies.is_visible(write.node, entry.span),
            verdict,
        );
    }

    /// Once the replicas agree, they must all have every write of which a copy survived.
    fn check_converged_state(&self, entry: &Entry, snapshot: &Snapshot, verdict: &mut Verdict) {
        let Some(keys) = snapshot::converged_state(entry, snapshot) else { return };
        for key in self.keys_in(&Scope::Prefix(String::new()), keys) {
            let observation =
                Observation { entry, node: snapshot.replicas[0].node, key, stored: keys.get(key) };
            self.check_observation(
                observation,
                Rule::LostWrite,
                |copies| copies.survives(entry.span.start),
                verdict,
            );
            if let Some(source) = self.source(observation)
                && let Some(ttl) = source.mutation.ttl
            {
                let is_overdue = entry.span.start > source.entry.span.end + ttl + LATE_EXPIRY;
                verdict.require(Rule::Ttl, entry, !is_overdue, || {
                    evidence(format!("{key} has not expired"), [source.entry, entry])
                });
            }
        }
    }

    /// Checks that an observation shows a real write, and none older than the newest one that
    /// `is_required`. A missing value violates `rule`.
    fn check_observation(
        &self,
        observation: Observation<'_>,
        rule: Rule,
        is_required: impl Fn(&Copies) -> bool,
        verdict: &mut Verdict,
    ) {
        let Observation { entry, node, key, stored } = observation;
        let source = self.source(observation);
        if let Some(stored) = stored {
            let finding =
                || format!("{node} returned {key} = {stored}, which matches no accepted write");
            verdict.require(Rule::UnwrittenValue, entry, source.is_some(), || {
                evidence(finding(), [entry])
            });
        }
        let updates = self.updates_of(key);
        let Some(required) =
            updates.iter().find(|update| update.version.is_some() && is_required(&update.copies))
        else {
            return;
        };
        let is_recent =
            |update: &Update<'_>| update.version.is_none() || update.version >= required.version;
        let is_undone = |update: &Update<'_>| {
            is_recent(update)
                && (update.mutation.value.is_none() || update.mutation.ttl.is_some())
                && self.purges.is_undone(update.entry.span, update.version, entry.span.end)
        };
        let holds = match stored {
            Some(_) => source.is_none_or(is_recent) || updates.iter().any(is_undone),
            None => updates
                .iter()
                .any(|update| is_recent(update) && self.may_have_removed(update, entry.span.end)),
        };
        let rule = if required.mutation.value.is_some() { rule } else { Rule::ResurrectedDelete };
        verdict.require(rule, entry, holds, || {
            let finding = match stored {
                Some(stored) => format!("{node} returned the older value {key} = {stored}"),
                None => format!("{node} did not have {key}"),
            };
            let writes = source.into_iter().chain([required]).map(|update| update.entry);
            evidence(finding, writes.chain(self.timeline.recent_faults(entry)).chain([entry]))
        });
    }

    fn check_order(&self, key: &str, updates: &[Update<'_>], verdict: &mut Verdict) {
        // A version from a wrong clock carries over to the writes that replace it, so it affects
        // its key permanently.
        let has_true_times = updates.iter().all(|update| !self.skewed.contains(update.node));
        for update in updates.iter().filter(|update| update.is_acknowledged) {
            let span = update.entry.span;
            let must_supersede = |earlier: &&Update<'_>| {
                let is_much_earlier =
                    earlier.is_acknowledged && earlier.entry.span.end + ORDER_MARGIN < span.start;
                (has_true_times && is_much_earlier) || earlier.copies.is_visible(update.node, span)
            };
            if let Some(earlier) = updates.iter().find(must_supersede) {
                verdict.require(
                    Rule::WriteOrder,
                    update.entry,
                    update.version > earlier.version,
                    || {
                        let finding =
                            format!("a write to {key} got a lower version than an earlier one");
                        evidence(
                            finding,
                            self.timeline
                                .recent_faults(update.entry)
                                .chain([earlier.entry, update.entry]),
                        )
                    },
                );
            }
        }
    }

    fn updates_of(&self, key: &str) -> &[Update<'a>] {
        self.updates.get(key).map_or(&[], Vec::as_slice)
    }

    /// The keys in a scope that were written or returned.
    fn keys_in<'k>(&'k self, scope: &'k Scope, returned: &'k Listing) -> Vec<&'k str> {
        match scope {
            Scope::Key(key) => vec![key],
            Scope::Prefix(prefix) => {
                let written = self
                    .updates
                    .range(prefix.as_str()..)
                    .map(|(key, _)| *key)
                    .take_while(|key| key.starts_with(prefix));
                written
                    .filter(|key| !returned.contains_key(*key))
                    .chain(returned.keys().map(String::as_str))
                    .collect()
            }
        }
    }

    /// The write whose value was observed.
    fn source(&self, observation: Observation<'_>) -> Option<&Update<'a>> {
        let stored = observation.stored.filter(|stored| stored.value.is_some())?;
        self.updates_of(observation.key).iter().find(|update| {
            let has_version = stored.version.is_none() || stored.version == update.version;
            update.mutation.value == stored.value
                && has_version
                && update.entry.span.start < observation.entry.span.end
        })
    }

    /// Whether an update can have left its key without a value by `time`. After a clock step, any
    /// TTL may have ended early. An advance of all clocks may count as elapsed time.
    fn may_have_removed(&self, update: &Update<'_>, time: Duration) -> bool {
        let start = update.entry.span.start;
        let has_expired = |ttl| {
            let advances = self.timeline.faults(Fault::AdvanceClocks).filter(|at| at.start < time);
            let skipped = CLOCK_ADVANCE * advances.count() as u32;
            !self.skewed.is_empty() || start + ttl < time + skipped + EARLY_EXPIRY
        };
        let dropped = self.purges.dropped_since(update.mutation, update.version, &update.copies);
        start < time
            && (update.mutation.value.is_none()
                || update.mutation.ttl.is_some_and(has_expired)
                || dropped.is_some_and(|since| since < time))
    }

    /// Whether a node lost its data between the last snapshot and `entry`.
    fn has_lost_data(&self, node: Node, entry: &Entry) -> bool {
        let earlier = &self.history.entries
            [..self.history.entries.partition_point(|other| other.span.end < entry.span.end)];
        let decide = |other: &Entry| match &other.event {
            history::Event::Kv(Event::Snapshot(_)) => Some(false),
            history::Event::Cluster(event) if change(event) == Some(Change::Lost(node)) => {
                Some(true)
            }
            _ => None,
        };
        earlier.iter().rev().find_map(decide).unwrap_or(false)
    }
}

/// The first version with which each value was returned.
fn observed_versions(history: &History) -> BTreeMap<ValueId, Version> {
    let mut versions = BTreeMap::new();
    for (_, event) in history.kv_events() {
        let listings: Vec<&Listing> = match event {
            Event::Read(Read { outcome: ReadOutcome::Answered(keys), .. }) => vec![keys],
            Event::Snapshot(snapshot) => snapshot
                .replicas
                .iter()
                .filter_map(|replica| replica.keys.as_ref())
                .take(1)
                .collect(),
            _ => continue,
        };
        for (value, version) in listings
            .into_iter()
            .flat_map(Listing::values)
            .filter_map(|stored| stored.value.zip(stored.version))
        {
            versions.entry(value).or_insert(version);
        }
    }
    versions
}

/// The events that move copies, with their times. A convergence comes with the state that all nodes
/// had.
fn changes(history: &History) -> Vec<(Duration, Change, Option<&Listing>)> {
    let mut changes = Vec::new();
    for entry in &history.entries {
        match &entry.event {
            history::Event::Cluster(event) => {
                changes.extend(change(event).map(|change| (entry.span.end, change, None)))
            }
            history::Event::Kv(Event::Snapshot(snapshot)) => {
                let state = snapshot::converged_state(entry, snapshot);
                changes.extend(
                    state.map(|keys| {
                        (entry.span.end, Change::Converged { seen: false }, Some(keys))
                    }),
                );
            }
            _ => {}
        }
    }
    changes
}

fn change(event: &ClusterEvent) -> Option<Change> {
    Some(match *event {
        ClusterEvent::Fault(Fault::Wipe(node) | Fault::Corrupt(node))
        | ClusterEvent::MemoryLost(node) => Change::Lost(node),
        ClusterEvent::Fault(Fault::Backup(node)) => Change::BackedUp(node),
        ClusterEvent::Fault(Fault::Restore(node)) => Change::Restored(node),
        ClusterEvent::Fault(Fault::Start(node)) => Change::Started(node),
        ClusterEvent::HandedOver(node) => Change::HandedOver(node),
        ClusterEvent::Ready(node) => Change::Ready(node),
        _ => return None,
    })
}
