use std::ops::Range;

/// An undirected graph without self-loops or parallel links, in compressed sparse row form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Graph {
    /// The start of each node's row in `peers`, followed by the end of the last row.
    offsets: Vec<u32>,
    /// The neighbours of each node, in ascending order. Each link appears twice.
    peers: Vec<u32>,
}

/// The connected components of a [`Graph`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Components {
    /// The component of each node, as an index into `sizes`.
    pub of_node: Vec<u32>,
    /// The number of nodes in each component.
    pub sizes: Vec<u32>,
}

/// Upper bounds on the properties of a graph that determine how long an item takes to cross it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Extent {
    /// The number of hops between two connected nodes.
    pub(crate) diameter: u64,
    /// The sum of the degrees along a path between two connected nodes.
    pub(crate) path_degrees: u64,
    pub(crate) max_degree: u64,
}

impl Graph {
    /// Creates a graph of `nodes` nodes. The direction of an edge, duplicates and self-loops are
    /// ignored.
    ///
    /// # Panics
    /// Panics if an edge names a node that does not exist.
    pub fn new(nodes: u32, edges: &[[u32; 2]]) -> Graph {
        let arcs = || {
            edges
                .iter()
                .filter(|[a, b]| a != b)
                .flat_map(|&[a, b]| [(a as usize, b), (b as usize, a)])
        };
        // A counting sort by source. Each row is filled from its end, which leaves the row's start
        // in `offsets`.
        let mut offsets = vec![0_u32; nodes as usize + 1];
        for (from, _) in arcs() {
            offsets[from] += 1;
        }
        let mut total = 0;
        for offset in &mut offsets {
            total += *offset;
            *offset = total;
        }
        let mut peers = vec![0; total as usize];
        for (from, to) in arcs() {
            offsets[from] -= 1;
            peers[offsets[from] as usize] = to;
        }
        let mut graph = Graph { offsets, peers };
        graph.sort_and_deduplicate();
        graph
    }

    /// Returns the memory that a graph of this size occupies.
    pub(super) fn bytes(nodes: u32, links: u64) -> u64 {
        (u64::from(nodes) + 2 * links) * size_of::<u32>() as u64
    }

    fn sort_and_deduplicate(&mut self) {
        let mut kept = 0;
        for node in 0..self.nodes() {
            let row = self.row(node);
            let start = kept;
            self.peers[row.clone()].sort_unstable();
            for at in row {
                if kept == start || self.peers[kept - 1] != self.peers[at] {
                    self.peers[kept] = self.peers[at];
                    kept += 1;
                }
            }
            self.offsets[node as usize] = start as u32;
        }
        *self.offsets.last_mut().expect("the offsets include the end") = kept as u32;
        self.peers.truncate(kept);
    }

    /// Returns the number of nodes.
    pub fn nodes(&self) -> u32 {
        self.offsets.len() as u32 - 1
    }

    /// Returns the number of links.
    pub fn links(&self) -> usize {
        self.peers.len() / 2
    }

    /// Returns the neighbours of `node`, in ascending order.
    pub fn neighbours(&self, node: u32) -> impl ExactSizeIterator<Item = u32> {
        self.peers(node).iter().copied()
    }

    /// Returns each link once, with the lower node first, in ascending order.
    pub fn edges(&self) -> impl Iterator<Item = [u32; 2]> {
        (0..self.nodes())
            .flat_map(move |a| self.neighbours(a).filter(move |b| a < *b).map(move |b| [a, b]))
    }

    /// Returns the connected components.
    pub fn components(&self) -> Components {
        let mut components =
            Components { of_node: vec![0; self.nodes() as usize], sizes: Vec::new() };
        self.breadth_first(|node, parent| {
            if parent.is_none() {
                components.sizes.push(0);
            }
            let component = components.sizes.len() - 1;
            components.of_node[node as usize] = component as u32;
            components.sizes[component] += 1;
        });
        components
    }

    /// Measures the extent in linear time. Two nodes are connected through the root of their
    /// breadth-first tree, so twice the depth of that tree bounds their distance.
    pub(super) fn extent(&self) -> Extent {
        let mut extent = Extent::default();
        let mut depths = vec![(0, 0); self.nodes() as usize];
        self.breadth_first(|node, parent| {
            let degree = self.row(node).len() as u64;
            let (hops, degrees) = parent.map_or((0, 0), |parent| depths[parent as usize]);
            depths[node as usize] = (hops + 1, degrees + degree);
            extent.diameter = extent.diameter.max(2 * hops);
            extent.path_degrees = extent.path_degrees.max(2 * (degrees + degree));
            extent.max_degree = extent.max_degree.max(degree);
        });
        extent
    }

    /// Calls `visit` with every node and its parent, one component after the other. The first node
    /// of a component has no parent.
    fn breadth_first(&self, mut visit: impl FnMut(u32, Option<u32>)) {
        let mut seen = vec![false; self.nodes() as usize];
        let mut queue = std::collections::VecDeque::new();
        let mut is_new = |node: &u32| !std::mem::replace(&mut seen[*node as usize], true);
        for root in 0..self.nodes() {
            queue.extend(is_new(&root).then_some((root, None)));
            while let Some((node, parent)) = queue.pop_front() {
                visit(node, parent);
                queue.extend(
                    self.neighbours(node).filter(&mut is_new).map(|next| (next, Some(node))),
                );
            }
        }
    }

    /// Like [`neighbours`](Graph::neighbours), as a slice.
    pub(crate) fn peers(&self, node: u32) -> &[u32] {
        &self.peers[self.row(node)]
    }

    /// Returns a number below twice the number of links that identifies one direction of a link, or
    /// `None` if there is no link.
    pub(super) fn arc(&self, from: u32, to: u32) -> Option<usize> {
        // Arcs are grouped by receiver, as the engines group deliveries, so that consecutive
        // lookups stay in the cache.
        let row = self.row(to);
        Some(row.start + self.peers[row].binary_search(&from).ok()?)
    }

    fn row(&self, node: u32) -> Range<usize> {
        self.offsets[node as usize] as usize..self.offsets[node as usize + 1] as usize
    }
}
