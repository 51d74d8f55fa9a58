//! Node identifiers, and small sets of them.

use std::fmt;

/// The end of the name of an agent that has replaced the first one at its index.
pub(crate) const RENAMED_SUFFIX: &str = "-new";

/// The index of an agent in its cluster. It is displayed as the agent's first name: `n1` for
/// index 0.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Node(pub(crate) usize);

impl Node {
    /// The name of this node's agent, given the nodes that have been renamed.
    pub(crate) fn name(self, renamed: NodeSet) -> String {
        if renamed.contains(self) { format!("{self}{RENAMED_SUFFIX}") } else { self.to_string() }
    }

    /// The node that has or had this name.
    pub(crate) fn parse(name: &str) -> Option<Node> {
        let number: usize =
            name.trim_end_matches(RENAMED_SUFFIX).strip_prefix('n')?.parse().ok()?;
        (1..=u8::BITS as usize).contains(&number).then(|| Node(number - 1))
    }
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "n{}", self.0 + 1)
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

/// A set of up to eight nodes.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct NodeSet(u8);

impl NodeSet {
    pub(crate) const EMPTY: NodeSet = NodeSet(0);

    /// All nodes of a cluster of this size.
    pub(crate) fn first(count: usize) -> NodeSet {
        (0..count).map(Node).collect()
    }

    pub(crate) fn of(node: Node) -> NodeSet {
        NodeSet(1 << node.0)
    }

    pub(crate) fn with(self, node: Node) -> NodeSet {
        self.union(NodeSet::of(node))
    }

    pub(crate) fn without(self, node: Node) -> NodeSet {
        self.difference(NodeSet::of(node))
    }

    pub(crate) fn union(self, other: NodeSet) -> NodeSet {
        NodeSet(self.0 | other.0)
    }

    pub(crate) fn intersection(self, other: NodeSet) -> NodeSet {
        NodeSet(self.0 & other.0)
    }

    pub(crate) fn difference(self, other: NodeSet) -> NodeSet {
        NodeSet(self.0 & !other.0)
    }

    pub(crate) fn contains(self, node: Node) -> bool {
        self.0 & (1 << node.0) != 0
    }

    pub(crate) fn len(self) -> usize {
        self.0.count_ones() as usize
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn iter(self) -> impl Iterator<Item = Node> {
        (0..u8::BITS as usize).map(Node).filter(move |node| self.contains(*node))
    }

    pub(crate) fn subsets(self) -> impl Iterator<Item = NodeSet> {
        (0..=self.0).filter(move |bits| bits & !self.0 == 0).map(NodeSet)
    }
}

impl FromIterator<Node> for NodeSet {
    fn from_iter<I: IntoIterator<Item = Node>>(nodes: I) -> NodeSet {
        nodes.into_iter().fold(NodeSet::EMPTY, NodeSet::with)
    }
}

impl fmt::Debug for NodeSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}
