use crate::row::{MAX_KEY, MAX_VALUE};
use crate::stamp::Stamp;
use std::fmt;

/// The most changes in one write: 1,000.
pub const MAX_CHANGES: usize = 1000;
/// The most bytes that the values of one write have together: 1 MiB.
pub const MAX_WRITE: usize = MAX_VALUE;

/// Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refused {
    /// A key has 1 to 1,024 bytes of text without control characters.
    Key(String),
    /// So many bytes are more than one write may have.
    TooLarge(usize),
    /// So many changes are none, or more than one write may have.
    TooMany(usize),
    /// A key is changed twice: one write has one version for it.
    Twice(String),
    /// A value that ends must last a millisecond at least, and a hundred years at most.
    Life,
    /// The database has so many bytes, which is all that it may.
    Full(u64),
    /// The disk has not taken what was written before.
    Busy,
    /// The disk lost what was written last: it is full, or broken.
    Disk,
    /// The replica has no complete copy, or is handing its data over in order to leave. Retry, or use another node.
    NotWhole,
    /// The key has another version than expected; nothing: it has no value.
    Changed(String, Option<Stamp>),
    /// There is nothing to delete.
    Unknown(String),
    /// A [shared key](crate::SHARED) of endpoint state may not have this value, or not be deleted, and why.
    Shared(String),
}

impl fmt::Display for Refused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Refused::Key(key) => {
                let shown: String = key.chars().take(40).collect();
                write!(f, "{shown:?} is no key: give 1 to {MAX_KEY} bytes of text without control characters")
            }
            Refused::TooLarge(size) => write!(f, "{size} bytes in one write; {MAX_WRITE} are the most"),
            Refused::TooMany(count) => write!(f, "{count} changes in one write; give 1 to {MAX_CHANGES}"),
            Refused::Twice(key) => write!(f, "{key:?} is changed twice in one write"),
            Refused::Life => f.write_str("a value lasts a millisecond to a hundred years, or for good"),
            Refused::Full(bytes) => {
                let remedy = "raise its size or memory limit on all nodes, or delete values (each leaves a 64-byte tombstone)";
                write!(f, "the key-value store is full at {bytes} bytes: {remedy}")
            }
            Refused::Busy => f.write_str("the disk has not taken yet what was written before: try again"),
            Refused::Disk => f.write_str("the disk does not take what is written: is it full?"),
            Refused::NotWhole => {
                f.write_str("this node's key-value store is not synced, or the node is leaving: retry, or use another node")
            }
            Refused::Changed(key, Some(stamp)) => write!(f, "{key:?} has version {stamp} by now"),
            Refused::Changed(key, None) => write!(f, "{key:?} has no value"),
            Refused::Unknown(key) => write!(f, "there is no key {key:?}"),
            Refused::Shared(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for Refused {}
