//! What an agent is told: flags before environment before file before defaults, each value with its origin.

#![allow(clippy::ptr_arg, reason = "keys take their texts by one signature, and some leave more of them")]

mod address;
pub(crate) mod aggregate;
pub(crate) mod events;
mod fault;
mod file;
mod flags;
mod guard;
mod kv;
pub mod listing;
#[cfg(test)]
mod manual;
mod read;
mod ring;
mod schema;
mod setting;
mod startable;
mod table;
mod text;
mod value;

pub(crate) use address::{PORT, seed};
pub use events::Dissemination;
pub use fault::Faults;
pub(crate) use fault::{Fault, Location};
pub use flags::AgentOptions;
pub(crate) use guard::Running;
pub(crate) use read::log_filter;
use setting::{Setting, Shape};
pub(crate) use table::{DETECTORS, ENCRYPTS, MEMBERSHIPS, PROFILES, SETTINGS, word};
pub(crate) use value::{digits, span};

use crate::memory_limit::MemoryLimit;
use anyhow::Result;
use axum::http::HeaderName;
use bruit::ring::{OnCrash, Standing};
use bruit::{Encrypt, KeyRing, Membership, Profile, Schema, StateConfig};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;
use tracing_subscriber::filter::Targets;

/// The prefix of every variable of the environment.
const PREFIX: &str = "BRUIT_";
const KEY_FILE: &str = "BRUIT_KEY_FILE";
/// Variables with that prefix that are no settings of the agent.
const OTHERS: [&str; 2] = ["BRUIT_AGENT", "BRUIT_CONFIG"];

/// All settings of an agent; [`SETTINGS`] says what each does, and its default.
#[derive(Clone, Debug, Default)]
pub(crate) struct Settings {
    pub(crate) node: Option<String>,
    /// Host and port; without a port it is the first one that is free.
    pub(crate) bind: Option<(String, Option<u16>)>,
    pub(crate) advertise: Vec<SocketAddr>,
    pub(crate) join: Vec<String>,
    /// The group by which events are said once to all on the link.
    pub(crate) multicast: Option<SocketAddr>,
    pub(crate) tags: BTreeMap<String, String>,
    /// Whom the node knows.
    pub(crate) membership: Membership,
    pub(crate) profile: Profile,
    pub(crate) label: String,
    /// The cluster's keys, as the key file says them now.
    pub(crate) keys: Option<KeyRing>,
    /// What is sealed: everything, if there is a key and nothing else is said.
    pub(crate) encrypt: Option<Encrypt>,
    /// Where what must survive the process is kept.
    pub(crate) data_dir: Option<PathBuf>,
    /// Where HTTP is served on TCP, too.
    pub(crate) http: Option<String>,
    pub(crate) log: LogFilter,
    pub(crate) log_json: bool,
    /// SIGTERM's leave ends after this, heard or not.
    pub(crate) leave_within: Duration,
    /// How the agent begins in the ring, if it takes part.
    pub(crate) ring: Option<Standing>,
    /// What a crash does to slots.
    pub(crate) ring_crash: OnCrash,
    /// Where requests come that are forwarded to the owners of their keys.
    pub(crate) forward: Option<String>,
    /// The program beside the agent, which serves its own keys.
    pub(crate) upstream: Option<String>,
    pub(crate) forward_timeout: Duration,
    pub(crate) forward_stream_timeout: Duration,
    pub(crate) forward_connections: usize,
    pub(crate) upstream_keepalive: Duration,
    /// The header that names a request's key.
    pub(crate) key_header: Option<HeaderName>,
    /// How events travel.
    pub(crate) events: events::Events,
    /// How nodes gossip about each other, and who says who is alive.
    pub(crate) state: StateConfig,
    /// Which numbers are added up all the time.
    pub(crate) aggregate: aggregate::Aggregate,
    /// How much the database may hold.
    pub(crate) kv: bruit::kv::Config,
    /// The memory that this process may use, which is detected and not configured.
    pub(crate) memory_limit: Option<MemoryLimit>,
}

impl Settings {
    /// What is sealed.
    pub(crate) fn sealed(&self) -> Encrypt {
        self.encrypt.unwrap_or(if self.keys.is_some() { Encrypt::Require } else { Encrypt::Off })
    }

    /// The schemas of this setting, by what they are for, as one types it.
    pub(crate) fn schemas(&self, key: &Setting) -> BTreeMap<String, &Schema> {
        let (state, numbers) = (&self.state.schemas, &self.aggregate.schemas);
        match key.name {
            "aggregate.schema" => numbers.iter().map(|(name, schema)| (name.to_string(), schema)).collect(),
            _ => state.iter().map(|(key, schema)| (key.to_string(), schema)).collect(),
        }
    }

