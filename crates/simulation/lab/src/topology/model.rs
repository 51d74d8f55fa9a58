use super::graph::{Extent, Graph};
use bruit_proto::{PeerId, Rng};

/// The probability that a link of the small world's lattice gets a shortcut, in parts per million.
const SHORTCUT_PPM: u32 = 100_000;
/// The number of links that each new node of a scale-free graph creates.
const ATTACHMENTS: usize = 2;

/// A family of connected graphs, with one for every node count and seed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Model {
    /// A cycle: each node is linked to the previous and the next.
    Ring,
    /// A square lattice without wraparound, filled row by row. The last row may be incomplete.
    Grid,
    /// The small world of Watts and Strogatz 1998, in the variant of Newman and Watts 1999, which
    /// adds shortcuts instead of rewiring and so stays connected. Each node of a ring is linked to
    /// the two nearest on either side, and each of these links adds a random shortcut with
    /// probability 0.1.
    SmallWorld,
    /// The preferential attachment of Barabási and Albert 1999: each new node links to two earlier
    /// ones, which are chosen with a probability proportional to their degree.
    ScaleFree,
}

impl Model {
    /// All models.
    pub const ALL: [Model; 4] = [Model::Ring, Model::Grid, Model::SmallWorld, Model::ScaleFree];

    /// Returns the name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Model::Ring => "ring",
            Model::Grid => "grid",
            Model::SmallWorld => "small-world",
            Model::ScaleFree => "scale-free",
        }
    }

    /// Returns the model with the given name.
    pub fn named(name: &str) -> Option<Model> {
        Model::ALL.into_iter().find(|model| model.name() == name)
    }

    /// Returns the number of nodes in a full row of a [grid](Model::Grid) of `nodes` nodes.
    pub fn grid_width(nodes: u32) -> u32 {
        nodes.saturating_sub(1).isqrt() + 1
    }

    /// Generates the graph of `nodes` nodes for `seed`.
    pub fn generate(self, nodes: u32, seed: u64) -> Graph {
        let mut rng = Rng::named(seed, PeerId::NONE, "topology");
        let edges = match self {
            Model::Ring => lattice(nodes, 1),
            Model::Grid => grid(nodes),
            Model::SmallWorld => small_world(nodes, &mut rng),
            Model::ScaleFree => scale_free(nodes, &mut rng),
        };
        Graph::new(nodes, &edges)
    }

    /// Returns the approximate number of links of a large graph.
    pub(super) fn links(self, nodes: u32) -> u64 {
        let nodes = u64::from(nodes);
        match self {
            Model::Ring => nodes,
            Model::Grid => 2 * nodes,
            Model::SmallWorld => 2 * nodes + 2 * nodes * u64::from(SHORTCUT_PPM) / 1_000_000,
            Model::ScaleFree => ATTACHMENTS as u64 * nodes,
        }
    }

    /// Returns the extent of a graph of `nodes` nodes. For the random models it is an estimate with
    /// a margin.
    pub(super) fn extent(self, nodes: u32) -> Extent {
        let width = u64::from(Model::grid_width(nodes));
        let log = u64::from(nodes.max(2).ilog2());
        let regular = |diameter, degree| Extent {
            diameter,
            path_degrees: diameter * degree,
            max_degree: degree,
        };
        match self {
            Model::Ring => regular(u64::from(nodes / 2), 2),
            Model::Grid => regular(2 * width, 4),
            Model::SmallWorld => regular(3 * log, 6),
            // The degree of the oldest nodes grows as the square root of the node count.
            Model::ScaleFree => {
                Extent { diameter: log + 1, path_degrees: 8 * width, max_degree: 4 * width }
            }
        }
    }
}

/// Returns the edges of a ring in which each node is linked to the next `reach` nodes.
fn lattice(nodes: u32, reach: u32) -> Vec<[u32; 2]> {
    (0..nodes).flat_map(|node| (1..=reach).map(move |step| [node, (node + step) % nodes])).collect()
}

fn grid(nodes: u32) -> Vec<[u32; 2]> {
    let width = Model::grid_width(nodes);
    let horizontal =
        (1..nodes).filter(|node| !node.is_multiple_of(width)).map(|node| [node - 1, node]);
    horizontal.chain((width..nodes).map(|node| [node - width, node])).collect()
}

fn small_world(nodes: u32, rng: &mut Rng) -> Vec<[u32; 2]> {
    let mut edges = lattice(nodes, 2);
    for at in 0..edges.len() {
        if rng.chance(SHORTCUT_PPM) {
            edges.push([edges[at][0], rng.below(nodes)]);
        }
    }
    edges
}

fn scale_free(nodes: u32, rng: &mut Rng) -> Vec<[u32; 2]> {
    let mut edges = Vec::with_capacity(ATTACHMENTS * nodes as usize);
    edges.extend((nodes > 1).then_some([0, 1]));
    for node in 2..nodes {
        let earlier = edges.len();
        while edges.len() < earlier + ATTACHMENTS {
            // A node occurs in the edges as often as its degree (Batagelj and Brandes 2005).
            let target = edges.as_flattened()[rng.below(2 * earlier as u32) as usize];
            if !edges[earlier..].contains(&[target, node]) {
                edges.push([target, node]);
            }
        }
    }
    edges
}
