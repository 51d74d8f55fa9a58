//! A node's UDP and TCP sockets.

mod overflow;

use crate::runtime::interfaces::{has_route, source_for};
use crate::runtime::ip_multicast;
use crate::runtime::platform::BoxFuture;
use crate::runtime::transport::{SocketKind, Stream, StreamWriter, Transport};
use crate::types::error::StartError;
use bruit_node::RouteCheck;
use overflow::Overflow;
use socket2::{Domain, Protocol, SockRef, Socket, Type};
use std::io::{Error, ErrorKind, Result};
use std::net::{IpAddr, SocketAddr};
use std::task::{Context, Poll};
use tokio::net::tcp::OwnedWriteHalf;
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};

/// Attempts to find an ephemeral port that is free for both UDP and TCP.
const PORT_TRIES: u32 = 32;
/// The requested size, which the kernel caps silently: 1,000 packets of 1,200 bytes and their
/// bookkeeping.
const RECEIVE_BUFFER: usize = 2 << 20;
/// Connections that the kernel queues until they are accepted: one from each of 1,000 members while
/// this process is paused, and as many again for probes and retries.
const BACKLOG: u32 = 2_048;

/// UDP and TCP on one port. Bound to `[::]` it serves both families.
#[derive(Debug)]
pub(crate) struct Sockets {
    pub(crate) udp: UdpSocket,
    pub(crate) tcp: TcpListener,
    /// Receives the datagrams of the multicast group, if there is one.
    group: Option<UdpSocket>,
    local: SocketAddr,
    overflow: Overflow,
}

impl Sockets {
    /// Binds the first of the addresses that `address` resolves to and that can be bound.
    pub(crate) async fn bind(address: &str) -> std::result::Result<Sockets, StartError> {
        let mut last = None;
        for at in resolve(address)
            .await
            .map_err(|source| StartError::Resolve { address: address.into(), source })?
        {
            match Sockets::bind_to(at) {
                Ok(sockets) => return Ok(sockets),
                Err(error) => last = Some(StartError::binding(at, error)),
            }
        }
        let nothing =
            || StartError::Resolve { address: address.into(), source: ErrorKind::NotFound.into() };
        Err(last.unwrap_or_else(nothing))
    }

    fn bind_to(at: SocketAddr) -> Result<Sockets> {
        for _ in 0..PORT_TRIES {
            let udp = udp(at)?;
            let local = udp.local_addr()?;
            match tcp(local) {
                Ok(tcp) => {
                    return Ok(Sockets {
                        udp,
                        tcp,
                        group: None,
                        local,
                        overflow: Overflow::default(),
                    });
                }
                Err(e) if e.kind() == ErrorKind::AddrInUse && at.port() == 0 => {}
                Err(e) => return Err(e),
            }
        }
        Err(ErrorKind::AddrInUse.into())
    }

    fn socket(&self, kind: SocketKind) -> Option<&UdpSocket> {
        match kind {
            SocketKind::Unicast => Some(&self.udp),
            SocketKind::Multicast => self.group.as_ref(),
        }
    }

    /// The address to hand to the kernel: an IPv6 socket reaches IPv4 by mapped addresses (RFC 4291
    /// section 2.5.5.2).
    fn outward(&self, to: SocketAddr) -> SocketAddr {
        match to.ip() {
            IpAddr::V4(ip) if self.local.is_ipv6() => {
                SocketAddr::new(ip.to_ipv6_mapped().into(), to.port())
            }
            _ => on_link_of(self.local, to),
        }
    }

    /// An address from the kernel in the form that records use: unmapped, and without the scope,
    /// which differs between hosts.
    pub(crate) fn inward(from: SocketAddr) -> SocketAddr {
        SocketAddr::new(from.ip().to_canonical(), from.port())
    }
}

impl Transport for Sockets {
    fn local(&self) -> SocketAddr {
        self.local
    }

    fn join(&mut self, group: SocketAddr) -> std::result::Result<SocketAddr, StartError> {
        let (listener, at) = ip_multicast::join(group, &self.udp, self.local)?;
        self.group = Some(listener);
        Ok(at)
    }

    fn route_check(&self) -> Option<RouteCheck> {
        Some(has_route)
    }

    /// Until tokio has seen its first readiness event, a socket reports `WouldBlock` on send.
    fn poll_writable(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.udp.poll_send_ready(cx).map(drop)
    }

