//! What the agent needs for its commands. This is not part of the stable API.

use super::member::NodeKeys;
use super::setup::Participation;
use crate::node::Node;
use crate::node::settings::Builder;
use crate::types::error::Stopped;
use bruit_node::{KeyId, KeyRing};

pub use super::coordinator::{StepOptions, StepReport, step};
pub use super::store::check_stored_keys;
pub use super::survey::member_statuses;
pub use bruit_node::rotation::{Coordinator, Status, parse_key_id};

/// Like [`Builder::key_rotation`], but the node starts whatever its other settings are.
pub fn enable(mut builder: Builder) -> Builder {
    builder.features.set(Participation::IfPossible);
    builder
}

/// Waits until the node has tried to store the keys in use, and has published their ids.
///
/// # Errors
/// Returns [`Stopped`] if the node has stopped.
///
/// # Cancel safety
/// This method is cancel safe.
pub async fn flush(node: &Node) -> Result<(), Stopped> {
    match NodeKeys::of(node) {
        Some(keys) => keys.flush().await,
        None => Ok(()),
    }
}

/// Returns a key that came from a rotation.
///
/// # Cancel safety
/// This method is cancel safe.
pub async fn export(node: &Node, id: KeyId) -> Option<KeyRing> {
    NodeKeys::of(node)?.export(id).await
}

/// Returns why the keys could not be written to the data directory, even if encryption is off.
pub fn write_error(node: &Node) -> Option<String> {
    NodeKeys::of(node)?.write_error()
}
