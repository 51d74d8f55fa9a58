//! Reads what the choice of an address depends on: the machine's addresses and routes.

use super::choice::{Current, Routes, choose};
use crate::runtime::interfaces::{
    DISCARD_PORT, Interfaces, can_bind, is_link_local, is_temporary, routes_to_itself, source_for,
};
use bruit_stacks::Stack;
use std::cell::LazyCell;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// Documentation addresses (RFC 5737, RFC 3849), which only the default routes lead to. Nothing is
/// sent to them.
const DEFAULT_ROUTES: [SocketAddr; 2] = [
    SocketAddr::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, 1)), DISCARD_PORT),
    SocketAddr::new(IpAddr::V6(Ipv6Addr::new(0x2001, 0xDB8, 0, 0, 0, 0, 0, 1)), DISCARD_PORT),
];
/// The number of seeds and of members whose routes are read in a check, at four system calls each.
const MAX_CONSULTED: usize = 64;

/// The addresses whose routes decide.
pub(super) struct Destinations {
    /// The seeds that were configured as addresses.
    literal: Vec<SocketAddr>,
    /// Any seeds, including those of names and of requested joins.
    pub(super) seeds: Vec<SocketAddr>,
    members: Vec<SocketAddr>,
}

impl Destinations {
    pub(super) fn of(configured: &[String]) -> Destinations {
        let literal: Vec<_> = configured.iter().filter_map(|seed| seed.parse().ok()).collect();
        Destinations { seeds: literal.clone(), literal, members: Vec::new() }
    }

    /// Adds the seeds and the live members that a running node has now.
    pub(super) fn extend(mut self, stack: &Stack) -> Destinations {
        let live = stack.swim().members().skip(1).filter(|member| member.is_live());
        let members = live.flat_map(|member| member.record.addresses()).copied();
        self.members = members.take(MAX_CONSULTED).collect();
        self.seeds.extend(stack.lifecycle().seed_addresses().take(MAX_CONSULTED));
        self
    }
}

/// The machine, as a socket that is bound to all its interfaces sees it.
pub(super) struct Host {
    bound: SocketAddr,
    /// Read on demand, because that takes milliseconds on a host with many containers.
    interfaces: LazyCell<Interfaces>,
}

impl Host {
    pub(super) fn new(bound: SocketAddr) -> Host {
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
        let ip = source_for(*destination)?.to_canonical();
        (self.receives(ip) && has_scope_for(ip, destination)).then(|| self.lasting(ip))
    }

    /// Replaces a temporary address by the one in its subnet at which clients can stay connected.
    fn lasting(&self, ip: IpAddr) -> IpAddr {
        if !is_temporary(ip) {
            return ip;
        }
        self.interfaces.subnet_of(ip).and_then(|net| self.interfaces.first_in(net)).unwrap_or(ip)
    }

    /// The sources of the routes to those destinations that are on other machines.
    pub(super) fn sources(&self, destinations: &[SocketAddr]) -> Vec<IpAddr> {
        let remote = destinations.iter().filter(|at| !self.has(at.ip().to_canonical()));
        remote.filter_map(|destination| self.source(destination)).collect()
    }

