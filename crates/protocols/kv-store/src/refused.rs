use crate::row::{MAX_KEY, MAX_VALUE};
use crate::version::Version;

/// The maximum number of mutations in one write: 1,000.
pub const MAX_CHANGES: usize = 1000;
/// The maximum total size of the values in one write: 1 MiB.
pub const MAX_WRITE: usize = MAX_VALUE;

/// The reason why an operation was refused. A refused write changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// The key is invalid. A key must be 1 to 1,024 bytes of text without control characters.
    #[error(
        "invalid key {:?}: must be 1 to {MAX_KEY} bytes of text without control characters",
        .0.chars().take(40).collect::<String>()
    )]
    Key(String),
    /// The total size of the values, given in bytes, exceeds [`MAX_WRITE`].
    #[error("write too large: its values total {0} bytes, but the limit is {MAX_WRITE}")]
    TooLarge(usize),
    /// The number of mutations, given here, is zero or exceeds [`MAX_CHANGES`].
    #[error("invalid write: it has {0} changes, but must have 1 to {MAX_CHANGES}")]
    TooMany(usize),
    /// The key appears more than once in the write, whose mutations all share one version.
    #[error("invalid write: key {0:?} is changed more than once")]
    Twice(String),
    /// The TTL is not between one millisecond and 100 years.
    #[error("invalid TTL: must be between 1 ms and 100 years; omit it for no expiry")]
    Life,
    /// The write would exceed the store's size limit. Holds the current size in bytes.
    #[error(
        "the key-value store is full at {0} bytes: purge the tombstones of deleted keys, delete \
         values, or raise its size or memory limit on all nodes"
    )]
    Full(u64),
    /// Too many earlier writes are still waiting for the disk or for acknowledgements. Retry later.
    #[error("too many writes are waiting for the disk or for acknowledgements: retry later")]
    Busy,
    /// The last write to disk failed. The disk may be full or faulty, or a log may have been
    /// deleted or replaced.
    #[error("writing to disk failed: check whether the disk is full or a log was deleted")]
    Disk,
    /// The replica has no complete copy, or is handing its data over in order to leave. Retry, or
    /// use another node.
    #[error(
        "this node's key-value store is not synced, or the node is leaving: retry, or use \
         another node"
    )]
    ReplicaUnavailable,
    /// The condition of a conditional write failed. Holds the key and its current version, or
    /// `None` if it has no value.
    #[error("conditional write failed: {}", describe_version(.0, *.1))]
    Changed(String, Option<Version>),
    /// The key has no value, so it cannot be deleted.
    #[error("key {0:?} not found")]
    Unknown(String),
    /// A [shared key](crate::SHARED_PREFIX) of endpoint state cannot be set to this value or cannot
    /// be deleted. Holds the reason.
    #[error("{0}")]
    Shared(String),
}

fn describe_version(key: &str, version: Option<Version>) -> String {
    match version {
        Some(version) => format!("the current version of {key:?} is {version}"),
        None => format!("{key:?} has no value"),
    }
}
