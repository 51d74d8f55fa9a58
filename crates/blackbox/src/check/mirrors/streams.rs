//! The rules that hold for every change in the stream of every agent.

use super::originals::{Original, Originals, Provenance, TICKS_PER_MS};
use crate::check::{Rule, Timeline, Verdict, evidence};
use crate::history::kv::Version;
use crate::history::mirrors::{Change, Mark, is_at_source};
use crate::history::{Entry, History};
use crate::node::Node;
use std::collections::{BTreeMap, BTreeSet};

/// Each lift raises a key by up to 16 ms, and a stream omits values that are soon superseded.
const UNSEEN_LIFTS: u64 = 1000 * TICKS_PER_MS;

/// An exact copy, or a write at the source, that a node's stream has shown last.
#[derive(Clone, Copy)]
struct Held<'a> {
    shown: &'a Entry,
    original: &'a Entry,
    /// The timestamp of the original, or the lowest that is possible.
    timestamp: u64,
}

pub(super) struct Streams<'a> {
    timeline: &'a Timeline<'a>,
    originals: Originals<'a>,
    held: BTreeMap<(Node, &'a str), Held<'a>>,
    /// The versions that a snapshot has shown, until the stream has caught up with them.
    listed: BTreeMap<(Node, &'a str), Version>,
    /// The lifted versions of each key.
    lifts: BTreeMap<&'a str, BTreeSet<Version>>,
}

impl<'a> Streams<'a> {
    pub(super) fn new(history: &'a History, timeline: &'a Timeline<'a>) -> Streams<'a> {
        let originals = Originals::new(history);
        Streams {
            timeline,
            originals,
            held: BTreeMap::new(),
            listed: BTreeMap::new(),
            lifts: BTreeMap::new(),
        }
    }

    /// A restore takes a node back, and so does a kill before a change has reached its disk.
    pub(super) fn forget(&mut self, node: Node) {
        self.held.retain(|(holder, _), _| *holder != node);
        self.listed.retain(|(holder, _), _| *holder != node);
    }

    pub(super) fn check(&mut self, entry: &'a Entry, change: &'a Change, verdict: &mut Verdict) {
        if self.is_replayed(change) {
            return;
        }
        let Change { node, key, state, .. } = change;
        let held = self.held.remove(&(*node, key));
        let Provenance::Source(originals) = self.originals.trace(change, entry.span.end) else {
            return;
        };
        let mut require = |rule, holds, finding: &str| {
            verdict.require(rule, entry, holds, || {
                let replaced = held.into_iter().flat_map(|held| [held.original, held.shown]);
                let latest = originals.iter().max_by_key(|original| original.timestamp);
                let proof = replaced.chain(latest.map(|original| original.entry)).chain([entry]);
                let faults = self.timeline.recent_faults(entry);
                evidence(format!("{node} {finding}: {key} = {state}"), faults.chain(proof))
            });
        };

        let is_written = !originals.is_empty();
        if state.value.is_some() {
            require(Rule::UnwrittenValue, is_written, "has what its source never wrote");
        } else {
            require(Rule::MirrorDelete, is_written, "has a delete that its source never made");
        }
        if !is_written {
            return;
        }

        let lowest = held.map_or(0, |held| held.timestamp);
        let timestamp = |original: &Original<'_>| original.timestamp.unwrap_or(lowest);
        let not_older = originals.iter().filter(|original| timestamp(original) >= lowest);
        let next = not_older.min_by_key(|original| timestamp(original));
        if is_at_source(*node, key) {
            let holds = next.is_some() && state.mark() == Mark::None;
            require(Rule::MirrorLoop, holds, "has lost its site's write to an echo");
        } else if state.mark() == Mark::Lifted {
            let ceiling = self.ceiling(entry, change);
            let is_obstructed = |timestamp: Option<u64>| ceiling >= Some(timestamp.unwrap_or(0));
            let has_cause = originals.iter().any(|original| is_obstructed(original.timestamp));
            require(Rule::MirrorLift, has_cause, "has a copy that was lifted without a cause");
            // Another agent, or an unseen edit, may have lifted an older copy over an exact one.
            let holds = next.is_some() || is_obstructed(Some(lowest));
            require(Rule::MirrorOrder, holds, "has gone back to a lifted copy");
            self.lifts.entry(key).or_default().insert(state.version);
            return;
        } else {
            require(Rule::MirrorOrder, next.is_some(), "has gone back to an older copy");
        }
        if let Some(next) = next {
            let held = Held { shown: entry, original: next.entry, timestamp: timestamp(next) };
            self.held.insert((*node, key), held);
        }
    }

    /// Whether a change is a delete that the node had applied before its snapshot reached the key.
    /// The changes after a snapshot begin where the snapshot began.
    fn is_replayed(&mut self, change: &'a Change) -> bool {
        let Change { node, key, state, is_listed } = change;
        let place = (*node, key.as_str());
        if state.value.is_none() && self.listed.get(&place) > Some(&state.version) {
            return true;
        }
        if *is_listed {
            self.listed.insert(place, state.version);
        } else {
            self.listed.remove(&place);
        }
        false
    }

    /// The highest timestamp of an original that may have to be lifted.
    fn ceiling(&self, entry: &Entry, change: &Change) -> Option<u64> {
        let obstacle = self.originals.obstacle(change, entry.span.end)?;
        let lifts = self.lifts.get(change.key.as_str());
        let earlier_lift = lifts.and_then(|lifts| lifts.range(..change.state.version).next_back());
        Some(
            earlier_lift.map_or(obstacle, |lift| obstacle.max(lift.0)).saturating_add(UNSEEN_LIFTS),
        )
    }
}
