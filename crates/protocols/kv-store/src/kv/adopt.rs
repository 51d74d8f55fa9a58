//! Imports the writes to shared keys that were made in endpoint state.
//!
//! They name no generation, so an old one is accepted only if its key still has a value.

use super::Kv;
use crate::item::{Gone, Item};
use crate::key_hash::KeyHash;
use crate::row::Row;
use crate::shared::LastWrite;
use crate::tree::Root;
use bruit_data_structures::{Segment, Set};
use bruit_proto::Context;

/// The maximum number of deferred writes: as many shared keys as endpoint state holds. Further ones
/// are saved as lost.
const MAX_DEFERRED: usize = 1 << 16;

impl Kv {
    /// Imports writes made outside the database, preserving their versions. The replica need not be
    /// readable.
    ///
    /// Returns the local state of each key for which the database already has a newer version. A
    /// value that a purged tombstone may have superseded is [lost](Kv::lost), and is returned as
    /// deleted.
    pub fn adopt(
        &mut self,
        cx: &mut Context<'_, Self>,
        mut writes: Vec<LastWrite>,
    ) -> Vec<LastWrite> {
        self.expire(cx);
        self.table_mut().set_sender(None);
        if self.has_deferred_writes() {
            writes.extend(std::mem::take(&mut self.deferred_writes).into_values());
        }
        let mut newer = Vec::new();
        for write in writes {
            let LastWrite { ref key, stamp: version, ref value } = write;
            let item = match value {
                Some(value) => Item::Value(Row::new(version, None, key, value)),
                None => Item::Gone(KeyHash::of(key), Gone::new(version, None)),
            };
            let key_version = item.version();
            let table = self.table_mut();
            if table.horizon.target_generation().covers(version.at)
                && !table.has(key_version)
                && table.row(key).is_none()
            {
                newer.extend(self.refuse_old_write(write, item));
            } else if table.store(item) {
                // Publish local writes only. Other writers publish their own, and anti-entropy
                // covers the rest.
                if version.by == self.me {
                    self.counters.written += 1;
                    self.publish(cx, Root::Writer(self.me), Segment::ALL, key_version);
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
        !self.deferred_writes.is_empty() && self.is_settled()
    }

    /// Returns the delete that the horizon implies, unless the key may yet arrive from a donor.
    fn refuse_old_write(&mut self, write: LastWrite, item: Item) -> Option<LastWrite> {
        let may_arrive = !self.generation().covers(write.stamp.at)
            || self.table().horizon.is_partial()
            || self.follower.is_joining();
        if may_arrive && self.deferred_writes.len() < MAX_DEFERRED {
            if self.deferred_writes.get(&write.key).is_none_or(|known| known.stamp < write.stamp) {
                self.deferred_writes.insert(write.key.clone(), write);
            }
            return None;
        }
        let Item::Value(row) = item else { return None };
        self.table_mut().save_purged(&row);
        Some(LastWrite { value: None, ..write })
    }
}
