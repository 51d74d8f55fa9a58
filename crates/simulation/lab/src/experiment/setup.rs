use super::catalog;
use crate::topology::{EdgeList, Model, Topology};
use bruit_sim::cycles::CYCLE;
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

/// The text form of a subject and its settings, such as `rumor:exchange=pull,k=2`. Keys are unique
/// and sorted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setup {
    /// The name of the subject.
    pub name: String,
    settings: BTreeMap<String, String>,
    /// The contents of the file that the topology setting names, once it has been loaded.
    edge_list: Option<Arc<EdgeList>>,
}

impl Setup {
    /// The key of the setting that restricts each node's peers to its neighbours in a graph.
    pub const TOPOLOGY: &str = "topology";

    /// Creates a setup with default settings.
    pub fn new(name: &str) -> Setup {
        Setup { name: name.to_owned(), settings: BTreeMap::new(), edge_list: None }
    }

    /// Adds a setting.
    ///
    /// # Errors
    /// Returns an error if `key` is already set.
    pub fn set(&mut self, key: &str, value: &str) -> Result<(), String> {
        match self.settings.insert(key.to_owned(), value.to_owned()) {
            None => Ok(()),
            Some(_) => Err(format!("{key} is set twice")),
        }
    }

    /// Returns the keys and values of the settings.
    pub fn settings(&self) -> impl Iterator<Item = (&str, &str)> {
        self.settings.iter().map(|(key, value)| (key.as_str(), value.as_str()))
    }

    /// Sets or replaces the topology.
    pub fn set_topology(&mut self, topology: Topology) {
        self.set_topology_argument(&topology.to_string());
        if let Topology::File(list) = topology {
            self.edge_list = Some(list);
        }
    }

    /// Sets or replaces the topology by the argument of `--topology`. A file must then be loaded
    /// and passed to [`set_topology`](Setup::set_topology), because this crate performs no I/O.
    pub fn set_topology_argument(&mut self, argument: &str) {
        // A comma would end the setting.
        self.settings
            .insert(Setup::TOPOLOGY.to_owned(), argument.replace('%', "%25").replace(',', "%2C"));
        self.edge_list = None;
    }

    /// Returns the argument of `--topology` that selects the topology, if one is set.
    pub fn topology_argument(&self) -> Option<String> {
        self.settings
            .get(Setup::TOPOLOGY)
            .map(|value| value.replace("%2C", ",").replace("%25", "%"))
    }

    /// Returns the topology, or `None` if every node is a peer of every other.
    ///
    /// # Errors
    /// Returns an error if the setting names neither a model nor a file that has been loaded.
    pub fn topology(&self) -> Result<Option<Topology>, String> {
        let Some(name) = self.topology_argument().filter(|name| name != Topology::COMPLETE) else {
            return Ok(None);
        };
        match self
            .edge_list
            .clone()
            .map(Topology::File)
            .or(Model::named(&name).map(Topology::Model))
        {
            None => Err(format!(
                "unknown topology {name:?}: expected {} or an edge list",
                Model::ALL.map(Model::name).join(", ")
            )),
            topology => Ok(topology),
        }
    }

    /// Returns the setup with every node as a peer of every other.
    pub fn without_topology(&self) -> Setup {
        let mut setup = Setup { edge_list: None, ..self.clone() };
        setup.settings.remove(Setup::TOPOLOGY);
        setup
    }

    /// Describes the protocol, and then each of the settings that are given.
    pub fn descriptions(&self) -> Vec<String> {
        let (name, _) =
            catalog::catalog_name(&self.name, |key| self.settings.get(key).map(String::as_str));
        let Some(entry) = catalog::CATALOG.iter().find(|entry| entry.name == name) else {
            return Vec::new();
        };
        let given = entry.settings.iter().filter(|setting| self.settings.contains_key(setting.key));
        let given = given.map(|setting| format!("  {}: {}.", setting.key, setting.about));
        [format!("{}.", entry.about)].into_iter().chain(given).collect()
    }

    /// Formats the setup with its [catalog](super::CATALOG) name, such as `push:k=2` for
    /// `rumor:exchange=push,k=2`.
    pub fn display_name(&self) -> String {
        let (name, implied) =
            catalog::catalog_name(&self.name, |key| self.settings.get(key).map(String::as_str));
        let rest = self.settings.iter().filter(|(key, _)| implied != Some(key.as_str()));
        let rest: Vec<String> = rest.map(|(key, value)| format!("{key}={value}")).collect();
        if rest.is_empty() { name.to_owned() } else { format!("{name}:{}", rest.join(",")) }
    }

    /// Removes and parses a setting.
    ///
    /// # Errors
    /// Returns an error if the value is malformed.
    pub(super) fn take<T: FromStr>(&mut self, key: &str) -> Result<Option<T>, String> {
        let Some(text) = self.settings.remove(key) else { return Ok(None) };
        text.parse().map(Some).map_err(|_| format!("invalid value {text:?} for {key}"))
    }

    /// Removes and parses a setting that is a period in cycles. Returns `None` if it is absent or
    /// `none`.
    ///
    /// # Errors
    /// Returns an error if the value is malformed or out of range.
    pub(super) fn period(&mut self, key: &str) -> Result<Option<Duration>, String> {
        const MAX_CYCLES: u32 = 1_000_000;
        let invalid_value = || format!("{key} must be between 1 and {MAX_CYCLES} cycles, or none");
        let text: Option<String> = self.take(key)?.filter(|text| text != "none");
        let cycles = |text: String| {
            text.parse()
                .ok()
                .filter(|cycles| (1..=MAX_CYCLES).contains(cycles))
                .ok_or_else(invalid_value)
        };
        Ok(text.map(cycles).transpose()?.map(|cycles| CYCLE * cycles))
    }

    /// Checks that every setting has been consumed.
    ///
    /// # Errors
    /// Returns an error that names the first remaining setting.
    pub(super) fn finish(self) -> Result<(), String> {
        match self.settings.keys().next() {
            None => Ok(()),
            Some(key) => Err(format!("{} has no setting {key}", self.name)),
        }
    }
}

impl FromStr for Setup {
    type Err = String;

    fn from_str(text: &str) -> Result<Setup, String> {
        let (name, settings) = text.split_once(':').unwrap_or((text, ""));
        let (name, implied_settings) = catalog::resolve(name);
        let mut setup = Setup::new(name);
        for setting in implied_settings
            .split(',')
            .chain(settings.split(','))
            .filter(|setting| !setting.is_empty())
        {
            let (key, value) = setting
                .split_once('=')
                .ok_or_else(|| format!("invalid setting {setting:?}: expected key=value"))?;
            setup.set(key, value)?;
        }
        Ok(setup)
    }
}

impl fmt::Display for Setup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        for (i, (key, value)) in self.settings().enumerate() {
            write!(f, "{}{key}={value}", if i == 0 { ':' } else { ',' })?;
        }
        Ok(())
    }
}
