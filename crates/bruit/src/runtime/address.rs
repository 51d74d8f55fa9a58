//! Chooses the address that a node advertises when it is bound to all interfaces, and keeps that
//! address current.

use crate::runtime::handle::CommandSender;
use crate::runtime::interfaces::{DISCARD_PORT, Interfaces, routes_to_itself, source_for};
use crate::runtime::resolve::{SeedNames, resolve_all};
use crate::runtime::sockets::Sockets;
use crate::types::error::StartError;
use bruit_stacks::Full;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The interval between checks of the advertised address. A suspicion in a large cluster lasts
/// longer.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How long startup waits for seed names to resolve. If they resolve later, [`follow`] corrects the
/// address.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Documentation addresses (RFC 5737, RFC 3849), which only the default routes lead to. Nothing is
/// sent to them.
const DEFAULT_ROUTES: [SocketAddr; 2] = [
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), DISCARD_PORT),
    SocketAddr::new(IpAddr::V6(Ipv6Addr::new(0x2001, 0xDB8, 0, 0, 0, 0, 0, 1)), DISCARD_PORT),
];

/// The inputs to the choice of an address.
struct Routes {
    bound: SocketAddr,
    /// The seeds that were given as addresses.
    literal: Vec<SocketAddr>,
    /// The resolved addresses of the seeds that were given as names.
    resolved: Vec<SocketAddr>,
    interfaces: Interfaces,
}

impl Routes {
    fn read(bound: SocketAddr, seeds: &[String], resolved: Vec<SocketAddr>) -> Routes {
        let literal = seeds.iter().filter_map(|seed| seed.parse().ok()).collect();
        Routes { bound, literal, resolved, interfaces: Interfaces::read() }
    }

    /// A socket bound to `0.0.0.0` receives IPv4 only; one bound to `[::]` receives both families.
    fn receives(&self, ip: IpAddr) -> bool {
        self.bound.is_ipv6() || ip.is_ipv4()
    }

    fn source(&self, destination: &SocketAddr) -> Option<IpAddr> {
        source_for(*destination).map(|ip| ip.to_canonical()).filter(|ip| self.receives(*ip))
    }

    fn seeds(&self) -> impl Iterator<Item = &SocketAddr> {
        self.literal.iter().chain(&self.resolved)
    }

    /// The source addresses of the routes to seeds on other machines.
    fn sources_for_seeds(&self) -> impl Iterator<Item = IpAddr> {
        self.seeds()
            .filter(|seed| !self.interfaces.contains(seed.ip()))
            .filter_map(|seed| self.source(seed))
    }

    /// The address at which the cluster most likely reaches this node.
    fn choose(&self) -> Option<SocketAddr> {
        // A seed on this machine is an address that other nodes join through.
        let is_own =
            |ip: &IpAddr| self.receives(*ip) && !ip.is_loopback() && self.interfaces.contains(*ip);
        let ip = (self.sources_for_seeds().next())
            .or_else(|| self.seeds().map(|seed| seed.ip().to_canonical()).find(is_own))
            .or_else(|| {
                self.literal
                    .iter()
                    .chain(&DEFAULT_ROUTES)
                    .find_map(|destination| self.source(destination))
            })
            .or_else(|| self.sole_address())
            // Last, because many systems resolve their own host name to a loopback address.
            .or_else(|| self.resolved.iter().find_map(|seed| self.source(seed)))?;
        Some(SocketAddr::new(ip, self.bound.port()))
    }

    fn sole_address(&self) -> Option<IpAddr> {
        let mut all = self.interfaces.routable().filter(|ip| self.receives(*ip));
        let first = all.next()?;
        if all.next().is_none() { Some(first) } else { None }
    }

    /// The address to advertise after `current`, and whether a route to a seed confirms it. A
    /// confirmed address stays for as long as the machine has it, whatever routes are added.
    fn revise(&self, current: SocketAddr, is_confirmed: bool) -> (SocketAddr, bool) {
        let is_local = self.interfaces.contains(current.ip());
        if is_local && (is_confirmed || self.sources_for_seeds().any(|ip| ip == current.ip())) {
            return (current, true);
        }
        match self.sources_for_seeds().next() {
            Some(ip) => (SocketAddr::new(ip, self.bound.port()), true),
            None if is_local => (current, false),
            None => (self.choose().unwrap_or(current), false),
        }
    }
}

/// The address that a node advertises at its start if none is configured.
pub(crate) async fn initial(bound: SocketAddr, seeds: &[String]) -> Result<SocketAddr, StartError> {
    if !bound.ip().is_unspecified() {
        return Ok(Sockets::inward(bound));
    }
    let mut routes = Routes::read(bound, seeds, Vec::new());
    if routes.sources_for_seeds().next().is_none() {
        let lookups = resolve_all(seeds, Instant::now() + LOOKUP_TIMEOUT).await;
        routes.resolved = lookups.into_iter().flat_map(|lookup| lookup.addresses).collect();
    }
    routes.choose().ok_or(StartError::NoAddress { bound })
}

