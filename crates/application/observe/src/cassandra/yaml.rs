//! The settings that the client takes from a node's `cassandra.yaml`.

use super::DEFAULT_PORT;
use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use yaml_rust2::parser::{Event, Parser};
use yaml_rust2::scanner::{ScanError, TScalarStyle};

/// The name of a cluster whose file has no `cluster_name`.
const DEFAULT_CLUSTER: &str = "Test Cluster";
/// The stock file nests four levels deep.
const MAX_DEPTH: usize = 32;

/// The settings of a `cassandra.yaml` that concern gossip.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Yaml {
    /// The cluster name.
    pub cluster: String,
    /// The class name of the partitioner.
    pub partitioner: Option<String>,
    /// The node's own broadcast or listen address and then its seeds, as `host:port`. It is never
    /// empty.
    pub nodes: Vec<String>,
    /// Whether `internode_encryption` is `all`. With `dc` or `rack`, the node's snitch decides
    /// whether we need TLS.
    pub requires_tls: bool,
}

/// The reason why a file is not a usable `cassandra.yaml`.
#[derive(Debug, thiserror::Error)]
pub enum YamlError {
    /// The file is not YAML.
    #[error("invalid YAML: {0}")]
    Syntax(#[from] ScanError),
    /// The file is nested too deeply.
    #[error("not a cassandra.yaml: it is nested more than {MAX_DEPTH} levels deep")]
    Depth,
    /// `storage_port` is not a port.
    #[error("storage_port is {0:?}, but must be a number from 1 to 65535")]
    Port(String),
    /// The file names no node.
    #[error(
        "it has no listen_address, broadcast_address or seeds; name a node with cassandra://HOST \
         instead"
    )]
    NoNodes,
}

impl Yaml {
    /// Reads the text of a `cassandra.yaml` of Cassandra 4.0 to 5.0.
    pub fn parse(text: &str) -> Result<Yaml, YamlError> {
        let settings = scalars(text)?;
        let get =
            |path: &str| settings.get(path).map(String::as_str).filter(|value| !value.is_empty());
        let port = match get("storage_port") {
            Some(port) => port
                .parse()
                .ok()
                .filter(|port| *port != 0)
                .ok_or_else(|| YamlError::Port(port.to_owned()))?,
            None => DEFAULT_PORT,
        };
        let own = get("broadcast_address").or_else(|| get("listen_address"));
        let seeds = get("seed_provider.parameters.seeds").unwrap_or_default().split(',');
        let mut nodes = Vec::new();
        for host in own.into_iter().chain(seeds).map(str::trim).filter(|host| !host.is_empty()) {
            let node = with_port(host, port);
            if !nodes.contains(&node) {
                nodes.push(node);
            }
        }
        if nodes.is_empty() {
            return Err(YamlError::NoNodes);
        }
        Ok(Yaml {
            cluster: get("cluster_name").unwrap_or(DEFAULT_CLUSTER).to_owned(),
            partitioner: get("partitioner").map(str::to_owned),
            nodes,
            requires_tls: get("server_encryption_options.internode_encryption")
                .is_some_and(|mode| mode.eq_ignore_ascii_case("all")),
        })
    }
}

fn with_port(host: &str, port: u16) -> String {
    if host.parse::<Ipv6Addr>().is_ok() {
        format!("[{host}]:{port}")
    } else if host.contains(':') && !host.ends_with(']') {
        host.to_owned()
    } else {
        format!("{host}:{port}")
    }
}

/// A collection whose end has not been reached.
enum Open {
    Sequence,
    /// A mapping, and the key whose value comes next.
    Mapping(Option<String>),
}

/// Returns the scalars of a document by their keys, which are joined with dots. A null is an empty
/// string.
///
/// It reads events, because the library's loader rejects a repeated key, of which Cassandra uses
/// the last, and changes the spelling of a name that looks like a number.
fn scalars(text: &str) -> Result<BTreeMap<String, String>, YamlError> {
    let mut parser = Parser::new_from_str(text);
    let mut scalars = BTreeMap::new();
    let mut anchors = BTreeMap::new();
    let mut open = Vec::new();
    while open.len() <= MAX_DEPTH {
        let scalar = match parser.next_token()?.0 {
            Event::StreamEnd => return Ok(scalars),
            Event::SequenceStart(..) => {
                open.push(Open::Sequence);
                continue;
            }
            Event::MappingStart(..) => {
                open.push(Open::Mapping(None));
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                open.pop();
                None
            }
            Event::Scalar(value, TScalarStyle::Plain, ..) if matches!(&value[..], "~" | "null") => {
                Some(String::new())
            }
            Event::Scalar(value, _, anchor, _) => {
                anchors.insert(anchor, value.clone());
                Some(value)
            }
            Event::Alias(anchor) => anchors.get(&anchor).cloned(),
            _ => continue,
        };
        if let Some(Open::Mapping(key @ None)) = open.last_mut() {
            *key = Some(scalar.unwrap_or_default());
            continue;
        }
        let keys = open
            .iter()
            .filter_map(|level| if let Open::Mapping(key) = level { key.as_deref() } else { None });
        scalars.extend(scalar.map(|value| (keys.collect::<Vec<_>>().join("."), value)));
        if let Some(Open::Mapping(key)) = open.last_mut() {
            *key = None;
        }
    }
    Err(YamlError::Depth)
}
