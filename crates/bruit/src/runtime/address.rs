//! Keeps the advertised address of a node that is bound to all interfaces current: reads the
//! machine's routes, and applies what [`choose`] makes of them.

mod choice;

use crate::runtime::handle::CommandSender;
use crate::runtime::interfaces::{
    DISCARD_PORT, Interfaces, can_bind, routes_to_itself, source_for,
};
use crate::runtime::resolve::resolve_all;
use crate::runtime::sockets::Sockets;
use crate::types::error::{StartError, Stopped};
use bruit_stacks::Full;
use bruit_stacks::swim::Unreachable;
use choice::{Current, Routes, choose};
use std::cell::LazyCell;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use tracing::info;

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
/// The number of seeds and of members whose routes are read in a check, at four system calls each.
const MAX_CONSULTED: usize = 64;

/// The addresses whose routes decide.
struct Destinations {
    /// The seeds that were configured as addresses.
    literal: Vec<SocketAddr>,
    /// Any seeds, including those of names and of requested joins.
    seeds: Vec<SocketAddr>,
    members: Vec<SocketAddr>,
}

impl Destinations {
    fn of(configured: &[String]) -> Destinations {
        let literal: Vec<_> = configured.iter().filter_map(|seed| seed.parse().ok()).collect();
        Destinations { seeds: literal.clone(), literal, members: Vec::new() }
    }

    /// Adds the seeds and the live members that a running node has now.
    fn extend(mut self, full: &Full) -> Destinations {
        let live = full.swim().members().skip(1).filter(|member| member.is_live());
        let members = live.flat_map(|member| member.record.addresses()).copied();
        self.members = members.take(MAX_CONSULTED).collect();
        self.seeds.extend(full.lifecycle().seed_addresses().take(MAX_CONSULTED));
        self
    }
}

/// The machine, as a socket that is bound to all its interfaces sees it.
struct Host {
    bound: SocketAddr,
    /// Read on demand, because that takes milliseconds on a host with many containers.
    interfaces: LazyCell<Interfaces>,
}

impl Host {
    fn new(bound: SocketAddr) -> Host {
        Host { bound, interfaces: LazyCell::new(Interfaces::read) }
    }

    /// A socket bound to `0.0.0.0` receives IPv4 only; one bound to `[::]` receives both families.
    fn receives(&self, ip: IpAddr) -> bool {
        self.bound.is_ipv6() || ip.is_ipv4()
    }

    fn has(&self, ip: IpAddr) -> bool {
        // The cheap tests come first, and settle nearly all cases.
        ip.is_loopback() || routes_to_itself(ip) || (can_bind(ip) && self.interfaces.contains(ip))
    }

    fn source(&self, destination: &SocketAddr) -> Option<IpAddr> {
        source_for(*destination).map(|ip| ip.to_canonical()).filter(|ip| self.receives(*ip))
    }

    /// The sources of the routes to those destinations that are on other machines.
    fn sources(&self, destinations: &[SocketAddr]) -> Vec<IpAddr> {
        let remote = destinations.iter().filter(|at| !self.has(at.ip().to_canonical()));
        remote.filter_map(|destination| self.source(destination)).collect()
    }

    fn sole_address(&self) -> Option<IpAddr> {
        let mut all = self.interfaces.routable().filter(|ip| self.receives(*ip));
        let first = all.next()?;
        if all.next().is_none() { Some(first) } else { None }
    }

    /// The address to advertise if no route to the cluster suggests one.
    fn guess(&self, to: &Destinations) -> Option<IpAddr> {
        (to.literal.iter().chain(&DEFAULT_ROUTES).find_map(|at| self.source(at)))
            .or_else(|| self.sole_address())
            // Last, because many systems resolve their own host name to a loopback address.
            .or_else(|| to.seeds.iter().find_map(|seed| self.source(seed)))
    }

    /// Reads the routes that the choice after `current` depends on.
    fn routes(&self, to: &Destinations, current: Current) -> Routes {
        let is_own = |ip: &IpAddr| self.receives(*ip) && !ip.is_loopback() && self.has(*ip);
        Routes {
            to_seeds: self.sources(&to.seeds),
            own_seeds: to.seeds.iter().map(|at| at.ip().to_canonical()).filter(is_own).collect(),
            to_members: if current.works() { Vec::new() } else { self.sources(&to.members) },
            default: DEFAULT_ROUTES.iter().filter_map(|at| self.source(at)).collect(),
            guess: if current == Current::Lost { self.guess(to) } else { None },
        }
    }

