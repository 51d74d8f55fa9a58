//! The key-value store.

use crate::bytes;
use crate::mirror::Replica;
#[cfg(test)]
use crate::openapi::Operation;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The query of a listing.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ListQuery {
    /// Only include keys that start with this prefix.
    pub prefix: String,
    /// Only include keys after this one: `next` of the previous response.
    pub after: Option<String>,
    /// The maximum number of keys to return.
    #[cfg_attr(test, schemars(range(min = 1, max = 1000), extend("default" = 1000)))]
    pub limit: Option<usize>,
    /// Truncate each value to this many bytes.
    pub cut: Option<usize>,
    /// Group the keys that contain this text after `prefix`, such as `/`. Each group is listed
    /// once, in `prefixes`, and counts as one key towards `limit`.
    pub delimiter: Option<String>,
}

/// The query of a read of one key.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct GetQuery {
    /// If present, with any value: return the entry and its metadata as JSON.
    pub trace: Option<String>,
}

/// A key, its value and its metadata.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Entry {
    /// The value, if it is valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The value in base64, if it is not valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    /// The key.
    pub key: String,
    /// The size of the untruncated value, in bytes.
    pub size: usize,
    /// The version of the value.
    pub version: String,
    /// The node that wrote this version.
    pub by: String,
    /// The time of the write, as Unix time in milliseconds.
    pub at_ms: u64,
    /// The remaining TTL in milliseconds, or null if the value does not expire.
    pub left_ms: Option<u64>,
    /// The peer from which this node received the entry, or null if it was written locally or
    /// loaded from disk.
    pub via: Option<String>,
}

/// One page of a listing. A client that passes the entries through can keep them as JSON.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Entries"))]
pub struct Page<E = Entry> {
    /// The entries, in byte order of their keys.
    #[cfg_attr(test, schemars(length(max = 1000)))]
    pub keys: Vec<E>,
    /// Only with `delimiter`: the common prefix of each group of keys, up to and including the
    /// delimiter, in byte order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(length(max = 1000)))]
    pub prefixes: Option<Vec<String>>,
    /// The last key or prefix of this page. Pass it as `after` to get the next page.
    pub next: Option<String>,
}

/// The query that sets the TTL of a value.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct TtlQuery {
    /// The TTL after which the value expires, such as 30s.
    pub ttl: Option<String>,
}

/// The query that makes a write wait for other nodes.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct AckQuery {
    /// How many nodes must have stored the write, including this one.
    #[cfg_attr(test, schemars(range(min = 1), extend("default" = 1)))]
    pub ack: Option<u32>,
    /// How long to wait for the acknowledgements, at most 50s.
    #[cfg_attr(test, schemars(extend("default" = "5s")))]
    pub wait: Option<String>,
}

/// Changes that are applied atomically.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Batch {
    /// The changes, each to a different key.
    #[cfg_attr(test, schemars(length(min = 1, max = 1000)))]
    pub changes: Vec<Change>,
    /// How many nodes must have stored the write, including this one.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(range(min = 1)))]
    pub ack: Option<u32>,
    /// How long to wait for the acknowledgements, at most 50s. Defaults to 5s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wait: Option<String>,
}

/// A change to one key. Exactly one of `value`, `value_base64` and `delete` must be set.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Change {
    /// The key.
    #[serde(default)]
    #[cfg_attr(test, schemars(!default))]
    pub key: String,
    /// The new value, as text.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The new value in base64, instead of `value`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    /// Delete the key instead of setting a value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub delete: bool,
    /// Skip the delete, instead of refusing the batch, if the key has no value. If every change is
    /// skipped, the response has version 0-0 and no disks.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub if_exists: bool,
    /// The TTL after which the value expires, such as 30s.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ttl: Option<String>,
    /// The version that the key must have on this node, or `none` if it must have no value.
    #[serde(rename = "if", skip_serializing_if = "Option::is_none")]
    pub only_if: Option<String>,
}

/// The result of a write.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Written {
    /// The key, unless the write was a batch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The number of changes in the batch.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub changes: Option<usize>,
    /// The new version of all keys in the write.
    pub version: String,
    /// The number of nodes that have persisted the write to disk.
    pub disks: u32,
    /// The number of nodes without a data directory that hold the write in memory.
    pub memories: u32,
}

/// The query of a delete by prefix.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DeleteQuery {
    /// Delete the keys that start with this. It must not be empty unless `all` is true.
    pub prefix: String,
    /// Delete every key.
    pub all: bool,
    /// Delete one batch of at most this many keys.
    #[cfg_attr(test, schemars(range(min = 1, max = 1000)))]
    pub limit: Option<usize>,
    /// Only keys after this one: `next` of the previous response.
    pub after: Option<String>,
}

