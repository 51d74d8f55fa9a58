//! Serves DNS over UDP and TCP.
//!
//! The server has its own thread and reads snapshots of the catalog, so a flood of queries cannot
//! delay gossip.

use super::answer::{Ignored, answer};
use super::datagram::{self, Route, Socket};
use super::directory::Snapshot;
use super::hosts::{Hosts, Lookup, MAX_WAIT};
use super::metrics::Counters;
use super::response::{Summary, Transport};
use super::zone::Zone;
use super::{DnsSettings, LOG};
use crate::features::consul;
use crate::launch::Launch;
use anyhow::{Context, Result};
use bruit::Node;
use bruit::proto::Rng;
use bruit::service::Services;
use bruit_http::{ConnectionLimit, Permit, connections};
use socket2::SockRef;
use std::cell::Cell;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, RandomState};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::yield_now;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tracing::info;

/// The size of the receive buffer, which is the largest EDNS size in common use. A longer datagram
/// is cut off.
const MAX_DATAGRAM: usize = 4_096;
/// The maximum number of datagrams of one socket that wait for a lookup. With their responses, they
/// take up to 8 KiB each, so 2 MiB in all.
const MAX_WAITING: usize = 256;
/// The maximum number of TCP connections. Each holds one request and one response of up to 64 KiB,
/// so 16 MiB in all.
const MAX_CONNECTIONS: usize = 128;
/// The size of a connection's send buffer. The kernel would grow it to megabytes for a client that
/// never reads.
const SEND_BUFFER_SIZE: usize = 64 << 10;
/// The time in which a TCP client must send its next request and accept the response (RFC 7766,
/// section 6.2.3).
const EXCHANGE_TIMEOUT: Duration = Duration::from_secs(10);
/// The delay after a socket fails, which usually means that the process is out of file descriptors
/// or memory.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// The sockets of one address.
struct Sockets {
    udp: std::net::UdpSocket,
    tcp: std::net::TcpListener,
}

impl Sockets {
    fn bind(at: &str) -> io::Result<Sockets> {
        let tcp = std::net::TcpListener::bind(at)?;
        tcp.set_nonblocking(true)?;
        Ok(Sockets { udp: datagram::bind(tcp.local_addr()?)?, tcp })
    }
}

/// Where a query comes from.
#[derive(Clone, Copy)]
struct Client {
    transport: Transport,
    is_local: bool,
}

impl Client {
    fn new(transport: Transport, address: Option<IpAddr>) -> Client {
        Client { transport, is_local: address.is_some_and(|ip| ip.to_canonical().is_loopback()) }
    }
}

/// A response that has been encoded, but not yet counted.
struct Draft {
    outcome: Result<Summary, Ignored>,
    /// A lookup of a host name that may change the response.
    lookup: Option<Lookup>,
}

/// The DNS server, which runs until the process exits.
pub(crate) struct DnsServer {
    addresses: Vec<SocketAddr>,
    zone: Mutex<Arc<Zone>>,
    /// Unset until the node has started.
    services: OnceLock<Services>,
    /// The node whose address `ns.DOMAIN` has, if the server is bound to all interfaces.
    node: OnceLock<Node>,
    hosts: Arc<Hosts>,
    pub(super) counters: Arc<Counters>,
}

impl DnsServer {
    /// Binds the sockets, if an address is configured. The server answers SERVFAIL until a node is
    /// [attached](Self::attach).
    pub(super) fn start(launch: &mut Launch) -> Result<()> {
        let settings = launch.settings.get::<DnsSettings>();
        let bind =
            |at: &String| Sockets::bind(at).with_context(|| format!("cannot serve DNS at {at}"));
        let sockets: Vec<Sockets> = settings.addresses.iter().map(bind).collect::<Result<_>>()?;
        let addresses: Vec<SocketAddr> =
            sockets.iter().map(|sockets| sockets.tcp.local_addr()).collect::<io::Result<_>>()?;
        let Some(first) = addresses.first() else { return Ok(()) };
        let zone = Zone {
            domain: settings.domain.clone(),
            ttl: settings.ttl,
            server: first.ip().to_canonical(),
            datacenter: consul::datacenter(&launch.settings),
            prefers_zone: settings.prefers_zone,
            is_passing_only: settings.is_passing_only,
            seed: 0,
            max_addresses: settings.max_addresses,
            selections: Arc::default(),
        };
        let zone = Mutex::new(Arc::new(zone));
        let counters = Arc::new(Counters::default());
        let server = Arc::new(DnsServer {
            addresses,
            zone,
            services: OnceLock::new(),
            node: OnceLock::new(),
            hosts: Arc::new(Hosts::new(Arc::clone(&counters))),
            counters,
        });
        Arc::clone(&server).spawn(sockets).context("cannot start the DNS server")?;
        launch.state.dns = Some(server);
        Ok(())
    }