    fn key_ids(&self) -> Vec<bruit::KeyId> {
        self.keys.iter().flat_map(KeyRing::ids).collect()
    }
}

/// What to log, as it was written and as it is used.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogFilter {
    pub(crate) text: String,
    pub(crate) targets: Targets,
}

/// Where a value comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Default,
    File { path: String, line: usize },
    Environment(String),
    Flag(&'static str),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::Default => f.write_str("default"),
            Origin::File { path, line } => write!(f, "{path}:{line}"),
            Origin::Environment(name) => f.write_str(name),
            Origin::Flag(name) => f.write_str(name),
        }
    }
}

/// A value of one layer, as text: tags are `key=value`, whatever the layer.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    pub(crate) texts: Vec<String>,
    pub(crate) origin: Origin,
    /// What to point at if it is wrong.
    pub(crate) at: Location,
}

/// Settings, and each value with the layer that decided it.
#[derive(Clone, Debug)]
pub struct Loaded {
    pub(crate) settings: Settings,
    /// Of all keys but `tags` and schemas, in their order.
    pub(crate) values: Vec<(&'static Setting, Value)>,
    /// Which layer set each tag.
    pub(crate) tags: BTreeMap<String, Origin>,
    /// Which layer set each schema: by its setting, then by what it is for.
    pub(crate) schemas: BTreeMap<(&'static str, String), Origin>,
    /// What was most likely meant otherwise, and is no fault.
    pub(crate) doubts: Vec<Fault>,
}

impl Loaded {
    /// What was most likely meant otherwise, a line each.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.doubts.iter().map(|Fault { message, at, help }| format!("{message} ({at}); {}", help.as_deref().unwrap_or_default()))
    }

    /// Why an agent with these settings would not start on this machine as this user, a line each. These are not faults, because
    /// settings are often checked for another machine. May block on DNS.
    pub fn local_obstacles(&self) -> Vec<String> {
        startable::local_obstacles(&self.settings)
    }

    /// The value of this key, if it is set.
    pub(crate) fn value(&self, key: &Setting) -> Option<&Value> {
        self.values.iter().find(|x| x.0.name == key.name).map(|x| &x.1)
    }

    /// The file of the cluster's keys.
    pub(crate) fn key_file(&self) -> Option<&str> {
        self.values.iter().find(|x| x.0.name == "key_file").map(|x| value::only(&x.1.texts))
    }

    /// Whether both set this key alike, wherever from.
    pub(crate) fn agrees(&self, other: &Loaded, key: &Setting) -> bool {
        // The file's name may be the same and its keys others.
        if key.name == "key_file" && self.settings.key_ids() != other.settings.key_ids() {
            return false;
        }
        match key.shape {
            Shape::Table => self.settings.tags == other.settings.tags,
            Shape::Schemas => self.settings.schemas(key) == other.settings.schemas(key),
            Shape::Text | Shape::Word | Shape::List | Shape::Number => {
                self.value(key).map(|v| &v.texts) == other.value(key).map(|v| &v.texts)
            }
        }
    }
}

/// Reads all layers; every fault of all of them at once. `running` is the agent that reads them again.
pub fn load(options: &AgentOptions, running: Option<&Running>) -> Result<Loaded, Faults> {
    let variables = std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value)));
    load_with(options, running, variables.collect())
}

