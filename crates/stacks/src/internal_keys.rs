//! The keys of endpoint state that protocols use, which users must not change.
//!
//! Released agents read these names, so they cannot move to a private namespace. A name stays
//! available to users wherever no peer would take the value for an announcement.

use crate::ring_membership::{self, CLAIMS, RingStatus};
use crate::service::encoding::is_instance;
use crate::stack::shared::path;
use crate::stack::{AGGREGATE_KEY, DISK_KEY, KV_KEY, PROTOCOLS_KEY};
use crate::{Protocols, Stack, counting};
use bruit_state::{Key, PROCESS_MARKER_KEY, REVISION_KEY, REVISION_MARKER_KEY};

/// The key under which an agent publishes the ids of its encryption keys.
const ENCRYPTION_KEYS: &str = "bruit.keys";

/// Returns whether a shared key is the claim of a ring owner, whose name is a node id.
fn is_claim(key: &Key) -> bool {
    &*key.namespace == CLAIMS
        && key.name.len() == 16
        && key.name.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'))
}

/// Returns whether peers read this value as the announcement of a built-in protocol or of a
/// service.
fn is_announcement(key: &Key, value: &str) -> bool {
    match &*key.name {
        _ if key.is_shared() => is_claim(key),
        _ if bruit_state::is_key_list(key, value) => true,
        REVISION_MARKER_KEY | PROCESS_MARKER_KEY => true,
        KV_KEY | DISK_KEY | AGGREGATE_KEY => value == "1",
        counting::KEY => counting::VALUES.contains(&value),
        REVISION_KEY => value.parse::<u8>().is_ok(),
        ENCRYPTION_KEYS => value.starts_with("keys="),
        ring_membership::KEY => {
            value.split(' ').next().is_some_and(|status| status.parse::<RingStatus>().is_ok())
        }
        // Peers of 0.8.0 read this as an instance, although no node writes it.
        name if name.starts_with('@') && value.starts_with("service/1 ") => true,
        name => is_instance(name, value),
    }
}

/// Returns whether a value is exempt from schemas. Any text may be the name of a custom protocol.
pub(crate) fn is_internal(key: &Key, value: &str) -> bool {
    is_announcement(key, value) || (!key.is_shared() && &*key.name == PROTOCOLS_KEY)
}

impl Protocols {
    /// Returns whether writing `value` to a key of endpoint state, or removing the key if it is
    /// `None`, would change an internal key.
    pub fn is_reserved(&self, key: &Key, value: Option<&str>) -> bool {
        if key.is_shared() {
            return is_claim(key);
        }
        if &*key.name == PROTOCOLS_KEY {
            return self.custom.get().is_some();
        }
        let current = self
            .state()
            .and_then(|state| state.get(self.swim().me().id(), &key.name))
            .map(|current| &*current.value);
        current.into_iter().chain(value).any(|value| is_announcement(key, value))
    }

    /// Returns whether a value that any node has published belongs to a protocol.
    pub(crate) fn is_internal_value(&self, key: &Key, value: &str) -> bool {
        is_announcement(key, value) || (&*key.name == PROTOCOLS_KEY && self.custom.get().is_some())
    }
}

impl Stack {
    /// Returns the key of the key-value store that holds a shared key of endpoint state.
    pub fn shared_key_in_kv(key: &Key) -> String {
        path::encode(key)
    }

    /// Returns whether a key of the key-value store holds an internal key of endpoint state.
    pub fn is_reserved_in_kv(key: &str) -> bool {
        path::decode(key).is_some_and(|key| is_claim(&key))
    }
}
