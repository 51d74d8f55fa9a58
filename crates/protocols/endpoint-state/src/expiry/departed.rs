//! Limits the cost of departed nodes.
//!
//! The state of a departed node is replicated for a while, and then *retired*: each node keeps its
//! copy for reads, but leaves it out of checksums and does not send it to joiners. A node with
//! shared values is not retired, because other nodes may still need them.
//!
//! The rule depends only on replicated facts, so all nodes retire the same ones. Where two nodes
//! disagree about an age, the exchange makes both use the lower one: a node that finds a retired
//! node in a SYN requests it above the same version, and the reply carries only the peer's age.

use super::Expiry;
use crate::table::{Entry, LastSeen, Table};
use crate::{Cx, Delta, Digest, Key, Syn};
use bruit_proto::{Duration, PeerId, Time};

/// How long a departed node is replicated. It covers the hour for which a catalog lists the
/// instances of a dead member.
pub(crate) const REPLICATED_FOR: Duration = Duration::from_secs(3600);
/// The maximum number of departed nodes that are replicated: 100 kB for a joiner, if each had five
/// service instances.
const MAX_REPLICATED: usize = 128;
/// The number of rounds before a departed node counts toward that maximum. Its last writes reach
/// every node in this time, and so does the membership record of a node that is merely new.
const GRACE_ROUNDS: u32 = 10;

/// The order in which departed nodes are retired if there are too many. Ages would not do, because
/// they differ between nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    generation: u64,
    node: PeerId,
}

impl Rank {
    fn of(node: PeerId, entry: &Entry) -> Rank {
        Rank { generation: entry.endpoint.heart_beat.generation, node }
    }
}

impl Expiry {
    /// Retires `node`, or replicates it again, as its age and rank require.
    pub(crate) fn update_retirement(&self, now: Time, table: &mut Table, node: PeerId) {
        let Some(entry) = table.get(node) else { return };
        let is_retired = may_retire(table, entry, now)
            && (entry.last_seen.age(now) >= REPLICATED_FOR
                || Rank::of(node, entry) < self.lowest_replicated);
        table.set_retired(node, is_retired);
    }

    /// Retires the nodes that are due. Returns the time until the next one may be.
    pub(super) fn retire_departed(&mut self, now: Time, table: &mut Table) -> Option<Duration> {
        let mut candidates = Vec::new();
        let mut recent = Vec::new();
        let mut deadlines = Vec::new();
        for (node, entry) in table.dead_nodes().filter(|(_, entry)| !entry.is_retired()) {
            let age = entry.last_seen.age(now);
            let limit = [grace(table), REPLICATED_FOR].into_iter().find(|limit| age < *limit);
            deadlines.extend(limit.map(|limit| limit - age));
            if may_retire(table, entry, now) {
                candidates.push(node);
                if age < REPLICATED_FOR {
                    recent.push(Rank::of(node, entry));
                }
            }
        }
        recent.sort_unstable();
        self.lowest_replicated =
            recent.into_iter().nth_back(MAX_REPLICATED - 1).unwrap_or_default();

        for node in candidates {
            self.update_retirement(now, table, node);
        }

        deadlines.into_iter().min()
    }

    /// Handles a delta with nothing new. If its node is retired, the sender may have seen it later,
    /// or hold a shared value of it.
    pub(crate) fn on_duplicate(&mut self, cx: Cx, table: &mut Table, delta: &Delta) {
        let Some(entry) = table.get_mut(delta.node).filter(|entry| entry.is_retired()) else {
            return;
        };
        entry.is_needed_elsewhere = delta.generation == entry.endpoint.heart_beat.generation
            && delta
                .values
                .iter()
                .any(|(key, value)| key.is_shared() && !entry.endpoint.is_removed(key, value));
        if delta.age < entry.age(cx.now) {
            table.set_last_seen(delta.node, LastSeen::aged(delta.age, cx.now));
        }
        self.update_retirement(cx.now, table, delta.node);
        self.sweep_later(cx, table);
    }

    /// Replaces the state of `node` with a tombstone, whose expiry begins now. Returns the keys
    /// that lost their value.
    pub(crate) fn remove(
        &self,
        now: Time,
        table: &mut Table,
        node: PeerId,
        generation: u64,
    ) -> Vec<Key> {
        let gone = table.mark_removed(node, generation);
        table.set_last_seen(node, LastSeen::from(now));
        self.update_retirement(now, table, node);
        gone
    }
}

pub(super) fn grace(table: &Table) -> Duration {
    table.config().every * GRACE_ROUNDS
}

/// Returns whether a node is subject to retirement. An incomplete copy may turn out to have
/// shared values.
fn may_retire(table: &Table, entry: &Entry, now: Time) -> bool {
    !entry.alive
        && entry.last_seen.age(now) >= grace(table)
        && table.dormant_filter(now)(entry)
        && !entry.endpoint.is_partial()
        && !entry.endpoint.has_shared_values()
        && !entry.is_needed_elsewhere
}

/// Adds a request for each retired node that a SYN lists with the local digest. The reply
/// carries only the peer's age of it.
pub(super) fn request_ages(table: &Table, syn: &Syn, wants: &mut Vec<Digest>) {
    if table.retired() == 0 {
        return;
    }
    wants.extend(syn.digests.iter().filter(|theirs| {
        table.get(theirs.node).is_some_and(Entry::is_retired)
            && table.digest(theirs.node) == Some(**theirs)
    }));
    wants.sort_unstable();
}
