//! The checker: a pure function from a history to the rules that it violates.

mod aggregates;
mod availability;
#[cfg(test)]
mod builder;
mod copies;
mod counters;
pub(crate) mod events;
pub(crate) mod handlers;
mod keys;
pub(crate) mod kv;
pub(crate) mod mirrors;
mod purge;
mod queries;
pub(crate) mod reception;
mod register;
pub(crate) mod ring;
mod sent;
pub(crate) mod services;
pub(crate) mod state;
mod timeline;

use crate::history::{ClusterEvent, Entry, History};
use crate::report::Counts;
use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::Duration;
use timeline::Timeline;

/// How many violations of one rule are shown.
const EXAMPLES: usize = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rule {
    LostWrite,
    ResurrectedDelete,
    IncompleteReplica,
    CreateOnly,
    UnwrittenValue,
    WriteOrder,
    WatchReplay,
    Convergence,
    Ttl,
    PurgeCompletion,
    PurgeSpace,
    PurgeReads,
    EventOnce,
    EventDelivery,
    EventLoss,
    EventCount,
    EventIntegrity,
    EventOrder,
    EventFifo,
    HandlerOnce,
    HandlerOrder,
    HandlerBacklog,
    HandlerLoss,
    HandlerLastVersion,
    HandlerProcess,
    StateConvergence,
    StateOwner,
    RingOwner,
    RingClaim,
    RingConvergence,
    Forwarding,
    AggregateValue,
    AggregateCoverage,
    CounterExcess,
    CounterLoss,
    CounterAgreement,
    QueryOnce,
    QueryDeadline,
    QueryResult,
    QueryCompletion,
    KeyLockout,
    KeyRotation,
    ServiceOwner,
    ServiceOrder,
    ServiceSync,
    ServiceConvergence,
    MirrorOrder,
    MirrorLoop,
    MirrorLift,
    MirrorDelete,
    MirrorConvergence,
    MirrorExit,
    HealthyReceives,
    StalledRepair,
    FalseSuccess,
    Readiness,
    Resumption,
    ScaleUp,
    AgentExit,
}

