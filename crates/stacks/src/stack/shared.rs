//! Synchronises the shared keys of endpoint state with the key-value store, which holds them when a
//! node runs both. Writes to shared keys go to the store, and the store's changes are applied to
//! endpoint state.
//!
//! The keys are also published in endpoint state only while some member lacks the store.

use super::{Cx, KV_KEY, Protocols};
use bruit_kv::{Change, Cursor, Kv, LastWrite, SHARED_PREFIX};
use bruit_proto::{Duration, PeerId, Peers, Time};
use bruit_state::StoreStatus;

/// How long some member must lack the store before shared keys are also published in endpoint
/// state. The delay gives a joining member time to become a replica.
const MIRROR_DELAY: Duration = Duration::from_secs(2);
/// How long all members must have had the store before shared keys are withdrawn from endpoint
/// state.
const SETTLE_DELAY: Duration = Duration::from_secs(10);
/// The interval at which the store's status is reported to endpoint state.
const STATUS_INTERVAL: Duration = Duration::from_secs(1);
/// The maximum number of changes passed to endpoint state in one turn.
const MAX_CHANGES_PER_TURN: usize = 1000;
/// The maximum number of keys in a full reload. It equals the number that endpoint state can hold.
const MAX_RELOAD_KEYS: usize = 1 << 16;

/// The progress of endpoint state in following the key-value store.
#[derive(Debug, Default)]
pub(crate) struct SharedKeySync {
    cursor: Cursor,
    /// The store's count of changes to shared keys when endpoint state last caught up. `None`
    /// forces a full reload.
    change_count: Option<u64>,
    last_report: Option<Time>,
    /// Whether some member lacks the store, and when that last changed.
    coverage: (bool, Time),
}

impl Protocols {
    /// Synchronises shared keys in both directions. Called at the end of each turn.
    pub(crate) fn sync_shared_keys(&mut self, cx: Cx<'_, '_>) {
        if self.kv.get().is_none() || self.state.is_none() {
            return;
        }
        if self.submit_shared_writes(cx) {
            // Endpoint state repeats a command that has lost to a tombstone.
            self.submit_shared_writes(cx);
        }
        if let Some((changes, is_reload)) =
            self.kv.get().and_then(|kv| self.shared.next_changes(kv))
        {
            self.apply_store_changes(cx, changes, is_reload);
        }
        if self.shared.last_report.is_none_or(|at| cx.now.since(at) >= STATUS_INTERVAL) {
            self.report_store_status(cx);
        }
    }

    /// Passes new writes to the store. Returns `true` if it has answered with later versions.
    fn submit_shared_writes(&mut self, cx: Cx<'_, '_>) -> bool {
        let Some(state) = &mut self.state else { return false };
        let written: Vec<_> = state.take_shared_writes().into_iter().map(path::to_store).collect();
        if state.take_reload_request() {
            self.shared.change_count = None;
        }
        if written.is_empty() && !self.kv.get().is_some_and(Kv::has_deferred_writes) {
            return false;
        }
        let newer = self.call_kv(cx, |kv, cx| kv.adopt(cx, written)).unwrap_or_default();
        if newer.is_empty() {
            return false;
        }
        self.apply_store_changes(cx, newer, false);
        true
    }

    /// Applies changes from the store. In a reload, the keys that are not listed were deleted.
    fn apply_store_changes(&mut self, cx: Cx<'_, '_>, writes: Vec<LastWrite>, is_reload: bool) {
        let writes = writes.into_iter().filter_map(path::from_store);
        self.call_state(cx, |state, cx| state.apply_store_changes(cx, writes, is_reload));
    }

    /// Passes the store's purge horizon to endpoint state. Call this after the store's last work in
    /// a turn, because the next turn may begin with a write.
    pub(super) fn share_horizon(&mut self) {
        let horizon = self.kv.get().map(|kv| kv.store().version_floor());
        if let Some((state, horizon)) = self.state.as_mut().zip(horizon) {
            state.set_store_horizon(horizon);
        }
    }

    fn report_store_status(&mut self, cx: Cx<'_, '_>) {
        self.shared.last_report = Some(cx.now);
        let (Some(kv), members) = (self.kv.get(), &self.swim) else { return };
        let is_replica = |peer: &PeerId| kv.replicas().binary_search(peer).is_ok();
        let mut without: Vec<PeerId> = (0..members.len())
            .map(|i| members.get(i))
            .filter(|peer| !is_replica(peer) && self.without_state(*peer).is_none())
            .collect();
        without.sort_unstable();
        let stable_for = self.shared.track_coverage(!without.is_empty(), cx.now);
        if stable_for < MIRROR_DELAY {
            without.clear();
        }
        let settled = kv.state().is_readable()
            && kv.store().unsaved() == (0, false)
            && stable_for >= SETTLE_DELAY;
        let status = StoreStatus {
            without,
            mark: KV_KEY,
            full: kv.table().bytes() >= kv.store().max(),
            settled,
        };
        self.call_state(cx, |state, cx| state.set_store_status(cx, status));
    }
}

