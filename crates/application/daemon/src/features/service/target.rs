//! Resolves the target of a check, and confines the checks that were registered over the API to
//! this node and the networks that the settings list.

use super::endpoint::Endpoint;
use if_addrs::Interface;
use ipnet::IpNet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_blocking};

/// The addresses to which a check may connect.
#[derive(Clone, Debug)]
pub(super) enum Reach {
    Anywhere,
    /// The node's own addresses, except for the agent's HTTP listeners. The API may trust a local
    /// caller, and the forwarder passes requests on to other nodes.
    ThisNode {
        listeners: Arc<[SocketAddr]>,
        /// Further networks, which a reload may change.
        networks: watch::Receiver<Vec<IpNet>>,
    },
}

/// Why a check has no address to connect to.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum TargetError {
    Unresolved,
    OtherHost,
    AgentListener,
}

impl TargetError {
    pub(super) fn reason(self) -> &'static str {
        match self {
            TargetError::Unresolved => "cannot resolve the host name",
            TargetError::OtherHost => "the target is not an address of this node",
            TargetError::AgentListener => "the target is the agent itself",
        }
    }
}

type Resolution = Result<Vec<SocketAddr>, TargetError>;

impl Reach {
    /// Returns those of the addresses that are permitted, of which there is at least one.
    fn filter(
        &self,
        resolved: impl IntoIterator<Item = SocketAddr>,
        interfaces: &[Interface],
    ) -> Resolution {
        let mut permitted = Vec::new();
        let mut error = TargetError::Unresolved;
        for address in resolved.into_iter().map(destination) {
            match self {
                Reach::ThisNode { networks, .. } if !is_own(address, interfaces) => {
                    if networks.borrow().iter().any(|network| network.contains(&address.ip())) {
                        permitted.push(address);
                    } else {
                        error = TargetError::OtherHost;
                    }
                }
                Reach::ThisNode { listeners, .. }
                    if listeners.iter().any(|listener| accepts(*listener, address)) =>
                {
                    error = TargetError::AgentListener;
                }
                _ => permitted.push(address),
            }
        }
        if permitted.is_empty() { Err(error) } else { Ok(permitted) }
    }
}

/// Returns the address that a connection to `address` reaches.
fn destination(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(match address.ip().to_canonical() {
        IpAddr::V4(Ipv4Addr::UNSPECIFIED) => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(Ipv6Addr::UNSPECIFIED) => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    });
    address
}

fn is_own(address: SocketAddr, interfaces: &[Interface]) -> bool {
    // On another link, the same link-local address belongs to another host.
    let is_on_link = |interface: &Interface| match address {
        SocketAddr::V6(address) if address.ip().is_unicast_link_local() => {
            interface.index == Some(address.scope_id())
        }
        _ => true,
    };
    address.ip().is_loopback()
        || interfaces
            .iter()
            .any(|interface| interface.ip() == address.ip() && is_on_link(interface))
}

fn accepts(listener: SocketAddr, address: SocketAddr) -> bool {
    let ip = listener.ip().to_canonical();
    listener.port() == address.port() && (ip.is_unspecified() || ip == address.ip())
}

/// Resolves the endpoints of one check.
pub(super) struct Resolver {
    reach: Reach,
    /// A lookup that outlived its check. The next check waits for it, so a resolver that hangs
    /// occupies one thread per check.
    lookup: Option<(Endpoint, JoinHandle<Resolution>)>,
}

impl Resolver {
    pub(super) fn new(reach: Reach) -> Resolver {
        Resolver { reach, lookup: None }
    }

