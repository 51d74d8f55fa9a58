//! Who is cut off from whom.

use bruit::Cut;
use serde::Deserialize;
use std::net::SocketAddr;

/// Which way nothing gets through, seen from those who are cut off.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Direction {
    #[default]
    Both,
    In,
    Out,
}

/// Cuts that were made. Two nodes are apart if one cut has the one inside and the other outside.
#[derive(Debug, Default)]
pub(super) struct Islands(Vec<(Vec<usize>, Direction)>);

impl Islands {
    pub(super) fn add(&mut self, island: Vec<usize>, way: Direction) {
        self.0.push((island, way));
    }

    /// Whether this one is in one.
    pub(super) fn hold(&self, i: usize) -> bool {
        self.0.iter().any(|(island, _)| island.contains(&i))
    }

    /// What is cut around node `i`. Both ends of a link are told, so that connections end, too.
    pub(super) fn around(&self, i: usize, addresses: &[SocketAddr]) -> Cut {
        let lost = |from: usize, to: usize| {
            self.0.iter().any(|(island, way)| match (island.contains(&from), island.contains(&to)) {
                (true, false) => *way != Direction::In,
                (false, true) => *way != Direction::Out,
                _ => false,
            })
        };
        let others = || (0..addresses.len()).filter(|j| *j != i);
        let from: Vec<_> = others().filter(|j| lost(*j, i)).map(|j| addresses[j]).collect();
        let to: Vec<_> = others().filter(|j| lost(i, *j)).map(|j| addresses[j]).collect();
        if from.is_empty() && to.is_empty() { Cut::Nobody } else { Cut::OneWay { from, to } }
    }
}
