//! The client's configuration, and the state that its sessions share.

use super::listener::Listener;
use super::tls::Tls;
use super::{DEFAULT_PARTITIONER, Exchange, NodeSession, TlsFiles};
use crate::Source;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::mpsc;

/// The longest cluster or partitioner name. It fits a string on the wire even if its encoding
/// doubles its size.
const MAX_NAME: usize = 32_767;
/// The default ports for replies. They are below the usual range of ephemeral ports.
const REPLY_PORTS: RangeInclusive<u16> = 17946..=17961;

/// The settings of a [`Client`].
#[derive(Clone, Debug)]
pub struct Config {
    /// The cluster name. A node ignores a request with another name, and logs a warning.
    pub cluster: String,
    /// The class name of the partitioner, with or without its package. The default is
    /// [`DEFAULT_PARTITIONER`].
    pub partitioner: Option<String>,
    /// The address to which nodes reply. The default, and an unspecified IP address, select the
    /// local address that routes to the first node. For an address behind NAT, the port is opened
    /// on all interfaces.
    pub advertise: Option<SocketAddr>,
    /// The ports of which the first free one is used, if `advertise` has none. A node keeps some
    /// state for each address that it has seen, until it restarts, so the default is a small fixed
    /// range.
    pub ports: RangeInclusive<u16>,
    /// The files for TLS, which is then required in both directions.
    pub tls: Option<TlsFiles>,
    /// Receives every exchange for which it has capacity.
    pub exchanges: Option<mpsc::Sender<Exchange>>,
}

impl Config {
    /// Returns the default settings for the cluster with this name.
    pub fn new(cluster: impl Into<String>) -> Config {
        Config {
            cluster: cluster.into(),
            partitioner: None,
            advertise: None,
            ports: REPLY_PORTS,
            tls: None,
            exchanges: None,
        }
    }
}

/// The reason why a [`Client`] could not be created.
#[derive(Debug, thiserror::Error)]
pub enum BindError {
    /// The cluster name or the partitioner is too long.
    #[error("a cluster name or partitioner has {0} bytes, but the limit is {MAX_NAME}")]
    NameTooLong(usize),
    /// A file for TLS is unusable.
    #[error("cannot use {}: {reason}", path.display())]
    TlsFile {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        reason: String,
    },
    /// No local address routes to the first node.
    #[error("no route to {0}: {1}")]
    Route(SocketAddr, io::Error),
    /// The advertised address is the node's.
    #[error(
        "--advertise {0} is the node's own address; give an address of this host, with a free port"
    )]
    NodeAddress(SocketAddr),
    /// The listener could not be opened.
    #[error(
        "cannot listen for replies on {0}: {1}; choose another address or port with --advertise"
    )]
    Listen(SocketAddr, io::Error),
}

/// The state that all sessions of a client share.
pub(super) struct Shared {
    pub(super) cluster: String,
    pub(super) partitioner: String,
    pub(super) advertised: SocketAddr,
    pub(super) tls: Option<Tls>,
    pub(super) exchanges: Option<mpsc::Sender<Exchange>>,
    pub(super) listener: Listener,
    /// Whether any node has replied, which shows that the settings are right.
    pub(super) confirmed: AtomicBool,
    /// The number of times that a periodic refresh has found new endpoints. The other sessions then
    /// refresh early, so that their views do not differ merely in age.
    pub(super) membership_changes: AtomicU64,
}

/// A client for one Cassandra cluster. Its listener is closed when it and all its sessions are
/// dropped.
pub struct Client(Arc<Shared>);

impl Client {
    /// Opens the listener for the replies of all nodes. It sends nothing.
    pub async fn bind(config: Config, first_node: SocketAddr) -> Result<Client, BindError> {
        let partitioner = match config.partitioner {
            Some(name) if name.contains('.') => name,
            Some(name) => format!("org.apache.cassandra.dht.{name}"),
            None => DEFAULT_PARTITIONER.to_owned(),
        };
        let longest = config.cluster.len().max(partitioner.len());
        if longest > MAX_NAME {
            return Err(BindError::NameTooLong(longest));
        }
        let tls = config.tls.as_ref().map(Tls::load).transpose()?;
        let mut advertised = config.advertise.unwrap_or_else(|| unspecified(first_node, 0));
        if advertised.ip().is_unspecified() {
            advertised.set_ip(
                route_to(first_node).await.map_err(|error| BindError::Route(first_node, error))?,
            );
        }
        if advertised == first_node {
            return Err(BindError::NodeAddress(advertised));
        }
        let ports = if advertised.port() == 0 {
            config.ports
        } else {
            advertised.port()..=advertised.port()
        };
        let (socket, advertised) = listen_on_first_free(advertised, ports).await?;
        Ok(Client(Arc::new(Shared {
            cluster: config.cluster,
            partitioner,
            advertised,
            listener: Listener::spawn(socket, tls.clone()),
            tls,
            exchanges: config.exchanges,
            confirmed: AtomicBool::new(false),
            membership_changes: AtomicU64::new(0),
        })))
    }

    /// Returns the address to which nodes reply.
    pub fn advertised(&self) -> SocketAddr {
        self.0.advertised
    }
}

impl Source for Client {
    type Session = NodeSession;

    const INTERVAL: Duration = Duration::from_secs(1);

    fn session(&self, node: SocketAddr) -> NodeSession {
        NodeSession::new(self.0.clone(), node)
    }
}

/// Returns the wildcard address of the same family as `like`.
fn unspecified(like: SocketAddr, port: u16) -> SocketAddr {
    SocketAddr::new(
        if like.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() },
        port,
    )
}

/// Returns the local address that routes to `node`. Connecting a UDP socket sends nothing.
async fn route_to(node: SocketAddr) -> io::Result<IpAddr> {
    let socket = UdpSocket::bind(unspecified(node, 0)).await?;
    socket.connect(node).await?;
    Ok(socket.local_addr()?.ip().to_canonical())
}

/// Returns a listener on one of `ports`, and `advertised` with that port.
async fn listen_on_first_free(
    mut advertised: SocketAddr,
    ports: RangeInclusive<u16>,
) -> Result<(TcpListener, SocketAddr), BindError> {
    for port in ports {
        advertised.set_port(port);
        match listen(advertised).await {
            Ok((socket, port)) => {
                advertised.set_port(port);
                return Ok((socket, advertised));
            }
            Err(error) if error.kind() == io::ErrorKind::AddrInUse => {}
            Err(error) => return Err(BindError::Listen(advertised, error)),
        }
    }
    Err(BindError::Listen(advertised, io::ErrorKind::AddrInUse.into()))
}

/// Returns a listener for the advertised address, and its port.
async fn listen(advertised: SocketAddr) -> io::Result<(TcpListener, u16)> {
    let socket = match TcpListener::bind(advertised).await {
        Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {
            TcpListener::bind(unspecified(advertised, advertised.port())).await
        }
        result => result,
    }?;
    let port = socket.local_addr()?.port();
    Ok((socket, port))
}
