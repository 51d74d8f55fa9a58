use bruit_proto::{PeerId, Peers};

/// A spanning tree that each node derives from the ring of ids, so that nodes with the same members
/// agree on it.
///
/// The tree of fan-out f is built by k-ary search (El-Ansary, Alima, Brand, Haridi 2003, "Efficient
/// broadcast in structured P2P networks"). The first node in a segment of the ring is the segment's
/// *holder*. The segment is split into f equal parts, and the first node of each part is a child of
/// the holder. If the segment has at most f other nodes, all of them are children.
///
/// Hashed ids are uniform, so the depth is about log_f n. If all nodes of a segment fall into one
/// part, that part is split again immediately, so clustered ids add no hops. A node that leaves is
/// replaced by the next node in its segment, and the rest of the tree is unaffected.
#[derive(Clone, Copy)]
pub struct SpanningTree<'a> {
    /// The local node's table of peers.
    pub peers: &'a dyn Peers,
    /// The local node.
    pub me: PeerId,
    /// The id of the root. If no node has this id, the next node on the ring is the root.
    pub root: PeerId,
    /// The maximum number of children of a node.
    pub fan_out: u32,
}

/// A segment of the ring, in offsets from the root: `start..start + width`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Segment {
    start: u64,
    width: u128,
}

/// A node's parent and children in a tree.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Edges {
    /// The parent, or `None` at the root.
    pub parent: Option<PeerId>,
    /// The children.
    pub children: Vec<PeerId>,
}

impl Segment {
    /// The whole ring.
    pub const ALL: Segment = Segment { start: 0, width: 1 << 64 };

    /// Returns the segment of the offsets `first..=last`, or `None` if `last` is less than `first`.
    pub fn between(first: u64, last: u64) -> Option<Segment> {
        Some(Segment { start: first, width: u128::from(last.checked_sub(first)?) + 1 })
    }

    /// Returns the last offset in the segment.
    pub fn last(self) -> u64 {
        (u128::from(self.start) + self.width - 1) as u64
    }

    fn parts(self, fan_out: u32) -> u128 {
        u128::from(fan_out).min(self.width)
    }

    /// Returns the `i`-th part of the segment.
    fn part(self, fan_out: u32, i: u128) -> Segment {
        let parts = self.parts(fan_out);
        let edge = |i: u128| self.width * i / parts;
        Segment { start: self.start + edge(i) as u64, width: edge(i + 1) - edge(i) }
    }

    /// Returns the index of the part that contains `offset`.
    fn part_index(self, fan_out: u32, offset: u64) -> u128 {
        let parts = self.parts(fan_out);
        let into = u128::from(offset - self.start);
        let i = into * parts / self.width;
        // Part boundaries are rounded down, so the offset may belong to the next part.
        if self.width * (i + 1) / parts <= into { i + 1 } else { i }
    }

    fn contains(self, offset: u64) -> bool {
        offset.checked_sub(self.start).is_some_and(|into| u128::from(into) < self.width)
    }
}

