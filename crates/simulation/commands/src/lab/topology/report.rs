//! Describes the graph of a run and the traffic on its links.

use bruit_lab::topology::{Components, Link, LinkSummary, LinkTraffic, Topology};
use serde::{Serialize, Serializer};

/// The number of unreachable nodes that the text output names.
const MAX_NAMED_NODES: usize = 5;

/// The graph of a run and its traffic, as it appears in the JSON output.
#[derive(Serialize)]
pub(crate) struct TopologyReport {
    /// The model, or the path of the edge list.
    name: String,
    nodes: u32,
    links: usize,
    components: usize,
    origin: String,
    /// The number of nodes outside the origin's component.
    unreachable: u32,
    #[serde(skip)]
    first_unreachable: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    header_line: Option<usize>,
    /// The number of duplicate edges and self-loops in the edge list.
    redundant_edges: usize,
    #[serde(skip)]
    summary: LinkSummary,
    busiest_link: Option<[String; 2]>,
    /// The traffic of every link, busiest first, if it was requested.
    #[serde(skip_serializing_if = "Option::is_none")]
    link_traffic: Option<NamedLinks>,
}

/// A list of links whose names are created only as they are written, because there may be millions.
struct NamedLinks {
    links: Vec<Link>,
    topology: Topology,
}

impl NamedLinks {
    fn iter(&self) -> impl Iterator<Item = NamedLink> {
        let named = |link: &Link| NamedLink {
            nodes: link.nodes.map(|node| self.topology.node_name(node)),
            messages: link.messages,
        };
        self.links.iter().map(named)
    }
}

impl Serialize for NamedLinks {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.iter())
    }
}

#[derive(Serialize)]
struct NamedLink {
    nodes: [String; 2],
    messages: u64,
}

impl TopologyReport {
    /// Describes a run that started at node `origin`. `every_link` selects whether the traffic of
    /// each link is included.
    pub(crate) fn new(
        topology: &Topology,
        traffic: &LinkTraffic,
        origin: u32,
        every_link: bool,
    ) -> TopologyReport {
        let graph = traffic.graph();
        let list = topology.edge_list();
        let summary = traffic.summary();
        let name = |node: u32| topology.node_name(node);
        let Components { of_node, sizes } = graph.components();
        let reachable = of_node[origin as usize];
        let unreachable = (0..graph.nodes()).filter(|node| of_node[*node as usize] != reachable);
        let link_traffic = every_link.then(|| {
            let mut links: Vec<Link> = traffic.links().collect();
            links.sort_unstable_by_key(|link| (std::cmp::Reverse(link.messages), link.nodes));
            NamedLinks { links, topology: topology.clone() }
        });
        TopologyReport {
            name: list.map_or_else(|| topology.to_string(), |list| list.path().to_owned()),
            nodes: graph.nodes(),
            links: graph.links(),
            components: sizes.len(),
            origin: name(origin),
            unreachable: graph.nodes() - sizes[reachable as usize],
            first_unreachable: unreachable.take(MAX_NAMED_NODES).map(name).collect(),
            header_line: list.and_then(|list| list.header_line()),
            redundant_edges: list.map_or(0, |list| list.redundant_edges()),
            summary,
            busiest_link: traffic
                .links()
                .find(|link| link.messages == summary.max.max(1))
                .map(|link| link.nodes.map(name)),
            link_traffic,
        }
    }

    /// Describes the graph in one line, or in two if it is disconnected.
    pub(crate) fn graph(&self) -> String {
        let TopologyReport { name, nodes, links, components, origin, unreachable, .. } = self;
        let mut text = format!(
            "topology {name}: {nodes} nodes, {links} link{}, origin {origin}",
            if *links == 1 { "" } else { "s" }
        );
        text.extend(self.header_line.map(|line| format!("; line {line} is a header")));
        text.extend((self.redundant_edges > 0).then(|| {
            format!("; duplicate edges and self-loops ignored: {}", self.redundant_edges)
        }));
        if *components > 1 {
            let names = self.first_unreachable.join(", ");
            let more = if *unreachable as usize > MAX_NAMED_NODES { ", ..." } else { "" };
            text += &format!(
                "\nthe graph is disconnected: it has {components} components, and the origin \
                 cannot reach {unreachable} of the nodes ({names}{more})"
            );
        }
        text
    }

    /// Summarises the traffic per link in one line.
    pub(crate) fn traffic(&self) -> String {
        let LinkSummary { mean, max, unused, .. } = self.summary;
        let busiest =
            self.busiest_link.as_ref().map_or(String::new(), |[a, b]| format!(" ({a} -- {b})"));
        format!("messages per link: mean {mean:.1}  max {max}{busiest}  unused links {unused}")
    }

    /// Prints the traffic of every link, if it was requested.
    pub(crate) fn print_links(&self) {
        let Some(links) = &self.link_traffic else { return };
        println!("messages  link");
        for NamedLink { nodes: [a, b], messages } in links.iter() {
            println!("{messages:>8}  {a} -- {b}");
        }
    }
}