fn load_with(options: &AgentOptions, running: Option<&Running>, variables: Vec<(String, OsString)>) -> Result<Loaded, Faults> {
    let (mut faults, mut doubts) = (Faults::default(), Vec::new());
    let mut layers = vec![defaults()];
    let spoke = running.is_some_and(|running| running.by_file);
    layers.push(file_of(options).map(|path| file::read(&path, spoke, &mut faults)).unwrap_or_default());
    let has_empty_key_file = variables.iter().any(|(name, value)| name == KEY_FILE && value.is_empty());
    layers.push(environment(variables.into_iter(), &mut faults, &mut doubts));
    layers.push(options.layer());
    let mut settings = Settings { memory_limit: MemoryLimit::detect(), ..Settings::default() };
    let mut said: BTreeMap<&str, (&'static Setting, Value)> = BTreeMap::new();
    let (mut tags, mut schemas) = (BTreeMap::new(), BTreeMap::new());
    for (key, mut value) in layers.into_iter().flatten() {
        match (key.apply)(&mut settings, &mut value.texts) {
            Ok(()) if key.shape == Shape::Table => {
                let names = value.texts.iter().filter_map(|text| value::tag_of(text));
                tags.extend(names.map(|(name, _)| (name.to_owned(), value.origin.clone())));
            }
            Ok(()) if key.shape == Shape::Schemas => drop(schemas.insert((key.name, value.texts[0].clone()), value.origin)),
            Ok(()) => drop(said.insert(key.name, (key, value))),
            Err(invalid) => faults.add(invalid.at(value.at)),
        }
    }
    match said.get("key_file").map(|(_, value)| (read::read_keys(value::only(&value.texts)), &value.at)) {
        Some((Ok(keys), _)) => settings.keys = Some(keys),
        Some((Err(invalid), at)) => faults.add(invalid.at(at.clone())),
        None => {}
    }
    let values: Vec<_> = SETTINGS.iter().filter_map(|key| said.remove(key.name)).collect();
    doubts.extend(kv::exceeds_memory(&settings, &values));
    ring::lacking(&settings, &values).into_iter().for_each(|fault| faults.add(fault));
    startable::conflicts(&settings, &values).into_iter().for_each(|fault| faults.add(fault));
    if !values.iter().any(|x| x.0.name == "key_file") {
        let empty = (has_empty_key_file && settings.encrypt != Some(Encrypt::Off)).then(guard::empty_key_file);
        empty.or_else(|| guard::unsealed(&settings, &values, running)).into_iter().for_each(|fault| faults.add(fault));
    }
    if faults.is_empty() { Ok(Loaded { settings, values, tags, schemas, doubts }) } else { Err(faults) }
}

/// The file of settings.
pub(crate) fn file_of(options: &AgentOptions) -> Option<PathBuf> {
    options.config.clone().or_else(|| std::env::var_os("BRUIT_CONFIG").filter(|path| !path.is_empty()).map(PathBuf::from))
}

type Layer = Vec<(&'static Setting, Value)>;

fn defaults() -> Layer {
    let value =
        |name: &str, text: &str| Value { texts: vec![text.into()], origin: Origin::Default, at: Location::Word(name.into()) };
    SETTINGS.iter().filter_map(|setting| Some((setting, value(setting.name, setting.default?)))).collect()
}

/// Words one letter off a setting that many programs have after their name: `BRUIT_TAG` may be an image's.
const CUSTOMARY: [&str; 5] = ["bin", "code", "kind", "mode", "tag"];

/// Whether a word that is no variable was meant as this one. Two letters off, a short word is another one: `home`, `node`.
fn is_slip(word: &str, variable: &str) -> bool {
    !CUSTOMARY.contains(&word) && (word.len() > 5 || fault::distance(word, variable) < 2)
}

fn environment(all: impl Iterator<Item = (String, OsString)>, faults: &mut Faults, doubts: &mut Vec<Fault>) -> Layer {
    let mut found = Vec::new();
    let ours = all.filter(|(name, text)| !text.is_empty() && name.starts_with(PREFIX) && !OTHERS.contains(&name.as_str()));
    for (name, text) in ours {
        let word = name[PREFIX.len()..].to_lowercase();
        let at = Location::Word(format!("{name}={}", text.to_string_lossy()));
        let Some(key) = SETTINGS.iter().find(|k| k.variable().is_some_and(|variable| value::same(&variable, &word))) else {
            // Kubernetes gives a service called bruit variables of this prefix, so only a near miss is told.
            let variables: Vec<String> = SETTINGS.iter().filter_map(Setting::variable).collect();
            if let Some(near) = fault::nearest(&word, variables.iter().map(String::as_str)) {
                let help = Some(format!("did you mean {PREFIX}{}?", near.to_uppercase()));
                let fault = Fault { message: format!("unknown variable {name}"), at, help };
                if is_slip(&word, near) { faults.add(fault) } else { doubts.push(fault) }
            }
            continue;
        };
        let text = text.to_string_lossy().into_owned();
        let texts = match key.shape {
            Shape::Text | Shape::Word | Shape::Number => vec![text],
            Shape::List | Shape::Table | Shape::Schemas => {
                text.split(',').map(str::trim).filter(|t| !t.is_empty()).map(str::to_owned).collect()
            }
        };
        found.push((key, Value { texts, origin: Origin::Environment(name), at }));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_near_misses_of_the_environment_are_faults() {
        let (mut faults, mut doubts) = (Faults::default(), Vec::new());
        let all = [("BRUIT_JION", "a:1"), ("BRUIT_SERVICE_HOST", "10.0.0.1"), ("BRUIT_JOIN", "a:1, b:2"), ("HOME", "x")];
        let customary = ["BRUIT_HOME", "BRUIT_TAG", "BRUIT_NAME", "BRUIT_BIN"].map(|name| (name, "x"));
        let all = all.into_iter().chain(customary).map(|(k, v)| (k.to_owned(), v.into()));
        let layer = environment(all, &mut faults, &mut doubts);
        assert_eq!((layer.len(), &layer[0].1.texts), (1, &vec!["a:1".to_owned(), "b:2".to_owned()]));
        assert!(faults.to_string().contains("did you mean BRUIT_JOIN?"), "{faults}");
        assert_eq!((faults.iter().count(), doubts.len()), (1, 4));
    }
}
