//! Traces what a stream shows back to the clients' writes, and finds the causes of lifts.

use super::events;
use crate::faults::Fault;
use crate::history::kv::{ValueId, Version, WriteOutcome};
use crate::history::mirrors::{Change, Event, Mark, Write, is_at_source};
use crate::history::{self, ClusterEvent, Entry, History, purge};
use crate::sites::Site;
use std::collections::BTreeMap;
use std::time::Duration;

/// A timestamp is a time in milliseconds, followed by a counter of 16 bits.
pub(super) const TICKS_PER_MS: u64 = 1 << 16;
/// A destination lifts a copy that is this far ahead of its clock.
const WINDOW_MS: i64 = 20 * 3_600_000;
/// An agent may keep its earlier time for this long after a step of its clock.
const CLOCK_DELAY: Duration = Duration::from_secs(3);

/// A write that a value or a tombstone may stem from.
#[derive(Clone, Copy)]
pub(super) struct Original<'a> {
    pub(super) entry: &'a Entry,
    /// `None` if the write was not acknowledged.
    pub(super) timestamp: Option<u64>,
}

/// Where a value or a tombstone comes from.
pub(super) enum Provenance<'a> {
    Edit,
    /// One of these writes at the source. There are several only for a tombstone that is no exact
    /// copy, and none if nobody wrote it.
    Source(Vec<Original<'a>>),
}

/// A time in which a node's clock was wrong.
struct WrongClock {
    site: Site,
    offset_ms: i64,
    start: Duration,
    end: Duration,
}

type Writes<'a> = Vec<(&'a Entry, &'a Write)>;

pub(super) struct Originals<'a> {
    /// The writes that were not refused, by key and value.
    writes: BTreeMap<&'a str, BTreeMap<Option<ValueId>, Writes<'a>>>,
    wrong_clocks: Vec<WrongClock>,
    horizons: Horizons,
}

impl<'a> Originals<'a> {
    pub(super) fn new(history: &'a History) -> Originals<'a> {
        let mut writes = BTreeMap::<_, BTreeMap<_, Writes<'a>>>::new();
        for (entry, event) in events(history) {
            if let Event::Write(write) = event
                && !matches!(write.outcome, WriteOutcome::Refused(_))
            {
                let of_key = writes.entry(write.key.as_str()).or_default();
                of_key.entry(write.value).or_default().push((entry, write));
            }
        }
        Originals { writes, wrong_clocks: wrong_clocks(history), horizons: Horizons::new(history) }
    }

    pub(super) fn trace(&self, change: &Change, time: Duration) -> Provenance<'a> {
        let Change { node, key, state, .. } = change;
        let writes = self.writes.get(key.as_str()).and_then(|of_key| of_key.get(&state.value));
        let writes = writes.into_iter().flatten().filter(|(entry, _)| entry.span.start <= time);
        let own = writes.clone().find(|(_, write)| {
            state.mark() == Mark::None
                && Site::of(write.node) == Site::of(*node)
                && version(write).is_none_or(|version| version == state.version)
        });
        let known = |entry| Original { entry, timestamp: Some(state.timestamp()) };
        let at_source = writes.filter(|(_, write)| is_at_source(write.node, key));
        let originals = at_source
            .map(|(entry, write)| Original { entry, timestamp: version(write).map(|it| it.0) });
        Provenance::Source(match own {
            Some((entry, _)) if is_at_source(*node, key) => vec![known(entry)],
            Some(_) => return Provenance::Edit,
            None if state.mark() == Mark::Exact => originals
                .filter(|original| original.timestamp.is_none_or(|at| at == state.timestamp()))
                .map(|original| known(original.entry))
                .collect(),
            None => originals.collect(),
        })
    }

    /// The highest timestamp that an edit, a purge or a wrong clock had put in the way of a key's
    /// copies by `time`. A later write has no reason to be lifted.
    pub(super) fn obstacle(&self, change: &Change, time: Duration) -> Option<u64> {
        let site = Site::of(change.node);
        let writes = self.writes.get(change.key.as_str()).into_iter().flat_map(BTreeMap::values);
        let obstacles = writes.flatten().filter(|(entry, write)| {
            let is_edit = !is_at_source(write.node, &write.key);
            entry.span.start <= time && (is_edit || self.may_be_early(entry, write, site, time))
        });
        let timestamps = obstacles.map(|(_, write)| version(write).map_or(u64::MAX, |it| it.0));
        timestamps.chain(self.horizons.at(site, time)).max()
    }

    /// Whether a write can have reached `site` by `time` with a timestamp beyond the window. The
    /// steps of all clocks for a purge are ignored, because no wrong clock is that close to it.
    fn may_be_early(&self, entry: &Entry, write: &Write, site: Site, time: Duration) -> bool {
        let clocks = self.wrong_clocks.iter().filter(|clock| clock.start <= time);
        let clocks = clocks.filter(|clock| entry.span.start <= clock.end);
        let Some(version) = version(write) else {
            // It may have superseded any earlier write from the future.
            let is_far = |clock: &WrongClock| clock.offset_ms.abs() > WINDOW_MS;
            return self.wrong_clocks.iter().any(|clock| clock.start <= time && is_far(clock));
        };
        let offsets = clocks.filter(|clock| clock.site == site).map(|clock| clock.offset_ms);
        version.unix_ms() as i64 > write.unix_ms as i64 + offsets.fold(0, i64::min) + WINDOW_MS
    }
}

/// The highest horizons that the purges of a history can have had.
pub(super) struct Horizons(Vec<Horizon>);

struct Horizon {
    site: Site,
    since: Duration,
    timestamp: u64,
}

impl Horizons {
    pub(super) fn new(history: &History) -> Horizons {
        let mut horizons = Vec::new();
        // A refused attempt is not recorded, but counts. None precedes the step of all clocks.
        let mut since = Duration::ZERO;
        for entry in &history.entries {
            match &entry.event {
                history::Event::Cluster(ClusterEvent::Fault(Fault::AdvanceClocks)) => {
                    since = entry.span.start
                }
                history::Event::Purge(purge::Event::Completed(purge)) => horizons.push(Horizon {
                    site: Site::of(purge.node),
                    since,
                    timestamp: purge.cutoff_ms * TICKS_PER_MS,
                }),
                _ => {}
            }
        }
        Horizons(horizons)
    }

    pub(super) fn at(&self, site: Site, time: Duration) -> Option<u64> {
        let passed = self.0.iter().filter(|horizon| horizon.site == site && horizon.since <= time);
        passed.map(|horizon| horizon.timestamp).max()
    }
}

fn wrong_clocks(history: &History) -> Vec<WrongClock> {
    let mut clocks: Vec<WrongClock> = Vec::new();
    let mut current = BTreeMap::new();
    for (entry, event) in history.cluster_events() {
        let ClusterEvent::Fault(Fault::StepClock { node, seconds }) = *event else { continue };
        if let Some(previous) = current.insert(node, clocks.len()) {
            clocks[previous].end = entry.span.end + CLOCK_DELAY;
        }
        clocks.push(WrongClock {
            site: Site::of(node),
            offset_ms: seconds * 1000,
            start: entry.span.start,
            end: Duration::MAX,
        });
    }
    clocks
}

fn version(write: &Write) -> Option<Version> {
    if let WriteOutcome::Acknowledged { version, .. } = write.outcome {
        Some(version)
    } else {
        None
    }
}
