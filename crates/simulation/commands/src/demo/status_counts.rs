//! A summary of how the other nodes see one node.

use bruit::{PeerId, Status};
use bruit_dashboard::View;
use std::fmt;

/// The number of other nodes that report each status for a node.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct StatusCounts {
    pub(super) alive: usize,
    pub(super) suspect: usize,
    pub(super) dead: usize,
    pub(super) left: usize,
    pub(super) unknown: usize,
    /// The highest incarnation in any view.
    pub(super) incarnation: u64,
    /// The highest phi in any view.
    pub(super) phi: Option<f64>,
    /// The highest number of accusers in any view.
    pub(super) accusers: usize,
}

impl StatusCounts {
    /// Summarises the entries for the node `name` in the other nodes' views.
    pub(super) fn by<'a>(views: impl Iterator<Item = &'a View>, name: &str) -> StatusCounts {
        let mut seen = StatusCounts::default();
        let id = PeerId::named(name);
        for view in views {
            let Some(entry) = view.get(&id) else {
                seen.unknown += 1;
                continue;
            };
            match entry.status {
                Status::Alive => seen.alive += 1,
                Status::Suspect => seen.suspect += 1,
                Status::Dead => seen.dead += 1,
                Status::Left => seen.left += 1,
            }
            seen.incarnation = seen.incarnation.max(entry.incarnation);
            seen.accusers = seen.accusers.max(entry.by.len());
            let phi = entry.phi.filter(|phi| phi.is_finite());
            seen.phi = [seen.phi, phi].into_iter().flatten().reduce(f64::max);
        }
        seen
    }

    /// Returns, for each status, whether any node reports it.
    pub(super) fn statuses_present(&self) -> [bool; 5] {
        [self.alive, self.suspect, self.dead, self.left, self.unknown].map(|by| by > 0)
    }

    /// Returns the number of views.
    pub(super) fn total(&self) -> usize {
        self.alive + self.suspect + self.dead + self.left + self.unknown
    }
}

impl fmt::Display for StatusCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = [
            ("alive", self.alive),
            ("suspect", self.suspect),
            ("dead", self.dead),
            ("left", self.left),
            ("unknown", self.unknown),
        ];
        let mut some = all.iter().filter(|x| x.1 > 0).peekable();
        while let Some((status, by)) = some.next() {
            let comma = if some.peek().is_some() { ", " } else { "" };
            write!(f, "{status} {by}/{}{comma}", self.total())?;
        }
        Ok(())
    }
}

/// Returns whether the view of `peer` counts for the status of `node`. In a partition, only the
/// peers on its side do, if it has any.
pub(super) fn is_observer(sides: &[Vec<String>], peer: &str, node: &str) -> bool {
    let has = |side: &[String], name: &str| side.iter().any(|member| member == name);
    let side = sides.iter().find(|side| side.len() > 1 && has(side, node));
    peer != node && side.is_none_or(|side| has(side, peer))
}

#[cfg(test)]
mod tests {
    use super::is_observer;

    #[test]
    fn a_partitioned_node_is_judged_by_its_own_side() {
        let sides = [vec!["a".to_owned(), "b".to_owned()], vec!["c".to_owned()]];
        let observers = |node| ["a", "b", "c"].map(|peer| is_observer(&sides, peer, node));
        assert_eq!(observers("a"), [false, true, false]);
        assert_eq!(observers("c"), [true, true, false]);
        assert!(is_observer(&[], "c", "a"));
    }
}
