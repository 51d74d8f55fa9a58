//! The cluster-wide shared keys of endpoint state, which are stored in the database.

use crate::version::Version;

/// The prefix of the shared keys of endpoint state. A database that holds only such keys counts as
/// empty, so it never conflicts with an independently created one.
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
