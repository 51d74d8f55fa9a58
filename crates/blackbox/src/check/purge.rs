//! The rules of purges, and the cases in which a write may be dropped or a delete undone.

use super::copies::Copies;
use super::{Rule, Timeline, Verdict, evidence};
use crate::history::kv::{self, Mutation, ReadOutcome, ValueId, Version, WriteOutcome};
use crate::history::purge::{Event, Purge};
use crate::history::{Entry, History, Span};
use crate::node::Node;
use crate::purge::ADDED_TOMBSTONES;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The purges of a history, and the values that the agents have saved.
#[derive(Default)]
pub(super) struct Purges<'a> {
    purges: Vec<(Span, &'a Purge)>,
    saved: BTreeSet<(&'a str, ValueId)>,
    /// The variants that ended in a merge, from their start to that of the merge.
    forks: Vec<Span>,
}

impl<'a> Purges<'a> {
    pub(super) fn new(history: &'a History) -> Purges<'a> {
        let mut all = Purges::default();
        let mut start = Duration::ZERO;
        for (entry, event) in history.purge_events() {
            match event {
                Event::Started(purge) | Event::Completed(purge) => {
                    all.purges.push((entry.span, purge))
                }
                Event::Settled { saved, .. } => {
                    all.saved.extend(saved.iter().map(|(key, value)| (key.as_str(), *value)))
                }
                Event::Prepared(_) => start = entry.span.start,
                Event::Reunited => all.forks.push(Span { start, end: entry.span.start }),
                Event::Failed { .. } => {}
            }
        }
        all
    }

    /// Whether a merge may have undone a removal by `time`, because one side of a fork made it
    /// within `span` and purged it.
    pub(super) fn is_undone(&self, span: Span, version: Option<Version>, time: Duration) -> bool {
        let covers = |horizon| version.is_none_or(|version| version.unix_ms() <= horizon);
        self.forks.iter().filter(|fork| fork.start < span.end && fork.end < time).any(|fork| {
            self.purges.iter().any(|(at, purge)| {
                (span.start..fork.end).contains(&at.start) && purge.horizon_ms.is_some_and(covers)
            })
        })
    }

    /// The time from which a put may be missing: it was saved, and is at or below the horizon of a
    /// purger that need not have had it. `version` is `None` if no client has seen it.
    pub(super) fn dropped_since(
        &self,
        mutation: &Mutation,
        version: Option<Version>,
        copies: &Copies,
    ) -> Option<Duration> {
        if !self.saved.contains(&(mutation.key.as_str(), mutation.value?)) {
            return None;
        }
        let covers = |horizon| version.is_none_or(|version| version.unix_ms() <= horizon);
        let (span, _) = self.purges.iter().find(|(span, purge)| {
            purge.horizon_ms.is_some_and(covers) && !copies.is_visible(purge.node, *span)
        })?;
        Some(span.start)
    }
}

pub(super) fn check(history: &History, timeline: &Timeline<'_>, verdict: &mut Verdict) {
    let mut prepared = None;
    let mut has_purged = false;
    let mut was_interrupted = false;
    for (entry, event) in history.purge_events() {
        let mut require = |holds, finding: &str| {
            verdict.require(Rule::PurgeCompletion, entry, holds, || {
                evidence(finding.into(), timeline.recent_faults(entry).chain([entry]))
            })
        };
        match event {
            Event::Prepared(tombstones) => {
                let are_added = tombstones.iter().all(|count| *count >= Some(ADDED_TOMBSTONES));
                require(are_added, "a node lacks the tombstones that are to be purged");
                prepared = Some(entry);
                has_purged = false;
                was_interrupted = false;
            }
            Event::Started(purge) | Event::Completed(purge) => {
                // An interrupted purge may leave nothing for its repetition.
                require(purge.horizon_ms.is_some() || was_interrupted, "the purge found nothing");
                require(purge.horizon_ms <= Some(purge.cutoff_ms), "the horizon is too recent");
                has_purged = true;
                was_interrupted = matches!(event, Event::Started(_));
            }
            Event::Reunited => {}
            Event::Failed { node, detail } => {
                require(false, &format!("{node} did not purge: {detail}"))
            }
            Event::Settled { tombstones, .. } => {
                let Some(before) = prepared.take() else { continue };
                require(has_purged, "the episode never purged");
                let span = Span { start: before.span.start, end: entry.span.end };
                let limit = recent_keys(history, span);
                let are_gone = tombstones.iter().all(|count| count.is_some_and(|n| n <= limit));
                verdict.require(Rule::PurgeSpace, entry, are_gone, || {
                    evidence(format!("a node has more than {limit} tombstones"), [before, entry])
                });
                check_reads(history, timeline, span, verdict);
            }
        }
    }
}

/// Counts the keys that may have a tombstone after the purge within `span`: those with a TTL, those
/// deleted since the replicas last converged, and those written since then and dropped.
fn recent_keys(history: &History, span: Span) -> usize {
    let saved = Purges::new(history).saved;
    let mut expiring = BTreeSet::new();
    let mut removed = BTreeSet::new();
    for (entry, event) in history.kv_events().filter(|(entry, _)| entry.span.start < span.end) {
        match event {
            kv::Event::Snapshot(_) if entry.span.end < span.start => removed.clear(),
            kv::Event::Write(write) if !matches!(write.outcome, WriteOutcome::Refused(_)) => {
                for Mutation { key, value, ttl } in &write.mutations {
                    if ttl.is_some() {
                        expiring.insert(key);
                    } else if value.is_none_or(|value| saved.contains(&(key.as_str(), value))) {
                        removed.insert(key);
                    }
                }
            }
            _ => {}
        }
    }
    expiring.union(&removed).count()
}

/// A process that has answered a read refuses none within `span`.
fn check_reads(history: &History, timeline: &Timeline<'_>, span: Span, verdict: &mut Verdict) {
    let mut first_answers = BTreeMap::<(Node, usize), &Entry>::new();
    for (entry, event) in history.kv_events() {
        let kv::Event::Read(read) = event else { continue };
        if entry.span.start < span.start || entry.span.end > span.end {
            continue;
        }
        let Some(process) = timeline.process(read.node, entry.span) else { continue };
        if let Some(&answer) = first_answers.get(&(read.node, process)) {
            let holds = !read.outcome.is_refusal() || entry.span.start < answer.span.end;
            verdict.require(Rule::PurgeReads, entry, holds, || {
                let finding = format!("{} stopped serving reads", read.node);
                evidence(finding, timeline.recent_faults(entry).chain([answer, entry]))
            });
        } else if matches!(read.outcome, ReadOutcome::Answered(_)) {
            first_answers.insert((read.node, process), entry);
        }
    }
}
