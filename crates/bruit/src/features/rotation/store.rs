//! The file in the data directory that holds the keys, from the first rotation on.
//!
//! The keys have a file of their own, because a log would retain the retired ones.

use super::LOG;
use crate::runtime::disk::read_if_present;
use crate::types::error::StartError;
use bruit_node::KeyRing;
use bruit_node::rotation::Keys;
use std::io;
use std::path::Path;
use tracing::warn;

pub(super) const FILE: &str = "keyring";

/// Checks the keys in a data directory without locking or changing it. This blocks.
///
/// # Errors
/// Returns the error with which a start would fail.
pub fn check_stored_keys(directory: &Path) -> Result<(), StartError> {
    decode(directory, read_if_present(&directory.join(FILE))).map(drop)
}

/// Decodes the result of reading the file. A failure stops the start, because the configured keys
/// alone could revive a retired key.
pub(super) fn decode(
    directory: &Path,
    read: io::Result<Option<Vec<u8>>>,
) -> Result<Option<Keys>, StartError> {
    let failure = |why| StartError::StoredKeys { path: directory.join(FILE), why };
    let bytes = read.map_err(|error| failure(error.to_string()))?;
    bytes.map(Keys::read).transpose().map_err(|damage| {
        failure(format!(
            "{damage}; replace it with the file of another member, or delete it and put the \
             cluster's current key in the key file"
        ))
    })
}

/// Merges the configured keys into the stored ones. Returns whether those need to be saved.
pub(super) fn merge(keys: &mut Keys, file: &KeyRing) -> bool {
    let primary = keys.status().primary();
    let is_changed = keys.merge_file(file);
    let retired = keys.retired_in_file();
    let used = keys.status().keys;
    if keys.has_rotated() && !used.contains(&primary) {
        warn!(
            target: LOG,
            dropped = %primary,
            ?used,
            "the key file has changed and replaces the stored primary key"
        );
    }
    if !retired.is_empty() {
        warn!(
            target: LOG,
            ?retired,
            ?used,
            "the key file lists a retired key; update it. The stored keys apply"
        );
    }
    let left_out: Vec<_> =
        file.ids().filter(|id| !used.contains(id) && !retired.contains(id)).collect();
    if !left_out.is_empty() {
        warn!(
            target: LOG,
            ?left_out,
            "the key file and the stored keys exceed the limit of {} keys",
            KeyRing::MAX
        );
    }
    is_changed && keys.has_rotated()
}
