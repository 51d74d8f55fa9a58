use bruit_proto::PeerId;
use std::cell::Cell;

/// The maximum number of entries in a block. Smaller blocks lengthen the block list, and larger
/// ones move more entries on each insertion.
const MAX_BLOCK_LEN: usize = 64;
/// The number of entries by which a block's capacity grows, which bounds its unused capacity.
const GROWTH_STEP: usize = 8;

/// An ordered map keyed by node id, stored as sorted blocks that are indexed by their first id.
///
/// Digests and deltas arrive in id order, so most lookups hit the entry after the previous one. A
/// B-tree would start each lookup at its root, and its nodes would be half empty after a join.
#[derive(Debug)]
pub(crate) struct NodeMap<T> {
    firsts: Vec<PeerId>,
    /// The blocks, none of which is empty.
    blocks: Vec<Vec<(PeerId, T)>>,
    len: usize,
    /// The position of the last lookup. The next lookup usually targets the same or the following
    /// entry.
    last: Cell<Position>,
}

/// A block index and an offset within that block.
type Position = (usize, usize);

impl<T> NodeMap<T> {
    pub(crate) fn new() -> NodeMap<T> {
        NodeMap { firsts: Vec::new(), blocks: Vec::new(), len: 0, last: Cell::new((0, 0)) }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn get(&self, node: PeerId) -> Option<&T> {
        let (block, i) = self.find(node).ok()?;
        Some(&self.blocks[block][i].1)
    }

    pub(crate) fn get_mut(&mut self, node: PeerId) -> Option<&mut T> {
        let (block, i) = self.find(node).ok()?;
        Some(&mut self.blocks[block][i].1)
    }

    /// Returns the entry of `node`, inserting the result of `new` if there is none.
    pub(crate) fn get_or_insert_with(&mut self, node: PeerId, new: impl FnOnce() -> T) -> &mut T {
        let (block, i) =
            self.find(node).unwrap_or_else(|position| self.insert(position, (node, new())));
        &mut self.blocks[block][i].1
    }

    pub(crate) fn remove(&mut self, node: PeerId) -> Option<T> {
        let (block, i) = self.find(node).ok()?;
        let (_, gone) = self.blocks[block].remove(i);
        match self.blocks[block].first() {
            Some((first, _)) => self.firsts[block] = *first,
            None => {
                self.blocks.remove(block);
                self.firsts.remove(block);
            }
        }
        self.len -= 1;
        Some(gone)
    }

    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = (PeerId, &T)> {
        self.blocks.iter().flatten().map(|(node, entry)| (*node, entry))
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = (PeerId, &mut T)> {
        self.blocks.iter_mut().flatten().map(|(node, entry)| (*node, entry))
    }

    /// Returns the entries with ids in `from..=to`.
    pub(crate) fn range(&self, from: PeerId, to: PeerId) -> impl Iterator<Item = (PeerId, &T)> {
        let (block, i) = self.find(from).unwrap_or_else(|position| position);
        let head = self.blocks.get(block).map_or(&[][..], |block| &block[i..]);
        let tail = self.blocks.iter().skip(block + 1).flatten();
        head.iter().chain(tail).map(|(node, entry)| (*node, entry)).take_while(move |x| x.0 <= to)
    }

    /// Returns the position of `node`, or as an error the position at which it would be inserted.
    fn find(&self, node: PeerId) -> Result<Position, Position> {
        let (block, i) = self.last.get();
        let near = self.blocks.get(block).and_then(|block| block.get(i..));
        if let Some(k) = near.and_then(|near| near.iter().take(2).position(|x| x.0 == node)) {
            self.last.set((block, i + k));
            return Ok((block, i + k));
        }
        let block = self.firsts.partition_point(|first| *first <= node).saturating_sub(1);
        let Some(entries) = self.blocks.get(block) else { return Err((0, 0)) };
        let found = entries.binary_search_by_key(&node, |x| x.0).map(|i| (block, i));
        found.inspect(|position| self.last.set(*position)).map_err(|i| (block, i))
    }

    /// Inserts an entry. A full block is split at the insertion point, so that ascending insertions
    /// fill blocks completely.
    fn insert(&mut self, (mut block, mut i): Position, entry: (PeerId, T)) -> Position {
        self.len += 1;
        if self.blocks.is_empty()
            || (self.blocks[block].len() == MAX_BLOCK_LEN && i == MAX_BLOCK_LEN)
        {
            block = if self.blocks.is_empty() { 0 } else { block + 1 };
            i = 0;
            self.blocks.insert(block, Vec::new());
            self.firsts.insert(block, entry.0);
        } else if self.blocks[block].len() == MAX_BLOCK_LEN {
            let rest = self.blocks[block].split_off(i);
            self.blocks[block].shrink_to(i + GROWTH_STEP);
            self.firsts.insert(block + 1, rest[0].0);
            self.blocks.insert(block + 1, rest);
        }
        let entries = &mut self.blocks[block];
        if entries.len() == entries.capacity() {
            entries.reserve_exact(GROWTH_STEP);
        }
        if i == 0 {
            self.firsts[block] = entry.0;
        }
        entries.insert(i, entry);
        self.last.set((block, i));
        (block, i)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Rng;
    use std::collections::BTreeMap;

    /// Applies random and sequential insertions and removals, and compares the result with a
    /// `BTreeMap`.
    #[test]
    fn matches_btree_map() {
        let (mut nodes, mut tree, mut rng) = (NodeMap::new(), BTreeMap::new(), Rng::seeded(5));
        for round in 0..600 {
            let start = u64::from(rng.below(900)) + 1;
            let run = if round % 3 == 0 { u64::from(rng.below(90)) } else { 1 };
            for id in (start..start + run).map(PeerId) {
                if round % 7 == 6 {
                    assert_eq!(nodes.remove(id), tree.remove(&id));
                } else {
                    *nodes.get_or_insert_with(id, || 0) += id.0;
                    *tree.entry(id).or_insert(0) += id.0;
                }
                assert_eq!(nodes.get(id), tree.get(&id));
            }
            assert_eq!(nodes.len(), tree.len());
            assert!(nodes.iter().eq(tree.iter().map(|(id, n)| (*id, n))));
            let (from, to) = (PeerId(start / 2), PeerId(start));
            assert!(
                nodes.range(from, to).eq(tree.range(from..=to).map(|(id, n)| (*id, n))),
                "{from:?} to {to:?}"
            );
            assert_eq!(nodes.get_mut(to).copied(), tree.get(&to).copied());
        }
        assert!(nodes.blocks.iter().all(|block| (1..=MAX_BLOCK_LEN).contains(&block.len())));
        assert!(nodes.firsts.iter().eq(nodes.blocks.iter().map(|block| &block[0].0)));
    }

    /// Ascending insertions leave no capacity unused.
    #[test]
    fn ascending_inserts_fill_blocks() {
        let mut nodes = NodeMap::new();
        (1..=6_400).for_each(|id| *nodes.get_or_insert_with(PeerId(id), || 0) += 1);
        assert_eq!(nodes.blocks.len(), 100);
        assert!(nodes.blocks.iter().all(|block| block.capacity() == MAX_BLOCK_LEN));
    }
}
