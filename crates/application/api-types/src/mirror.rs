//! The reads with which a client compares the key-value stores of two clusters.

#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The size of the values at which the response to a [`Lookup`] ends. It crosses a link of
/// 64 kbit/s within a request's time limit.
pub const LOOKUP_BYTES: usize = 256 << 10;
/// Remaining TTLs that differ by no more than this count as equal.
const TTL_TOLERANCE: Duration = Duration::from_secs(5);

/// Returns whether a key with the remaining TTL `actual` needs no write to have the TTL `wanted`.
///
/// The tolerance is at most half of `wanted`, so a key that is renewed regularly does not expire
/// because a renewal was skipped.
pub fn is_same_ttl(wanted: Option<Duration>, actual: Option<Duration>) -> bool {
    match (wanted, actual) {
        (Some(wanted), Some(actual)) => wanted.abs_diff(actual) <= TTL_TOLERANCE.min(wanted / 2),
        _ => wanted == actual,
    }
}

/// The replica that has answered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Replica {
    /// The id of its cluster.
    pub cluster: String,
    /// Whether the agent is ready: it has found its cluster, and has caught up with it.
    pub ready: bool,
    /// Whether it knows of dead members, which may be running behind a partition.
    pub has_dead_members: bool,
}

/// The query that makes a batch write only differences.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DifferenceQuery {
    /// Skip each put without `if` whose key already has that value, and a TTL within 5 s or half
    /// of the given one, whichever is less. This also needs the scope to read the keys.
    pub if_different: bool,
}

/// The query of a page of digests.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DigestQuery {
    /// Only include keys that start with this prefix.
    pub prefix: String,
    /// Only include keys after this one.
    pub after: Option<String>,
    /// Omit the keys without a TTL if the page has this digest.
    pub unless: Option<String>,
}

/// One page of keys, with digests in place of their values.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Digests {
    /// The replica that has answered.
    pub replica: Replica,
    /// The digest of `keys` and `next`. It ignores the cluster, versions and lengths of TTLs.
    pub digest: String,
    /// The keys, in byte order.
    #[cfg_attr(test, schemars(length(max = 1000)))]
    pub keys: Vec<KeyDigest>,
    /// The last key of this page, or null if no other follows it.
    pub next: Option<String>,
}

/// A key and the digest of its value.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct KeyDigest {
    /// The key.
    pub key: String,
    /// The first 12 bytes of the value's SHA-256 hash, in base64.
    pub digest: String,
    /// The remaining TTL in milliseconds. Absent if the value does not expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left_ms: Option<u64>,
}

/// The keys to look up.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Lookup {
    /// The keys.
    pub keys: Vec<String>,
    /// Truncate each value to this many bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cut: Option<usize>,
}

/// The result of a lookup.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Found {
    /// The replica that has answered.
    pub replica: Replica,
    /// The states of the first keys of the request, in its order. The list ends after 1,000 keys or
    /// 256 KiB of values.
    #[cfg_attr(test, schemars(length(max = 1000)))]
    pub keys: Vec<KeyState>,
}

/// The value or the tombstone of a key. It is empty if the replica has neither.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct KeyState {
    /// The value, if it is valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The value in base64, if it is not valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    /// The remaining TTL in milliseconds, if the value expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left_ms: Option<u64>,
    /// Whether the key has a tombstone, because it was deleted or has expired.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub deleted: bool,
}

impl KeyState {
    /// Returns whether the key has a value.
    pub fn has_value(&self) -> bool {
        self.value.is_some() || self.value_base64.is_some()
    }
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/database/digests")
            .read_scope_per_key()
            .summary("List one page of keys with the digests of their values, in byte order.")
            .query::<DigestQuery>()
            .json::<Digests>("A page of digests."),
        Operation::new("post", "/v1/database/lookup")
            .read_scope_per_key()
            .summary("Get the values or tombstones of several keys. This changes nothing.")
            .body::<Lookup>()
            .json::<Found>("The state of each key."),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ttls_are_equal_within_five_seconds_or_half_of_a_short_one() {
        let is_same = |wanted: Option<u64>, actual: Option<u64>| {
            is_same_ttl(wanted.map(Duration::from_secs), actual.map(Duration::from_secs))
        };
        assert!(is_same(None, None) && is_same(Some(60), Some(55)) && is_same(Some(60), Some(65)));
        assert!(!is_same(Some(60), Some(54)) && !is_same(Some(60), Some(66)));
        assert!(!is_same(None, Some(1)) && !is_same(Some(1), None));
        assert!(is_same(Some(4), Some(2)) && !is_same(Some(4), Some(1)));
    }
}
