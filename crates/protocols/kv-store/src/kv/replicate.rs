//! Replication of the key-value store: how a write reaches every replica.
//!
//! 1. The writer gives the write a version, and applies it to its own replica.
//! 2. It sends the update to its children in a broadcast tree.
//! 3. Each replica stores the update unless it has a later version of the key, and relays it to its
//!    own children.
//! 4. Anti-entropy with random peers repairs what the tree has missed, for example during a
//!    partition.

use super::{Accepted, Ack, Cx, Kv, Mutation};
use crate::item::{Item, KeyVersion};
use crate::push::Push;
use crate::refused::Refused;
use crate::tree::{Root, Tree};
use crate::version::Version;
use bruit_antientropy as antientropy;
use bruit_data_structures::{Segment, Set};
use bruit_proto::{PeerId, Protocol};

// 1. The writer applies the write.
impl Kv {
    /// Applies a client's puts and deletes to the local replica, and starts to replicate them.
    pub(super) fn accept(
        &mut self,
        cx: Cx<'_, '_>,
        mutations: &[Mutation],
        ack: Option<Ack>,
    ) -> Result<Accepted, Refused> {
        self.check_write(mutations)?;
        // The hybrid logical clock returns a later time than that of every version replaced.
        let replaced = self.latest_replaced(mutations);
        let version = Version { at: self.table_mut().clock.next(replaced), by: self.me };
        let mut write = self.begin_write(cx, mutations.iter().map(Mutation::size).sum());
        for mutation in mutations {
            let stored = self.store_value_or_tombstone(&mut write, version, mutation);
            // The writer's subtree has all replicas.
            self.publish(cx, write.root, Segment::ALL, stored);
        }
        // The client's answer waits until as many replicas as `ack` asks for have stored a copy.
        let id = self.await_acks(cx.now, write, ack);
        Ok(Accepted { id, stamp: version })
    }
}

// 2. The update goes down a tree.
//
// The replicas form a ring in the order of their ids, which starts at `root`, normally the writer.
// A subtree is a segment of that ring. Each node cuts its segment into `fan_out` equal parts. The
// first replica of each part is a child, and the rest of that part is the child's subtree.
impl Kv {
    /// Queues a stored version for the replicas in this node's `subtree`.
    pub(super) fn publish(
        &mut self,
        cx: Cx<'_, '_>,
        root: Root,
        subtree: Segment,
        version: KeyVersion,
    ) {
        // If a later write has replaced this version, only that write is sent.
        let Some(item) = self.table().get(version) else { return };
        if self.fits_in_packet(&item) {
            // The outbox collects small updates for `send_updates`. If full, it drops the oldest.
            self.counters.dropped += self.dissemination.outbox.add(root, subtree, item);
        } else {
            self.push_large(cx, self.me, Push { root, segment: subtree, version });
        }
    }

    /// Sends the outbox to this node's children. Each `Message::Update` has a packet's worth of
    /// items, and names the subtree to which the child must relay them.
    pub(super) fn send_updates(&mut self, cx: Cx<'_, '_>) {
        let replicas = self.replicas.all(self.id());
        let me = self.me;
        let fan_out = self.config.fan_out;
        let children_of = |root, subtree| {
            Tree { replicas, members: cx.peers, me, root, fan_out }.children(subtree, me)
        };
        let max_size = self.max_update_size();
        let updates = self.dissemination.outbox.take(cx.now, max_size, children_of);
        self.send_batch(cx, updates);
    }
}

// 3. Each replica applies the update and relays it.
impl Kv {
    /// Handles a `Message::Update`. This node's subtree reaches from itself to the id `last`.
    pub(super) fn on_updates(
        &mut self,
        cx: Cx<'_, '_>,
        root: Root,
        last: PeerId,
        items: Vec<Item>,
    ) {
        let subtree = self.subtree(root, last);
        for item in items {
            let version = item.version();
            let stored = self.table().version_of(version.key);
            if stored.is_none_or(|stored| wins_over(version, stored)) {
                self.store_update(cx, item);
            } else {
                self.discard_update(cx, item);
            }
            // A leaf has no subtree. Others relay even a duplicate, since the subtree may lack it.
            // `publish` sends nothing if the update has lost, because it is then not in the table.
            if let Some(subtree) = subtree {
                self.publish(cx, root, subtree, version);
            }
        }
    }
}

/// Last writer wins: the later timestamp (`at`), and in a tie the greater writer id (`by`). Every
/// replica applies this rule to every update, so all keep the same one in any order of arrival.
pub(crate) fn wins_over(update: KeyVersion, stored: KeyVersion) -> bool {
    (update.at, update.by) > (stored.at, stored.by)
}

// 4. Anti-entropy repairs what the tree has missed.
//
// The tree does not keep an update for a replica that is down or cut off. Anti-entropy needs no
// record of what was lost: two replicas compare their tables, and exchange the entries that differ.
// It is a protocol of its own, whose algorithm is in `antientropy/src/reconcile.rs`.
impl Kv {
    /// Starts the periodic comparison with a random replica. The entries that it brings enter the
    /// table by the same rule, `wins_over`. They are not relayed: the other replicas get them from
    /// their own comparisons.
    pub(super) fn on_repair_cycle(&mut self, cx: Cx<'_, '_>) {
        let live_replicas = self.repair_candidates();
        self.in_repair_among(cx, live_replicas, |anti_entropy, cx| {
            anti_entropy.on_timer(cx, antientropy::Timer::Cycle);
        });
    }
}