/// Advertises another address when the machine loses the `current` one, or when the first route to
/// a seed has another source.
pub(crate) async fn follow(
    node: CommandSender<Full>,
    bound: SocketAddr,
    seeds: Vec<String>,
    names: Arc<SeedNames>,
    mut current: SocketAddr,
) {
    let mut is_confirmed = seeds.is_empty();
    loop {
        sleep(CHECK_INTERVAL).await;
        // Reading the interface list takes milliseconds on a host with many containers.
        if is_confirmed && routes_to_itself(current.ip()) {
            continue;
        }
        let (next, confirms) =
            Routes::read(bound, &seeds, names.addresses()).revise(current, is_confirmed);
        is_confirmed = confirms || seeds.is_empty();
        if next != current {
            tracing::info!(
                target: "bruit::address",
                old = %current,
                new = %next,
                "the advertised address has changed"
            );
            current = next;
            let _ = node
                .call(move |node, now| {
                    node.command(now, |full, cx| full.set_addresses(cx, vec![next]))
                })
                .await;
        }
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;
    use crate::runtime::test_namespace::isolated;

    /// The cluster is on eth0, and the default route on eth1.
    const TWO_NETWORKS: &str = "ip addr add 10.0.0.2/24 dev eth0 && ip addr add fd00::2/64 dev \
                                eth0 nodad && ip addr add 10.9.0.15/24 dev eth1 && ip route add \
                                default via 10.9.0.2";

    fn at(text: &str) -> SocketAddr {
        text.parse().unwrap()
    }

    fn routes(bound: &str, literal: &[&str], resolved: &[&str]) -> Routes {
        let literal: Vec<String> = literal.iter().map(ToString::to_string).collect();
        Routes::read(at(bound), &literal, resolved.iter().map(|seed| at(seed)).collect())
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn route_to_a_seed_selects_the_address_in_the_socket_family() {
        isolated(TWO_NETWORKS, async {
            let cases: [(&str, &[&str], &[&str], &str); 9] = [
                ("0.0.0.0:1", &[], &[], "10.9.0.15:1"),
                ("0.0.0.0:1", &["10.0.0.1:7"], &[], "10.0.0.2:1"),
                ("0.0.0.0:1", &[], &["10.0.0.1:7"], "10.0.0.2:1"),
                ("0.0.0.0:1", &["[fd00::1]:7", "10.0.0.1:7"], &[], "10.0.0.2:1"),
                ("[::]:1", &["[fd00::1]:7", "10.0.0.1:7"], &[], "[fd00::2]:1"),
                ("0.0.0.0:1", &[], &["127.0.1.1:7", "10.0.0.1:7"], "10.0.0.2:1"),
                ("0.0.0.0:1", &[], &["127.0.1.1:7"], "10.9.0.15:1"),
                ("0.0.0.0:1", &[], &["10.0.0.2:1"], "10.0.0.2:1"),
                ("0.0.0.0:1", &["127.0.0.1:7"], &[], "127.0.0.1:1"),
            ];
            for (bound, literal, resolved, expected) in cases {
                assert_eq!(
                    routes(bound, literal, resolved).choose(),
                    Some(at(expected)),
                    "{bound} {literal:?} {resolved:?}"
                );
            }
        })
        .await;
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn an_address_changes_when_it_is_lost_or_a_seed_first_resolves() {
        let setup = format!("{TWO_NETWORKS} && echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind");
        isolated(&setup, async {
            let (unresolved, resolved) =
                (routes("0.0.0.0:1", &[], &[]), routes("0.0.0.0:1", &[], &["10.0.0.1:7"]));
            let [cluster, outside, lost] = ["10.0.0.2:1", "10.9.0.15:1", "10.0.0.3:1"].map(at);
            assert_eq!(unresolved.revise(cluster, false), (cluster, false));
            assert_eq!(resolved.revise(outside, false), (cluster, true));
            assert_eq!(resolved.revise(outside, true), (outside, true));
            assert_eq!(resolved.revise(lost, true), (cluster, true));
            assert_eq!(unresolved.revise(lost, true), (outside, false));
        })
        .await;
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn a_start_resolves_its_seeds_and_needs_no_default_route() {
        isolated("ip addr add fd00::2/64 dev eth0 nodad", async {
            assert!(matches!(
                initial(at("0.0.0.0:1"), &[]).await,
                Err(StartError::NoAddress { .. })
            ));
            assert_eq!(
                initial(at("0.0.0.0:1"), &["localhost:7".into()]).await.unwrap(),
                at("127.0.0.1:1")
            );
            // The kernel reports a new link as running only after a moment.
            while Interfaces::read().routable().next().is_none() {
                sleep(Duration::from_millis(20)).await;
            }
            assert_eq!(
                initial(at("[::]:1"), &["localhost:7".into()]).await.unwrap(),
                at("[fd00::2]:1")
            );
        })
        .await;
    }
}
