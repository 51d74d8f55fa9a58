//! The `bruit` binary that is installed at each node.

use crate::node::{Node, NodeSet};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard};

/// A node's agent, commands and handlers all start from the same binary, as on a real machine.
pub(crate) struct Binaries {
    initial: PathBuf,
    under_test: PathBuf,
    upgraded: Mutex<NodeSet>,
}

impl Binaries {
    /// Installs `previous` at every node or, without it, the binary under test.
    pub(crate) fn new(under_test: &Path, previous: Option<&Path>) -> Binaries {
        Binaries {
            initial: previous.unwrap_or(under_test).into(),
            under_test: under_test.into(),
            upgraded: Mutex::default(),
        }
    }

    pub(crate) fn at(&self, node: Node) -> &Path {
        if self.upgraded().contains(node) { &self.under_test } else { &self.initial }
    }

    pub(crate) fn is_under_test(&self, node: Node) -> bool {
        self.at(node) == self.under_test
    }

    /// Installs the binary under test at a node. Running processes keep their binary.
    pub(crate) fn upgrade(&self, node: Node) {
        let mut upgraded = self.upgraded();
        *upgraded = upgraded.with(node);
    }

    fn upgraded(&self) -> MutexGuard<'_, NodeSet> {
        self.upgraded.lock().expect("no thread panics with the lock")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_upgrade_replaces_the_binary_of_one_node() {
        let binaries = Binaries::new(Path::new("new"), Some(Path::new("old")));
        binaries.upgrade(Node(1));
        assert_eq!(binaries.at(Node(0)), Path::new("old"));
        assert_eq!(binaries.at(Node(1)), Path::new("new"));
    }
}
