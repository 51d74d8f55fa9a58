//! Turns the command line into a client and the addresses to begin with.

use crate::cli::{CassandraOptions, ObserveOptions, SerfPoolOptions, Target};
use crate::files::UnusableFile;
use crate::output::usage_error;
use anyhow::{Context, Result, anyhow};
use bruit_daemon::settings::{read_pem, read_text};
use bruit_observe::cassandra::{self, Exchange, TlsFiles};
use bruit_observe::{MAX_NODES, serf};
use futures_util::future::join_all;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::sync::mpsc;

const DEFAULT_NODES: usize = 3;
const RESOLVE_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct Cluster {
    pub(super) hosts: Vec<String>,
    pub(super) seeds: Vec<SocketAddr>,
    /// The number of nodes to ask.
    pub(super) nodes: usize,
}

pub(super) enum Client {
    Cassandra(cassandra::Client, Option<mpsc::Receiver<Exchange>>),
    Serf(serf::Client, SerfCredentials),
}

pub(super) struct SerfCredentials {
    options: SerfPoolOptions,
    /// The contents of the key file.
    keys: Option<String>,
}

/// None of the hosts has an address.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(super) struct Unresolved(String);

pub(super) async fn prepare(options: &ObserveOptions) -> Result<(Cluster, Client)> {
    let cluster = async |hosts: &[String], default_nodes: usize| {
        let nodes = options.nodes.map_or(default_nodes.max(DEFAULT_NODES), usize::from);
        resolve(hosts).await.map(|seeds| Cluster { hosts: hosts.to_vec(), seeds, nodes })
    };
    let (config, cluster) = match &options.target {
        Target::Serf(_) if options.cassandra != CassandraOptions::default() => usage_error(
            "--cluster, --advertise, --exchange and the TLS options apply only to Cassandra",
        ),
        Target::Serf(hosts) => {
            let credentials = SerfCredentials::read(&options.serf)?;
            let client = credentials.client()?;
            return Ok((cluster(hosts, hosts.len()).await?, Client::Serf(client, credentials)));
        }
        _ if options.serf != SerfPoolOptions::default() => {
            usage_error("--key-file and --label apply only to Serf and Consul")
        }
        Target::Cassandra(hosts) => {
            let Some(name) = &options.cassandra.cluster else {
                usage_error(
                    "a Cassandra node answers only if it is given its `cluster_name`: add \
                     --cluster NAME",
                )
            };
            (cassandra::Config::new(name), cluster(hosts, hosts.len()).await?)
        }
        Target::CassandraYaml(path) => {
            let (config, hosts) =
                read_yaml(path, &options.cassandra).context(UnusableFile::new("use", path))?;
            (config, cluster(&hosts, DEFAULT_NODES).await?)
        }
    };
    let client = cassandra_client(config, &options.cassandra, cluster.seeds[0]).await?;
    Ok((cluster, client))
}

impl SerfCredentials {
    fn read(options: &SerfPoolOptions) -> Result<SerfCredentials> {
        let read = |path: &PathBuf| match read_text(path) {
            // Serf and Consul take the key itself as an argument. It must not appear in the error.
            Err(_) if serf::Keyring::parse(&path.to_string_lossy()).is_ok() => {
                usage_error("--key-file takes the path of a file, not a key")
            }
            text => text.context(UnusableFile::new("use", path)),
        };
        Ok(SerfCredentials {
            options: options.clone(),
            keys: options.key_file.as_ref().map(read).transpose()?,
        })
    }

    fn client(&self) -> Result<serf::Client> {
        let parse = |(text, path): (&String, &PathBuf)| {
            serf::Keyring::parse(text).context(UnusableFile::new("use", path))
        };
        let keys = self.keys.as_ref().zip(self.options.key_file.as_ref()).map(parse).transpose()?;
        let client = serf::Client::new(self.options.label.as_deref().unwrap_or_default(), keys);
        Ok(client.unwrap_or_else(|error| usage_error(&error.to_string())))
    }

    /// Reads the key file again, and returns a new client if it has changed, as it does in a key
    /// rotation.
    pub(super) fn renew(&mut self) -> Option<serf::Client> {
        *self = SerfCredentials::read(&self.options).ok().filter(|new| new.keys != self.keys)?;
        self.client().ok()
    }
}

fn read_yaml(path: &Path, options: &CassandraOptions) -> Result<(cassandra::Config, Vec<String>)> {
    let text = read_text(path)?;
    let yaml = cassandra::Yaml::parse(&text)?;
    if yaml.requires_tls && options.tls_cert.is_none() {
        return Err(anyhow!(
            "it enables internode encryption: add --tls-cert, --tls-key and --tls-ca"
        ));
    }
    let mut config = cassandra::Config::new(options.cluster.as_ref().unwrap_or(&yaml.cluster));
    config.partitioner = yaml.partitioner;
    Ok((config, yaml.nodes))
}

async fn cassandra_client(
    mut config: cassandra::Config,
    options: &CassandraOptions,
    first_node: SocketAddr,
) -> Result<Client> {
    // The exchanges are printed after every answer, so each node has at most a few pending.
    let (sender, exchanges) = options.exchange.then(|| mpsc::channel(4 * MAX_NODES)).unzip();
    config.advertise = options.advertise;
    config.exchanges = sender;
    if let (Some(cert), Some(key), Some(ca)) =
        (&options.tls_cert, &options.tls_key, &options.tls_ca)
    {
        config.tls =
            Some(TlsFiles { cert: cert.clone(), key: key.clone(), ca: ca.clone(), read: read_pem });
    }
    Ok(Client::Cassandra(cassandra::Client::bind(config, first_node).await?, exchanges))
}

/// Returns the addresses of `hosts`, of which there is at least one. A host that does not resolve
/// is reported and skipped.
pub(super) async fn resolve(hosts: &[String]) -> Result<Vec<SocketAddr>, Unresolved> {
    let mut seeds = Vec::new();
    let mut errors = Vec::new();
    for (host, outcome) in hosts.iter().zip(join_all(hosts.iter().map(|host| lookup(host))).await) {
        match outcome {
            Ok(addresses) => seeds.extend(addresses),
            Err(error) => errors.push(format!("cannot resolve {host}: {error}")),
        }
    }
    if seeds.is_empty() {
        return Err(Unresolved(errors.join("; ")));
    }
    for error in errors.iter() {
        eprintln!("bruit: warning: {}", crate::text::sanitize(error));
    }
    Ok(seeds)
}

/// Returns the IPv4 addresses of a host, or else its IPv6 addresses, so that a node with both is
/// asked once.
async fn lookup(host: &str) -> std::io::Result<Vec<SocketAddr>> {
    let (v4, v6): (Vec<_>, _) =
        tokio::time::timeout(RESOLVE_TIMEOUT, tokio::net::lookup_host(host))
            .await??
            .partition(|a| a.is_ipv4());
    Ok(if v4.is_empty() { v6 } else { v4 })
}
