//! A stub resolver that is configured by resolv.conf(5).
//!
//! `hickory-resolver` implements the protocol. The order of servers and of search domains is
//! decided here, as in the C library, because its own can turn a failure into "no such name": it
//! reports only the last search domain's error, and it lets any of several servers answer first.

use crate::runtime::interfaces::Interfaces;
use hickory_resolver::TokioResolver;
use hickory_resolver::config::{NameServerConfig, ResolverConfig};
use hickory_resolver::net::NetError;
use hickory_resolver::net::runtime::TokioRuntimeProvider;
use hickory_resolver::proto::rr::{Name, RData, RecordType};
use resolv_conf::ScopedIp;
use std::io::{Error, ErrorKind, Result};
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

const DNS_PORT: u16 = 53;

/// The settings of resolv.conf that apply here. Unknown ones are ignored, and the bounds are those
/// of the C library.
pub(super) struct Config {
    /// Each name server, with the zone of a link-local one.
    pub(super) servers: Vec<(SocketAddr, Option<String>)>,
    search: Vec<String>,
    /// A name with at least this many dots is first tried without a search domain.
    ndots: usize,
    /// The timeout of one query to one server.
    pub(super) timeout: Duration,
    pub(super) attempts: u32,
    pub(super) rotate: bool,
}

impl Config {
    pub(super) fn parse(text: &[u8]) -> Config {
        let (config, _ignored) = resolv_conf::Config::parse_with_errors(text);
        let server = |ip| match ip {
            ScopedIp::V4(ip) => (SocketAddr::from((ip, DNS_PORT)), None),
            ScopedIp::V6(ip, zone) => (SocketAddr::from((ip, DNS_PORT)), zone),
        };
        let mut search: Vec<String> = config.get_last_search_or_domain().cloned().collect();
        if search.is_empty() {
            search.extend(config.get_system_domain());
        }
        Config {
            servers: config.get_nameservers_or_local().into_iter().take(3).map(server).collect(),
            search,
            ndots: config.ndots.min(15) as usize,
            timeout: Duration::from_secs(config.timeout.clamp(1, 30).into()),
            attempts: config.attempts.clamp(1, 5),
            rotate: config.rotate,
        }
    }

    /// The fully qualified names that `name` may stand for, in the order in which they are tried.
    fn candidates(&self, name: &str) -> Vec<Name> {
        let mut all = Vec::new();
        if !name.ends_with('.') {
            let domains = self
                .search
                .iter()
                .map(|domain| domain.trim_matches('.'))
                .filter(|domain| !domain.is_empty());
            all.extend(domains.map(|domain| format!("{name}.{domain}.")));
        }
        let position = if name.matches('.').count() >= self.ndots { 0 } else { all.len() };
        all.insert(position, format!("{}.", name.trim_end_matches('.')));
        all.into_iter().filter_map(|name| Name::from_ascii(name).ok()).collect()
    }
}

/// Looks names up. Errors have the kind [`ErrorKind::NotFound`] only if a server answered that the
/// records do not exist.
pub(super) struct Resolver {
    config: Config,
    /// A client for each of the configured servers.
    clients: Vec<TokioResolver>,
    /// The server that answered last. It is queried first, so a dead server delays only one query.
    preferred: AtomicUsize,
}

impl Resolver {
    /// Reads the system's configuration, which blocks.
    #[cfg(not(windows))]
    pub(super) fn system() -> Result<Resolver> {
        const RESOLV_CONF: &str = "/etc/resolv.conf";
        match std::fs::read(RESOLV_CONF) {
            Ok(text) => Resolver::new(Config::parse(&text)),
            Err(error) if error.kind() == ErrorKind::NotFound => Resolver::new(Config::parse(b"")),
            Err(error) => Err(Error::other(format!("cannot read {RESOLV_CONF}: {error}"))),
        }
    }