impl Rule {
    /// The rule's name, and what it requires.
    fn text(self) -> (&'static str, &'static str) {
        match self {
            Rule::LostWrite => (
                "lost-write",
                "an acknowledged write is kept unless faults destroyed all of its copies",
            ),
            Rule::ResurrectedDelete => {
                ("resurrected-delete", "an acknowledged delete is not undone by an older value")
            }
            Rule::IncompleteReplica => (
                "incomplete-replica",
                "a new or repaired node answers only when it has all replicated keys",
            ),
            Rule::CreateOnly => (
                "create-only",
                "a create-only write never replaces a value that its node must have",
            ),
            Rule::UnwrittenValue => (
                "unwritten-value",
                "a read returns only what a client wrote and the agent did not refuse",
            ),
            Rule::WriteOrder => (
                "write-order",
                "a write supersedes the version it replaces, and those written seconds earlier",
            ),
            Rule::WatchReplay => ("watch-replay", "replaying a watch gives the state of its node"),
            Rule::Convergence => (
                "convergence",
                "after the faults end, all replicas are ready and have the same data",
            ),
            Rule::Ttl => ("ttl", "replicas agree on keys with a TTL, and such keys expire"),
            Rule::PurgeCompletion => (
                "purge-completion",
                "a purge succeeds, with a horizon of at least the requested age",
            ),
            Rule::PurgeSpace => ("purge-space", "a purge removes old tombstones from all replicas"),
            Rule::PurgeReads => ("purge-reads", "a node keeps serving reads during a purge"),
            Rule::EventOnce => (
                "event-once",
                "a node delivers an event at most once, also across restarts with its data",
            ),
            Rule::EventDelivery => (
                "event-delivery",
                "a member delivers each event that is kept, unless a window passed while it was away",
            ),
            Rule::EventLoss => (
                "event-loss",
                "a member counts each event as missed that it lacks and no peer retains",
            ),
            Rule::EventCount => (
                "event-count",
                "a member counts an event only if a window has passed or all its holders were down",
            ),
            Rule::EventIntegrity => {
                ("event-integrity", "a node delivers only unaltered events that were sent to it")
            }
            Rule::EventOrder => (
                "event-order",
                "an event has a higher Lamport time than those that its sender had delivered",
            ),
            Rule::EventFifo => (
                "event-fifo",
                "the events of one process arrive in the order sent, or are marked as late",
            ),
            Rule::HandlerOnce => (
                "handler-once",
                "a handler runs a version at most once, whatever happens to its agent",
            ),
            Rule::HandlerOrder => (
                "handler-order",
                "the versions of one sending process that a handler runs increase",
            ),
            Rule::HandlerBacklog => {
                ("handler-backlog", "a handler runs a backlog in Lamport order")
            }
            Rule::HandlerLoss => (
                "handler-loss",
                "a handler runs each retained version, unless it is late or interrupted",
            ),
            Rule::HandlerLastVersion => (
                "handler-last-version",
                "after the faults end, every handler ends on the last version",
            ),
            Rule::HandlerProcess => (
                "handler-process",
                "a handler passes payloads on, and exits exactly when it is asked to",
            ),
            Rule::StateConvergence => {
                ("state-convergence", "after the faults end, all peers show the state of its owner")
            }
            Rule::StateOwner => (
                "state-owner",
                "a node publishes exactly the keys that were set in its current process",
            ),
            Rule::RingOwner => (
                "ring-owner",
                "a lookup names the slot and the owner that follow from the members of the ring",
            ),
            Rule::RingClaim => {
                ("ring-claim", "a node that has not reached its seeds claims no key")
            }
            Rule::RingConvergence => (
                "ring-convergence",
                "after the faults end, every node routes each key to its owner",
            ),
            Rule::Forwarding => (
                "forwarding",
                "messages are forwarded unaltered, and a request with a body at most once",
            ),
            Rule::AggregateValue => (
                "aggregate-value",
                "an aggregate covers the current gauge of each node that answered, once",
            ),
            Rule::AggregateCoverage => (
                "aggregate-coverage",
                "an answer accounts for all members, and all answer after the faults end",
            ),
            Rule::CounterExcess => ("counter-excess", "a count never exceeds what was counted"),
            Rule::CounterLoss => (
                "counter-loss",
                "a count is kept while a process has it, and a restarted node answers only with it",
            ),
            Rule::CounterAgreement => {
                ("counter-agreement", "after the faults end, all nodes have the same counts")
            }
            Rule::QueryOnce => {
                ("query-once", "a query runs at most once on a node, also across restarts")
            }
            Rule::QueryDeadline => ("query-deadline", "a query does not start after its deadline"),
            Rule::QueryResult => (
                "query-result",
                "each addressed node has one result, which matches what its handler ran",
            ),
            Rule::QueryCompletion => (
                "query-completion",
                "after the faults end, a query from any node succeeds on all nodes",
            ),
            Rule::KeyLockout => (
                "key-lockout",
                "however a rotation is interrupted, every node can decrypt every other",
            ),
            Rule::KeyRotation => (
                "key-rotation",
                "a rotation waits for all nodes, and then leaves only its key, for good",
            ),
            Rule::ServiceOwner => (
                "service-owner",
                "registrations, removals and drains last as long as their node's data",
            ),
            Rule::ServiceOrder => (
                "service-order",
                "a node lists only registered instances, and never returns to an older one",
            ),
            Rule::ServiceSync => (
                "service-sync",
                "a node that does not know the services gives no list, not an empty one",
            ),
            Rule::ServiceConvergence => (
                "service-convergence",
                "after the faults end, all nodes give the same current list",
            ),
            Rule::MirrorOrder => {
                ("mirror-order", "an exact copy is never replaced by an older one")
            }
            Rule::MirrorLoop => ("mirror-loop", "a site never loses its own write to an echo"),
            Rule::MirrorLift => (
                "mirror-lift",
                "a copy is lifted only because of an edit, a purge or a wrong clock",
            ),
            Rule::MirrorDelete => {
                ("mirror-delete", "a mirror deletes a key only if its source has a tombstone")
            }
            Rule::MirrorConvergence => (
                "mirror-convergence",
                "the sides end equal, apart from the keys that are reported as ahead or extra",
            ),
            Rule::MirrorExit => ("mirror-exit", "a mirror keeps running through all faults"),
            Rule::HealthyReceives => (
                "healthy-receives",
                "a node that reports itself healthy receives what its peers publish",
            ),
            Rule::StalledRepair => (
                "stalled-repair",
                "a node reports stalled repair while a wrong MTU holds data back, but not later",
            ),
            Rule::FalseSuccess => (
                "false-success",
                "a node that has not found its cluster does not answer for all members",
            ),
            Rule::Readiness => (
                "readiness",
                "a node is ready unless a fault affects it, and a ready node serves reads",
            ),
            Rule::Resumption => (
                "resumption",
                "nodes that knew each other serve without their seed and the other members",
            ),
            Rule::ScaleUp => {
                ("scale-up", "a node keeps serving and stays ready while other nodes join")
            }
            Rule::AgentExit => ("agent-exit", "an agent exits when it is asked to, and only then"),
        }
    }
}

