//! Decides when the clients pause until the end of an episode.
//!
//! A version that is sent after a node has returned may overtake its backlog, and so hide that the
//! backlog was lost.

use crate::node::{Node, NodeSet};

/// Begins at every second return of a node that was down while a version was sent.
#[derive(Default)]
pub(super) struct Freeze {
    down: NodeSet,
    /// The stopped nodes that have missed a version.
    behind: NodeSet,
    returns: u64,
    is_active: bool,
}

impl Freeze {
    pub(super) fn on_stop(&mut self, node: Node) {
        self.down = self.down.with(node);
    }

    pub(super) fn on_version(&mut self) {
        self.behind = self.down;
    }

    pub(super) fn on_start(&mut self, node: Node) {
        if self.behind.contains(node) && !self.is_active {
            self.is_active = self.returns.is_multiple_of(2);
            self.returns += 1;
        }
        self.down = self.down.without(node);
        self.behind = self.behind.without(node);
    }

    pub(super) fn is_active(&self) -> bool {
        self.is_active
    }

    pub(super) fn end(&mut self) {
        self.is_active = false;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_second_return_with_a_backlog_begins_a_freeze() {
        let mut freeze = Freeze::default();
        for (has_backlog, expected) in
            [(false, false), (true, true), (true, false), (false, false), (true, true)]
        {
            freeze.on_version();
            freeze.on_stop(Node(1));
            if has_backlog {
                freeze.on_version();
            }
            freeze.on_start(Node(1));
            assert_eq!(freeze.is_active(), expected);
            freeze.end();
        }
    }
}
