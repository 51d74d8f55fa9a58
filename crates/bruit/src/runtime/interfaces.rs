//! This machine's addresses and routes.

use if_addrs::Interface;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// The discard port (RFC 863), for sockets that are connected only to select a route.
pub(crate) const DISCARD_PORT: u16 = 9;

/// A snapshot of the interface list. A successful `bind` is no substitute: under `ip_nonlocal_bind`
/// it accepts any address.
#[derive(Debug)]
pub(crate) struct Interfaces(Option<Vec<Interface>>);

impl Interfaces {
    /// Reads the list. It is unavailable in a sandbox that denies netlink sockets.
    pub(crate) fn read() -> Interfaces {
        Interfaces(if_addrs::get_if_addrs().ok())
    }

    /// Whether this machine has the address.
    pub(crate) fn contains(&self, ip: IpAddr) -> bool {
        let ip = ip.to_canonical();
        match &self.0 {
            _ if ip.is_loopback() => true,
            Some(list) => list.iter().any(|interface| interface.ip() == ip),
            None => routes_to_itself(ip),
        }
    }

    /// The index of the interface that has this address.
    pub(crate) fn index_of(&self, ip: IpAddr) -> Option<u32> {
        self.iter().find(|interface| interface.ip() == ip)?.index
    }

    /// The addresses of running interfaces, except loopback and link-local ones.
    pub(crate) fn routable(&self) -> impl Iterator<Item = IpAddr> {
        let is_routable = |interface: &&Interface| {
            interface.is_oper_up() && !interface.is_loopback() && !interface.is_link_local()
        };
        self.iter().filter(is_routable).map(Interface::ip)
    }

    /// The link-local IPv6 address, with its scope, of the interface that has this name or index.
    #[cfg(feature = "srv")]
    pub(crate) fn link_local(&self, zone: &str) -> Option<SocketAddr> {
        let mut named = self
            .iter()
            .filter(|interface| interface.name == zone || interface.index == zone.parse().ok());
        named.find_map(|interface| match interface.ip() {
            IpAddr::V6(ip) if ip.is_unicast_link_local() => {
                Some(std::net::SocketAddrV6::new(ip, 0, 0, interface.index?).into())
            }
            _ => None,
        })
    }

    fn iter(&self) -> impl Iterator<Item = &Interface> {
        self.0.iter().flatten()
    }
}

/// The source address that the routing table selects for a destination, or `None` if there is no
/// route. Nothing is sent.
pub(crate) fn source_for(destination: SocketAddr) -> Option<IpAddr> {
    let any: IpAddr = if destination.is_ipv4() {
        Ipv4Addr::UNSPECIFIED.into()
    } else {
        Ipv6Addr::UNSPECIFIED.into()
    };
    let probe = UdpSocket::bind((any, 0)).ok()?;
    probe.connect(destination).ok()?;
    Some(probe.local_addr().ok()?.ip())
}

/// Whether this machine has a route to a member's address. A link-local address counts as having
/// one, since it is on the link of the bound address.
pub(crate) fn has_route(to: SocketAddr) -> bool {
    let is_link_local = |ip| matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local());
    // A router may announce a default route to a host that has no IPv6 address of wider scope.
    is_link_local(to.ip()) || source_for(to).is_some_and(|source| !is_link_local(source))
}

/// Whether packets to this address would also be sent from it, which proves that it is local.
/// Secondary addresses can fail this.
pub(crate) fn routes_to_itself(ip: IpAddr) -> bool {
    source_for(SocketAddr::new(ip, DISCARD_PORT)) == Some(ip)
}

/// Whether a socket can be bound to this address, which it can to every local one.
pub(crate) fn can_bind(ip: IpAddr) -> bool {
    // Another error, such as a lack of file descriptors, must not make an address look lost.
    !UdpSocket::bind((ip, 0)).is_err_and(|error| error.kind() == ErrorKind::AddrNotAvailable)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::runtime::test_namespace::isolated;

    #[tokio::test]
    #[ignore = "needs root"]
    async fn bindable_address_is_not_necessarily_local() {
        let setup =
            "ip addr add 10.1.0.1/24 dev eth0 && echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind";
        isolated(setup, async {
            let [own, other]: [IpAddr; 2] = ["10.1.0.1", "10.1.0.2"].map(|ip| ip.parse().unwrap());
            UdpSocket::bind((other, 0)).unwrap();
            for interfaces in [Interfaces::read(), Interfaces(None)] {
                assert!(
                    interfaces.contains(own)
                        && interfaces.contains([127, 0, 1, 1].into())
                        && !interfaces.contains(other)
                );
            }
        })
        .await;
    }
}
