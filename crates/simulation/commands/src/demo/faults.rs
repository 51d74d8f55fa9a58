//! Network partitions between the demo's nodes.

use bruit::Partition;
pub(super) use bruit_api::demo::Direction;
use std::net::SocketAddr;

/// The active partitions, each a set of nodes. A link is blocked if a partition contains exactly
/// one of its ends.
#[derive(Debug, Default)]
pub(super) struct Partitions(Vec<(Vec<usize>, Direction)>);

impl Partitions {
    pub(super) fn add(&mut self, island: Vec<usize>, direction: Direction) {
        self.0.push((island, direction));
    }

    /// Returns whether node `i` is inside any partition.
    pub(super) fn contains(&self, i: usize) -> bool {
        self.0.iter().any(|(island, _)| island.contains(&i))
    }

    /// Returns whether a partition separates nodes `i` and `j`, in either direction.
    pub(super) fn separates(&self, i: usize, j: usize) -> bool {
        self.0.iter().any(|(island, _)| island.contains(&i) != island.contains(&j))
    }

    /// Groups `n` nodes so that no partition divides a group.
    pub(super) fn sides(&self, n: usize) -> Vec<Vec<usize>> {
        let mut sides: Vec<Vec<usize>> = Vec::new();
        for i in 0..n {
            match sides.iter_mut().find(|side| !self.separates(side[0], i)) {
                Some(side) => side.push(i),
                None => sides.push(vec![i]),
            }
        }
        sides
    }

    /// Returns the blocked links of node `i`. Both ends of a link apply the block, so that open
    /// connections also break.
    pub(super) fn blocked_links(&self, i: usize, addresses: &[SocketAddr]) -> Partition {
        let lost = |from: usize, to: usize| {
            self.0.iter().any(|(island, direction)| {
                match (island.contains(&from), island.contains(&to)) {
                    (true, false) => *direction != Direction::In,
                    (false, true) => *direction != Direction::Out,
                    _ => false,
                }
            })
        };
        let others = || (0..addresses.len()).filter(|j| *j != i);
        let from: Vec<_> = others().filter(|j| lost(*j, i)).map(|j| addresses[j]).collect();
        let to: Vec<_> = others().filter(|j| lost(i, *j)).map(|j| addresses[j]).collect();
        if from.is_empty() && to.is_empty() {
            Partition::Nobody
        } else {
            Partition::OneWay { from, to }
        }
    }
}
