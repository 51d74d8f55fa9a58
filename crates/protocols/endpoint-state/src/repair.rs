//! Keeps the copies of a node's state equal to the original where digests cannot distinguish them.
//!
//! Equal digests imply equal values only if no two processes share a generation and no receiver has
//! dropped a value. Both cases have one remedy: the owner starts a new generation, which replaces
//! every copy.

use crate::{
    Cx, Delta, HeartBeat, Key, MAX_NODES_PER_ROUND, Message, Outbox, Status, Syn, Table, To, Value,
};
use bruit_proto::{Origin, PeerId, Time, mutant};
use std::collections::BTreeMap;

/// How far above its last generation a pruned node is removed. A removal of its current generation
/// would stop a node that is still running; a removal of a later one makes it start a new
/// generation.
const PRUNE_OFFSET: u64 = 1 << 24;
/// The number of audits after the start. One is not enough: a packet may be lost, and a peer may
/// lack an earlier process's state.
const INITIAL_AUDITS: u32 = 3;

#[derive(Debug, Default)]
pub(crate) struct Repair {
    /// Whether this node audits the copies that its peers hold.
    is_auditing: bool,
    next_audit: Time,
    audits_due: u32,
    /// Nodes whose copy here is wrong or incomplete, with the generation of that copy. At most one
    /// entry per known node.
    stale: BTreeMap<PeerId, u64>,
    next_request: Time,
}

impl Repair {
    pub(crate) fn enable_audits(&mut self) {
        self.is_auditing = true;
        self.audits_due = INITIAL_AUDITS;
    }

    /// Audits a peer that joins or returns, because it may hold the state of an earlier process.
    pub(crate) fn on_peer_up(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox, peer: PeerId) {
        self.audits_due = self.audits_due.max(self.is_auditing.into());
        self.audit(cx, table, outbox, peer);
    }

    /// If an audit is due, requests a peer's copy of this node's state. At most once per round.
    pub(crate) fn audit(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox, peer: PeerId) {
        if self.audits_due == 0
            || cx.now < self.next_audit
            || mutant("restarted process reuses its generation")
        {
            return;
        }
        self.audits_due -= 1;
        self.next_audit = cx.now + table.config().every;
        outbox.send(cx, To::Peer(peer), Message::Syn(Syn::lacking(table.me())));
    }

    /// Marks the local copy of a node as stale if a delta has another value under the same
    /// generation, key and version.
    pub(crate) fn detect_conflict(&mut self, table: &Table, delta: &Delta) {
        let Some(held) = table
            .endpoint(delta.node)
            .filter(|held| held.heart_beat.generation == delta.generation)
        else {
            return;
        };
        let conflicts = |(key, value): &(Key, Value)| {
            held.get(key).is_some_and(|held| held.version == value.version && held != value)
        };
        if delta.values.iter().any(conflicts) {
            self.mark_stale(table, delta.node);
        }
    }

    pub(crate) fn mark_stale(&mut self, table: &Table, node: PeerId) {
        if node != table.me()
            && let Some(entry) = table.get(node)
        {
            self.stale.insert(node, entry.endpoint.heart_beat.generation);
        }
    }

    /// Once per round, requests a new generation from the owners of stale copies.
    pub(crate) fn request_renewals(&mut self, cx: Cx, table: &Table, outbox: &mut Outbox) {
        if self.stale.is_empty() || cx.now < self.next_request {
            return;
        }
        self.next_request = cx.now + table.config().every;
        self.stale.retain(|node, generation| {
            table.endpoint(*node).is_some_and(|held| held.heart_beat.generation == *generation)
        });
        let live = self.stale.iter().filter(|(node, _)| table.is_alive(**node));
        for (&node, &generation) in live.take(MAX_NODES_PER_ROUND) {
            outbox.send(cx, To::Peer(node), Message::RenewalRequest { node, generation });
        }
    }
}

/// Returns whether a peer's copy of this node's current generation has a value that this process
/// has not published. If it has none and did not fit into one packet, requests the rest.
pub(crate) fn is_foreign(
    cx: Cx,
    table: &Table,
    outbox: &mut Outbox,
    from: Origin,
    copy: &Delta,
) -> bool {
    let own = table.own();
    if copy.generation != own.heart_beat.generation {
        return false;
    }
    let is_ours = |(key, value): &(Key, Value)| {
        own.latest(key).is_some_and(|own| own.version > value.version || own == value)
            || own.is_removed(key, value)
    };
    let is_foreign = !copy.values.iter().all(is_ours);
    if !is_foreign && copy.is_truncated() {
        outbox.request(cx, To::Sender(from), vec![copy.digest()]);
    }
    is_foreign
}

/// Returns the generation in which a pruned node is removed, if there is anything to remove.
pub(crate) fn pruned_generation(table: &Table, node: PeerId) -> Option<u64> {
    let endpoint = table.endpoint(node).filter(|it| it.status != Status::Removed)?;
    let generation = (endpoint.heart_beat.generation + PRUNE_OFFSET).min(HeartBeat::MAX_GENERATION);
    (node != table.me()).then_some(generation)
}