    fn sole_address(&self) -> Option<IpAddr> {
        let mut all =
            self.interfaces.routable().filter(|ip| self.receives(*ip) && !is_temporary(*ip));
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

    /// Returns the evidence about the node's address: the last `routed` one if the machine has
    /// that, or else the `advertised` one.
    pub(super) fn current(
        &self,
        to: &Destinations,
        routed: Option<IpAddr>,
        advertised: Option<IpAddr>,
    ) -> Current {
        let is_own = |ip: &IpAddr| self.receives(*ip) && self.has(*ip);
        let routed = routed.filter(|ip| to.seeds.iter().all(|seed| has_scope_for(*ip, seed)));
        let guessed = advertised.filter(|ip| !is_link_local(*ip));
        match routed.filter(is_own) {
            Some(ip) => Current::Routed(self.lasting(ip)),
            None => guessed
                .filter(is_own)
                .map_or(Current::Lost, |ip| Current::Guessed(self.lasting(ip))),
        }
    }

    /// Reads the routes that the choice after `current` depends on.
    pub(super) fn routes(&self, to: &Destinations, current: Current) -> Routes {
        let is_own = |ip: &IpAddr| self.receives(*ip) && !ip.is_loopback() && self.has(*ip);
        let seeds = || to.seeds.iter().map(|at| at.ip().to_canonical());
        let own_seeds: Vec<IpAddr> = seeds().filter(is_own).collect();
        let to_seeds = self.sources(&to.seeds);
        // A seed on this machine says nothing about the way to those on others.
        let is_on_seed_subnet = |ip: IpAddr| {
            let mut counted =
                seeds().filter(|seed| to_seeds.is_empty() || !own_seeds.contains(seed));
            self.interfaces.subnet_of(ip).is_some_and(|net| counted.any(|seed| net.contains(&seed)))
        };
        let default = DEFAULT_ROUTES.iter().filter_map(|at| self.source(at));
        // The current address replaces nothing, which spares most checks the list of interfaces.
        let weak =
            default.filter(|ip| Some(*ip) != current.ip() && !is_on_seed_subnet(*ip)).collect();
        Routes {
            to_seeds,
            own_seeds,
            to_members: if current.works() { Vec::new() } else { self.sources(&to.members) },
            weak,
            guess: if current == Current::Lost { self.guess(to) } else { None },
        }
    }

    /// Makes the choice of a node that starts, whose last routed address was `stored`.
    pub(super) fn first_choice(&self, to: &Destinations, stored: Option<IpAddr>) -> Current {
        let current = self.current(to, stored, None);
        let mut routes = self.routes(to, current);
        // A machine that has only link-local addresses starts with one, until it has a better one.
        routes.guess = routes.guess.or_else(|| {
            let sources = to.seeds.iter().chain(&DEFAULT_ROUTES).filter_map(|at| source_for(*at));
            sources.map(|ip| ip.to_canonical()).find(|ip| self.receives(*ip))
        });
        choose(current, &routes)
    }
}

/// Whether an address is of use to the hosts around `destination`. A kernel offers a link-local
/// source for any destination while the interface has no other, as just after its link came up.
fn has_scope_for(source: IpAddr, destination: &SocketAddr) -> bool {
    !is_link_local(source) || is_link_local(destination.ip())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::Current::{Guessed, Routed};
    use super::*;
    use crate::runtime::test_namespace::{TEMPORARY_ADDRESS, isolated};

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
                    Host::new(at(bound)).first_choice(&to, None).ip(),
                    Some(at(expected).ip()),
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

    /// The first choice of a node that is bound to `[::]`.
    fn first(seeds: &[&str], stored: Option<&str>) -> Current {
        let to = Destinations::of(&Vec::from_iter(seeds.iter().map(ToString::to_string)));
        Host::new(at("[::]:1")).first_choice(&to, stored.map(ip))
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn a_stored_address_yields_only_to_strong_evidence() {
        isolated(TWO_NETWORKS, async {
            let cases: [(&str, &[&str], &str, Current); 8] = [
                ("no seeds", &[], "10.0.0.2", Routed(ip("10.0.0.2"))),
                ("another host", &[], "10.0.0.7", Guessed(ip("10.9.0.15"))),
                ("and seeds", &["10.0.0.1:7"], "10.0.0.7", Routed(ip("10.0.0.2"))),
                ("a tunnel is down", &["10.5.0.1:7"], "10.0.0.2", Routed(ip("10.0.0.2"))),
                ("a specific route", &["10.0.0.1:7"], "10.9.0.15", Routed(ip("10.0.0.2"))),
                ("the seed's subnet", &["10.9.0.1:7"], "10.0.0.2", Routed(ip("10.9.0.15"))),
                ("the only seed", &["10.9.0.15:7"], "10.0.0.2", Routed(ip("10.9.0.15"))),
                ("a seed", &["10.9.0.15:7", "10.5.0.1:7"], "10.0.0.2", Routed(ip("10.0.0.2"))),
            ];
            for (case, seeds, stored, expected) in cases {
                assert_eq!(first(seeds, Some(stored)), expected, "{case}");
            }
            let ipv4_only = Host::new(at("0.0.0.0:1"));
            let choice = ipv4_only.first_choice(&Destinations::of(&[]), Some(ip("fd00::2")));
            assert_eq!(choice, Guessed(ip("10.9.0.15")));
        })
        .await;
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn a_temporary_address_is_replaced_by_the_lasting_one() {
        isolated(&format!("{TEMPORARY_ADDRESS} && ip route add ::/0 via fd08::ff"), async {
            let temporary = source_for(at("[fd08::1]:7")).unwrap();
            let lasting = ip("fd08::2");
            assert_ne!(temporary, lasting);
            assert_eq!(first(&["[fd08::1]:7"], None), Routed(lasting));
            assert_eq!(first(&[], None), Guessed(lasting));
            assert_eq!(first(&[], Some(&temporary.to_string())), Routed(lasting));
        })
        .await;
    }

    /// eth0 has a default route, and only a link-local address.
    const LINK_LOCAL: &str = "ip -6 addr flush dev eth0 && ip addr add fe80::2/64 dev eth0 nodad \
                              && ip route add ::/0 via fe80::ff dev eth0";

    #[tokio::test]
    #[ignore = "needs root"]
    async fn a_link_local_address_is_the_last_resort_of_a_start() {
        isolated(LINK_LOCAL, async {
            let link_local = ip("fe80::2");
            assert_eq!(first(&["[fd08::1]:7"], None), Guessed(link_local));
            let host = Host::new(at("[::]:1"));
            let to = Destinations::of(&["[fd08::1]:7".into()]);
            // A running node neither moves to it after a link has bounced, nor stays with it.
            for address in [ip("fd08::2"), link_local] {
                let current = host.current(&to, Some(address), Some(address));
                assert_eq!(choose(current, &host.routes(&to, current)), Current::Lost);
            }
        })
        .await;
    }

    #[tokio::test]
    #[ignore = "needs root"]
    async fn only_a_link_local_seed_selects_a_link_local_address() {
        let setup = format!(
            "{LINK_LOCAL} && ip addr add 169.254.0.2/16 dev eth0 && ip addr add 10.0.0.2/24 \
             dev eth1"
        );
        isolated(&setup, async {
            assert_eq!(first(&["[fd08::1]:7", "10.0.0.1:7"], None), Routed(ip("10.0.0.2")));
            assert_eq!(first(&["169.254.0.1:7"], None), Routed(ip("169.254.0.2")));
        })
        .await;
    }
}
