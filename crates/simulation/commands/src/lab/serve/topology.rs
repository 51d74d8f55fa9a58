//! The topology of a run. An edge list arrives as the request body, so that a request cannot name a
//! file on the server.

use bruit_lab::experiment::detail::MAX_DETAILED_NODES;
use bruit_lab::experiment::{Experiment, Setup};
use bruit_lab::topology::{EdgeList, Model, Topology};
use serde::Serialize;
use std::sync::Arc;

/// The maximum size of an edge list. It allows [`MAX_LINKS`] lines of 50 bytes.
pub(super) const MAX_FILE_BYTES: usize = 1 << 20;
/// The maximum number of links, all of which the page draws in each frame. The densest model has
/// 2.2 per node.
const MAX_LINKS: usize = 10 * MAX_DETAILED_NODES as usize;
/// The value of `topology` that selects the request body.
const FROM_BODY: &str = "file";
/// The placeholder for the path of an edge list in the equivalent command line.
const PATH: &str = "FILE";

/// Parses the value of `topology`, which is `complete`, a model, or `file` for the edge list in
/// `body`.
pub(super) fn parse(name: &str, body: &[u8]) -> Result<Option<Topology>, String> {
    match (name, Model::named(name)) {
        (_, Some(model)) => Ok(Some(Topology::Model(model))),
        (Topology::COMPLETE, _) => Ok(None),
        (FROM_BODY, _) if body.is_empty() => {
            Err("the edge list is empty: choose a file with one edge per line".into())
        }
        (FROM_BODY, _) => {
            let text = bruit::text::decode(body).map_err(|error| error.to_string())?;
            let list = EdgeList::parse(PATH, &text)?;
            check_size("nodes", list.graph().nodes() as usize, MAX_DETAILED_NODES as usize)?;
            check_size("links", list.graph().links(), MAX_LINKS)?;
            Ok(Some(Topology::File(Arc::new(list))))
        }
        _ => Err(format!(
            "expected {}, {} or {FROM_BODY}",
            Topology::COMPLETE,
            Model::ALL.map(Model::name).join(", ")
        )),
    }
}

fn check_size(what: &str, count: usize, max: usize) -> Result<(), String> {
    if count > max {
        return Err(format!(
            "the file has {count} {what}, but the page draws at most {max}: use bruit lab run \
             --topology"
        ));
    }
    Ok(())
}

/// The description of a topology in the first line of a run.
#[derive(Serialize)]
pub(super) struct Description {
    /// The name of the model, or `file`.
    name: &'static str,
    /// The two nodes of each link, the lower one first.
    links: Vec<[u32; 2]>,
    /// The number of connected components.
    components: usize,
    /// The number of nodes in a full row of a grid.
    #[serde(skip_serializing_if = "Option::is_none")]
    grid_width: Option<u32>,
    /// The name of each node in an edge list.
    #[serde(skip_serializing_if = "Option::is_none")]
    names: Option<Vec<String>>,
}

impl Description {
    /// Describes the topology of a validated run, if it has one.
    pub(super) fn of(setup: &Setup, experiment: &Experiment) -> Option<Description> {
        let topology = setup.topology().ok()??;
        let graph = topology.graph(experiment.nodes, experiment.seed);
        Some(Description {
            name: if let Topology::Model(model) = topology { model.name() } else { FROM_BODY },
            links: graph.edges().collect(),
            components: graph.components().sizes.len(),
            grid_width: (topology == Topology::Model(Model::Grid))
                .then(|| Model::grid_width(experiment.nodes)),
            names: topology.edge_list().map(|list| list.names().to_vec()),
        })
    }
}
