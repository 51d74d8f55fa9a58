use crate::error::StartError;
use crate::ip_multicast;
use socket2::{Domain, Protocol, Socket, Type};
use std::io::{Error, ErrorKind, Result};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UdpSocket};

/// How often a free port is sought that UDP and TCP both have; a collision of two ephemeral ports is rare.
const PORT_TRIES: u32 = 32;
/// Asked of the kernel, which caps it silently: 1,000 packets of 1,200 bytes and their bookkeeping.
const RECEIVE_BUFFER: usize = 2 << 20;
/// Connections that the kernel keeps for us until they are accepted.
const BACKLOG: u32 = 256;
/// Documentation addresses (RFC 5737, RFC 3849): a route to them is the route to anywhere. Nothing is sent.
const ANYWHERE_V4: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), 9);
const ANYWHERE_V6: SocketAddr = SocketAddr::new(IpAddr::V6(Ipv6Addr::new(0x2001, 0xDB8, 0, 0, 0, 0, 0, 1)), 9);

/// UDP and TCP on one port. Bound to `[::]` it serves both families.
#[derive(Debug)]
pub(crate) struct Sockets {
    pub(crate) udp: UdpSocket,
    pub(crate) tcp: TcpListener,
    /// What hears the group, if there is one.
    pub(crate) group: Option<UdpSocket>,
    local: SocketAddr,
}

impl Sockets {
    /// Binds the first of the addresses that `address` resolves to and that can be bound.
    pub(crate) async fn bind(address: &str) -> std::result::Result<Sockets, StartError> {
        let mut last = None;
        for at in resolve(address).await.map_err(|source| StartError::Resolve { address: address.into(), source })? {
            match Sockets::bind_to(at) {
                Ok(sockets) => return Ok(sockets),
                Err(error) => last = Some(StartError::binding(at, error)),
            }
        }
        let nothing = || StartError::Resolve { address: address.into(), source: ErrorKind::NotFound.into() };
        Err(last.unwrap_or_else(nothing))
    }

    fn bind_to(at: SocketAddr) -> Result<Sockets> {
        for _ in 0..PORT_TRIES {
            let udp = udp(at)?;
            let local = udp.local_addr()?;
            match tcp(local) {
                Ok(tcp) => return Ok(Sockets { udp, tcp, group: None, local }),
                Err(e) if e.kind() == ErrorKind::AddrInUse && at.port() == 0 => {}
                Err(e) => return Err(e),
            }
        }
        Err(ErrorKind::AddrInUse.into())
    }

    /// Hears this group from now on, on the link of the bound address; where to send to it.
    pub(crate) fn join(&mut self, group: SocketAddr) -> std::result::Result<SocketAddr, StartError> {
        let (listener, at) = ip_multicast::join(group, &self.udp, self.local)?;
        self.group = Some(listener);
        Ok(at)
    }

    /// Where it is bound.
    pub(crate) fn local(&self) -> SocketAddr {
        self.local
    }

    /// Whether IPv4 and IPv6 addresses can be reached.
    pub(crate) fn families(&self) -> (bool, bool) {
        (self.local.is_ipv4() || self.local.ip().is_unspecified(), self.local.is_ipv6())
    }

    /// What others can reach it by: the bound address, or the one that the route `towards` somewhere leaves by.
    pub(crate) fn reachable(&self, towards: Option<SocketAddr>) -> std::result::Result<SocketAddr, StartError> {
        if !self.local.ip().is_unspecified() {
            return Ok(Sockets::inward(self.local));
        }
        route_out(self.local, towards).ok_or(StartError::NoAddress { bound: self.local })
    }

    /// The address to hand to the kernel: an IPv6 socket reaches IPv4 by mapped addresses (RFC 4291 section 2.5.5.2).
    pub(crate) fn outward(&self, to: SocketAddr) -> SocketAddr {
        match to.ip() {
            IpAddr::V4(ip) if self.local.is_ipv6() => SocketAddr::new(ip.to_ipv6_mapped().into(), to.port()),
            _ => on_link_of(self.local, to),
        }
    }

    /// The address that the kernel gave, as records write it: without the link that it is on, which is each host's own number.
    pub(crate) fn inward(from: SocketAddr) -> SocketAddr {
        SocketAddr::new(from.ip().to_canonical(), from.port())
    }
}

/// A link-local address that names no link is on the one that we are bound to: ipv6(7), RFC 4007 section 6.
fn on_link_of(local: SocketAddr, mut to: SocketAddr) -> SocketAddr {
    if let (SocketAddr::V6(to), SocketAddr::V6(local)) = (&mut to, local)
        && to.ip().is_unicast_link_local()
        && to.scope_id() == 0
    {
        to.set_scope_id(local.scope_id());
    }
    to
}

/// Dials from the address that we are bound to, so that rules about addresses hold for streams as well.
pub(crate) async fn dial(mut local: SocketAddr, to: SocketAddr) -> Result<TcpStream> {
    let socket = if to.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    let to = on_link_of(local, to);
    let binds = !local.ip().is_unspecified() && local.is_ipv4() == to.is_ipv4();
    // One that is bound has a port of its address alone, and many nodes soon have them all: not where the route chooses the same.
    if binds && outgoing(to).ok() != Some(local.ip()) {
        local.set_port(0);
        socket.bind(local)?;
    }
    socket.connect(to).await
}