    /// Returns the permitted addresses that the host has now. Cancel safe.
    pub(super) async fn resolve(&mut self, endpoint: &Endpoint) -> Resolution {
        if let Ok(ip) = endpoint.host.parse::<IpAddr>()
            && (ip.is_loopback() || matches!(self.reach, Reach::Anywhere))
        {
            return self.reach.filter([SocketAddr::new(ip, endpoint.port)], &[]);
        }
        if let Some((other, lookup)) = &mut self.lookup
            && other != endpoint
        {
            _ = lookup.await;
            self.lookup = None;
        }
        let target = (endpoint.host.clone(), endpoint.port);
        let reach = self.reach.clone();
        let look_up = move || {
            let resolved = target.to_socket_addrs().map_err(|_| TargetError::Unresolved)?;
            // Without the list of interfaces, only loopback addresses are permitted.
            let interfaces = if matches!(reach, Reach::Anywhere) {
                Vec::new()
            } else {
                if_addrs::get_if_addrs().unwrap_or_default()
            };
            reach.filter(resolved, &interfaces)
        };
        let (_, lookup) =
            self.lookup.get_or_insert_with(|| (endpoint.clone(), spawn_blocking(look_up)));
        let resolution = lookup.await;
        self.lookup = None;
        resolution.unwrap_or(Err(TargetError::Unresolved))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Filters addresses for a node that has 192.0.2.1, and fe80::1 on interface 2. Nothing is
    /// sent.
    fn filter(addresses: &[&str]) -> Result<String, TargetError> {
        let interface = |addr| Interface {
            name: "eth0".into(),
            addr,
            index: Some(2),
            oper_status: if_addrs::IfOperStatus::Up,
            is_p2p: false,
        };
        let v4 = if_addrs::Ifv4Addr {
            ip: [192, 0, 2, 1].into(),
            netmask: [255; 4].into(),
            prefixlen: 32,
            broadcast: None,
        };
        let v6 = if_addrs::Ifv6Addr {
            ip: "fe80::1".parse().unwrap(),
            netmask: [255; 16].into(),
            prefixlen: 128,
            broadcast: None,
        };
        let interfaces = [if_addrs::IfAddr::V4(v4), if_addrs::IfAddr::V6(v6)].map(interface);
        let listeners = ["127.0.0.1:7980", "[::]:8000"].map(|at| at.parse().unwrap()).into();
        let reach = Reach::ThisNode {
            listeners,
            networks: watch::channel(vec!["198.51.100.0/24".parse().unwrap()]).1,
        };
        let permitted =
            reach.filter(addresses.iter().map(|at| at.parse().unwrap()), &interfaces)?;
        Ok(permitted.iter().map(SocketAddr::to_string).collect::<Vec<_>>().join(" "))
    }

    #[test]
    fn only_the_addresses_of_this_node_are_permitted() {
        for own in ["127.0.0.1:80", "127.9.9.9:7980", "[::1]:80", "192.0.2.1:80", "[fe80::1%2]:80"]
        {
            assert_eq!(filter(&[own]).as_deref(), Ok(own));
        }
        for other in [
            "192.0.2.2:80",
            "[::ffff:192.0.2.2]:80",
            "[2001:db8::1]:80",
            "[fe80::1%3]:80",
            "[fe80::2%2]:80",
        ] {
            assert_eq!(filter(&[other]), Err(TargetError::OtherHost), "{other}");
        }
        assert_eq!(filter(&["192.0.2.2:80", "0.0.0.0:80"]).as_deref(), Ok("127.0.0.1:80"));
        assert_eq!(filter(&[]), Err(TargetError::Unresolved));
    }

    #[test]
    fn a_listed_network_is_permitted_on_every_port() {
        assert_eq!(filter(&["[::ffff:198.51.100.7]:8000"]).as_deref(), Ok("198.51.100.7:8000"));
        assert_eq!(filter(&["198.51.101.7:80"]), Err(TargetError::OtherHost));
    }

    #[test]
    fn the_listeners_of_the_agent_are_refused_under_every_spelling() {
        for listener in [
            "127.0.0.1:7980",
            "0.0.0.0:7980",
            "[::ffff:127.0.0.1]:7980",
            "[::]:8000",
            "192.0.2.1:8000",
        ] {
            assert_eq!(filter(&[listener]), Err(TargetError::AgentListener), "{listener}");
        }
    }
}
