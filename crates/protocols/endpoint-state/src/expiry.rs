//! Drops nodes that have expired or must make room, and quarantines them. Long before that, it
//! retires [`departed`] nodes.

mod departed;

use crate::{Counters, Cx, Delta, Digest, Status, Syn, Table, Timer};
use bruit_proto::{Duration, PeerId, Time};
use departed::{REPLICATED_FOR, Rank, grace, request_ages};
use std::collections::BTreeMap;

/// The interval at which a node without rounds checks for expired nodes. It is short compared with
/// the expiry of three days.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);
/// The maximum number of retired nodes that are kept for reads: about 2 MB, if each had five
/// service instances.
const MAX_RETIRED: usize = 1_000;
/// A sweep stops dropping nodes after this many events, half of what a turn may emit.
const MAX_EVENTS_PER_SWEEP: usize = 5_000;

#[derive(Debug, Default)]
pub(crate) struct Expiry {
    /// The recently dropped nodes, with their generation and the end of their quarantine. Bounded
    /// by [`Config::nodes`](crate::Config::nodes).
    quarantine: BTreeMap<PeerId, (u64, Time)>,
    /// Whether every round sweeps, so that no timer is needed.
    has_rounds: bool,
    sweep_at: Option<Time>,
    /// Until this time, a pause of the local node explains a silence.
    excused_until: Time,
    /// Departed nodes below this rank are retired, as of the last sweep.
    lowest_replicated: Rank,
    quarantined: u64,
    expired: u64,
}

/// The result of a sweep.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Swept {
    /// Whether some node was retired, which changes the checksum of the table.
    pub(crate) has_retired: bool,
    pub(crate) dropped: Vec<PeerId>,
}

impl Expiry {
    pub(crate) fn new(has_rounds: bool) -> Expiry {
        Expiry { has_rounds, ..Expiry::default() }
    }

    /// Returns `false`, and counts the delta, if its generation is quarantined or its node has
    /// expired.
    pub(crate) fn admits(&mut self, now: Time, table: &Table, delta: &Delta) -> bool {
        let dropped = self.is_quarantined(now, delta.node, delta.generation);
        let old = u64::from(delta.age) >= table.config().expire.as_secs();
        self.quarantined += u64::from(dropped);
        self.expired += u64::from(old && !dropped);
        !dropped && !old
    }

    /// Corrects the requests with which a SYN is answered, for retired and dropped nodes.
    pub(crate) fn on_syn(&self, now: Time, table: &Table, syn: &Syn, wants: &mut Vec<Digest>) {
        request_ages(table, syn, wants);
        // A node that was just dropped must not return through a peer's copy.
        wants.retain(|want| !self.is_quarantined(now, want.node, want.generation));
    }

    fn is_quarantined(&self, now: Time, node: PeerId, generation: u64) -> bool {
        self.quarantine.get(&node).is_some_and(|(gone, until)| generation <= *gone && now < *until)
    }

    pub(crate) fn end_quarantine(&mut self, node: PeerId) {
        self.quarantine.remove(&node);
    }

    pub(crate) fn on_pause(&mut self, now: Time, table: &Table) {
        self.excused_until = now + table.config().guard;
    }

    /// Schedules a sweep for the time when a node that departs now may be retired.
    pub(crate) fn sweep_later(&mut self, cx: Cx, table: &Table) {
        self.sweep_within(cx, table, grace(table));
    }

    /// Schedules a sweep, unless an earlier one is scheduled or rounds perform it.
    fn sweep_within(&mut self, cx: Cx, table: &Table, delay: Duration) {
        let delay = delay.max(table.config().every / 5).min(SWEEP_INTERVAL);
        if !self.has_rounds && self.sweep_at.is_none_or(|at| cx.now + delay < at) {
            self.sweep_at = Some(cx.now + delay);
            cx.set(Timer::Sweep, delay);
        }
    }

    /// Retires and drops the nodes that are due.
    pub(crate) fn sweep(&mut self, cx: Cx, table: &mut Table) -> Swept {
        let now = cx.now;
        self.sweep_at = None;
        self.quarantine.retain(|_, (_, until)| now < *until);
        let checksum = table.checksum();
        let mut next = self.retire_departed(now, table).unwrap_or(SWEEP_INTERVAL);
        let mut swept = Swept { has_retired: table.checksum() != checksum, dropped: Vec::new() };
        let mut events = 0;
        for node in nodes_to_drop(now, table) {
            if events >= MAX_EVENTS_PER_SWEEP {
                next = Duration::ZERO;
                break;
            }
            events += table.endpoint(node).map_or(0, |endpoint| 1 + endpoint.values().len());
            self.drop_node(cx, table, node);
            swept.dropped.push(node);
            if now < self.excused_until {
                // The silence may have been this node's own. Old copies are rejected by their age.
                self.end_quarantine(node);
            }
        }
        if table.dead_nodes().next().is_some() || !self.quarantine.is_empty() {
            self.sweep_within(cx, table, next);
        }
        swept
    }

    /// Makes room for a new live node if the table is full, by dropping the node that has been
    /// dormant longest. Nodes with shared values go last. Returns the dropped node.
    pub(crate) fn make_room(&mut self, cx: Cx, table: &mut Table, node: PeerId) -> Option<PeerId> {
        if table.len() < table.config().nodes || table.get(node).is_some() {
            return None;
        }
        let is_dormant = table.dormant_filter(cx.now);
        let gone = table
            .dead_nodes()
            .filter(|x| is_dormant(x.1))
            .max_by_key(|x| (!x.1.endpoint.has_shared_values(), x.1.last_seen.age(cx.now)))
            .map(|x| x.0)?;
        self.drop_node(cx, table, gone);
        Some(gone)
    }

    /// Drops a node, and quarantines it so that peers that have not dropped it yet cannot bring it
    /// back.
    pub(crate) fn drop_node(&mut self, cx: Cx, table: &mut Table, node: PeerId) {
        let before = table.visible_values(node);
        let Some(entry) = table.remove(node) else { return };
        if self.quarantine.len() < table.config().nodes {
            let until = cx.now + table.config().quarantine;
            self.quarantine.insert(node, (entry.endpoint.heart_beat.generation, until));
        }
        if entry.endpoint.status != Status::Removed {
            table.notify_node_removed(cx, node, table.vanished(node, before));
        }
    }

    pub(crate) fn quarantined(&self) -> usize {
        self.quarantine.len()
    }

    pub(crate) fn count(&self, counters: &mut Counters) {
        counters.quarantined = self.quarantined;
        counters.expired = self.expired;
    }
}

/// Returns the expired nodes, and the oldest of the retired ones if there are too many.
fn nodes_to_drop(now: Time, table: &Table) -> Vec<PeerId> {
    let mut gone = Vec::new();
    let mut retired = Vec::new();
    for (node, entry) in table.dead_nodes() {
        let age = entry.last_seen.age(now);
        // A node that has just failed may be running behind a partition.
        let has_ended = entry.left || entry.endpoint.status != Status::Running;
        if age >= table.config().expire {
            gone.push(node);
        } else if entry.is_retired() && (has_ended || age >= REPLICATED_FOR) {
            retired.push((age, node));
        }
    }
    if retired.len() > MAX_RETIRED {
        retired.select_nth_unstable(MAX_RETIRED);
        gone.extend(retired[MAX_RETIRED..].iter().map(|(_, node)| *node));
    }
    gone
}
