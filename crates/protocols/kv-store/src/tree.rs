//! The shape of the broadcast tree.
//!
//! An update names the [`Root`] from which the ring of ids is divided among the children.

use bruit_data_structures::{Segment, SpanningTree};
use bruit_proto::{PeerId, Peers, Sorted};
use std::collections::BTreeMap;

/// The maximum number of zones, since the writer has a stream to each.
const MAX_ZONES: usize = 32;

/// The start of the ring of ids that a broadcast tree divides into subtrees.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Root {
    /// The tree of a large write in a cluster with zones. The writer sends one copy to each other
    /// zone, and every receiver relays only within its own.
    Zoned,
    /// The ordinary tree, which starts at the writer.
    Writer(PeerId),
}

impl Root {
    /// Returns the id at which the ring starts. That of a zoned tree belongs to no node.
    pub(crate) fn id(self) -> PeerId {
        match self {
            Root::Zoned => PeerId::NONE,
            Root::Writer(writer) => writer,
        }
    }

    pub(crate) fn from_id(id: PeerId) -> Root {
        if id == PeerId::NONE { Root::Zoned } else { Root::Writer(id) }
    }

    /// Returns the distance from the root to `peer` along the ring, in which segments are measured.
    pub(crate) fn offset(self, peer: PeerId) -> u64 {
        peer.0.wrapping_sub(self.id().0)
    }

    /// Returns the segment from the id `first` to the id `last`, unless it is empty.
    pub(crate) fn segment(self, first: PeerId, last: PeerId) -> Option<Segment> {
        Segment::between(self.offset(first), self.offset(last))
    }

    /// Returns the id at which `segment` ends.
    pub(crate) fn last_of(self, segment: Segment) -> PeerId {
        PeerId(self.id().0.wrapping_add(segment.last()))
    }
}

/// The tree of `root`, as the local node sees it.
#[derive(Clone, Copy)]
pub(crate) struct Tree<'a> {
    /// The other replicas, sorted by id.
    pub(crate) replicas: &'a [PeerId],
    pub(crate) members: &'a dyn Peers,
    pub(crate) me: PeerId,
    pub(crate) root: Root,
    pub(crate) fan_out: u32,
}

impl Tree<'_> {
    /// Returns the root for a large local write.
    pub(crate) fn root_for_bulk(&self) -> Root {
        let has_zones = (1..MAX_ZONES).contains(&self.gateways().len());
        if has_zones { Root::Zoned } else { Root::Writer(self.me) }
    }

    /// Returns the children of `holder` in its segment, each with its own segment.
    pub(crate) fn children(&self, segment: Segment, holder: PeerId) -> Vec<(PeerId, Segment)> {
        let Tree { me, fan_out, .. } = *self;
        let root = self.root.id();
        if self.root != Root::Zoned {
            return SpanningTree { peers: &Sorted(self.replicas), me, root, fan_out }
                .children(segment, holder);
        }
        let zone = self.members.zone(holder);
        let in_zone: Vec<PeerId> =
            self.replicas.iter().copied().filter(|peer| self.members.zone(*peer) == zone).collect();
        let tree = SpanningTree { peers: &Sorted(&in_zone), me: holder, root, fan_out };
        if segment != Segment::ALL {
            return tree.children(segment, holder);
        }
        // The writer holds the whole ring, although it is not the first node on it.
        let mut children = SpanningTree { me: root, ..tree }.children(segment, root);
        // The segment that contains the writer is cut there, so that the write does not return.
        let writer = tree.offset(me);
        let contains_writer = |(child, segment): &(PeerId, Segment)| {
            (tree.offset(*child)..=segment.last()).contains(&writer)
        };
        if let Some(at) = children.iter().position(contains_writer) {
            let (child, segment) = children.remove(at);
            let next = in_zone.iter().find(|peer| **peer > me).map(|next| (*next, segment.last()));
            for (holder, last) in [(child, writer - 1)].into_iter().chain(next) {
                children
                    .extend(Segment::between(tree.offset(holder), last).map(|part| (holder, part)));
            }
        }
        for gateway in self.gateways().into_values() {
            children.extend(
                Segment::between(tree.offset(gateway), u64::MAX).map(|rest| (gateway, rest)),
            );
        }
        children
    }

    /// Returns the first replica of each other zone. Replicas without a zone count as one zone.
    fn gateways(&self) -> BTreeMap<Option<&str>, PeerId> {
        let mut gateways = BTreeMap::new();
        for peer in self.replicas {
            gateways.entry(self.members.zone(*peer)).or_insert(*peer);
        }
        gateways.remove(&self.members.zone(self.me));
        gateways
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::mix;

    #[test]
    fn zoned_write_reaches_every_replica_once_and_not_its_writer() {
        let mut ids: Vec<PeerId> = (1..=40).map(|i| PeerId(mix(i))).collect();
        ids.sort_unstable();
        let others = |me| Vec::from_iter(ids.iter().copied().filter(|peer| *peer != me));
        for writer in &ids {
            let mut reached = Vec::new();
            let mut holders = vec![(*writer, Segment::ALL)];
            while let Some((me, segment)) = holders.pop() {
                let replicas = &others(me);
                let members = &Sorted(replicas);
                let tree = Tree { replicas, members, me, root: Root::Zoned, fan_out: 4 };
                let children = tree.children(segment, me);
                reached.extend(children.iter().map(|(child, _)| *child));
                holders.extend(children);
            }
            reached.sort_unstable();
            assert_eq!(reached, others(*writer));
        }
    }
}