    fn spawn(self: Arc<Self>, sockets: Vec<Sockets>) -> io::Result<()> {
        let (report, started) = std::sync::mpsc::sync_channel(1);
        std::thread::Builder::new().name("bruit-dns".into()).spawn(move || {
            if let Err(error) = self.run(sockets, || _ = report.send(Ok(()))) {
                let _ = report.send(Err(error));
            }
        })?;
        started.recv().map_err(io::Error::other)?
    }

    /// Serves on the current thread. Returns only if it fails before it has called `on_start`.
    fn run(self: Arc<Self>, sockets: Vec<Sockets>, on_start: impl FnOnce()) -> io::Result<()> {
        tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(async {
            // Under a low limit on open files, leave most of them to gossip and the HTTP API.
            let limit = ConnectionLimit::new(MAX_CONNECTIONS.min(connections().div_ceil(4)));
            for Sockets { udp, tcp } in sockets {
                tokio::spawn(
                    Arc::clone(&self).accept(TcpListener::from_std(tcp)?, Arc::clone(&limit)),
                );
                tokio::spawn(Arc::clone(&self).serve_datagrams(Arc::new(Socket::new(udp)?)));
            }
            on_start();
            std::future::pending().await
        })
    }

    /// Answers from the node's catalog from now on.
    pub(crate) fn attach(&self, node: &Node) {
        let mut current = self.zone();
        let zone = Arc::make_mut(&mut current);
        if zone.server.is_unspecified() {
            self.node.get_or_init(|| node.clone());
        }
        zone.seed = BuildHasherDefault::<DefaultHasher>::new().hash_one(node.name());
        self.services.get_or_init(|| node.services());
        for address in &self.addresses {
            info!(target: LOG, %address, domain = %zone.domain, "serving DNS");
        }
    }

    pub(super) fn reconfigure(&self, settings: &DnsSettings) {
        let mut current = self.zone();
        let zone = Arc::make_mut(&mut current);
        zone.domain = settings.domain.clone();
        zone.ttl = settings.ttl;
        zone.prefers_zone = settings.prefers_zone;
        zone.is_passing_only = settings.is_passing_only;
        zone.max_addresses = settings.max_addresses;
        zone.selections = Arc::default();
    }

    fn zone(&self) -> MutexGuard<'_, Arc<Zone>> {
        self.zone.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the zone, with the address that the node advertises now.
    fn current_zone(&self) -> Arc<Zone> {
        let mut zone = self.zone();
        let server = self.node.get().map_or(zone.server, |node| node.advertised()[0].ip());
        if zone.server != server {
            Arc::make_mut(&mut zone).server = server;
        }
        Arc::clone(&zone)
    }

    /// Writes the response to `request` into `buffer`, from what is known now.
    fn draft(&self, request: &[u8], client: Client, rng: &mut Rng, buffer: &mut Vec<u8>) -> Draft {
        let zone = self.current_zone();
        let catalog = self.services.get().and_then(|services| services.catalog().ok());
        let snapshot = catalog.map(|catalog| Snapshot {
            catalog,
            is_passing_only: zone.is_passing_only,
            is_client_local: client.is_local,
            hosts: &self.hosts,
            lookup: Cell::new(None),
        });
        let outcome = answer(request, client.transport, &zone, snapshot.as_ref(), rng, buffer);
        Draft { outcome, lookup: snapshot.and_then(|snapshot| snapshot.lookup.take()) }
    }