/// The result of a delete by prefix.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Deleted {
    /// The number of keys that were deleted.
    pub deleted: usize,
    /// If `limit` was reached and more keys match: the value for `after` in the next request.
    pub next: Option<String>,
}

keywords! {
    /// The sync state of a replica.
    pub enum SyncState {
        Discovering = "discovering",
        Bootstrapping = "bootstrapping",
        Degraded = "degraded",
        CatchingUp = "catching-up",
        Synced = "synced",
    }
}

keywords! {
    /// A coarser form of [`SyncState`].
    pub enum Stage {
        Discovering = "looking",
        Incomplete = "filling",
        Readable = "whole",
    }
}

/// The status of the local replica.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Database"))]
#[serde(default)]
pub struct ReplicaStatus {
    /// The sync state. Only `catching-up` and `synced` serve reads and writes.
    pub state: SyncState,
    /// Whether the store lets `/readyz` pass.
    pub ready: bool,
    /// The reason that the replica is not synced, and the remedy.
    pub reason: Option<String>,
    /// Why the replica may lack writes that other members have, in words that follow "the agent
    /// is": it is cut off, catching up or diverged, its repair has stalled, or a replica is dead.
    /// Absent if none applies.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stale: Option<String>,
    /// Progress of the running transfer.
    #[cfg_attr(test, schemars(range(min = 0, max = 1)))]
    pub progress: Option<f64>,
    /// The estimated number of entries that this replica lacks, from its largest difference from a
    /// peer.
    pub lag: u64,
    /// The time since this replica last matched a peer, in milliseconds.
    pub last_comparison_ms: Option<u64>,
    /// A coarser form of `state`: `looking` is `discovering`, `filling` is `bootstrapping` or
    /// `degraded`, and `whole` is `catching-up` or `synced`, in which the replica is readable.
    pub stage: Stage,
    /// The database id, or zero if it has none yet.
    pub id: String,
    /// A checksum of all entries. Replicas with equal contents have equal checksums.
    pub sum: String,
    /// The number of keys that have a value.
    pub keys: usize,
    /// The number of tombstones.
    pub deleted: usize,
    /// The part of `bytes` that the tombstones take.
    pub tombstone_bytes: u64,
    /// The id of the last purge that this replica has applied, or zero if there was none.
    pub generation: String,
    /// The time of the newest purged tombstone, as Unix time in milliseconds, or null if there was
    /// no purge.
    pub horizon_ms: Option<u64>,
    /// Whether this replica is applying a purge.
    pub purging: bool,
    /// The memory in use, in bytes.
    pub bytes: u64,
    /// The memory limit, in bytes.
    pub max: u64,
    /// The number of changes not yet persisted to the local disk.
    pub unsaved: usize,
    /// Whether the last disk write failed.
    pub failing: bool,
    /// The other members that hold the same database.
    pub members: Vec<String>,
    /// The conflicting members: they hold an independently created database, or have diverged.
    /// Nothing is replicated to or from them until a merge.
    pub apart: Vec<String>,
    /// The members that hold another part of this database, because one part was purged without the
    /// other. Those that run are in `apart` too.
    pub diverged: Vec<String>,
    /// Always empty, because any two databases can be merged.
    pub unmergeable: Vec<String>,
    /// The members that have yet to report their generation to this purged replica.
    pub outdated: Vec<String>,
    /// Whether an operator has created this replica, or accepted it as complete, since the agent
    /// started. Absent if not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub accepted: bool,
}

/// The query of a merge.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MergeQuery {
    /// Accept an incomplete copy even if the complete replicas have missed its last purge. They
    /// may then drop the old keys that it lacks.
    pub force: bool,
}

/// What a merge would do now.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct MergePreview {
    /// Whether the merge would be refused.
    pub refused: bool,
    /// Its effect or the cause of the refusal, for humans.
    pub detail: String,
}

/// The result of a merge.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Merged {
    /// The members whose databases are being merged. Empty if an incomplete copy was accepted.
    pub with: Vec<String>,
    /// The members of `with` that had diverged, so that deleted keys may return. Absent if there
    /// are none.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub diverged: Vec<String>,
    /// Always absent, because any two databases can be merged.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unmergeable: Vec<String>,
    /// Whether this agent's database has been purged. Absent if not.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub purged: bool,
}

