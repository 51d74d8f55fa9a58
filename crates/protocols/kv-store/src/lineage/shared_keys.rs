//! Decides on old writes to shared keys, which were made in endpoint state.
//!
//! They name no generation, so an old one is accepted only if its key still has a value.

use super::Lineage;
use crate::{Item, LastWrite, Store};

/// The maximum number of deferred writes: as many shared keys as endpoint state holds. Further ones
/// are saved as lost.
const MAX_DEFERRED: usize = 1 << 16;

impl Lineage {
    pub(crate) fn has_deferred_writes(&self, store: &Store) -> bool {
        !self.deferred_writes.is_empty() && store.is_settled()
    }

    /// Takes the writes that have waited for the replica to settle, once it has.
    pub(crate) fn take_deferred_writes(
        &mut self,
        store: &Store,
    ) -> impl Iterator<Item = LastWrite> + use<> {
        let writes =
            self.has_deferred_writes(store).then(|| std::mem::take(&mut self.deferred_writes));
        writes.unwrap_or_default().into_values()
    }

    /// Returns the delete that the horizon implies, unless the key may yet arrive from a donor.
    pub(crate) fn refuse_old_write(
        &mut self,
        store: &mut Store,
        write: LastWrite,
        item: Item,
    ) -> Option<LastWrite> {
        let may_arrive = !store.generation().covers(write.stamp.at)
            || store.table().horizon.is_partial()
            || self.follower.is_joining();
        if may_arrive && self.deferred_writes.len() < MAX_DEFERRED {
            if self.deferred_writes.get(&write.key).is_none_or(|known| known.stamp < write.stamp) {
                self.deferred_writes.insert(write.key.clone(), write);
            }
            return None;
        }
        let Item::Value(row) = item else { return None };
        store.table_mut().save_purged(&row);
        Some(LastWrite { value: None, ..write })
    }
}
