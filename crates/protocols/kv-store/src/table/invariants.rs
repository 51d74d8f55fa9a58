//! Recomputes from the rows what the table maintains incrementally.

use super::Table;
use crate::item::key_version;
use crate::key_hash::KeyHash;
use crate::shared::SHARED_PREFIX;
use bruit_data_structures::Span;
use std::collections::BTreeSet;

impl Table {
    pub(crate) fn check_invariants(&self) {
        let mut bytes = 0;
        let mut checksum = 0u64;
        let mut values = 0;
        let mut deadlines = BTreeSet::new();
        for (position, entry) in self.rows.iter(Span::ALL) {
            let hash = KeyHash::at(position);
            let fingerprint = key_version(hash, entry.version()).fingerprint(position.0);
            checksum = checksum.wrapping_add(fingerprint);
            bytes += entry.cost();
            deadlines.extend(entry.until().map(|until| (until, hash)));
            if let Some(row) = entry.row() {
                values += 1;
                let indexed = self.keys.get(row.key_bytes()).map(|row| row.version());
                assert_eq!(indexed, Some(row.version()), "the key index has every value");
            }
        }
        assert_eq!(self.bytes, bytes, "the size of the store is that of its rows");
        assert_eq!(self.checksum(), checksum, "the checksum of the store is that of its rows");
        assert_eq!(self.keys.len(), values, "the key index has no deleted key");
        assert_eq!(self.deadlines, deadlines, "exactly the expiring rows have a deadline");
        let shared = self.scan(SHARED_PREFIX, None).count();
        assert_eq!(self.shared.0, shared, "the shared keys are counted");
    }
}