    fn first_address(&self, to: &Destinations) -> Option<SocketAddr> {
        let choice = choose(Current::Lost, &self.routes(to, Current::Lost));
        Some(SocketAddr::new(choice.ip()?, self.bound.port()))
    }
}

/// The address that a node advertises at its start if none is configured.
pub(crate) async fn initial(bound: SocketAddr, seeds: &[String]) -> Result<SocketAddr, StartError> {
    if !bound.ip().is_unspecified() {
        return Ok(Sockets::inward(bound));
    }
    let mut to = Destinations::of(seeds);
    if Host::new(bound).sources(&to.seeds).is_empty() {
        let lookups = resolve_all(seeds, Instant::now() + LOOKUP_TIMEOUT).await;
        to.seeds.extend(lookups.into_iter().flat_map(|lookup| lookup.addresses));
    }
    Host::new(bound).first_address(&to).ok_or(StartError::NoAddress { bound })
}

/// Repeats the choice of the advertised address for as long as the node runs.
pub(crate) async fn follow(node: CommandSender<Full>, bound: SocketAddr, seeds: Vec<String>) {
    let mut last = Current::Lost;
    while let Ok(choice) = revise(&node, bound, Destinations::of(&seeds), last).await {
        last = choice;
        sleep(CHECK_INTERVAL).await;
    }
}

/// Chooses the address for a join through `contacts`, as a start with these seeds would. A later
/// correction may not reach them, since it goes to the addresses that they advertise.
pub(crate) async fn prepare_join(
    node: &CommandSender<Full>,
    bound: SocketAddr,
    contacts: &[SocketAddr],
) -> Result<(), Stopped> {
    // A node with peers has an address to lose, so for it only a completed join counts.
    if !node.call(|node, _| node.protocol().has_live_peers()).await? {
        let to = Destinations { seeds: contacts.to_vec(), ..Destinations::of(&[]) };
        revise(node, bound, to, Current::Lost).await?;
    }
    Ok(())
}

/// Makes the choice that follows the `last` one, and advertises its result.
async fn revise(
    node: &CommandSender<Full>,
    bound: SocketAddr,
    to: Destinations,
    last: Current,
) -> Result<Current, Stopped> {
    let read = node.call(move |node, _| {
        let swim = node.protocol().swim();
        let is_unreachable = swim.unreachable() == Some(Unreachable::Address);
        (swim.me().record.addresses()[0], is_unreachable, to.extend(node.protocol()))
    });
    let (old, is_unreachable, to) = read.await?;
    let choice = {
        let host = Host::new(bound);
        let current = match last {
            _ if !host.has(old.ip()) => Current::Lost,
            _ if is_unreachable => Current::Unreachable(old.ip()),
            Current::Routed(_) => Current::Routed(old.ip()),
            _ => Current::Guessed(old.ip()),
        };
        choose(current, &host.routes(&to, current))
    };
    if let Some(ip) = choice.ip().filter(|ip| *ip != old.ip()) {
        let new = SocketAddr::new(ip, bound.port());
        let set = node
            .call(move |node, now| node.command(now, |full, cx| full.set_addresses(cx, vec![new])));
        if set.await?.is_ok() {
            info!(target: "bruit::address", %old, %new, "the advertised address has changed");
        }
    }
    Ok(choice)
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
                let to = Destinations {
                    literal: literal.iter().map(|seed| at(seed)).collect(),
                    seeds: literal.iter().chain(resolved).map(|seed| at(seed)).collect(),
                    members: Vec::new(),
                };
                assert_eq!(
                    Host::new(at(bound)).first_address(&to),
                    Some(at(expected)),
                    "{bound} {literal:?} {resolved:?}"
                );
            }
        })
        .await;
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn a_host_has_its_secondary_addresses_and_not_all_that_it_can_bind() {
        let setup = format!(
            "{TWO_NETWORKS} && ip addr add 10.0.0.4/24 dev eth0 && echo 1 \
             >/proc/sys/net/ipv4/ip_nonlocal_bind"
        );
        isolated(&setup, async {
            let host = Host::new(at("0.0.0.0:1"));
            let found = [2, 3, 4].map(|last| host.has([10, 0, 0, last].into()));
            assert_eq!(found, [true, false, true]);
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
