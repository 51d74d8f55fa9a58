//! The other commands: writes from elsewhere, the handover, and reports about the node.

use super::{Cx, Kv};
use crate::mirror::Destination;
use crate::push::Push;
use crate::store::check_batch;
use crate::{
    Accepted, Copied, CopyOrigin, Gone, Item, KeyHash, KeyState, LastWrite, Links, Refused, Root,
    Row, Store,
};
use bruit_data_structures::Set;
use bruit_proto::{Duration, PeerId};

// Writes that were made outside the database.
impl Kv {
    /// Imports writes made outside the database, preserving their versions. The replica need not be
    /// readable.
    ///
    /// Returns the local state of each key for which the database already has a newer version. A
    /// value that a purged tombstone may have superseded is [lost](crate::Table::lost), and is
    /// returned as deleted.
    pub fn adopt(&mut self, cx: Cx, mut writes: Vec<LastWrite>) -> Vec<LastWrite> {
        self.store.expire(cx);
        self.store.table_mut().set_sender(None);
        writes.extend(self.lineage.take_deferred_writes(&self.store));
        let mut newer = Vec::new();
        for write in writes {
            let LastWrite { ref key, stamp: version, ref value } = write;
            let item = match value {
                Some(value) => Item::Value(Row::new(version, None, key, value)),
                None => Item::Gone(KeyHash::of(key), Gone::new(version, None)),
            };
            let key_version = item.version();
            let table = self.store.table_mut();
            if table.horizon.target_generation().covers(version.at)
                && !table.has(key_version)
                && table.row(key).is_none()
            {
                newer.extend(self.lineage.refuse_old_write(&mut self.store, write, item));
            } else if table.store(item) {
                // Publish local writes only. Other writers publish their own, and anti-entropy
                // covers the rest.
                if version.by == self.store.me() {
                    self.counters.written += 1;
                    let push = Push::to_all(Root::Writer(version.by), key_version);
                    self.broadcast.publish(cx, &self.store, &mut self.links, push);
                }
            } else {
                // After a restart, endpoint state can reuse the version of a tombstone.
                let differs = |local: &LastWrite| {
                    local.stamp != version
                        || (local.value.is_none()
                            && value.is_some()
                            && !bruit_proto::mutant("shared write ties with a tombstone"))
                };
                newer.extend(table.last_write(key).filter(differs));
            }
        }
        self.flush(cx);
        newer
    }

    /// Returns `true` if [`adopt`](Kv::adopt) must be called, with or without writes, to decide on
    /// those that arrived while the replica was following a purge.
    pub fn has_deferred_writes(&self) -> bool {
        self.lineage.has_deferred_writes(&self.store)
    }

    /// Requests an [`Event::Written`](crate::Event::Written) for an [adopted](Kv::adopt) write of
    /// `key`, which reports whether it reached the local disk. Returns `None`, and no event
    /// follows, if all changes are stored already.
    pub fn confirm_adopted(&mut self, cx: Cx, key: &str) -> Option<Accepted> {
        let position = self.table().unsaved.last();
        if position <= self.store.saver().persisted() {
            return None;
        }
        let id = self.acks.add_local(&mut self.links, cx.now, position);
        let stamp = self.table().last_write(key).map(|write| write.stamp).unwrap_or_default();

        self.flush(cx);
        Some(Accepted { id, stamp })
    }

    /// Decides on each key that a mirror offers, and stores and replicates the accepted ones. With
    /// `force`, an offer also replaces a newer entry.
    ///
    /// # Errors
    /// Returns [`Refused`] if the batch as a whole is invalid, or the replica can accept no write.
    /// Nothing is written. A key that is refused by itself holds up no other.
    ///
    /// # Panics
    /// Panics if a version is not [that of a copy](CopyOrigin::offered).
    pub fn copy(
        &mut self,
        cx: Cx,
        offers: &[(&str, KeyState)],
        force: bool,
    ) -> Result<Copied, Refused> {
        self.store.expire(cx);
        let copied = self.copy_keys(cx, offers, force);
        self.flush(cx);
        copied
    }

