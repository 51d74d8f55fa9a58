//! The agent's settings. Flags override environment variables, which override the configuration
//! file, which overrides the defaults. Each value records its origin.

#![allow(
    clippy::ptr_arg,
    reason = "all setting parsers share one signature, and some of them resize the vector"
)]

pub(crate) mod address;
mod advice;
pub mod document;
mod fault;
mod file;
mod flags;
mod guard;
pub mod listing;
#[cfg(test)]
mod manual;
pub(crate) mod read;
pub(crate) mod schema;
mod secrets;
mod setting;
mod startable;
mod table;
mod text;
pub(crate) mod value;

pub(crate) use address::{Advertise, PORT, seed};
pub(crate) use advice::misplaced;
pub use fault::Faults;
pub(crate) use fault::{Fault, Invalid, Location, invalid, nearest};
pub use flags::AgentOptions;
pub(crate) use guard::{Running, is_beyond_loopback};
pub(crate) use read::log_filter;
pub use secrets::{TOKEN_PREFIX, redact};
pub(crate) use setting::{Setting, Shape, Tables};
pub(crate) use startable::unusable_socket;
pub(crate) use table::{ENCRYPT_MODES, MEMBERSHIPS, PROFILES, SETTINGS, word};
pub use text::{read_pem, read_text};
pub(crate) use value::{normalize_number, parse_duration};

use crate::features::FEATURES;
use crate::memory_limit::MemoryLimit;
use crate::type_map::TypeMap;
use anyhow::Result;
use bruit::lifecycle::Bootstrap;
use bruit::{Encrypt, KeyRing, Membership, Profile};
use std::any::Any;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tracing_subscriber::filter::Targets;

/// The prefix of all environment variables.
const PREFIX: &str = "BRUIT_";
const KEY_FILE: &str = "BRUIT_KEY_FILE";
/// The variables with that prefix that are not agent settings.
const NON_SETTING_VARIABLES: [&str; 5] =
    ["BRUIT_AGENT", "BRUIT_CA_FILE", "BRUIT_CONFIG", "BRUIT_TOKEN", "BRUIT_TOKEN_FILE"];

/// The parsed settings of an agent. [`SETTINGS`] documents each one and its default.
#[derive(Clone, Debug, Default)]
pub(crate) struct Settings {
    pub(crate) node: Option<String>,
    /// The host and port to bind. Without a port, the agent takes the first free one.
    pub(crate) bind: Option<(String, Option<u16>)>,
    pub(crate) advertise: Vec<Advertise>,
    pub(crate) join: Vec<String>,
    pub(crate) bootstrap: Bootstrap,
    pub(crate) bootstrap_expect: u32,
    pub(crate) transport: bruit::Transport,
    /// The IP multicast group through which one datagram delivers an event to all nodes on the
    /// link.
    pub(crate) multicast: Option<SocketAddr>,
    pub(crate) tags: BTreeMap<String, String>,
    pub(crate) membership: Membership,
    pub(crate) profile: Profile,
    pub(crate) label: String,
    /// The encryption keys, as last read from the key file.
    pub(crate) keys: Option<KeyRing>,
    /// The encryption mode, if it is set explicitly. [`Settings::encrypt_mode`] returns the
    /// effective mode.
    pub(crate) encrypt: Option<Encrypt>,
    /// The directory for persistent state.
    pub(crate) data_dir: Option<PathBuf>,
    /// The TCP address on which the HTTP API is served in addition to the control socket.
    pub(crate) http: Option<String>,
    /// The TCP address on which only the metrics and the probes are served.
    pub(crate) metrics: Option<String>,
    pub(crate) log: LogFilter,
    pub(crate) log_json: bool,
    /// The time limit of a graceful leave, after which the agent exits even without an
    /// acknowledgement.
    pub(crate) leave_within: Duration,
    /// The memory that this process may use, which is detected and not configured.
    pub(crate) memory_limit: Option<MemoryLimit>,
    /// The settings of the features.
    features: TypeMap,
}

impl Settings {
    /// Returns the effective encryption mode, which defaults to `Require` if there is a key and to
    /// `Off` otherwise.
    pub(crate) fn encrypt_mode(&self) -> Encrypt {
        self.encrypt.unwrap_or(if self.keys.is_some() { Encrypt::Require } else { Encrypt::Off })
    }

    /// Returns the settings of a feature.
    pub(crate) fn get<T: Any + Default + Send + Sync>(&self) -> Arc<T> {
        self.features.get().unwrap_or_default()
    }

