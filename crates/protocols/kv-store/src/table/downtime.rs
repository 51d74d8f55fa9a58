//! Adjusts deadlines for downtime that was measured wrongly, or that may have been.

use super::{Entry, Table, tombstone};
use crate::key_hash::KeyHash;
use crate::row::{Lifetime, NEVER, Row};

impl Table {
    /// Keeps `downtime`, by which node time has just advanced, from counting towards the collection
    /// of tombstones.
    pub(crate) fn postpone_collection(&mut self, downtime: u64) {
        let stopped_at = self.now.saturating_sub(downtime);
        let postpone = |time: u64| {
            if time == NEVER { NEVER } else { time.saturating_add(downtime).min(NEVER - 1) }
        };
        let hashes: Vec<KeyHash> = self.deadlines.iter().map(|(_, hash)| *hash).collect();
        for hash in hashes {
            let entry = match self.entry(hash) {
                Some(Entry::ExpiringTombstone(expiring)) => {
                    Entry::ExpiringTombstone(Box::new((expiring.0, postpone(expiring.1))))
                }
                Some(Entry::Value(row)) => {
                    let Some(Lifetime { until, horizon }) = row.lifetime() else { continue };
                    // A value that has expired can no longer be deleted, so only the versions that
                    // it replaced need protection.
                    let protected = if until > self.now { until.max(horizon) } else { horizon };
                    if protected <= stopped_at || protected == NEVER {
                        continue;
                    }
                    Entry::Value(
                        row.with_lifetime(Some(Lifetime { until, horizon: postpone(protected) })),
                    )
                }
                _ => continue,
            };
            self.set(hash, Some(entry));
            self.unsaved.add(hash);
        }
    }

    /// Marks all deadlines as unverified, because a wrong clock may have measured `now`. The values
    /// that are due stay in the log as they are, or the next process could not tell their tombstones
    /// from verified ones.
    pub(crate) fn distrust_deadlines(&mut self, now: u64) {
        self.unverified = self.expiring().collect();
        let due = self.deadlines.iter().take_while(|(until, _)| *until <= now);
        let rows: Vec<(KeyHash, Row)> =
            due.filter_map(|(_, hash)| Some((*hash, self.entry(*hash)?.row()?.clone()))).collect();
        self.provisionally_expired.extend(rows);
    }

    pub(crate) fn is_unverified(&self, hash: KeyHash) -> bool {
        self.unverified.contains(&hash) && self.entry(hash).is_some()
    }

    pub(crate) fn has_provisional_expiries(&self) -> bool {
        !self.provisionally_expired.is_empty()
    }

    /// Lets the tombstones of provisionally expired values into the log.
    pub(crate) fn confirm_expiries(&mut self) {
        for hash in std::mem::take(&mut self.provisionally_expired).into_keys() {
            self.unsaved.add(hash);
        }
    }

    /// Records a key's entry as inherited, if it is a value with a TTL.
    pub(super) fn inherit(&mut self, hash: KeyHash) {
        if self.inherited.is_open() && self.has_ttl(hash) {
            self.inherited.add(hash);
        }
    }

    /// Treats all values with a TTL as inherited again, as after a restart.
    pub(crate) fn inherit_all(&mut self) {
        self.inherited.reopen(self.expiring().collect());
    }

    /// Deducts the missed time from the values that are still in doubt.
    pub(crate) fn deduct_missed_time(&mut self) {
        let hashes: Vec<KeyHash> = self.inherited.in_doubt().collect();
        for hash in hashes {
            if let Some(entry) = self.aged_entry(hash) {
                self.inherited.clear_doubt(hash);
                self.set(hash, Some(entry));
                self.unsaved.add(hash);
            }
        }
    }

    /// Returns what a value in doubt becomes once its missed time is deducted, or `None` if the key
    /// is not in doubt.
    pub(super) fn aged_entry(&self, hash: KeyHash) -> Option<Entry> {
        let missed = self.inherited.missed(hash)?;
        let entry = self.entry(hash)?;
        let row = entry.row()?;
        let until = row.lifetime()?.until.saturating_sub(missed);
        let horizon = entry.horizon();
        if until <= self.now {
            return Some(tombstone(row.version(), horizon));
        }
        Some(Entry::Value(row.with_lifetime(Some(Lifetime { until, horizon }))))
    }
}
