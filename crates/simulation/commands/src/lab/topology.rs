//! `--topology`: loads edge lists, and applies a topology to the experiments of a command.

mod report;

use crate::cli::Environment;
use crate::files::UnusableFile;
use crate::output;
use anyhow::{Context, Result, anyhow, ensure};
use bruit_daemon::process;
use bruit_lab::experiment::{Experiment, Runnable, Setup};
use bruit_lab::topology::{EdgeList, Model, Topology};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::path::Path;
use std::sync::Arc;

pub(crate) use report::TopologyReport;

/// The peak memory of parsing, per byte of an edge list. A line of 14 bytes becomes an edge of 16
/// bytes and a share of the names.
const PARSE_BYTES_PER_BYTE: u64 = 8;

/// The edge lists that a command has loaded, by argument. Each is read once, because it may be
/// large or come from a pipe.
#[derive(Default)]
pub(crate) struct EdgeLists(BTreeMap<String, Arc<EdgeList>>);

impl EdgeLists {
    /// Loads the file that the argument of `--topology` names, if it names one.
    pub(crate) fn load(&mut self, argument: &str) -> Result<()> {
        if argument != Topology::COMPLETE
            && Model::named(argument).is_none()
            && !self.0.contains_key(argument)
        {
            self.0.insert(argument.to_owned(), Arc::new(read(argument)?));
        }
        Ok(())
    }

    /// Gives `setup` the loaded edge list that its topology names, if it names one. Returns its
    /// number of nodes.
    pub(crate) fn attach(&self, setup: &mut Setup) -> Option<u32> {
        let list = self.0.get(&setup.topology_argument()?)?;
        setup.set_topology(Topology::File(Arc::clone(list)));
        Some(list.graph().nodes())
    }

    /// Loads and attaches the edge list of `setup`, if it has one. Returns its number of nodes.
    pub(crate) fn resolve(&mut self, setup: &mut Setup) -> Result<Option<u32>> {
        setup.topology_argument().map_or(Ok(()), |argument| self.load(&argument))?;
        Ok(self.attach(setup))
    }
}

/// Reads `PATH`, or `PATH@CHECKSUM`, which also verifies that the graph has not changed.
fn read(argument: &str) -> Result<EdgeList> {
    ensure!(
        !argument.contains(char::is_control),
        "the topology {argument:?} contains a control character"
    );
    let has_checksum = |(_, checksum): &(&str, &str)| {
        checksum.len() == EdgeList::CHECKSUM_DIGITS
            && checksum.bytes().all(|byte| byte.is_ascii_hexdigit())
    };
    let pinned = match argument.rsplit_once('@') {
        Some(parts) if has_checksum(&parts) && !Path::new(argument).exists() => Some(parts),
        _ => None,
    };
    let path = pinned.map_or(argument, |(path, _)| path);
    let parse = || {
        let bytes = contents(path)?;
        let list =
            EdgeList::parse(path, &bruit::text::decode(&bytes)?).map_err(|cause| anyhow!(cause))?;
        if let Some((_, expected)) = pinned {
            ensure!(
                list.checksum() == expected,
                "the graph has changed: its checksum is {}, not {expected}",
                list.checksum()
            );
        }
        Ok(list)
    };
    parse().context(UnusableFile::new("read the topology", Path::new(path)))
}

fn contents(path: &str) -> Result<Vec<u8>> {
    let file = File::open(path).map_err(|error| match error.kind() {
        ErrorKind::NotFound => anyhow!(
            "there is no such file, and it is not one of {}",
            Model::ALL.map(Model::name).join(", ")
        ),
        _ => error.into(),
    })?;
    let limit = EdgeList::MAX_BYTES as u64;
    let mut bytes = Vec::new();
    let length = file.metadata()?.len();
    ensure!(length <= limit, "the file is larger than the limit of {} MiB", limit >> 20);
    let need = length * PARSE_BYTES_PER_BYTE;
    let free = process::free().unwrap_or(u64::MAX);
    ensure!(
        need <= free,
        "it would need about {} MiB of memory, but {} MiB are free",
        need >> 20,
        free >> 20
    );
    // A pipe has no length. The extra byte lets the parser detect that it exceeds the limit.
    file.take(limit + 1).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Applies `--topology` to `setup`, or exits with a usage error if the setup has a topology of its
/// own.
pub(crate) fn with_topology(setup: &Setup, environment: &Environment) -> Setup {
    let mut setup = setup.clone();
    if let Some(argument) = &environment.topology {
        if setup.topology_argument().is_some() {
            output::usage_error(&format!(
                "{} already has a topology: omit --topology",
                setup.display_name()
            ));
        }
        setup.set_topology_argument(argument);
    }
    setup
}

/// A validated run.
pub(crate) struct Prepared {
    pub(crate) setup: Setup,
    pub(crate) runnable: Runnable,
    pub(crate) experiment: Experiment,
}

/// Loads the topology of each setup and validates it, or exits with a usage error. All setups get
/// the same number of nodes.
pub(crate) fn prepare(setups: &[Setup], environment: &Environment) -> Result<Vec<Prepared>> {
    let mut setups: Vec<Setup> =
        setups.iter().map(|setup| with_topology(setup, environment)).collect();
    let mut lists = EdgeLists::default();
    let mut file_nodes = None;
    for setup in &mut setups {
        let Some(nodes) = lists.resolve(setup)? else { continue };
        if let Some(other) = file_nodes.replace(nodes).filter(|other| *other != nodes) {
            output::usage_error(&format!(
                "cannot compare edge lists of {other} and {nodes} nodes: use lab sweep"
            ));
        }
    }
    let nodes = match file_nodes {
        Some(nodes) if !environment.has_nodes => nodes,
        _ => environment.experiment.nodes,
    };
    let experiment = Experiment { nodes, ..environment.experiment };
    let prepare_one = |setup: Setup| {
        let runnable =
            Runnable::new(&setup, &experiment).unwrap_or_else(|error| output::usage_error(&error));
        Prepared { setup, runnable, experiment }
    };
    Ok(setups.into_iter().map(prepare_one).collect())
}