    pub(crate) fn edit<T: Any + Clone + Default + Send + Sync>(&mut self) -> &mut T {
        self.features.make_mut()
    }

    fn key_ids(&self) -> Vec<bruit::KeyId> {
        self.keys.iter().flat_map(KeyRing::ids).collect()
    }
}

/// A log filter, both as text and parsed.
#[derive(Clone, Debug, Default)]
pub(crate) struct LogFilter {
    pub(crate) text: String,
    pub(crate) targets: Targets,
}

/// The source of a setting's value.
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

/// A setting's unparsed value from one layer. Tags have the form `key=value` in every layer.
#[derive(Clone, Debug)]
pub(crate) struct Value {
    pub(crate) texts: Vec<String>,
    pub(crate) origin: Origin,
    /// The location to report if the value is invalid.
    pub(crate) at: Location,
}

/// The loaded settings, with the origin of each value.
#[derive(Clone, Debug)]
pub struct Loaded {
    pub(crate) settings: Settings,
    /// The effective value of each setting except tags and tables, in the order of [`SETTINGS`].
    pub(crate) values: Vec<(&'static Setting, Value)>,
    /// The origin of each tag.
    pub(crate) tags: BTreeMap<String, Origin>,
    /// The origin of each table of a [`Shape::Tables`] setting, keyed by setting name and then by
    /// the name of the table.
    pub(crate) tables: BTreeMap<(&'static str, String), Origin>,
    /// Likely mistakes that do not prevent the agent from starting.
    pub(crate) warnings: Vec<Fault>,
}

impl Loaded {
    /// Returns one line for each likely mistake that does not prevent the agent from starting.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.warnings.iter().map(|Fault { message, at, help }| {
            format!("{message} ({at}); {}", help.as_deref().unwrap_or_default())
        })
    }

    /// Returns one line for each reason that these settings would fail on this machine as this
    /// user. These are not errors, because settings are often checked for another machine. May
    /// block on DNS.
    pub fn local_obstacles(&self) -> Vec<String> {
        startable::local_obstacles(&self.settings, &self.values)
    }

    /// Returns the value of a setting, if it is set.
    pub(crate) fn value(&self, key: &Setting) -> Option<&Value> {
        self.values.iter().find(|x| x.0.name == key.name).map(|x| &x.1)
    }

    /// Returns the path of the encryption key file.
    pub(crate) fn key_file(&self) -> Option<&str> {
        self.values.iter().find(|x| x.0.name == "key_file").map(|x| value::first_text(&x.1.texts))
    }

    /// Returns whether a setting has the same value in `self` and `other`, regardless of its
    /// origin.
    pub(crate) fn same_value(&self, other: &Loaded, key: &Setting) -> bool {
        if key.same_contents.is_some_and(|is_same| !is_same(&self.settings, &other.settings)) {
            return false;
        }
        match key.shape {
            Shape::Table => self.settings.tags == other.settings.tags,
            Shape::Tables(tables) => {
                (tables.list)(&self.settings) == (tables.list)(&other.settings)
            }
            Shape::Text | Shape::Word | Shape::List | Shape::Number => {
                self.value(key).map(|v| &v.texts) == other.value(key).map(|v| &v.texts)
            }
        }
    }
}

/// Loads all layers, and reports their errors together. On a reload, `running` describes the
/// running agent.
pub fn load(options: &AgentOptions, running: Option<&Running>) -> Result<Loaded, Faults> {
    let variables =
        std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value)));
    load_with(options, running, variables.collect())
}