/// The query of a watch.
#[derive(Debug, Default, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct WatchQuery {
    /// Only include keys that start with this prefix.
    pub prefix: String,
    /// The cursor to resume from, as in Last-Event-ID. With 0-0, the stream starts with all
    /// existing keys.
    pub from: Option<String>,
    /// Truncate each value to this many bytes.
    pub cut: Option<usize>,
    /// Send a `replica` event at the start, as each keep-alive, and before the first change that
    /// follows a change of the cluster's id or of the replica's readiness. The stream ends after a
    /// `gap`, without a snapshot.
    pub replica: bool,
    /// Leave out the keys that start with one of these prefixes, one on each line.
    pub except: String,
    /// Leave out the copies that mirrors have brought from other clusters.
    pub own: bool,
}

keywords! {
    /// The kind of a [`WatchEvent`].
    pub enum WatchKind {
        Put = "put",
        Gone = "gone",
        Gap = "gap",
        CaughtUp = "caught",
        Replica = "replica",
    }
}

/// An event of a watch. A `put` has all fields of an entry, and a `gone` has `key`, `version` and
/// `by`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Change"))]
#[serde(default)]
pub struct WatchEvent {
    /// `put`: a key was set. `gone`: a key was removed. `gap`: some changes are no longer
    /// available, so all current keys follow as `put` events, ending with `caught`.
    pub kind: WatchKind,
    /// The cursor of this event. Pass it as `from` or `Last-Event-ID` to resume after the event.
    pub place: String,
    /// The value, if it is valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// The value in base64, if it is not valid UTF-8.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_base64: Option<String>,
    /// The key.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key: Option<String>,
    /// The size of the untruncated value, in bytes.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub size: Option<usize>,
    /// The version of the value or tombstone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The node that wrote this version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// The time of the write, as Unix time in milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub at_ms: Option<u64>,
    /// The remaining TTL in milliseconds, or null if the value does not expire.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("x-nullable" = true)))]
    pub left_ms: Option<Option<u64>>,
    /// The peer from which this node received the entry, or null if it was written locally or
    /// loaded from disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[cfg_attr(test, schemars(extend("x-nullable" = true)))]
    pub via: Option<Option<String>>,
    /// Only in a `replica` event: the replica that sends the stream.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replica: Option<Replica>,
}

impl Change {
    /// Creates a change that sets `key` to `value`, with an optional TTL.
    pub fn put(key: &str, value: &[u8], ttl: Option<Duration>) -> Change {
        let ttl = ttl.map(|ttl| humantime::format_duration(ttl).to_string());
        let (value, value_base64) = bytes::encode(value, usize::MAX);
        Change { key: key.into(), value, value_base64, ttl, ..Change::default() }
    }

    /// Creates a change that deletes `key`.
    pub fn delete(key: &str) -> Change {
        Change { key: key.into(), delete: true, ..Change::default() }
    }

    /// Makes a delete succeed even if the key has no value, so that the change can be retried.
    #[must_use]
    pub fn repeatable(self) -> Change {
        Change { if_exists: self.if_exists || self.delete, ..self }
    }

    /// Returns the decoded value, or `None` for a delete.
    pub fn value(&self) -> Result<Option<Vec<u8>>, String> {
        match (&self.value, &self.value_base64, self.delete) {
            (Some(text), None, false) => Ok(Some(text.clone().into_bytes())),
            (None, Some(text), false) => {
                bytes::from_base64(text).map(Some).map_err(|e| format!("value_base64: {e}"))
            }
            (None, None, true) => Ok(None),
            _ => {
                Err("specify exactly one of `value`, `value_base64` and `\"delete\": true`".into())
            }
        }
    }
}

impl Entry {
    /// Returns the decoded value.
    pub fn bytes(&self) -> Vec<u8> {
        match (&self.value, &self.value_base64) {
            (Some(text), _) => text.clone().into_bytes(),
            (None, encoded) => encoded
                .as_deref()
                .and_then(|text| bytes::from_base64(text).ok())
                .unwrap_or_default(),
        }
    }
}

impl WatchEvent {
    /// Creates the event for a key that was set, without its cursor.
    pub fn put(
        Entry { value, value_base64, key, size, version, by, at_ms, left_ms, via }: Entry,
    ) -> WatchEvent {
        WatchEvent {
            kind: WatchKind::Put,
            place: String::new(),
            value,
            value_base64,
            key: Some(key),
            size: Some(size),
            version: Some(version),
            by: Some(by),
            at_ms: Some(at_ms),
            left_ms: Some(left_ms),
            via: Some(via),
            replica: None,
        }
    }
}