impl SharedKeySync {
    /// Records whether some member lacks the store, and returns how long that has been unchanged.
    fn track_coverage(&mut self, lacks: bool, now: Time) -> Duration {
        if self.coverage.0 != lacks {
            self.coverage = (lacks, now);
        }
        now.since(self.coverage.1)
    }

    /// Returns the changes to shared keys since the last call, or all shared keys. The flag is
    /// `true` in the second case.
    fn next_changes(&mut self, kv: &Kv) -> Option<(Vec<LastWrite>, bool)> {
        let base = kv.table();
        let changes = Some(kv.table().shared().1);
        if self.change_count == changes {
            self.cursor = base.cursor();
            return None;
        }
        let to_write = |row: &bruit_kv::Row| LastWrite {
            key: row.key().into(),
            stamp: row.version(),
            value: Some(row.value().into()),
        };
        let page = kv.table().changes(self.cursor, SHARED_PREFIX, MAX_CHANGES_PER_TURN);
        let is_reload = page.gap || self.change_count.is_none();
        if is_reload || !page.more {
            self.change_count = changes;
        }
        self.cursor = if is_reload { base.cursor() } else { page.next };
        let writes = page.changes.into_iter().map(|change| match change {
            Change::Put(row) => to_write(&row),
            Change::Gone(key, stamp) => LastWrite { key: key.into(), stamp, value: None },
        });
        Some((
            if is_reload {
                base.scan(SHARED_PREFIX, None).take(MAX_RELOAD_KEYS).map(to_write).collect()
            } else {
                writes.collect()
            },
            is_reload,
        ))
    }
}

/// Conversions between shared keys and the keys of the key-value store.
pub(crate) mod path {
    use super::{LastWrite, SHARED_PREFIX};
    use bruit_kv::Version;
    use bruit_state::{Key, SharedWrite};
    use std::fmt::Write;

    /// Returns the store key `state/NAMESPACE/NAME`. Percent signs, control characters and slashes
    /// in the namespace are percent-encoded.
    pub(crate) fn encode(key: &Key) -> String {
        let mut path = String::from(SHARED_PREFIX);
        for (text, slash) in [(&key.namespace, '/'), (&key.name, '%')] {
            for c in text.chars() {
                if c == '%' || c == slash || c.is_control() {
                    let mut bytes = [0; 4];
                    for byte in c.encode_utf8(&mut bytes).bytes() {
                        _ = write!(path, "%{byte:02X}");
                    }
                } else {
                    path.push(c);
                }
            }
            path.push('/');
        }
        path.pop();
        path
    }

    /// Parses a store key. Returns `None` if it does not denote a shared key.
    pub(crate) fn decode(path: &str) -> Option<Key> {
        let (namespace, name) = path.strip_prefix(SHARED_PREFIX)?.split_once('/')?;
        let key = Key::shared(&unescape(namespace)?, &unescape(name)?);
        let fits = |text: &str| (1..=Key::MAX).contains(&text.len());
        (fits(&key.namespace) && fits(&key.name)).then_some(key)
    }

    fn unescape(escaped: &str) -> Option<String> {
        let mut bytes = Vec::new();
        let mut rest = escaped.as_bytes();
        while let Some((first, more)) = rest.split_first() {
            let (byte, more) = if *first == b'%' {
                let (digits, more) = more.split_at_checked(2)?;
                (u8::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()?, more)
            } else {
                (*first, more)
            };
            bytes.push(byte);
            rest = more;
        }
        String::from_utf8(bytes).ok()
    }

    pub(crate) fn to_store((key, write): (Key, SharedWrite)) -> LastWrite {
        let value = write.value.map(|text| text.as_bytes().to_vec());
        LastWrite { key: encode(&key), stamp: Version { at: write.stamp, by: write.writer }, value }
    }

    /// Converts a write of the store. Returns `None` if its key is not a shared key or its value is
    /// not UTF-8.
    pub(crate) fn from_store(write: LastWrite) -> Option<(Key, SharedWrite)> {
        let value =
            write.value.map(|value| String::from_utf8(value).map(Into::into)).transpose().ok()?;
        Some((
            decode(&write.key)?,
            SharedWrite { stamp: write.stamp.at, writer: write.stamp.by, value },
        ))
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn shared_keys_round_trip_through_store_keys() {
            assert_eq!(encode(&Key::shared("bucket", "n_val")), "state/bucket/n_val");
            for (namespace, name) in
                [("a/b", "c"), ("a", "b/c"), ("a%2Fb", "c%"), ("é\n", "\u{85}/%")]
            {
                let shared = Key::shared(namespace, name);
                let path = encode(&shared);
                assert!(!path.chars().any(char::is_control), "{path}");
                assert_eq!(decode(&path), Some(shared));
            }
            for invalid in [
                "state/",
                "state/a",
                "state//b",
                "state/a/",
                "state/a/%",
                "state/a/%zz",
                "state/a/%FF",
                "other/a/b",
            ] {
                assert_eq!(decode(invalid), None, "{invalid}");
            }
        }
    }
}
