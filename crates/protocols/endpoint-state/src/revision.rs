//! The announcement of a node's wire revision.

use crate::{Key, Value};

/// The key under which a node announces its wire revision.
pub const REVISION_KEY: &str = "bruit.wire";
/// The unlisted key under which a node without other announcements does so.
pub const REVISION_MARKER_KEY: &str = "bruit.wire.unlisted";
const MARKER_PREFIX: &str = "wire/";

/// Returns whether a value is the one that
/// [`State::announce_revision`](crate::State::announce_revision) publishes.
#[doc(hidden)]
pub fn is_revision_marker(key: &Key, value: &str) -> bool {
    !key.is_shared()
        && &*key.name == REVISION_MARKER_KEY
        && value.strip_prefix(MARKER_PREFIX).is_some_and(|revision| revision.parse::<u8>().is_ok())
}

pub(crate) fn encode(revision: u8, version: u64) -> (Key, Value) {
    let text = format!("{MARKER_PREFIX}{revision}");
    (Key::own(REVISION_MARKER_KEY), Value { value: text.into(), version, stamp: None })
}
