//! Configured addresses. A network among them stands for the machine's address in it.

use super::{CHECK_INTERVAL, advertise};
use crate::runtime::handle::CommandSender;
use crate::runtime::interfaces::Interfaces;
use crate::runtime::sockets::Sockets;
use crate::types::error::{StartError, Stopped};
use bruit_proto::{BadRecord, Record};
use bruit_stacks::Stack;
use ipnet::IpNet;
use std::cell::LazyCell;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};

/// An entry of the setting `advertise`.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Advertise {
    /// Port 0 stands for the bound port.
    Address(SocketAddr),
    Network(IpNet),
}

#[derive(Debug)]
pub(crate) struct Configured {
    bound: SocketAddr,
    entries: Vec<Advertise>,
    /// Whether the last [`resolve`](Configured::resolve) found no address.
    is_waiting: AtomicBool,
}

impl Configured {
    pub(super) fn new(bound: SocketAddr, entries: &[Advertise]) -> Result<Configured, StartError> {
        if entries.len() > Record::MAX_ADDRESSES {
            return Err(BadRecord::Addresses(entries.len()).into());
        }
        let bound = Sockets::inward(bound);
        let configured = Configured { bound, entries: entries.to_vec(), is_waiting: false.into() };
        let receives = |network: &IpNet| match bound.ip().is_unspecified() {
            true => bound.is_ipv6() || network.addr().is_ipv4(),
            false => network.contains(&bound.ip()),
        };
        if let Some(network) = configured.networks().find(|network| !receives(network)) {
            return Err(StartError::NetworkNotBound { bound, network });
        }
        Ok(configured)
    }

    fn networks(&self) -> impl Iterator<Item = IpNet> {
        self.entries.iter().filter_map(|entry| match entry {
            Advertise::Address(_) => None,
            Advertise::Network(network) => Some(*network),
        })
    }

    /// Returns the addresses for which the entries stand now. A network in which the machine has no
    /// address is left out.
    pub(super) fn resolve(&self) -> Vec<SocketAddr> {
        let interfaces = LazyCell::new(Interfaces::read);
        let with_bound_port = |ip| SocketAddr::new(ip, self.bound.port());
        let resolve = |entry: &Advertise| match *entry {
            Advertise::Address(at) if at.port() == 0 => Some(with_bound_port(at.ip())),
            Advertise::Address(at) => Some(at),
            Advertise::Network(_) if !self.bound.ip().is_unspecified() => Some(self.bound),
            Advertise::Network(network) => interfaces.first_in(network).map(with_bound_port),
        };
        let found: Vec<_> = self.entries.iter().filter_map(resolve).map(Sockets::inward).collect();
        self.is_waiting.store(found.is_empty(), Ordering::Relaxed);
        found
    }

    pub(super) fn awaited(&self) -> Option<Vec<IpNet>> {
        self.is_waiting.load(Ordering::Relaxed).then(|| self.networks().collect())
    }

    /// A node whose machine has lost all addresses in the networks keeps advertising the last ones.
    pub(super) async fn follow(&self, node: &CommandSender<Stack>) -> Result<(), Stopped> {
        while self.bound.ip().is_unspecified() && self.networks().next().is_some() {
            node.idle_for(CHECK_INTERVAL).await;
            let addresses = self.resolve();
            if !addresses.is_empty() {
                advertise(node, addresses).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configured(bound: &str, entries: &[&str]) -> Result<Configured, StartError> {
        let entry = |text: &&str| match text.parse() {
            Ok(network) => Advertise::Network(network),
            Err(_) => Advertise::Address(text.parse().unwrap()),
        };
        Configured::new(bound.parse().unwrap(), &Vec::from_iter(entries.iter().map(entry)))
    }

    #[test]
    fn a_network_that_the_socket_cannot_receive_in_is_refused() {
        for (bound, network, is_accepted) in [
            ("0.0.0.0:1", "10.8.0.0/24", true),
            ("[::]:1", "10.8.0.0/24", true),
            ("10.8.0.3:1", "10.8.0.0/24", true),
            ("127.0.0.1:1", "10.8.0.0/24", false),
            ("0.0.0.0:1", "fd00::/64", false),
        ] {
            assert_eq!(configured(bound, &[network]).is_ok(), is_accepted, "{bound} {network}");
        }
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    #[ignore = "needs root"]
    async fn a_network_stands_for_the_first_lasting_address_in_it() {
        use crate::runtime::test_namespace::{TEMPORARY_ADDRESS, isolated};
        // Those that end in 1 are floating addresses. fd02::2 stays tentative without a carrier.
        let setup = format!(
            "{TEMPORARY_ADDRESS} && ip addr add fd08::1/64 dev eth0 nodad && ip addr add \
             10.8.0.3/24 dev eth0 && ip addr add 10.8.0.1/32 dev eth0 && ip addr add fd01::2/64 \
             dev eth0 nodad preferred_lft 0 && ip addr add fd01::3/64 dev eth0 nodad && ip link \
             set far1 down && ip addr add fd02::2/64 dev eth1 && ip addr add 10.8.0.201/32 dev lo"
        );
        isolated(&setup, async {
            let cases: [(&str, &[&str], &str); 9] = [
                ("[::]:7", &["10.8.0.0/24"], "10.8.0.3:7"),
                ("[::]:7", &["0.0.0.0/0"], "10.8.0.3:7"),
                ("10.8.0.1:7", &["10.8.0.0/24"], "10.8.0.1:7"),
                ("[::]:7", &["fd08::/64"], "[fd08::2]:7"),
                ("[::]:7", &["fd01::/64"], "[fd01::3]:7"),
                ("[::]:7", &["fd02::/64", "10.9.0.0/24"], ""),
                ("[::]:7", &["10.9.0.0/24", "10.8.0.0/24"], "10.8.0.3:7"),
                ("[::]:7", &["fd08::/64", "10.8.0.0/24"], "[fd08::2]:7, 10.8.0.3:7"),
                ("[::]:7", &["10.9.0.0/24", "192.0.2.1:0"], "192.0.2.1:7"),
            ];
            for (bound, entries, expected) in cases {
                let configured = configured(bound, entries).unwrap();
                assert_eq!(super::super::list(&configured.resolve()), expected, "{entries:?}");
                assert_eq!(configured.awaited().is_some(), expected.is_empty(), "{entries:?}");
            }
        })
        .await;
    }
}
