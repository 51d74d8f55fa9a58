//! The cluster-wide shared keys of endpoint state, which are stored in the database.

use crate::item::{Gone, Item};
use crate::key_hash::KeyHash;
use crate::kv::Kv;
use crate::row::Row;
use crate::version::Version;
use bruit_kit::{Segment, Set};
use bruit_proto::Context;

/// The prefix of the shared keys of endpoint state. A database that holds only such keys counts as empty, so it never conflicts
/// with an independently created one.
pub const SHARED_PREFIX: &str = "state/";

/// The most recent put or delete of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LastWrite {
    /// The key.
    pub key: String,
    /// The version of the write.
    pub stamp: Version,
    /// The value, or `None` if the key was deleted.
    pub value: Option<Vec<u8>>,
}

impl Kv {
    /// Imports writes made outside the database, preserving their versions. The replica need not be readable.
    ///
    /// Returns the local state of each key for which the database already has a newer version.
    pub fn adopt(&mut self, cx: &mut Context<'_, Self>, writes: Vec<LastWrite>) -> Vec<LastWrite> {
        self.expire(cx);
        self.table_mut().set_sender(None);
        let mut newer = Vec::new();
        for LastWrite { key, stamp: version, value } in writes {
            let item = match &value {
                Some(value) => Item::Value(Row::new(version, None, &key, value)),
                None => Item::Gone(KeyHash::of(&key), Gone { stamp: version, until: None }),
            };
            let key_version = item.version();
            if self.table_mut().insert(item) {
                // Publish local writes only. Other writers publish their own, and anti-entropy covers the rest.
                if version.by == self.me {
                    self.counters.written += 1;
                    self.publish(self.me, Segment::ALL, key_version);
                }
            } else {
                newer.extend(self.table().last_write(&key).filter(|local| local.stamp != version));
            }
        }
        self.flush(cx);
        newer
    }
}