    /// Returns the response to `request`, if there is one, after the lookups that it needs.
    async fn respond(&self, request: &[u8], client: Client, rng: &mut Rng) -> Option<Vec<u8>> {
        let deadline = Instant::now() + MAX_WAIT;
        let mut response = Vec::new();
        loop {
            let draft = self.draft(request, client, rng, &mut response);
            match draft.lookup {
                Some(lookup) if Instant::now() < deadline => {
                    _ = timeout_at(deadline, lookup.wait()).await
                }
                _ => {
                    self.counters.count(client.transport, draft.outcome);
                    return draft.outcome.is_ok().then_some(response);
                }
            }
        }
    }

    async fn serve_datagrams(self: Arc<Self>, socket: Arc<Socket>) {
        let mut request = vec![0; MAX_DATAGRAM];
        let mut response = Vec::new();
        let mut rng = new_rng();
        let waiting = Arc::new(Semaphore::new(MAX_WAITING));
        loop {
            let Ok((length, route)) = socket.receive(&mut request).await else {
                self.pause_after_error().await;
                continue;
            };
            let request = &request[..length];
            let draft = self.draft(
                request,
                Client::new(Transport::Udp, route.client_ip()),
                &mut rng,
                &mut response,
            );
            if draft.lookup.is_some() {
                if let Ok(permit) = Arc::clone(&waiting).try_acquire_owned() {
                    let server = Arc::clone(&self);
                    tokio::spawn(server.reply_later(
                        Arc::clone(&socket),
                        request.into(),
                        route,
                        permit,
                    ));
                    continue;
                }
                self.counters.waits_exceeded.increment();
            }
            self.counters.count(Transport::Udp, draft.outcome);
            if draft.outcome.is_ok() && socket.reply(&response, &route).await.is_err() {
                self.counters.socket_errors.increment();
            }
        }
    }

    async fn reply_later(
        self: Arc<Self>,
        socket: Arc<Socket>,
        request: Vec<u8>,
        route: Route,
        _permit: OwnedSemaphorePermit,
    ) {
        if let Some(response) = self
            .respond(&request, Client::new(Transport::Udp, route.client_ip()), &mut new_rng())
            .await
            && socket.reply(&response, &route).await.is_err()
        {
            self.counters.socket_errors.increment();
        }
    }

    async fn accept(self: Arc<Self>, listener: TcpListener, limit: Arc<ConnectionLimit>) {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    _ = tokio::spawn(
                        Arc::clone(&self).serve_connection(stream, limit.acquire().await),
                    )
                }
                Err(_) => self.pause_after_error().await,
            }
        }
    }

    async fn pause_after_error(&self) {
        self.counters.socket_errors.increment();
        sleep(RETRY_DELAY).await;
    }

    /// Answers requests in order, so a client may send several without waiting.
    async fn serve_connection(self: Arc<Self>, mut stream: TcpStream, permit: Arc<Permit>) {
        let _ = stream.set_nodelay(true);
        let _ = SockRef::from(&stream).set_send_buffer_size(SEND_BUFFER_SIZE);
        let mut rng = new_rng();
        loop {
            tokio::select! {
                biased;
                () = permit.evicted() => return self.counters.evicted.increment(),
                outcome = timeout(EXCHANGE_TIMEOUT, self.exchange(&mut stream, &mut rng)) => {
                    match outcome {
                        Ok(Ok(())) => {}
                        Ok(Err(_)) => return,
                        Err(_) => return self.counters.timed_out.increment(),
                    }
                }
            }
            // Move to the back of the eviction order, and let other clients have a turn.
            drop(permit.begin_request());
            yield_now().await;
        }
    }

    async fn exchange(&self, stream: &mut TcpStream, rng: &mut Rng) -> io::Result<()> {
        let mut request = vec![0; stream.read_u16().await?.into()];
        stream.read_exact(&mut request).await?;
        let client = Client::new(Transport::Tcp, Some(stream.peer_addr()?.ip()));
        let response =
            self.respond(&request, client, rng).await.ok_or(io::ErrorKind::InvalidData)?;
        // Some clients expect the length and the message in one segment (RFC 7766, section 8).
        let response = [&(response.len() as u16).to_be_bytes()[..], &response].concat();
        stream.write_all(&response).await
    }
}

/// Returns a generator for shuffling answers, which needs no secure seed.
fn new_rng() -> Rng {
    Rng::seeded(RandomState::new().hash_one(()))
}
