//! Rescues a fresh value that a slow clock has put below the horizon of a purge.
//!
//! A device without a real-time clock starts in 1970, or at the time of its last shutdown. Its
//! monotonic clock still shows how old a write really is, and a purged delete is over an hour old.

use super::{Entry, Table};
use crate::key_hash::KeyHash;
use crate::purge::PurgeOptions;
use crate::row::Row;
use crate::version::Version;
use bruit_data_structures::Hlc;
use bruit_proto::Wall;

const MIN_AGE_MS: u64 = PurgeOptions::MIN_AGE.as_millis() as u64;

impl Table {
    /// Notes that the value of a key has just been written, by a clock that may be wrong.
    pub(crate) fn mark_undated(&mut self, hash: KeyHash) {
        self.undated.insert(hash, self.now);
    }

    /// Gives such a value the time at which it was written, if that is within the last hour.
    /// `wall` is the current time. Returns whether the value is now above the target's horizon.
    pub(crate) fn restamp(&mut self, hash: KeyHash, wall: Wall) -> bool {
        let Some(age) = self.undated.get(&hash).map(|at| self.now - at) else { return false };
        let horizon_age =
            wall.0.saturating_sub(self.horizon.target_generation().horizon().wall().0);
        let is_fresh = age < MIN_AGE_MS && MIN_AGE_MS <= horizon_age;
        let row = self.entry(hash).and_then(Entry::row);
        let Some(row) = row.filter(|_| is_fresh) else {
            return false;
        };
        let version = Version { at: Hlc::at(Wall(wall.0 - age)), ..row.version() };
        self.replace(hash, Entry::Value(Row::new(version, row.lifetime(), row.key(), row.value())));
        true
    }
}