    fn send(&mut self, bytes: &[u8], to: SocketAddr) -> Result<usize> {
        let to = self.outward(to);
        self.overflow.close_idle();
        match self.udp.try_send_to(bytes, to) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                self.overflow.send(&self.udp, bytes, to)
            }
            sent => sent,
        }
    }

    fn poll_readable(&mut self, cx: &mut Context<'_>, kind: SocketKind) -> Poll<()> {
        self.socket(kind).map_or(Poll::Pending, |socket| socket.poll_recv_ready(cx).map(drop))
    }

    fn receive(&mut self, kind: SocketKind, buffer: &mut [u8]) -> Result<(usize, SocketAddr)> {
        let (length, from) =
            self.socket(kind).ok_or(ErrorKind::WouldBlock)?.try_recv_from(buffer)?;
        Ok((length, Sockets::inward(from)))
    }

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<Result<(Stream, SocketAddr)>> {
        self.tcp
            .poll_accept(cx)
            .map_ok(|(socket, from)| (into_stream(socket), Sockets::inward(from)))
    }

    fn connect(&self, to: SocketAddr) -> BoxFuture<Result<Stream>> {
        let local = self.local;
        Box::pin(async move { connect(local, to).await.map(into_stream) })
    }

    #[cfg(target_os = "linux")]
    fn set_listening(&mut self, is_listening: bool) {
        /// The BPF instruction `ret`. With zero it drops the packet.
        const RETURN: u16 = 0x06;
        let socket = SockRef::from(&self.tcp);
        _ = if is_listening {
            socket.detach_filter()
        } else {
            socket.attach_filter(&[socket2::SockFilter::new(RETURN, 0, 0, 0)])
        };
    }

    #[cfg(not(target_os = "linux"))]
    fn set_listening(&mut self, _: bool) {}
}

fn into_stream(socket: TcpStream) -> Stream {
    // Frames are written complete, so Nagle's algorithm would only delay them.
    let _ = socket.set_nodelay(true);
    limit_backlog(&socket);
    let (reader, writer) = socket.into_split();
    Stream { reader: Box::new(reader), writer: Box::new(writer) }
}

/// Keeps the kernel from hiding minutes of a slow link's data from the stream's idle timeout, and
/// makes it report a peer that acknowledges nothing.
#[cfg(target_os = "linux")]
fn limit_backlog(socket: &TcpStream) {
    const MAX_UNSENT: u32 = 32 << 10;
    const ACK_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(40);
    let socket = SockRef::from(socket);
    _ = socket.set_tcp_notsent_lowat(MAX_UNSENT);
    _ = socket.set_tcp_user_timeout(Some(ACK_TIMEOUT));
}

#[cfg(not(target_os = "linux"))]
fn limit_backlog(_: &TcpStream) {}

impl StreamWriter for OwnedWriteHalf {
    #[cfg(target_os = "linux")]
    fn expect_shutdown(&self) {
        let socket: &TcpStream = self.as_ref();
        _ = SockRef::from(socket).set_tcp_cork(true);
    }
}

/// Lets acknowledgements travel with the replies. Linux otherwise sends one for each of the first
/// segments of a connection, which are all that most exchanges have. Accepted connections inherit
/// this from their listener.
#[cfg(target_os = "linux")]
fn delay_acks(socket: &Socket) {
    _ = socket.set_tcp_quickack(false);
}

#[cfg(not(target_os = "linux"))]
fn delay_acks(_: &Socket) {}

/// A link-local address without a scope is on the link of the bound address: ipv6(7), RFC 4007
/// section 6.
fn on_link_of(local: SocketAddr, mut to: SocketAddr) -> SocketAddr {
    if let (SocketAddr::V6(to), SocketAddr::V6(local)) = (&mut to, local)
        && to.ip().is_unicast_link_local()
        && to.scope_id() == 0
    {
        to.set_scope_id(local.scope_id());
    }
    to
}

/// Connects from the bound address, so that firewall rules for that address also match streams.
async fn connect(mut local: SocketAddr, to: SocketAddr) -> Result<TcpStream> {
    let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    let to = on_link_of(local, to);
    let binds = !local.ip().is_unspecified() && local.is_ipv4() == to.is_ipv4();
    // A bound socket cannot share its ephemeral port, so bind only if the route would select
    // another source.
    if binds && source_for(to) != Some(local.ip()) {
        local.set_port(0);
        socket.bind(local)?;
    }
    delay_acks(&SockRef::from(&socket));
    socket.connect(to).await
}

