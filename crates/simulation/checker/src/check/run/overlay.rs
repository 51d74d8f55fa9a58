//! The invariant of partial membership: O1.

use super::Run;
use bruit_proto::PeerId;
use std::collections::BTreeMap;

impl Run<'_> {
    /// Checks that all neighbour links are symmetric and that the overlay is connected (O1).
    pub(super) fn check_overlay(&self) -> Result<(), (u32, String)> {
        let neighbour_ids = |i: u32| -> Vec<PeerId> {
            let view = self.cluster.protocol(i).view();
            view.into_iter()
                .flat_map(|view| view.neighbours())
                .map(|descriptor| descriptor.id())
                .collect()
        };
        let all: BTreeMap<PeerId, (u32, Vec<PeerId>)> =
            self.members().map(|(i, process)| (process.id, (i, neighbour_ids(i)))).collect();
        for (id, (node, neighbour_ids)) in &all {
            if let Some(peer) = neighbour_ids
                .iter()
                .find(|peer| all.get(peer).is_none_or(|(_, theirs)| !theirs.contains(id)))
            {
                return Err((
                    *node,
                    format!("lists {peer:?} as a neighbour, but the link is not mutual"),
                ));
            }
        }
        let Some(first) = all.keys().next() else { return Ok(()) };
        let mut visited = vec![*first];
        let mut next = 0;
        while let Some(id) = visited.get(next).copied() {
            next += 1;
            let new: Vec<PeerId> =
                all[&id].1.iter().copied().filter(|peer| !visited.contains(peer)).collect();
            visited.extend(new);
        }
        match all.iter().find(|(id, _)| !visited.contains(id)) {
            Some((_, (node, _))) => Err((
                *node,
                format!(
                    "is disconnected from node {}, whose component has {} nodes",
                    all[first].0,
                    visited.len()
                ),
            )),
            None => Ok(()),
        }
    }
}
