use crate::row::{MAX_KEY, MAX_VALUE};
use crate::version::Version;
use std::fmt;

/// The maximum number of mutations in one write: 1,000.
pub const MAX_CHANGES: usize = 1000;
/// The maximum total size of the values in one write: 1 MiB.
pub const MAX_WRITE: usize = MAX_VALUE;

/// The reason why an operation was refused. A refused write changes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refused {
    /// The key is invalid. A key must be 1 to 1,024 bytes of text without control characters.
    Key(String),
    /// The total size of the values, given in bytes, exceeds [`MAX_WRITE`].
    TooLarge(usize),
    /// The number of mutations, given here, is zero or exceeds [`MAX_CHANGES`].
    TooMany(usize),
    /// The key appears more than once in the write, whose mutations all share one version.
    Twice(String),
    /// The TTL is not between one millisecond and 100 years.
    Life,
    /// The write would exceed the store's size limit. Holds the current size in bytes.
    Full(u64),
    /// Too many earlier writes are still waiting for the disk or for acknowledgements. Retry later.
    Busy,
    /// The last write to disk failed. The disk may be full or faulty, or a log may have been
    /// deleted or replaced.
    Disk,
    /// The replica has no complete copy, or is handing its data over in order to leave. Retry, or
    /// use another node.
    ReplicaUnavailable,
    /// The condition of a conditional write failed. Holds the key and its current version, or
    /// `None` if it has no value.
    Changed(String, Option<Version>),
    /// The key has no value, so it cannot be deleted.
    Unknown(String),
    /// A [shared key](crate::SHARED_PREFIX) of endpoint state cannot be set to this value or cannot
    /// be deleted. Holds the reason.
    Shared(String),
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refused::Key(key) => {
                let shown: String = key.chars().take(40).collect();
                write!(
                    f,
                    "invalid key {shown:?}: must be 1 to {MAX_KEY} bytes of text without control \
                     characters"
                )
            }
            Refused::TooLarge(size) => write!(
                f,
                "write too large: its values total {size} bytes, but the limit is {MAX_WRITE}"
            ),
            Refused::TooMany(count) => {
                write!(f, "invalid write: it has {count} changes, but must have 1 to {MAX_CHANGES}")
            }
            Refused::Twice(key) => {
                write!(f, "invalid write: key {key:?} is changed more than once")
            }
            Refused::Life => f.write_str(
                "invalid TTL: must be between 1 ms and 100 years; omit it for no expiry",
            ),
            Refused::Full(bytes) => {
                let remedy = "purge the tombstones of deleted keys, delete values, or raise its \
                              size or memory limit on all nodes";
                write!(f, "the key-value store is full at {bytes} bytes: {remedy}")
            }
            Refused::Busy => f.write_str(
                "too many writes are waiting for the disk or for acknowledgements: retry later",
            ),
            Refused::Disk => f.write_str(
                "writing to disk failed: check whether the disk is full or a log was deleted",
            ),
            Refused::ReplicaUnavailable => f.write_str(
                "this node's key-value store is not synced, or the node is leaving: retry, or use \
                 another node",
            ),
            Refused::Changed(key, Some(version)) => {
                write!(f, "conditional write failed: the current version of {key:?} is {version}")
            }
            Refused::Changed(key, None) => {
                write!(f, "conditional write failed: {key:?} has no value")
            }
            Refused::Unknown(key) => write!(f, "key {key:?} not found"),
            Refused::Shared(reason) => f.write_str(reason),
        }
    }
}

impl std::error::Error for Refused {}