    fn copy_keys(
        &mut self,
        cx: Cx,
        offers: &[(&str, KeyState)],
        is_forced: bool,
    ) -> Result<Copied, Refused> {
        self.check_writable()?;
        self.check_backlog()?;
        let size = check_batch(offers)?;
        let here = Destination {
            origin: CopyOrigin::of_cluster(self.store.id()),
            floor: self.lineage.floor_for_copies(&self.store, cx.now),
            now: cx.wall,
            is_forced,
        };
        let root = self.links.root_for_write(cx.peers, size);
        let mut write = self.store.begin_write(self.links.has_met_replica());
        let mut outcomes = Vec::with_capacity(offers.len());
        for offer in offers {
            let count = write.stored().len();
            outcomes.push(self.store.copy_key(&mut write, *offer, here));
            if let Some(stored) = write.stored().get(count) {
                let push = Push::to_all(root, *stored);
                self.broadcast.publish(cx, &self.store, &mut self.links, push);
            }
        }
        let write = (!write.stored().is_empty()).then(|| self.finish_write(cx.now, &write, None));
        Ok(Copied { outcomes, write })
    }

    /// Stops waiting for other nodes to acknowledge a write, which frees its slot once it is on the
    /// local disk. The write keeps replicating. Does nothing if the write is complete.
    pub fn cancel_acks(&mut self, cx: Cx, id: u32) {
        if self.acks.cancel(id) {
            self.flush(cx);
        }
    }
}

// The handover.
impl Kv {
    /// Stops accepting writes and starts handing the data over to other replicas, for at most
    /// `timeout`. [`Event::Changed`](crate::Event::Changed) is emitted when
    /// [`handover`](Kv::handover) changes.
    pub fn hand_over(&mut self, cx: Cx, timeout: Duration) {
        self.store.expire(cx);
        if !self.handover.is_leaving() {
            self.handover.start(cx.now, timeout);
            self.acks.drop_requests();
            self.links.reset_backoff();
        }
        self.flush(cx);
    }

    /// Lets the running handover end in the memory of replicas without a disk, because the node
    /// leaves in any case. It does so if no replica has a disk, or none has confirmed the data in
    /// the first half of the timeout.
    pub fn allow_handover_to_memory(&mut self) {
        self.handover.allow_memory();
    }

    /// Accepts writes again after a handover, because the node stays for another reason.
    pub fn cancel_handover(&mut self, cx: Cx) {
        self.store.expire(cx);
        self.handover.cancel();
        self.flush(cx);
    }
}

// Reports about the node and its peers.
impl Kv {
    /// Returns the local copy, for its settings.
    pub fn store_mut(&mut self) -> &mut Store {
        &mut self.store
    }

    /// Returns the links to the peers, for reports about the membership and the network.
    pub fn links_mut(&mut self) -> &mut Links {
        &mut self.links
    }

    /// Persists all entries again, after the storage layer has found damaged records in the log of
    /// a running replica. The damage row is deleted once they are on disk.
    pub fn rewrite_log(&mut self, cx: Cx) {
        self.store.saver_mut().rewrite();
        self.poll(cx);
    }

    /// Reports that the node is in contact with a member again, after it was cut off from all.
    pub fn on_reconnected(&mut self, cx: Cx) {
        self.store.expire(cx);
        self.catch_up_after_absence(cx);
        self.flush(cx);
    }

    /// Handles a changed member record of `peer`, which names its process by `session`.
    pub fn on_record_changed(&mut self, peer: PeerId, session: u64) {
        self.repair.on_record_changed(peer, session);
    }

    /// Sets the round-trip time that is assumed for a replica until it has confirmed an update.
    pub fn set_round_trip(&mut self, estimate: Duration) {
        self.broadcast.unconfirmed_mut().set_round_trip(estimate);
    }

    /// Tests whether datagrams can be exchanged with `peer`, and uses a stream for them if not.
    /// Call it on evidence that the peer's UDP is blocked: an idle replica expects no replies, so
    /// it cannot notice that itself.
    ///
    /// `peer` may be a member that is not among the peers, because its announcement of the store
    /// cannot arrive. If it answers, it is [unlisted](crate::Links::take_unlisted).
    pub fn test_datagrams(&mut self, cx: Cx, peer: PeerId) {
        self.links.test_datagrams(cx, &self.store, peer);
    }
}