    /// Reads the name servers of the network adapters that are up, which blocks.
    #[cfg(windows)]
    pub(super) fn system() -> Result<Resolver> {
        let adapters = ipconfig::get_adapters()
            .map_err(|error| Error::other(format!("cannot list the name servers: {error}")))?;
        let running = adapters
            .iter()
            .filter(|adapter| adapter.oper_status() == ipconfig::OperStatus::IfOperStatusUp);
        // Windows lists the site-local addresses `fec0::/10` for an adapter without an IPv6 name
        // server.
        let is_placeholder =
            |ip: &IpAddr| matches!(ip, IpAddr::V6(ip) if ip.segments()[0] & 0xFFC0 == 0xFEC0);
        let servers =
            running.flat_map(|adapter| adapter.dns_servers()).filter(|ip| !is_placeholder(ip));
        let text: String = servers.map(|ip| format!("nameserver {ip}\n")).collect();
        Resolver::new(Config::parse(text.as_bytes()))
    }

    pub(super) fn new(config: Config) -> Result<Resolver> {
        let client = |(address, zone): &(SocketAddr, Option<String>)| {
            let mut server = NameServerConfig::udp_and_tcp(address.ip());
            // The client takes no zone, but a socket that is bound to a link-local address sends on
            // that link.
            let bind = zone.as_deref().and_then(|zone| Interfaces::read().link_local(zone));
            for connection in &mut server.connections {
                connection.port = address.port();
                connection.bind_addr = bind;
            }
            let servers = ResolverConfig::from_parts(None, Vec::new(), vec![server]);
            let mut builder =
                TokioResolver::builder_with_config(servers, TokioRuntimeProvider::default());
            let options = builder.options_mut();
            options.timeout = config.timeout;
            options.attempts = 0;
            options.cache_size = 0;
            builder.build().map_err(Error::other)
        };
        let clients = config.servers.iter().map(client).collect::<Result<_>>()?;
        let first = if config.rotate { getrandom::u32().map_err(Error::other)? as u8 } else { 0 };
        Ok(Resolver { config, clients, preferred: AtomicUsize::new(first.into()) })
    }

    /// The records of the first of a name's candidates that has any.
    pub(super) async fn search(&self, name: &str, kind: RecordType) -> Result<Vec<RData>> {
        let mut failure = None;
        for candidate in self.config.candidates(name) {
            match self.query(&candidate, kind).await {
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) if error.kind() != ErrorKind::TimedOut => failure = Some(error),
                outcome => return outcome,
            }
        }
        Err(failure.unwrap_or_else(|| {
            Error::new(ErrorKind::NotFound, format!("{name} has no {kind} records"))
        }))
    }

    /// The IPv4 and IPv6 addresses of a fully qualified name. One family suffices.
    pub(super) async fn addresses(&self, name: &Name) -> Result<Vec<IpAddr>> {
        let records =
            match tokio::join!(self.query(name, RecordType::A), self.query(name, RecordType::AAAA))
            {
                (Err(v4), Err(v6)) if v4.kind() == ErrorKind::NotFound => return Err(v6),
                (Err(v4), Err(_)) => return Err(v4),
                (v4, v6) => v4.into_iter().chain(v6).flatten(),
            };
        Ok(records.filter_map(|record| record.ip_addr()).collect())
    }

    /// Queries the servers in turn until one answers.
    async fn query(&self, name: &Name, kind: RecordType) -> Result<Vec<RData>> {
        let first = self.preferred.load(Ordering::Relaxed);
        let count = self.clients.len();
        let mut failure = Error::other("no name server is configured");
        for i in (0..count * self.config.attempts as usize).map(|attempt| (first + attempt) % count)
        {
            let answer = match self.clients[i].lookup(name.clone(), kind).await {
                Ok(lookup) => {
                    Ok(lookup.answers().iter().map(|record| record.data.clone()).collect())
                }
                Err(error) if error.is_no_records_found() => {
                    Err(Error::new(ErrorKind::NotFound, format!("{name} has no address")))
                }
                Err(error) => {
                    let kind = if matches!(error, NetError::Timeout) {
                        ErrorKind::TimedOut
                    } else {
                        ErrorKind::Other
                    };
                    let server = self.config.servers[i].0;
                    failure = Error::new(
                        kind,
                        format!("the lookup of {name} at the name server {server} failed: {error}"),
                    );
                    continue;
                }
            };
            self.preferred.store(i, Ordering::Relaxed);
            return answer;
        }
        Err(failure)
    }
}