#[cfg(test)]
pub(crate) fn operations() -> Vec<Operation> {
    vec![
        Operation::new("get", "/v1/kv")
            .id("list_keys")
            .read_scope_per_key()
            .summary(
                "List one page of keys and their values, in byte order. A page may be short; \
                 continue until one is empty.",
            )
            .query::<ListQuery>()
            .json::<Page>("A page of entries. An empty page marks the end."),
        Operation::new("post", "/v1/kv")
            .id("apply_batch")
            .scope_per_key()
            .summary(
                "Apply a batch atomically on this node: at most 1,000 changes with 1 MiB of \
                 values in total. `ack` and `wait` may be in the query or the body.",
            )
            .query::<AckQuery>()
            .query::<crate::mirror::DifferenceQuery>()
            .body::<Batch>()
            .json::<Written>("The new version, and the number of replicas that stored the write."),
        Operation::new("delete", "/v1/kv")
            .id("delete_prefix")
            .scope_per_key()
            .summary(
                "Delete the keys under a prefix, in atomic batches of up to 1,000. `ack` and \
                 `wait` apply to each batch. After an error, including 504 `timeout` when there \
                 are too many keys for one request, repeat the request to delete the rest.",
            )
            .query::<DeleteQuery>()
            .query::<AckQuery>()
            .json::<Deleted>("How many keys were deleted."),
        Operation::new("get", "/v1/kv/{key}")
            .id("get_key")
            .read_scope_per_key()
            .summary("Get the value of a key. Its version is returned as the ETag.")
            .path("key", "The key. Slashes need not be escaped.")
            .query::<GetQuery>()
            .header(
                "If-Match",
                "`*` or a list of ETags, compared strongly: 412 unless the key has a value with \
                 one of these versions.",
            )
            .header(
                "If-None-Match",
                "`*` or a list of ETags, compared weakly: 304 if the key has a value with one of \
                 these versions.",
            )
            .bytes("The value. With `trace`, it is an `Entry` in `application/json` instead.")
            .empty_response(304, "The key's version matches If-None-Match."),
        Operation::new("put", "/v1/kv/{key}")
            .id("put_key")
            .scope_per_key()
            .summary("Set a key to the request body, which may be up to 1 MiB.")
            .path("key", "The key. Slashes need not be escaped.")
            .query::<TtlQuery>()
            .query::<AckQuery>()
            .header(
                "If-Match",
                "`*` or a list of ETags, compared strongly: 412 unless the key has a value with \
                 one of these versions.",
            )
            .header(
                "If-None-Match",
                "`*` or a list of ETags, compared weakly: 412 if the key has a value with one of \
                 these versions.",
            )
            .bytes_body()
            .json::<Written>("The new version, and the number of replicas that stored the write."),
        Operation::new("delete", "/v1/kv/{key}")
            .id("delete_key")
            .scope_per_key()
            .summary("Delete a key. A key without a value is a 404, regardless of preconditions.")
            .path("key", "The key. Slashes need not be escaped.")
            .query::<AckQuery>()
            .header(
                "If-Match",
                "`*` or a list of ETags, compared strongly: 412 unless the key has a value with \
                 one of these versions.",
            )
            .header(
                "If-None-Match",
                "`*` or a list of ETags, compared weakly: 412 if the key has a value with one of \
                 these versions.",
            )
            .json::<Written>(
                "The version of the delete, and the number of replicas that stored it.",
            ),
        Operation::new("get", "/v1/database")
            .id("get_replica_status")
            .scope("read")
            .summary(
                "Get the status of the local replica: its sync state, size and unsaved changes, \
                 and the other replicas.",
            )
            .json::<ReplicaStatus>("The status of the local replica."),
        Operation::new("get", "/v1/database/stream")
            .id("watch_keys")
            .read_scope_per_key()
            .summary(
                "Watch keys for changes, as server-sent events whose ids are cursors. Keep-alives \
                 advance the cursor. Like any read, returns 503 on a node that is not synced.",
            )
            .query::<WatchQuery>()
            .stream::<WatchEvent>(),
        Operation::new("get", "/v1/database/merge")
            .id("preview_merge")
            .scope("read")
            .summary("Describe what a merge would do to this agent now, without changing anything.")
            .query::<MergeQuery>()
            .json::<MergePreview>("The effect of the merge."),
        Operation::new("post", "/v1/database/merge")
            .id("merge_databases")
            .scope("admin")
            .summary(
                "Merge this database with the independently created databases of other members, \
                 or accept an incomplete copy as complete. Fails with the problem \
                 `nothing-to-merge` if neither applies, or with `needs-force` or `merge-refused`.",
            )
            .query::<MergeQuery>()
            .json::<Merged>("The members whose databases are being merged with this one."),
    ]
}
