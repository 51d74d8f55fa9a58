//! Drops nodes that have expired or must make room, and quarantines them.

use crate::departed::{REPLICATED_FOR, Rank};
use crate::endpoint::Status;
use crate::state::{State, Timer};
use bruit_proto::{Context, Duration, PeerId, Time};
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
    sweep_at: Option<Time>,
    /// Departed nodes below this rank are retired, as of the last sweep.
    pub(crate) lowest_replicated: Rank,
}

impl Expiry {
    pub(crate) fn quarantined(&self) -> usize {
        self.quarantine.len()
    }

    pub(crate) fn end_quarantine(&mut self, node: PeerId) {
        self.quarantine.remove(&node);
    }
}

impl State {
    pub(crate) fn on_sweep_timer(&mut self, cx: &mut Context<'_, Self>) {
        self.expiry.sweep_at = None;
        self.sweep(cx);
    }

    /// Schedules a sweep for the time when a node that departs now may be retired.
    pub(crate) fn sweep_later(&mut self, cx: &mut Context<'_, Self>) {
        self.sweep_within(cx, self.grace());
    }

    /// Schedules a sweep, unless an earlier one is scheduled or rounds perform it.
    fn sweep_within(&mut self, cx: &mut Context<'_, Self>, delay: Duration) {
        let delay = delay.max(self.config.every / 5).min(SWEEP_INTERVAL);
        if !self.config.beats() && self.expiry.sweep_at.is_none_or(|at| cx.now + delay < at) {
            self.expiry.sweep_at = Some(cx.now + delay);
            cx.set(Timer::Sweep, delay);
        }
    }

    pub(crate) fn sweep(&mut self, cx: &mut Context<'_, Self>) {
        let now = cx.now;
        self.inherit(cx);
        self.expiry.quarantine.retain(|_, (_, until)| now < *until);
        let mut next = self.retire_departed(now).unwrap_or(SWEEP_INTERVAL);
        let mut events = 0;
        for node in self.nodes_to_drop(now) {
            if events >= MAX_EVENTS_PER_SWEEP {
                next = Duration::ZERO;
                break;
            }
            events += self.endpoint(node).map_or(0, |endpoint| 1 + endpoint.values().len());
            self.drop_node(cx, node);
            if self.has_just_resumed(now) {
                // The silence may have been this node's own. Old copies are rejected by their age.
                self.expiry.end_quarantine(node);
            }
        }
        if self.dead_nodes().next().is_some() || !self.expiry.quarantine.is_empty() {
            self.sweep_within(cx, next);
        }
    }

    /// Returns the expired nodes, and the oldest of the retired ones if there are too many.
    fn nodes_to_drop(&self, now: Time) -> Vec<PeerId> {
        let mut gone = Vec::new();
        let mut retired = Vec::new();
        for (node, entry) in self.dead_nodes() {
            let age = entry.last_seen.age(now);
            // A node that has just failed may be running behind a partition.
            let has_ended = entry.left || entry.endpoint.status != Status::Running;
            if age >= self.config.expire {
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

    /// Makes room for a new live node if the table is full, by dropping the node that has been
    /// dormant longest. Nodes with shared values go last.
    pub(crate) fn make_room(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        if self.table.len() < self.config.nodes || self.table.get(node).is_some() {
            return;
        }
        let is_dormant = self.dormant_filter(cx.now);
        let gone = self
            .dead_nodes()
            .filter(|x| is_dormant(x.1))
            .max_by_key(|x| (!x.1.endpoint.has_shared_values(), x.1.last_seen.age(cx.now)))
            .map(|x| x.0);
        if let Some(gone) = gone {
            self.drop_node(cx, gone);
        }
    }

    /// Drops a node, and quarantines it so that peers that have not dropped it yet cannot bring it
    /// back.
    pub(crate) fn drop_node(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        let before = self.table.visible_values(node);
        let Some(entry) = self.table.remove(node) else { return };
        self.validator.forget(node);
        self.spread.forget(node);
        if self.expiry.quarantine.len() < self.config.nodes {
            let until = cx.now + self.config.quarantine;
            self.expiry.quarantine.insert(node, (entry.endpoint.heart_beat.generation, until));
        }
        if entry.endpoint.status != Status::Removed {
            self.notify_node_removed(cx, node, self.table.vanished(node, before));
        }
    }

    pub(crate) fn is_quarantined(
        &self,
        cx: &Context<'_, Self>,
        node: PeerId,
        generation: u64,
    ) -> bool {
        self.expiry
            .quarantine
            .get(&node)
            .is_some_and(|(gone, until)| generation <= *gone && cx.now < *until)
    }
}