impl SpanningTree<'_> {
    /// Returns the node at the root of the tree, which is the local node if it has no peers.
    pub fn root_node(&self) -> PeerId {
        self.first(Segment::ALL).unwrap_or(self.me)
    }

    /// Returns the local node's parent and children.
    pub fn edges(&self) -> Edges {
        let mut holder = self.root_node();
        let mut segment = Segment::ALL;
        let mut parent = None;
        while holder != self.me {
            if self.direct_children(segment, holder).is_some() {
                return Edges { parent: Some(holder), children: Vec::new() };
            }
            segment = self.narrow(segment, holder);
            let part =
                segment.part(self.fan_out, segment.part_index(self.fan_out, self.offset(self.me)));
            parent = Some(holder);
            holder = self.after(part, holder).unwrap_or(self.me);
            segment = part;
        }
        Edges {
            parent,
            children: self.children(segment, holder).into_iter().map(|child| child.0).collect(),
        }
    }

    /// Returns the children of a segment's holder, each with the segment that it holds, which
    /// starts at its own offset.
    pub fn children(&self, segment: Segment, holder: PeerId) -> Vec<(PeerId, Segment)> {
        let children: Vec<PeerId> = self.direct_children(segment, holder).unwrap_or_else(|| {
            let segment = self.narrow(segment, holder);
            (0..segment.parts(self.fan_out))
                .filter_map(|i| self.after(segment.part(self.fan_out, i), holder))
                .collect()
        });
        let ends =
            children.iter().skip(1).map(|next| self.offset(*next) - 1).chain([segment.last()]);
        let held = children.iter().zip(ends).filter_map(|(child, last)| {
            Some((*child, Segment::between(self.offset(*child), last)?))
        });
        held.collect()
    }

    /// Iterates over the nodes in a segment that follow its holder.
    pub fn descendants(&self, segment: Segment, holder: PeerId) -> impl Iterator<Item = PeerId> {
        std::iter::successors(self.after(segment, holder), move |peer| self.after(segment, *peer))
    }

    /// Returns the holder's descendants if there are few enough for all to be its children.
    fn direct_children(&self, segment: Segment, holder: PeerId) -> Option<Vec<PeerId>> {
        let nodes: Vec<PeerId> =
            self.descendants(segment, holder).take(self.fan_out as usize + 1).collect();
        (nodes.len() <= self.fan_out as usize).then_some(nodes)
    }

    /// Narrows a segment until the holder's descendants no longer all fall into one of its parts.
    fn narrow(&self, mut segment: Segment, holder: PeerId) -> Segment {
        let (Some(first), Some(last)) = (self.after(segment, holder), self.last(segment)) else {
            return segment;
        };
        let first = self.offset(first);
        let last = self.offset(last);
        while segment.width > 1 {
            let i = segment.part_index(self.fan_out, first);
            if i != segment.part_index(self.fan_out, last) {
                break;
            }
            segment = segment.part(self.fan_out, i);
        }
        segment
    }

    /// Returns the distance from the root's id to `peer` along the ring.
    pub fn offset(&self, peer: PeerId) -> u64 {
        peer.0.wrapping_sub(self.root.0)
    }

    /// Returns the first node in a segment.
    fn first(&self, segment: Segment) -> Option<PeerId> {
        let before = PeerId(self.root.0.wrapping_add(segment.start).wrapping_sub(1));
        let peer_in_segment =
            self.peers.next(before).filter(|peer| segment.contains(self.offset(*peer)));
        self.with_local_node(segment, peer_in_segment).min_by_key(|peer| self.offset(*peer))
    }

    fn last(&self, segment: Segment) -> Option<PeerId> {
        let after =
            PeerId(self.root.0.wrapping_add(segment.start).wrapping_add(segment.width as u64));
        let peer_in_segment =
            self.peers.previous(after).filter(|peer| segment.contains(self.offset(*peer)));
        self.with_local_node(segment, peer_in_segment).max_by_key(|peer| self.offset(*peer))
    }

    fn with_local_node(
        &self,
        segment: Segment,
        peer_in_segment: Option<PeerId>,
    ) -> impl Iterator<Item = PeerId> {
        let me = Some(self.me).filter(|me| segment.contains(self.offset(*me)));
        peer_in_segment.into_iter().chain(me)
    }

    /// Returns the first node in a segment that follows `holder`.
    fn after(&self, segment: Segment, holder: PeerId) -> Option<PeerId> {
        let end = u128::from(segment.start) + segment.width;
        let start = (u128::from(self.offset(holder)) + 1).max(u128::from(segment.start));
        let width = end.checked_sub(start).filter(|width| *width > 0)?;
        self.first(Segment { start: start as u64, width })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::{PeerRange, Rng};
    use std::collections::BTreeMap;

    /// A peer table backed by all ids and the local node's id.
    struct Ids<'a>(&'a [PeerId], PeerId);

    impl Peers for Ids<'_> {
        fn len(&self) -> u32 {
            self.0.len() as u32 - 1
        }
        fn get(&self, i: u32) -> PeerId {
            let others: Vec<_> = self.0.iter().filter(|peer| **peer != self.1).collect();
            *others[i as usize]
        }
        fn contains(&self, peer: PeerId) -> bool {
            peer != self.1 && self.0.contains(&peer)
        }
        fn next(&self, peer: PeerId) -> Option<PeerId> {
            self.0
                .iter()
                .filter(|p| **p != self.1)
                .min_by_key(|p| p.0.wrapping_sub(peer.0).wrapping_sub(1))
                .copied()
        }
        fn previous(&self, peer: PeerId) -> Option<PeerId> {
            self.0
                .iter()
                .filter(|p| **p != self.1)
                .min_by_key(|p| peer.0.wrapping_sub(p.0).wrapping_sub(1))
                .copied()
        }
    }

    fn tree(ids: &[PeerId], root: PeerId, fan_out: u32) -> BTreeMap<PeerId, Edges> {
        let edges = |me: &PeerId| {
            (*me, SpanningTree { peers: &Ids(ids, *me), me: *me, root, fan_out }.edges())
        };
        ids.iter().map(edges).collect()
    }

    /// Returns the depth of each node. Panics if a node is reached twice or not at all.
    fn depths(tree: &BTreeMap<PeerId, Edges>) -> BTreeMap<PeerId, u32> {
        let roots: Vec<_> =
            tree.iter().filter(|(_, edges)| edges.parent.is_none()).map(|x| *x.0).collect();
        assert_eq!(roots.len(), 1, "one root: {tree:?}");
        let (mut depths, mut at) = (BTreeMap::new(), vec![(roots[0], 0)]);
        while let Some((peer, depth)) = at.pop() {
            assert!(depths.insert(peer, depth).is_none(), "{peer:?} is reached twice");
            for child in &tree[&peer].children {
                assert_eq!(tree[child].parent, Some(peer));
                at.push((*child, depth + 1));
            }
        }
        assert_eq!(depths.len(), tree.len(), "a node is not reached");
        depths
    }

    fn hashed(n: u64, seed: u64) -> Vec<PeerId> {
        let mut ids: Vec<_> = (0..n).map(|i| PeerId::named(&format!("{seed}/{i}"))).collect();
        ids.sort_unstable();
        ids
    }

    #[test]
    fn any_ids_form_one_tree_within_the_fan_out() {
        let mut rng = Rng::seeded(1);
        for seed in 0..60 {
            let (n, fan_out) = (1 + rng.below(40), 2 + rng.below(9));
            let mut ids = match seed % 3 {
                0 => hashed(n.into(), seed),
                1 => (1..=u64::from(n)).map(PeerId).collect(),
                _ => (0..u64::from(n)).map(|i| PeerId(u64::MAX - i * i)).collect(),
            };
            ids.sort_unstable();
            for root in [ids[rng.below(n) as usize], PeerId(rng.bits())] {
                let tree = tree(&ids, root, fan_out);
                assert!(tree.values().all(|edges| edges.children.len() <= fan_out as usize));
                let depths = depths(&tree);
                assert!(!ids.contains(&root) || depths[&root] == 0);
            }
        }
    }

    /// Passing each child only its segment reaches every node exactly once.
    #[test]
    fn delegated_segments_cover_every_node_once() {
        for (n, fan_out) in [(1, 4), (7, 8), (40, 3), (300, 8)] {
            let ids = hashed(n, 5);
            let (mut reached, mut at) = (Vec::new(), vec![(ids[0], Segment::ALL)]);
            while let Some((me, segment)) = at.pop() {
                let table = Ids(&ids, me);
                let tree = SpanningTree { peers: &table, me, root: ids[0], fan_out };
                reached.push(me);
                let children = tree.children(segment, me);
                assert!(children.len() <= fan_out as usize);
                let held: usize = children
                    .iter()
                    .map(|(child, held)| 1 + tree.descendants(*held, *child).count())
                    .sum();
                assert_eq!(
                    held,
                    tree.descendants(segment, me).count(),
                    "the children's segments partition the descendants"
                );
                at.extend(children);
            }
            reached.sort_unstable();
            assert_eq!(reached, ids);
        }
    }

    #[test]
    fn depth_is_logarithmic() {
        for (n, deepest) in [(10, 3), (100, 4), (500, 5)] {
            let ids = hashed(n, 7);
            let depth = depths(&tree(&ids, ids[3], 8)).into_values().max();
            assert!(depth <= Some(deepest), "{n} nodes: {depth:?}");
        }
        // Dense ids, as in the simulator.
        let depth = |me: u64| {
            let (mut depth, mut at) = (0, PeerId(me));
            while let Some(parent) = (SpanningTree {
                peers: &PeerRange { n: 4096, me: at },
                me: at,
                root: PeerId(1),
                fan_out: 8,
            })
            .edges()
            .parent
            {
                (depth, at) = (depth + 1, parent);
            }
            depth
        };
        assert!((1..=4096).step_by(37).all(|me| depth(me) <= 5));
    }

    /// Only nodes near the removed node in the tree change their parent.
    #[test]
    fn removing_a_node_changes_few_parents() {
        let ids = hashed(300, 2);
        let before = tree(&ids, ids[0], 6);
        for gone in (0..300).step_by(7) {
            let rest: Vec<_> = ids.iter().copied().filter(|id| *id != ids[gone]).collect();
            let after = tree(&rest, ids[0], 6);
            depths(&after);
            let moved = rest.iter().filter(|id| after[id].parent != before[id].parent).count();
            assert!(moved <= 40, "{moved} of 299 nodes changed parent after node {gone} left");
        }
    }
}
