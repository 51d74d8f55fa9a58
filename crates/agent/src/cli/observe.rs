//! The arguments of `bruit observe`.

use bruit_observe::{MAX_NODES, cassandra, serf};
use clap::{Args, value_parser};
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

const EXAMPLES: &str = "\
Examples:
  bruit observe cassandra://db-1 --cluster 'Test Cluster'
  bruit observe /etc/cassandra/cassandra.yaml --once
  bruit observe serf://web-1,web-2 --key-file keyring.json -o json
  bruit observe consul://10.0.0.5 --key-file local.keyring --metrics 127.0.0.1:9946";

/// Compare the views of Cassandra, Serf or Consul nodes.
///
/// Asks several nodes of a cluster for their gossip state, lists the members, and reports lasting
/// disagreements between the nodes. It does not join the cluster and changes nothing. It runs until
/// interrupted, unless --once is given.
///
/// Exits 4 if a node rejects the key or the certificate, and 78 if a file is unusable.
#[derive(Args, Debug)]
#[command(after_long_help = EXAMPLES)]
pub(crate) struct ObserveOptions {
    /// cassandra://HOST[:7000], serf://HOST[:7946], consul://HOST[:8301], or the path of a
    /// cassandra.yaml. Separate several hosts with commas.
    #[arg(value_parser = target)]
    pub(crate) target: Target,
    /// The number of nodes to ask, at most 16. The default is 3, or the number of hosts in the
    /// target if that is larger.
    #[arg(long, value_name = "N", value_parser = value_parser!(u8).range(1..=MAX_NODES as i64))]
    pub(crate) nodes: Option<u8>,
    /// Print one report and exit: with 5 if the nodes disagree, and with 3 if none answers.
    #[arg(long)]
    pub(crate) once: bool,
    /// Serve Prometheus metrics at this address.
    #[arg(long, value_name = "HOST:PORT", conflicts_with = "once")]
    pub(crate) metrics: Option<String>,
    #[command(flatten)]
    pub(crate) cassandra: CassandraOptions,
    #[command(flatten)]
    pub(crate) serf: SerfPoolOptions,
}

#[derive(Args, Debug, Default, PartialEq)]
#[command(next_help_heading = "Cassandra")]
pub(crate) struct CassandraOptions {
    /// The cluster's `cluster_name`.
    #[arg(long, value_name = "NAME")]
    pub(crate) cluster: Option<String>,
    /// The address at which the nodes can connect to this machine to reply. The default is the
    /// local address that leads to the first node, and the first free port from 17946 to 17961.
    #[arg(long, value_name = "IP[:PORT]", value_parser = advertised)]
    pub(crate) advertise: Option<SocketAddr>,
    /// Print each SYN and ACK.
    #[arg(long)]
    pub(crate) exchange: bool,
    /// A PEM certificate chain that the nodes trust, for internode encryption.
    #[arg(long, value_name = "FILE", requires_all = ["tls_key", "tls_ca"])]
    pub(crate) tls_cert: Option<PathBuf>,
    /// The PEM private key of --tls-cert.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,
    /// The PEM certificates that sign the nodes' certificates.
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_ca: Option<PathBuf>,
}

#[derive(Args, Clone, Debug, Default, PartialEq)]
#[command(next_help_heading = "Serf and Consul")]
pub(crate) struct SerfPoolOptions {
    /// The gossip encryption keys: base64, one per line, or a JSON keyring.
    #[arg(long, value_name = "FILE")]
    pub(crate) key_file: Option<PathBuf>,
    /// The cluster's memberlist label.
    #[arg(long)]
    pub(crate) label: Option<String>,
}

/// The cluster to observe. Each host has the form `host:port`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Target {
    Cassandra(Vec<String>),
    CassandraYaml(PathBuf),
    Serf(Vec<String>),
}

fn target(text: &str) -> Result<Target, String> {
    let Some((scheme, rest)) = text.split_once("://") else {
        let is_file = text.contains('/')
            || text.ends_with(".yaml")
            || text.ends_with(".yml")
            || PathBuf::from(text).is_file();
        let hint =
            format!("name the system, as in cassandra://{text}, serf://{text} or consul://{text}");
        return if is_file { Ok(Target::CassandraYaml(text.into())) } else { Err(hint) };
    };
    let hosts = |port| {
        let hosts: Vec<_> = rest
            .trim_end_matches('/')
            .split(',')
            .map(|host| with_port(host.trim(), port))
            .collect();
        if hosts.len() > MAX_NODES {
            Err(format!("expected at most {MAX_NODES} hosts"))
        } else {
            hosts.into_iter().collect()
        }
    };
    match scheme.to_ascii_lowercase().as_str() {
        "cassandra" => hosts(cassandra::DEFAULT_PORT).map(Target::Cassandra),
        "serf" => hosts(serf::SERF_PORT).map(Target::Serf),
        "consul" => hosts(serf::CONSUL_PORT).map(Target::Serf),
        _ => Err("expected cassandra://, serf:// or consul://".into()),
    }
}

fn with_port(host: &str, default: u16) -> Result<String, String> {
    if let Some(address) = socket_address(host, default) {
        return if address.port() == 0 {
            Err(format!("{host:?} has port 0"))
        } else {
            Ok(address.to_string())
        };
    }
    let (name, port) = host
        .split_once(':')
        .map_or((host, Some(default)), |(name, port)| (name, port.parse().ok()));
    let is_name =
        !name.is_empty() && name.chars().all(|c| c.is_ascii_alphanumeric() || "-._".contains(c));
    let port = port
        .filter(|port| is_name && *port != 0)
        .ok_or_else(|| format!("{host:?} is not HOST or HOST:PORT"))?;
    Ok(format!("{name}:{port}"))
}

fn advertised(text: &str) -> Result<SocketAddr, String> {
    let address = socket_address(text, 0).filter(|address| !address.ip().is_unspecified());
    address.ok_or_else(|| {
        "expected an IP address that the nodes can reach, with or without a port".into()
    })
}

fn socket_address(text: &str, default_port: u16) -> Option<SocketAddr> {
    let bare = text.strip_prefix('[').and_then(|rest| rest.strip_suffix(']')).unwrap_or(text);
    text.parse().ok().or_else(|| Some(SocketAddr::new(bare.parse::<IpAddr>().ok()?, default_port)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hosts_get_the_default_port_of_their_system() {
        let hosts =
            ["a:8301", "b:1", "[::1]:8301", "[::2]:8301", "[::3]:4"].map(String::from).to_vec();
        assert_eq!(target("Consul://a, b:1,::1,[::2],[::3]:4/"), Ok(Target::Serf(hosts)));
        assert_eq!(
            target("cassandra://10.0.0.1"),
            Ok(Target::Cassandra(vec!["10.0.0.1:7000".into()]))
        );
        assert_eq!(
            target("conf/cassandra.yaml"),
            Ok(Target::CassandraYaml("conf/cassandra.yaml".into()))
        );
    }

    #[test]
    fn malformed_targets_are_refused() {
        for text in [
            "db-1:7000",
            "http://a",
            "serf://",
            "serf://a,",
            "serf://a:0",
            "serf://a:70000",
            "serf://user@a",
            "serf://a/b",
        ] {
            assert!(target(text).is_err(), "{text}");
        }
    }
}
