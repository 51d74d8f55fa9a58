//! Replication of the key-value store: how a write reaches every replica.
//!
//! 1. The writer gives the write a version, and applies it to its own replica (`store/write.rs`).
//! 2. After the commands that were queued with it (`turn.rs`), it hands the write to its disk,
//!    and sends the update to its children in a broadcast tree (`broadcast.rs`).
//! 3. Each replica receives the update (`dispatch.rs`), stores and saves it unless it has a later
//!    version of the key, and relays it to its own children. It flushes its disk within a second,
//!    or at once if someone waits.
//! 4. Acknowledgements do not climb the tree: the writer requests them from one more replica than
//!    it needs (`acks.rs`). It answers its client once enough have arrived, and its own disk has
//!    the write (`on_stored` in `kv.rs`).
//! 5. Anti-entropy with random peers repairs what the tree has missed, for example during a
//!    partition.

use super::{Cx, Kv};
use crate::item::KeyVersion;
use crate::push::Push;
use crate::store::LocalWrite;
use crate::{Accepted, Ack, Item, Mutation, Refused, Root};
use bruit_antientropy::Timer;
use bruit_data_structures::Set;
use bruit_proto::{PeerId, Time};

// The writer applies the write.
impl Kv {
    /// Applies the mutations atomically to the local replica. Other replicas apply them
    /// individually.
    ///
    /// [`Event::Written`](crate::Event::Written) follows once the copies that `ack` asks for exist,
    /// or its time has passed. Without `ack`, the write waits only for the local disk.
    ///
    /// # Errors
    /// Returns [`Refused`] if the write is invalid, a precondition fails or the replica cannot
    /// accept it. Nothing is written.
    pub fn write(
        &mut self,
        cx: Cx,
        mutations: &[Mutation],
        ack: Option<Ack>,
    ) -> Result<Accepted, Refused> {
        self.store.expire(cx);
        let accepted = self.accept(cx, mutations, ack);
        match accepted {
            Ok(_) => self.schedule.flush_soon(cx),
            // This reports the entries that have just expired, which may be the cause.
            Err(_) => self.flush(cx),
        }
        accepted
    }

    /// Applies a client's puts and deletes to the local replica, and starts to replicate them.
    fn accept(
        &mut self,
        cx: Cx,
        mutations: &[Mutation],
        ack: Option<Ack>,
    ) -> Result<Accepted, Refused> {
        self.check_write(mutations)?;
        let version = self.store.next_version(mutations);
        let root = self.links.root_for_write(cx.peers, mutations.iter().map(Mutation::size).sum());
        let mut write = self.store.begin_write(self.links.has_met_replica());
        for mutation in mutations {
            let stored = self.store.store_value_or_tombstone(&mut write, version, mutation);

            self.broadcast.publish(cx, &self.store, &mut self.links, Push::to_all(root, stored));
        }
        // The client's answer waits until as many replicas as `ack` asks for have stored a copy.
        let id = self.finish_write(cx.now, &write, ack);
        Ok(Accepted { id, stamp: version })
    }

    /// Ends a write, which then waits for the disk and for acknowledgements. Returns its id.
    pub(super) fn finish_write(&mut self, now: Time, write: &LocalWrite, ack: Option<Ack>) -> u32 {
        self.counters.written += write.stored().len() as u64;
        self.store.end_write(write);
        self.acks.add(&self.store, &mut self.links, now, write, ack)
    }

    /// Checks whether [`write`](Kv::write) would accept the mutations now.
    ///
    /// # Errors
    /// Returns the reason for which the write would be refused.
    pub fn check_write(&self, mutations: &[Mutation]) -> Result<(), Refused> {
        self.check_writable()?;
        self.store.check_mutations(mutations)?;
        self.check_backlog()
    }

    pub(super) fn check_writable(&self) -> Result<(), Refused> {
        self.store.check_readable()?;
        if self.handover.is_leaving() { Err(Refused::ReplicaUnavailable) } else { Ok(()) }
    }

    pub(super) fn check_backlog(&self) -> Result<(), Refused> {
        let is_busy = self.store.is_backlogged() || self.acks.is_full();
        if is_busy { Err(Refused::Busy) } else { Ok(()) }
    }
}

// Each replica applies the update and relays it.
impl Kv {
    /// Handles a `Message::Update`. This node's subtree reaches from itself to the id `last`.
    pub(super) fn on_updates(&mut self, cx: Cx, root: Root, last: PeerId, items: Vec<Item>) {
        let subtree = self.links.subtree(root, last);
        for item in items {
            let version = item.version();
            let stored = self.table().version_of(version.key);
            if item.has_ttl() && self.expiry.is_backlog(version, cx.now, cx.wall) {
                // The TTL is out of date, because the update was queued while this process was
                // suspended. Anti-entropy fetches it again.
                self.repair.early_sync_mut().request_with_any();
            } else if stored.is_none_or(|stored| wins_over(version, stored)) {
                self.store_update(item);
                // If the writer has no disk, this may be the first one to get the write.
                if !self.links.disks().is_announced(root.id()) {
                    self.store.request_flush();
                }
            } else {
                // A duplicate or superseded update is dropped, unless an audit is waiting for it.
                self.store.table_mut().offer_to_audit(item);
                self.counters.known += 1;
            }
            // A leaf has no subtree. Others relay even a duplicate, since the subtree may lack it.
            // `publish` sends nothing if the update has lost, because it is then not in the table.
            if let Some(segment) = subtree {
                let push = Push { root, segment, version };
                self.broadcast.publish(cx, &self.store, &mut self.links, push);
            }
        }
    }

    /// Stores an update that is later than the local version of its key.
    fn store_update(&mut self, item: Item) {
        let version = item.version();
        let has_ttl = item.has_ttl();
        // The table may still refuse the update, for example if it is full.
        if !self.store.table_mut().insert(item) {
            self.counters.known += 1;
            return;
        }
        self.counters.heard += 1;
        if has_ttl {
            self.expiry.audit_if_late(&mut self.store, version);
        }
    }
}

/// Last writer wins: the later timestamp (`at`), and in a tie the greater writer id (`by`). Every
/// replica applies this rule to every update, so all keep the same one in any order of arrival.
pub(crate) fn wins_over(update: KeyVersion, stored: KeyVersion) -> bool {
    (update.at, update.by) > (stored.at, stored.by)
}

// Anti-entropy repairs what the tree has missed.
//
// The tree does not keep an update for a replica that is down or cut off. Anti-entropy needs no
// record of what was lost: two replicas compare their tables, and exchange the entries that differ.
// It is a protocol of its own, whose algorithm is in `antientropy/src/reconcile.rs`.
impl Kv {
    /// Starts the periodic comparison with a random replica. The entries that it brings enter the
    /// table by the same rule, `wins_over`. They are not relayed: the other replicas get them from
    /// their own comparisons.
    pub(super) fn on_repair_cycle(&mut self, cx: Cx) {
        self.repair.on_timer(cx, &mut self.store, &self.links, Timer::Cycle, Vec::new());
    }
}
