//! This machine's addresses and routes.

use if_addrs::{IfAddr, Interface};
use ipnet::IpNet;
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// The discard port (RFC 863), for sockets that are connected only to select a route.
pub(crate) const DISCARD_PORT: u16 = 9;

// The flags of an IPv6 address, from Linux's `if_addr.h`.
/// It is for outgoing connections, and expires within days (RFC 8981).
const TEMPORARY: u32 = 0x01;
/// It still works, but is about to expire.
const DEPRECATED: u32 = 0x20;
/// Duplicate address detection has not ended, or has failed.
const TENTATIVE: u32 = 0x40;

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

    /// The subnet in which the machine has this address.
    pub(crate) fn subnet_of(&self, ip: IpAddr) -> Option<IpNet> {
        let length = match &self.iter().find(|interface| interface.ip() == ip)?.addr {
            IfAddr::V4(address) => address.prefixlen,
            IfAddr::V6(address) => address.prefixlen,
        };
        IpNet::new(ip, length).ok()
    }

    /// The machine's first usable address in `network` that is not temporary, on an interface that is up
    /// if there is one. On one interface that is the oldest, so that a floating address does not take its place. A loopback or link-local
    /// address counts only in a network of that kind.
    pub(crate) fn first_in(&self, network: IpNet) -> Option<IpAddr> {
        let mut all: Vec<_> = self.iter().map(|it| (!it.is_oper_up(), it.index, it.ip())).collect();
        if self.0.is_none() {
            // The route into the network still shows one.
            let inside = network.hosts().nth(1).unwrap_or(network.addr());
            all.extend(source_for((inside, DISCARD_PORT).into()).map(|ip| (false, None, ip)));
        }
        // Linux lists the newest IPv6 address of an interface first.
        if cfg!(target_os = "linux") && network.addr().is_ipv6() {
            all.reverse();
        }
        let is_local = |ip: IpAddr| ip.is_loopback() || is_link_local(ip);
        all.retain(|(.., ip)| network.contains(ip) && is_local(*ip) == is_local(network.network()));
        let flagged = all.into_iter().map(|(is_down, index, ip)| (flags(ip), is_down, index, ip));
        let usable = flagged.filter(|(flags, ..)| flags & (TEMPORARY | TENTATIVE) == 0);
        // Load balancers have their backends put the shared address on the loopback interface.
        let loopback = self.index_of(Ipv4Addr::LOCALHOST.into());
        let first = usable.min_by_key(|&(flags, is_down, at, _)| {
            (flags & DEPRECATED, at == loopback, is_down, at)
        });
        first.map(|(.., ip)| ip)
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

/// The flags of one of this machine's addresses. Only IPv6 addresses on Linux have any.
fn flags(ip: IpAddr) -> u32 {
    let IpAddr::V6(ip) = ip else { return 0 };
    // The columns are address, interface index, prefix length, scope, flags and interface name.
    let table = std::fs::read_to_string("/proc/net/if_inet6").unwrap_or_default();
    let address = format!("{:032x}", ip.to_bits());
    let row = table.lines().find(|row| row.starts_with(&address));
    row.and_then(|row| u32::from_str_radix(row.split_whitespace().nth(4)?, 16).ok()).unwrap_or(0)
}

/// Whether this is one of the machine's temporary IPv6 addresses.
pub(crate) fn is_temporary(ip: IpAddr) -> bool {
    flags(ip) & TEMPORARY != 0
}

pub(crate) fn is_link_local(ip: IpAddr) -> bool {
    match ip.to_canonical() {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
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
    let is_link_local = |ip: IpAddr| ip.is_ipv6() && is_link_local(ip);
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
                assert_eq!(interfaces.first_in("10.1.0.0/24".parse().unwrap()), Some(own));
            }
        })
        .await;
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn interface_that_is_up_is_preferred() {
        let setup = "ip link add name one index 90 type veth peer name one-peer && \
                     ip link add name two index 95 up type veth peer name two-peer && \
                     ip link set two-peer up && \
                     until ip link show two | grep -q 'state UP'; do sleep 0.1; done && \
                     ip addr add 10.1.0.1/24 dev one && ip addr add 10.1.0.2/24 dev two";
        isolated(setup, async {
            let chosen = Interfaces::read().first_in("10.1.0.0/24".parse().unwrap());
            assert_eq!(chosen, Some([10, 1, 0, 2].into()));
        })
        .await;
    }
}
