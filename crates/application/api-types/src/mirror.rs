//! The requests with which a mirror compares the key-value stores of two clusters, and copies keys.

#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};

/// The size of the values at which the response to a [`Lookup`] ends.
pub const LOOKUP_BYTES: usize = 256 << 10;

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
    /// Whether it accepts copies, and reports versions and origins. An agent of 0.8.0 does not.
    pub copies: bool,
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
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DigestQuery {
    /// Only include keys that start with this prefix.
    pub prefix: String,
    /// Only include keys after this one.
    pub after: Option<String>,
    /// The maximum number of keys in the page.
    #[cfg_attr(test, schemars(range(min = 1, max = 1000), extend("default" = 1000)))]
    pub limit: Option<usize>,
    /// Omit the keys without a TTL if the page has this digest.
    pub unless: Option<String>,
    /// Leave out the keys that start with one of these prefixes, one on each line.
    pub except: String,
    /// Include the origin of each key, also in the page's digest.
    pub origins: bool,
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
    /// With `origins`: a hash of the id of the cluster that first wrote the value.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub origin: Option<String>,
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
    /// The version of the value or tombstone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The size of the untruncated value, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<usize>,
    /// For how many milliseconds an older value may still exist, which a tombstone must hide.
    /// Absent if that lasts until a purge.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_ms: Option<u64>,
}

impl KeyState {
    /// Returns whether the key has a value.
    pub fn has_value(&self) -> bool {
        self.value.is_some() || self.value_base64.is_some()
    }
}

/// The keys that a mirror offers to its destination.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Copies {
    /// The id of the destination's cluster. Any other refuses the request.
    pub cluster: String,
    /// Also replace newer entries.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub force: bool,
    /// The offers, each for a different key, with at most 1 MiB of values in total.
    #[cfg_attr(test, schemars(length(min = 1, max = 1000)))]
    pub keys: Vec<Offer>,
}

/// The state of a key at the source. Exactly one of `value`, `value_base64` and `deleted` must be
/// set.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Offer {
    /// The key.
    pub key: String,
    /// The version, whose writer must be that of a copy: the bits 10, 29 bits of the origin, 32 of
    /// the first writer's id, and one that is set if the timestamp is not the original one.
    pub version: String,
    /// The value, as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The value in base64, instead of `value`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    /// Whether this is a tombstone.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deleted: bool,
    /// The remaining TTL in milliseconds, if the value expires.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub left_ms: Option<u64>,
    /// As in the result of a lookup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub keep_ms: Option<u64>,
}

keywords! {
    /// What became of an offer. `overwritten`: it was stored in place of another value that was
    /// written in this cluster. `ahead`: this cluster keeps a newer value. The rest are the codes
    /// of problems.
    pub enum Outcome {
        Stored = "stored",
        Overwritten = "overwritten",
        Skipped = "skipped",
        Ahead = "ahead",
        Full = "full",
        DiskFailing = "disk-failing",
        OutOfBounds = "out-of-bounds",
    }
}

impl Outcome {
    /// Returns whether the key has changed.
    pub fn is_stored(&self) -> bool {
        matches!(self, Outcome::Stored | Outcome::Overwritten)
    }
}

/// The result of a request to store copies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Copied {
    /// The replica that has answered. If it is not ready, it may be unable to pass the copies on.
    pub replica: Replica,
    /// The outcome of each offer, in the order of the request.
    #[cfg_attr(test, schemars(length(max = 1000)))]
    pub keys: Vec<Outcome>,
    /// The description of the first problem, for humans.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<String>,
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/database/digests")
            .id("list_digests")
            .read_scope_per_key()
            .summary("List one page of keys with the digests of their values, in byte order.")
            .query::<DigestQuery>()
            .json::<Digests>("A page of digests."),
        Operation::new("post", "/v1/database/lookup")
            .id("look_up_entries")
            .read_scope_per_key()
            .summary("Get the values or tombstones of several keys. This changes nothing.")
            .body::<Lookup>()
            .json::<Found>("The state of each key."),
        Operation::new("post", "/v1/database/copy")
            .id("copy_entries")
            .scope_per_key()
            .summary(
                "Offer the values and tombstones of another cluster, with their versions. Each key \
                 is stored, skipped or refused by itself. This also needs the scope to read them.",
            )
            .body::<Copies>()
            .json::<Copied>("The outcome for each key."),
    ]
}
