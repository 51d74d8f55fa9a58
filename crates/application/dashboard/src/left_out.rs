//! Finds the members that a request to a group leaves out.

use bruit::stacks::Stack;
use bruit::{Filter, Node, Stopped};
use bruit_api::left_out::LeftOut;
use std::sync::Arc;

/// Returns the dead members of `group`, however long ago they failed. It omits those in `missing`,
/// which were asked before they died. A node that has partial membership, or is switching to or
/// from it, does not know the dead.
pub async fn left_out(
    node: &Node,
    group: &Filter,
    missing: &[Arc<str>],
) -> Result<LeftOut, Stopped> {
    let group = group.clone();
    let read = move |stack: &Stack| {
        if stack.view().is_some() {
            return Vec::new();
        }
        let dead = stack.swim().missing().iter().map(|member| &member.record);
        dead.filter(|record| group.matches(record.name(), record.tags()))
            .map(|record| record.name().to_owned())
            .collect()
    };
    let mut dead: Vec<String> = node.handle().inspect(read).await?;
    dead.retain(|name| !missing.iter().any(|asked| **asked == **name));
    Ok(LeftOut::new(dead))
}
