//! The outcomes of a key-value write that [`CallError`](crate::CallError) contains.
//! [`kv`](crate::kv) exports them.

use bruit_stacks::kv::{Durability, Version};

/// The result of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Written {
    /// The new version of every key in the write.
    pub version: Version,
    /// The number of nodes that have stored the write, on disk or, if they have no data directory,
    /// in memory.
    pub durability: Durability,
}

impl Written {
    /// Returns the number of nodes that have stored the write.
    pub fn durability(&self) -> Durability {
        self.durability
    }
}

/// A request that contradicts itself or is ambiguous. Nothing was written.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidWrite {
    /// The named option precedes the first of several changes.
    #[error(
        "`{0}` precedes the first of several changes, so its key is ambiguous: call it after each \
         change that it applies to"
    )]
    AmbiguousOption(&'static str),
    /// The change of this key has two different `only_if` conditions.
    #[error(
        "{0:?} has two different `only_if` conditions, which cannot both hold: use `if_match` to \
         accept several versions"
    )]
    ConflictingConditions(String),
    /// A delete by prefix has an empty prefix.
    #[error("an empty prefix would delete every key: give a prefix, or use `DeletePrefix::all()`")]
    EmptyPrefix,
}
