//! Drops nodes that have expired or must make room, and quarantines them.

use crate::detect::MAX_NODES_PER_ROUND;
use crate::endpoint::Status;
use crate::spread::Spread;
use crate::state::{State, Timer};
use bruit_proto::{Context, Duration, PeerId, Time};
use std::collections::BTreeMap;

/// The interval at which a node without rounds checks for expired nodes. It is short compared with
/// the expiry of three days.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Expiry {
    /// The recently dropped nodes, with their generation and the end of their quarantine. Bounded
    /// by [`Config::nodes`](crate::Config::nodes).
    quarantine: BTreeMap<PeerId, (u64, Time)>,
    is_sweep_scheduled: bool,
}

impl Expiry {
    pub(crate) fn quarantined(&self) -> usize {
        self.quarantine.len()
    }

    pub(crate) fn end_quarantine(&mut self, node: PeerId) {
        self.quarantine.remove(&node);
    }
}

impl<S: Spread> State<S> {
    pub(crate) fn on_sweep_timer(&mut self, cx: &mut Context<'_, Self>) {
        self.expiry.is_sweep_scheduled = false;
        self.sweep(cx);
    }

    /// Schedules a sweep for expired nodes, unless one is scheduled or rounds perform it.
    pub(crate) fn sweep_later(&mut self, cx: &mut Context<'_, Self>) {
        if !self.config.beats() && !std::mem::replace(&mut self.expiry.is_sweep_scheduled, true) {
            cx.set(Timer::Sweep, SWEEP_INTERVAL);
        }
    }

    pub(crate) fn sweep(&mut self, cx: &mut Context<'_, Self>) {
        let now = cx.now;
        let expire = self.config.expire;
        self.inherit(cx);
        self.expiry.quarantine.retain(|_, (_, until)| now < *until);
        let mut gone = Vec::new();
        let mut has_dead = false;
        for (node, entry) in self.dead_nodes() {
            has_dead = true;
            if entry.last_seen.age(now) >= expire && gone.len() < MAX_NODES_PER_ROUND {
                gone.push(node);
            }
        }
        for node in gone {
            self.drop_node(cx, node);
        }
        if !self.config.beats() && (has_dead || !self.expiry.quarantine.is_empty()) {
            self.sweep_later(cx);
        }
    }

    /// Makes room for a new live node if the table is full, by dropping the node that has been
    /// dormant longest.
    pub(crate) fn make_room(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        if self.table.len() < self.config.nodes || self.table.get(node).is_some() {
            return;
        }
        let is_dormant = self.dormant_filter(cx.now);
        let gone = self
            .dead_nodes()
            .filter(|x| is_dormant(x.1))
            .max_by_key(|x| x.1.last_seen.age(cx.now))
            .map(|x| x.0);
        if let Some(gone) = gone {
            self.drop_node(cx, gone);
        }
    }

    /// Drops a node, and quarantines it so that peers that have not dropped it yet cannot bring it
    /// back.
    fn drop_node(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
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