fn load_with(
    options: &AgentOptions,
    running: Option<&Running>,
    variables: Vec<(String, OsString)>,
) -> Result<Loaded, Faults> {
    let mut faults = Faults::default();
    let mut warnings = Vec::new();
    let mut layers = vec![defaults()];
    let had_settings = running.is_some_and(|running| running.has_file_settings);
    layers.push(
        config_path(options)
            .map(|path| file::read(&path, had_settings, &mut faults))
            .unwrap_or_default(),
    );
    let has_empty_key_file =
        variables.iter().any(|(name, value)| name == KEY_FILE && value.is_empty());
    layers.push(environment(variables.into_iter(), &mut faults, &mut warnings));
    layers.push(options.layer());
    let mut settings = Settings { memory_limit: MemoryLimit::detect(), ..Settings::default() };
    let mut effective: BTreeMap<&str, (&'static Setting, Value)> = BTreeMap::new();
    let mut tags = BTreeMap::new();
    let mut tables = BTreeMap::new();
    for (key, mut value) in layers.into_iter().flatten() {
        match (key.apply)(&mut settings, &mut value.texts) {
            Ok(()) if matches!(key.shape, Shape::Table) => {
                let names = value.texts.iter().filter_map(|text| value::decode_tag(text));
                tags.extend(names.map(|(name, _)| (name.to_owned(), value.origin.clone())));
            }
            Ok(()) if key.shape.is_tables() => {
                drop(tables.insert((key.name, value.texts[0].clone()), value.origin))
            }
            Ok(()) => drop(effective.insert(key.name, (key, value))),
            Err(invalid) => faults.add(invalid.at(value.at)),
        }
    }
    match effective
        .get("key_file")
        .map(|(_, value)| (read::read_keys(value::first_text(&value.texts)), &value.at))
    {
        Some((Ok(keys), _)) => settings.keys = Some(keys),
        Some((Err(invalid), at)) => faults.add(invalid.at(at.clone())),
        None => {}
    }
    let values: Vec<_> = SETTINGS.iter().filter_map(|key| effective.remove(key.name)).collect();
    for feature in FEATURES {
        for fault in
            feature.complete(&mut settings, &values, running.map(|running| &running.settings))
        {
            faults.add(fault);
        }
    }
    warnings.extend(FEATURES.iter().flat_map(|feature| feature.warnings(&settings, &values)));
    for fault in FEATURES.iter().flat_map(|feature| feature.errors(&settings, &values)) {
        faults.add(fault);
    }
    for fault in startable::conflicts(&settings, &values) {
        faults.add(fault);
    }
    for fault in guard::missing_choices(&settings, &values, running, has_empty_key_file) {
        faults.add(fault);
    }
    let warnings = warnings.into_iter().map(Fault::redacted).collect();
    if faults.is_empty() {
        Ok(Loaded { settings, values, tags, tables, warnings })
    } else {
        Err(faults)
    }
}

/// Applies a further TOML file, which may have only the settings `names`.
pub(crate) fn apply_tables(
    path: &Path,
    names: &[&str],
    settings: &mut Settings,
) -> Result<(), Fault> {
    let mut faults = Faults::default();
    let layer = file::read(path, false, &mut faults);
    if let Some(fault) = faults.iter().next() {
        return Err(fault.clone());
    }
    for (key, mut value) in layer {
        let outcome = if names.contains(&key.name) {
            (key.apply)(settings, &mut value.texts)
        } else {
            Err(invalid(format!("`{}` belongs in the agent's own settings file", key.name)))
        };
        outcome.map_err(|why| why.at(value.at))?;
    }
    Ok(())
}

/// Returns the path of the configuration file, from `--config` or `BRUIT_CONFIG`.
pub(crate) fn config_path(options: &AgentOptions) -> Option<PathBuf> {
    options.config.clone().or_else(|| {
        std::env::var_os("BRUIT_CONFIG").filter(|path| !path.is_empty()).map(PathBuf::from)
    })
}

/// The effective value of each setting except tags and tables.
pub(crate) type Values = [(&'static Setting, Value)];

/// Returns an error or warning at the place where the setting `name` was given.
pub(crate) fn fault(values: &Values, name: &str, message: impl Into<String>, help: &str) -> Fault {
    let at = values
        .iter()
        .find(|x| x.0.name == name)
        .map_or_else(|| Location::Argument(name.into()), |x| x.1.at.clone());
    Fault { message: message.into(), at, help: Some(help.into()) }
}

type Layer = Vec<(&'static Setting, Value)>;

pub(crate) fn defaults() -> Layer {
    let value = |name: &str, text: &str| Value {
        texts: vec![text.into()],
        origin: Origin::Default,
        at: Location::Argument(name.into()),
    };
    SETTINGS
        .iter()
        .filter_map(|setting| Some((setting, value(setting.name, setting.default?))))
        .collect()
}

/// Common variable suffixes that are one letter away from a setting's name. For example,
/// `BRUIT_TAG` may be an image tag.
const COMMON_SUFFIXES: [&str; 5] = ["bin", "code", "kind", "mode", "tag"];

/// Returns whether the unknown `word` is a typo of `variable`. Short words that differ in two
/// letters, such as `home` and `node`, are considered unrelated.
fn is_typo(word: &str, variable: &str) -> bool {
    !COMMON_SUFFIXES.contains(&word) && (word.len() > 5 || strsim::osa_distance(word, variable) < 2)
}

/// Returns whether Kubernetes has set a variable for a Service whose name starts with `bruit`.
/// `word` follows the prefix.
fn is_service_link(word: &str, value: &str) -> bool {
    let parts: Vec<&str> = word.split('_').collect();
    let is_protocol = |text: &str| ["tcp", "udp", "sctp"].contains(&text);
    parts.windows(2).any(|pair| matches!(pair, ["service", "host" | "port"]))
        || parts
            .windows(3)
            .any(|triple| matches!(triple, ["port", _, protocol] if is_protocol(protocol)))
        || (parts.last() == Some(&"port")
            && value.split_once("://").is_some_and(|(protocol, _)| is_protocol(protocol)))
}

fn environment(
    all: impl Iterator<Item = (String, OsString)>,
    faults: &mut Faults,
    warnings: &mut Vec<Fault>,
) -> Layer {
    let mut found = Vec::new();
    let ours = all.filter(|(name, text)| {
        !text.is_empty()
            && name.starts_with(PREFIX)
            && !NON_SETTING_VARIABLES.contains(&name.as_str())
    });
    for (name, text) in ours {
        let word = name[PREFIX.len()..].to_lowercase();
        let at = Location::Argument(format!("{name}={}", text.to_string_lossy()));
        let Some(key) = SETTINGS
            .iter()
            .find(|k| k.variable().is_some_and(|variable| value::same_name(&variable, &word)))
        else {
            if is_service_link(&word, &text.to_string_lossy()) {
                continue;
            }
            // Other programs may use the prefix too, so report only near misses.
            let variables: Vec<String> = SETTINGS.iter().filter_map(Setting::variable).collect();
            let names = || variables.iter().map(String::as_str);
            // `--dns` sets `dns.address`, so BRUIT_DNS is a likely guess.
            let address =
                || names().find(|name| name.strip_suffix("_address") == Some(word.as_str()));
            if let Some(near) = fault::nearest(&word, names()).or_else(address) {
                let help = Some(format!("did you mean {PREFIX}{}?", near.to_uppercase()));
                let fault = Fault { message: format!("unknown variable {name}"), at, help };
                if is_typo(&word, near) { faults.add(fault) } else { warnings.push(fault) }
            }
            continue;
        };
        let text = text.to_string_lossy().into_owned();
        let texts = match key.shape {
            Shape::Text | Shape::Word | Shape::Number => vec![text],
            Shape::List | Shape::Table | Shape::Tables(_) => text
                .split(',')
                .map(str::trim)
                .filter(|t| !t.is_empty())
                .map(str::to_owned)
                .collect(),
        };
        found.push((key, Value { texts, origin: Origin::Environment(name), at }));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_of_kubernetes_services_are_ignored() {
        let mut faults = Faults::default();
        let mut warnings = Vec::new();
        let links = [
            ("PORT", "tcp://10.96.0.7:7980"),
            ("SERVICE_HOST", "10.96.0.7"),
            ("SERVICE_PORT", "7980"),
            ("SERVICE_PORT_HTTP", "7980"),
            ("PORT_53_UDP_ADDR", "10.96.0.7"),
        ];
        let names = SETTINGS.iter().filter_map(Setting::variable);
        let services = names
            .map(|name| format!("{}_", name.split('_').next().unwrap().to_uppercase()))
            .chain([String::new()]);
        let all = services.flat_map(|service| {
            links.map(|(suffix, value)| (format!("{PREFIX}{service}{suffix}"), value.into()))
        });
        let layer = environment(all, &mut faults, &mut warnings);
        assert!(
            layer.is_empty() && faults.is_empty() && warnings.is_empty(),
            "{faults} {warnings:?}"
        );
    }

    #[test]
    fn only_misspelled_variables_are_errors() {
        let (mut faults, mut warnings) = (Faults::default(), Vec::new());
        let all = [
            ("BRUIT_JION", "a:1"),
            ("BRUIT_SERVICE_HOST", "10.0.0.1"),
            ("BRUIT_JOIN", "a:1, b:2"),
            ("HOME", "x"),
        ];
        let common = ["BRUIT_HOME", "BRUIT_TAG", "BRUIT_NAME", "BRUIT_BIN", "BRUIT_DNS"]
            .map(|name| (name, "x"));
        let all = all.into_iter().chain(common).map(|(k, v)| (k.to_owned(), v.into()));
        let layer = environment(all, &mut faults, &mut warnings);
        assert_eq!(
            (layer.len(), &layer[0].1.texts),
            (1, &vec!["a:1".to_owned(), "b:2".to_owned()])
        );
        assert!(faults.to_string().contains("did you mean BRUIT_JOIN?"), "{faults}");
        assert_eq!((faults.iter().count(), warnings.len()), (1, 5));
    }
}