/// Resolves `host:port`.
pub(crate) async fn resolve(host: &str) -> Result<Vec<SocketAddr>> {
    // The standard library parses only numeric scopes; the system resolver also
    // takes [fe80::1%eth0]:7946.
    let on_link = host
        .strip_prefix('[')
        .and_then(|host| host.split_once("]:"))
        .filter(|(ip, _)| ip.contains('%'));
    let found: Vec<SocketAddr> =
        match on_link.and_then(|(ip, port)| Some((ip, port.parse::<u16>().ok()?))) {
            Some(at) => tokio::net::lookup_host(at).await.map_err(classify)?.collect(),
            None => tokio::net::lookup_host(host).await.map_err(classify)?.collect(),
        };
    if found.is_empty() {
        Err(Error::new(ErrorKind::NotFound, "the name has no addresses"))
    } else {
        Ok(found)
    }
}

/// Gives the answer that a name does not exist the kind `NotFound`. The standard library keeps only
/// the text of a `getaddrinfo` error, so this matches the texts of `EAI_NONAME` and `EAI_NODATA` in
/// glibc, musl and the BSDs.
fn classify(error: Error) -> Error {
    const MISSING: [&str; 5] = [
        "not known",
        "No address associated",
        "Name does not resolve",
        "Name has no usable address",
        "No such host",
    ];
    let text = error.to_string();
    match error.kind() {
        _ if MISSING.iter().any(|missing| text.contains(missing)) => {
            Error::new(ErrorKind::NotFound, text)
        }
        // `EAI_SYSTEM` with `ENOENT` is about a file, not about the name.
        ErrorKind::NotFound => Error::other(text),
        _ => error,
    }
}

/// An unbound UDP socket that is configured to receive at this address.
pub(crate) fn receiving(at: SocketAddr) -> Result<Socket> {
    let socket = Socket::new(Domain::for_address(at), Type::DGRAM, Some(Protocol::UDP))?;
    both_families(&socket, at)?;
    let _ = socket.set_recv_buffer_size(RECEIVE_BUFFER);
    socket.set_nonblocking(true)?;
    Ok(socket)
}

fn udp(at: SocketAddr) -> Result<UdpSocket> {
    let socket = receiving(at)?;
    socket.bind(&at.into())?;
    UdpSocket::from_std(socket.into())
}

fn tcp(at: SocketAddr) -> Result<TcpListener> {
    let socket = Socket::new(Domain::for_address(at), Type::STREAM, Some(Protocol::TCP))?;
    both_families(&socket, at)?;
    // On other systems this option would let two processes share the port.
    #[cfg(unix)]
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&at.into())?;
    socket.listen(BACKLOG as i32)?;
    delay_acks(&socket);
    TcpListener::from_std(socket.into())
}

fn both_families(socket: &Socket, at: SocketAddr) -> Result<()> {
    if at.is_ipv6() { socket.set_only_v6(!at.ip().is_unspecified()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_link_is_named_by_number_or_name() {
        let found = resolve("[fe80::1%1]:7946").await.expect("an address");
        assert_eq!(found, ["[fe80::1%1]:7946".parse().expect("an address")]);
        #[cfg(target_os = "linux")]
        assert_eq!(resolve("[fe80::1%lo]:7946").await.expect("an address"), found);
        let (bound, to) = (
            "[fe80::2%3]:1".parse().expect("an address"),
            "[fe80::1]:2".parse().expect("an address"),
        );
        assert_eq!(on_link_of(bound, to), "[fe80::1%3]:2".parse().expect("an address"));
    }

    #[test]
    fn only_a_missing_name_is_not_found() {
        let kind = |text: &str| {
            classify(Error::other(format!("failed to lookup address information: {text}"))).kind()
        };
        for missing in [
            "Name or service not known",
            "No address associated with hostname",
            "Name does not resolve",
        ] {
            assert_eq!(kind(missing), ErrorKind::NotFound);
        }
        for failure in [
            "Temporary failure in name resolution",
            "Try again",
            "Non-recoverable failure in name resolution",
        ] {
            assert_eq!(kind(failure), ErrorKind::Other);
        }
        assert_eq!(classify(ErrorKind::NotFound.into()).kind(), ErrorKind::Other);
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    #[ignore = "needs root"]
    async fn streams_to_several_nodes_share_the_ports_of_a_bound_address() {
        let ten_ports = "echo 40000 40009 >/proc/sys/net/ipv4/ip_local_port_range";
        crate::runtime::test_namespace::isolated(ten_ports, async {
            let local = SocketAddr::from(([127, 0, 0, 1], 7_000));
            let (mut listeners, mut streams) = (Vec::new(), Vec::new());
            for port in 7_001..7_004 {
                let at = SocketAddr::from(([127, 0, 0, 1], port));
                listeners.push(TcpListener::bind(at).await.expect("a free port"));
                for _ in 0..5 {
                    streams.push(connect(local, at).await.expect("a free local port"));
                }
            }
        })
        .await;
    }
}