#[derive(Debug, Default)]
pub(crate) struct Verdict {
    /// How often each rule was applied.
    pub(crate) checks: Counts,
    /// The evidence for each violated rule, by the time of the violation.
    pub(crate) violations: BTreeMap<Rule, BTreeMap<Duration, String>>,
}

impl Verdict {
    /// Counts one application of a rule to an entry, and records a violation unless it `holds`. An
    /// entry violates a rule only once, so that one incomplete listing does not crowd out the other
    /// examples.
    fn require(
        &mut self,
        rule: Rule,
        entry: &Entry,
        holds: bool,
        evidence: impl FnOnce() -> String,
    ) {
        self.checks.add(rule.text().0, 1);
        if !holds {
            self.violations.entry(rule).or_default().entry(entry.span.end).or_insert_with(evidence);
        }
    }

    /// One paragraph for each violated rule.
    pub(crate) fn describe(&self) -> Vec<String> {
        let paragraph = |(rule, violations): (&Rule, &BTreeMap<_, String>)| {
            let (name, requirement) = rule.text();
            let mut text =
                format!("rule {name}: {requirement} (violations: {})\n", violations.len());
            for violation in violations.values().take(EXAMPLES) {
                let _ = writeln!(text, "  - {violation}");
            }
            text
        };
        self.violations.iter().map(paragraph).collect()
    }
}

/// Formats a finding with the history entries that prove it, in the order in which they ended.
fn evidence<'a>(finding: String, entries: impl IntoIterator<Item = &'a Entry>) -> String {
    let mut entries: Vec<&Entry> = entries.into_iter().collect();
    entries.sort_by_key(|entry| entry.span.end);
    entries.into_iter().fold(finding, |text, entry| format!("{text}\n    {entry}"))
}

/// Checks a history in which every operation that has started is recorded.
pub(crate) fn run(history: &History) -> Verdict {
    let mut verdict = Verdict::default();
    check_processes(history, &mut verdict);
    let timeline = Timeline::new(history);
    for check in [
        kv::check,
        purge::check,
        events::check,
        handlers::check,
        state::check,
        ring::check,
        aggregates::check,
        counters::check,
        queries::check,
        keys::check,
        services::check,
        mirrors::check,
        reception::check,
        availability::check,
    ] {
        check(history, &timeline, &mut verdict);
    }
    verdict
}

fn check_processes(history: &History, verdict: &mut Verdict) {
    for (entry, event) in history.cluster_events() {
        let (rule, finding) = match event {
            ClusterEvent::Ready(_) => (Rule::Readiness, None),
            ClusterEvent::HandedOver(_) => (Rule::AgentExit, None),
            ClusterEvent::NeverReady(node, detail) => {
                (Rule::Readiness, Some(format!("{node} is not ready: {}", detail.trim())))
            }
            ClusterEvent::Crashed(node, status) => {
                (Rule::AgentExit, Some(format!("{node} ended with {status}; see its log")))
            }
            ClusterEvent::NeverExited(node) => {
                (Rule::AgentExit, Some(format!("{node} did not exit")))
            }
            ClusterEvent::Fault(_) | ClusterEvent::MemoryLost(_) => continue,
        };
        verdict.require(rule, entry, finding.is_none(), || {
            evidence(finding.unwrap_or_default(), [entry])
        });
    }
}
