//! Keeps the copies of a node's state equal to the original where digests cannot distinguish them.
//!
//! Equal digests imply equal values only if no two processes share a generation and no receiver has
//! dropped a value. Both cases have one remedy: the owner starts a new generation, which replaces
//! every copy.

use crate::delta::Delta;
use crate::endpoint::Status;
use crate::heart_beat::HeartBeat;
use crate::message::{Ack, Message, Syn};
use crate::state::State;
use crate::table::LastSeen;
use crate::value::{Key, Value};
use bruit_proto::{Context, Origin, PeerId, Time, mix, mutant};
use std::collections::BTreeMap;

/// The range of the random step between generations. [`HeartBeat::MAX_GENERATION_JUMP`] allows for
/// 131,072 of the largest.
const GENERATION_SPREAD: u64 = 1 << 16;
/// How far above its last generation a pruned node is removed. A removal of its current generation
/// would stop a node that is still running; a removal of a later one makes it start a new
/// generation.
const PRUNE_OFFSET: u64 = 1 << 24;
/// The number of audits after the start. One is not enough: a packet may be lost, and a peer may
/// lack an earlier process's state.
const INITIAL_AUDITS: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct Repair {
    /// The random number of this process.
    session: Option<u64>,
    next_audit: Time,
    audits_due: u32,
    /// Nodes whose copy here is wrong or incomplete, with the generation of that copy. At most one
    /// entry per known node.
    stale: BTreeMap<PeerId, u64>,
    next_request: Time,
}

impl State {
    /// Sets the random number of this process, before the start. Its generations then include a
    /// random step, so that they differ from those of other processes whatever the clock and the
    /// disk did, and the node audits the copies that its peers hold.
    #[must_use]
    pub fn with_session(mut self, session: u64) -> Self {
        self.repair.session = Some(session);
        self.repair.audits_due = INITIAL_AUDITS;
        self
    }

    /// Exempts the values that announce a protocol from schemas, before the start.
    #[must_use]
    pub fn with_internal_values(mut self, is_internal: fn(&Key, &str) -> bool) -> Self {
        self.validator.is_internal = is_internal;
        self
    }

    /// Returns a generation of at least `least` that another process is unlikely to choose.
    pub(crate) fn unique_generation(&self, least: u64) -> u64 {
        let step = match self.repair.session {
            Some(session) if !mutant("restarted process reuses its generation") => {
                mix(session ^ mix(least)) % GENERATION_SPREAD
            }
            _ => 0,
        };
        (least + step).min(HeartBeat::MAX_GENERATION)
    }

    /// Audits a peer that joins or returns, because it may hold the state of an earlier process.
    pub(crate) fn audit_new_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        self.repair.audits_due = self.repair.audits_due.max(self.repair.session.is_some().into());
        self.audit(cx, peer);
    }

    /// If an audit is due, requests a peer's copy of this node's state. At most once per round.
    pub(crate) fn audit(&mut self, cx: &mut Context<'_, Self>, peer: PeerId) {
        let repair = &mut self.repair;
        if repair.audits_due == 0
            || cx.now < repair.next_audit
            || mutant("restarted process reuses its generation")
        {
            return;
        }
        repair.audits_due -= 1;
        repair.next_audit = cx.now + self.config.every;
        self.counters.syns += 1;
        cx.send(peer, Message::Syn(Syn::lacking(self.me)));
    }

    /// Starts a new generation if a peer's copy of the current one has a value that this process
    /// has not published.
    pub(crate) fn verify_copy(&mut self, cx: &mut Context<'_, Self>, from: Origin, copy: &Delta) {
        let own = self.own();
        if !self.is_running() || copy.generation != own.heart_beat.generation {
            return;
        }
        let is_ours = |(key, value): &(Key, Value)| {
            own.latest(key).is_some_and(|own| own.version > value.version || own == value)
                || own.is_removed(key, value)
        };
        if !copy.values.iter().all(is_ours) {
            self.counters.renewed += 1;
            self.switch_generation(cx, self.unique_generation(copy.generation + 1));
        } else if copy.is_truncated() {
            // The copy did not fit into one packet.
            self.counters.acks += 1;
            cx.reply(from.path, Message::Ack(Ack { wants: vec![copy.digest()], ..Ack::default() }));
        }
    }

    /// Marks the local copy of a node as stale if a delta has another value under the same
    /// generation, key and version.
    pub(crate) fn detect_conflict(&mut self, delta: &Delta) {
        let Some(held) =
            self.endpoint(delta.node).filter(|held| held.heart_beat.generation == delta.generation)
        else {
            return;
        };
        let conflicts = |(key, value): &(Key, Value)| {
            held.get(key).is_some_and(|held| held.version == value.version && held != value)
        };
        if delta.values.iter().any(conflicts) {
            self.mark_stale(delta.node);
        }
    }

    pub(crate) fn mark_stale(&mut self, node: PeerId) {
        if node != self.me
            && let Some(entry) = self.table.get(node)
        {
            self.repair.stale.insert(node, entry.endpoint.heart_beat.generation);
        }
    }

    /// Once per round, requests a new generation from the owners of stale copies.
    pub(crate) fn request_renewals(&mut self, cx: &mut Context<'_, Self>) {
        let State { repair, table, counters, config, .. } = self;
        if repair.stale.is_empty() || cx.now < repair.next_request {
            return;
        }
        repair.next_request = cx.now + config.every;
        repair.stale.retain(|node, generation| {
            table
                .get(*node)
                .is_some_and(|entry| entry.endpoint.heart_beat.generation == *generation)
        });
        let live = repair
            .stale
            .iter()
            .filter(|(node, _)| table.get(**node).is_some_and(|entry| entry.alive));
        for (&node, &generation) in live.take(crate::detect::MAX_NODES_PER_ROUND) {
            counters.syns += 1;
            cx.send(node, Message::RenewalRequest { node, generation });
        }
    }

    /// Removes the state of a member that an operator has pruned, on all nodes. Shared keys that it
    /// wrote remain. If the member is still running, or restarts, it publishes its state again.
    pub fn prune(&mut self, cx: &mut Context<'_, Self>, node: PeerId) {
        let Some(endpoint) =
            self.endpoint(node).filter(|endpoint| endpoint.status != Status::Removed)
        else {
            return;
        };
        if node == self.me || !self.is_running() {
            return;
        }
        let generation =
            (endpoint.heart_beat.generation + PRUNE_OFFSET).min(HeartBeat::MAX_GENERATION);
        let shared = endpoint.values().filter(|(key, _)| {
            key.is_shared() && self.table.is_visible(node, key) && !self.uses_store_only()
        });
        let shared: Vec<(Key, Value)> =
            shared.map(|(key, value)| (key.clone(), value.clone())).collect();
        self.republish_all(cx, &shared);
        self.on_member_down(cx, node);
        let gone = self.table.mark_removed(node, generation);
        self.table.set_last_seen(node, LastSeen::from(cx.now));
        self.update_retirement(cx.now, node);
        self.validator.forget(node);
        self.spread.forget(node);
        self.notify_node_removed(cx, node, gone);
        self.disseminate(cx, node, 0, None);
    }
}