/// The addresses behind `host:port`.
pub(crate) async fn resolve(host: &str) -> Result<Vec<SocketAddr>> {
    // An interface by its name, as in [fe80::1%eth0]:7946, is for the system to read: std knows only its number.
    let on_link = host.strip_prefix('[').and_then(|host| host.split_once("]:")).filter(|(ip, _)| ip.contains('%'));
    let found: Vec<SocketAddr> = match on_link.and_then(|(ip, port)| Some((ip, port.parse::<u16>().ok()?))) {
        Some(at) => tokio::net::lookup_host(at).await.map_err(classify)?.collect(),
        None => tokio::net::lookup_host(host).await.map_err(classify)?.collect(),
    };
    if found.is_empty() { Err(Error::new(ErrorKind::NotFound, "no address behind this name")) } else { Ok(found) }
}

/// Gives the answer that a name does not exist the kind `NotFound`. The standard library keeps only the text of a `getaddrinfo`
/// error, so this matches the texts of `EAI_NONAME` and `EAI_NODATA` in glibc, musl and the BSDs.
fn classify(error: Error) -> Error {
    const MISSING: [&str; 5] =
        ["not known", "No address associated", "Name does not resolve", "Name has no usable address", "No such host"];
    let text = error.to_string();
    if MISSING.iter().any(|missing| text.contains(missing)) { Error::new(ErrorKind::NotFound, text) } else { error }
}

/// A socket for datagrams to this address, which it is not bound to yet.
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
    // Elsewhere than on Unix it would let two processes share the port.
    #[cfg(unix)]
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&at.into())?;
    socket.listen(BACKLOG as i32)?;
    TcpListener::from_std(socket.into())
}

fn both_families(socket: &Socket, at: SocketAddr) -> Result<()> {
    if at.is_ipv6() { socket.set_only_v6(!at.ip().is_unspecified()) } else { Ok(()) }
}

/// Of a node `bound` to all interfaces: its address on the route `towards` somewhere, or else to anywhere.
fn route_out(bound: SocketAddr, towards: Option<SocketAddr>) -> Option<SocketAddr> {
    let anywhere = if bound.is_ipv4() { [ANYWHERE_V4; 2] } else { [ANYWHERE_V4, ANYWHERE_V6] };
    let ip = towards.into_iter().chain(anywhere).find_map(|to| outgoing(to).ok())?;
    Some(SocketAddr::new(ip, bound.port()))
}

/// Where a node `bound` to all interfaces can be reached now, if `at` is this machine's address no longer.
pub(crate) fn moved(at: SocketAddr, bound: SocketAddr, towards: Option<SocketAddr>) -> Option<SocketAddr> {
    let ours = std::net::UdpSocket::bind((at.ip(), 0)).is_ok();
    if ours { None } else { route_out(bound, towards).filter(|new| *new != at) }
}

/// Which of our addresses packets to `to` leave from: the routing table's answer to an unsent datagram.
fn outgoing(to: SocketAddr) -> Result<IpAddr> {
    let any: IpAddr = if to.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let probe = std::net::UdpSocket::bind((any, 0))?;
    probe.connect(to)?;
    Ok(probe.local_addr()?.ip())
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
        let (bound, to) = ("[fe80::2%3]:1".parse().expect("an address"), "[fe80::1]:2".parse().expect("an address"));
        assert_eq!(on_link_of(bound, to), "[fe80::1%3]:2".parse().expect("an address"));
    }

    /// In a network of its own that has ten ports to dial from, where that is allowed.
    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn streams_to_several_nodes_share_the_ports_of_a_bound_address() {
        const INSIDE: &str = "BRUIT_TEN_PORTS";
        const NAME: &str = "sockets::tests::streams_to_several_nodes_share_the_ports_of_a_bound_address";
        if std::env::var_os(INSIDE).is_none() {
            let ten = "ip link set lo up && echo 40000 40009 >/proc/sys/net/ipv4/ip_local_port_range";
            let unshared = |line: &str| {
                let mut command = std::process::Command::new("unshare");
                command.args(["-rn", "sh", "-c", line]).arg(std::env::current_exe().expect("a test")).env(INSIDE, "1");
                command.output().is_ok_and(|out| out.status.success())
            };
            if !unshared(ten) {
                // Past the harness, which swallows what passing tests print.
                let why = "\nskipped: ports to dial from: no network namespace may be made here\n\n";
                let _ = std::io::Write::write_all(&mut std::io::stderr(), why.as_bytes());
                return;
            }
            return assert!(unshared(&format!("{ten} && exec \"$0\" --exact {NAME}")));
        }
        let local = SocketAddr::from(([127, 0, 0, 1], 7_000));
        let (mut listeners, mut streams) = (Vec::new(), Vec::new());
        for port in 7_001..7_004 {
            let at = SocketAddr::from(([127, 0, 0, 1], port));
            listeners.push(TcpListener::bind(at).await.expect("a free port"));
            for _ in 0..5 {
                streams.push(dial(local, at).await.expect("a port to dial from"));
            }
        }
    }

    /// 192.0.2.0/24 is nobody's (RFC 5737). Nothing is sent.
    #[test]
    fn a_node_moves_when_its_address_is_gone_and_not_before() {
        let at = |text: &str| text.parse::<SocketAddr>().expect("an address");
        let (all, towards) = (at("0.0.0.0:7946"), Some(at("127.0.0.1:9")));
        assert_eq!(moved(at("192.0.2.7:7946"), all, towards), Some(at("127.0.0.1:7946")));
        assert_eq!(moved(at("127.0.0.2:7946"), all, towards), None, "it is still ours, whatever the route says");
    }
}
