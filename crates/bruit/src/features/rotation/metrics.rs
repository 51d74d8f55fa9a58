//! The metrics of key rotation.

use super::member::NodeKeys;
use crate::node::Node;
use crate::types::error::Stopped;
use crate::types::exposition::Exposition;

pub(in crate::features) async fn write(page: &mut Exposition, node: &Node) -> Result<(), Stopped> {
    let Some(keys) = NodeKeys::of(node) else { return Ok(()) };
    let status = keys.status();
    let sample = |is_set: bool| (String::new(), u8::from(is_set));
    page.family(
        "key_file_outdated",
        "gauge",
        "1 if the key file, as last read, would not let a node without its data directory join.",
        status.as_ref().map(|status| sample(status.is_file_outdated)),
    );
    page.family(
        "key_rotation_unfinished",
        "gauge",
        "1 if a key rotation has begun at this node, and has not retired the old keys.",
        status.map(|status| sample(status.proposal.is_some())),
    );
    page.check("stored", keys.write_error().is_none());
    Ok(())
}
