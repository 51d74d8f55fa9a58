//! Joins an IP multicast group, and configures the node's main socket to send to it.

use crate::runtime::interfaces::Interfaces;
use crate::runtime::sockets::receiving;
use crate::types::error::StartError;
use socket2::SockRef;
use std::io::{Error, ErrorKind, Result};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, SocketAddrV4, SocketAddrV6};
use tokio::net::UdpSocket;

/// Routers do not forward datagrams with this hop limit (RFC 1112, section 6.1).
const HOPS: u32 = 1;

/// Joins `group` on the link of the address that `udp` is bound to. Returns the receiving socket
/// and the address to send to. Datagrams are sent from `udp`, so they have the node's usual source,
/// and are looped back to other nodes on this host.
pub(crate) fn join(
    group: SocketAddr,
    udp: &UdpSocket,
    local: SocketAddr,
) -> std::result::Result<(UdpSocket, SocketAddr), StartError> {
    if !group.ip().is_multicast() {
        return Err(StartError::NoGroup { group });
    }
    let joined = match (group, local) {
        (SocketAddr::V4(at), _) => join_v4(at, local.ip(), udp),
        (SocketAddr::V6(at), SocketAddr::V6(local)) => join_v6(at, local, udp),
        (SocketAddr::V6(_), SocketAddr::V4(_)) => Err(other_family()),
    };
    joined.map_err(|source| StartError::Group { group, bound: local, source })
}

fn listen(group: SocketAddr) -> Result<UdpSocket> {
    // Binding to the group excludes other traffic, but Windows binds only to local addresses.
    let any: IpAddr =
        if group.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let at = if cfg!(windows) { SocketAddr::new(any, group.port()) } else { group };
    let socket = receiving(at)?;
    // All members of the group on this host share its port.
    socket.set_reuse_address(true)?;
    // Linux does not need this option, and would restrict the port to one user.
    #[cfg(all(unix, not(target_os = "linux")))]
    socket.set_reuse_port(true)?;
    socket.bind(&at.into())?;
    UdpSocket::from_std(socket.into())
}

fn join_v4(group: SocketAddrV4, local: IpAddr, udp: &UdpSocket) -> Result<(UdpSocket, SocketAddr)> {
    // For a socket that is bound to all interfaces, the route to the group selects one.
    let link = match local {
        IpAddr::V4(ip) => ip,
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv4Addr::UNSPECIFIED,
        IpAddr::V6(_) => return Err(other_family()),
    };
    let listener = listen(group.into())?;
    let receiver = SockRef::from(&listener);
    let sender = SockRef::from(udp);
    receiver.join_multicast_v4(group.ip(), &link)?;
    // Ignore memberships that other sockets have on other links.
    #[cfg(target_os = "linux")]
    receiver.set_multicast_all_v4(false)?;
    sender.set_multicast_if_v4(&link)?;
    sender.set_multicast_loop_v4(true)?;
    sender.set_multicast_ttl_v4(HOPS)?;
    Ok((listener, group.into()))
}

fn join_v6(
    mut group: SocketAddrV6,
    local: SocketAddrV6,
    udp: &UdpSocket,
) -> Result<(UdpSocket, SocketAddr)> {
    if group.scope_id() == 0 {
        // Only a link-local address carries the index of its interface.
        let scope = Some(local.scope_id()).filter(|scope| *scope != 0);
        group.set_scope_id(
            scope.or_else(|| Interfaces::read().index_of((*local.ip()).into())).unwrap_or(0),
        );
    }
    let listener = listen(group.into())?;
    let link = group.scope_id();
    let receiver = SockRef::from(&listener);
    let sender = SockRef::from(udp);
    receiver.join_multicast_v6(group.ip(), link)?;
    #[cfg(target_os = "linux")]
    receiver.set_multicast_all_v6(false)?;
    sender.set_multicast_if_v6(link)?;
    sender.set_multicast_loop_v6(true)?;
    sender.set_multicast_hops_v6(HOPS)?;
    Ok((listener, group.into()))
}

fn other_family() -> Error {
    Error::new(ErrorKind::AddrNotAvailable, "one address is IPv4 and the other IPv6")
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use crate::runtime::interfaces::Interfaces;
    use crate::runtime::sockets::Sockets;
    use crate::runtime::test_namespace::isolated;
    use crate::runtime::transport::Transport;
    use std::net::SocketAddr;

    #[tokio::test]
    #[ignore = "needs root"]
    async fn a_global_ipv6_address_selects_its_interface() {
        let setup =
            "ip addr add fd00::1/64 dev eth0 nodad && ip addr add fd01::1/64 dev eth1 nodad";
        isolated(setup, async {
            for (bind, group) in [
                ("[fd00::1]:0", "[ff02::77]:7947"),
                ("[fd01::1]:0", "[ff02::77]:7947"),
                ("[fd01::1]:0", "[ff05::77]:7947"),
            ] {
                let mut sockets = Sockets::bind(bind).await.unwrap();
                let SocketAddr::V6(group) = sockets.join(group.parse().unwrap()).unwrap() else {
                    panic!("not IPv6")
                };
                let interface = socket2::SockRef::from(&sockets.udp).multicast_if_v6().unwrap();
                assert_eq!(
                    (Some(interface), group.scope_id()),
                    (Interfaces::read().index_of(sockets.local().ip()), interface)
                );
            }
        })
        .await;
    }
}
