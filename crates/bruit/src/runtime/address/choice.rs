//! The rule by which a node chooses among the addresses of its machine.

use std::net::IpAddr;

/// The advertised address, and the evidence about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Current {
    /// The machine no longer has the address, or the node has none yet.
    Lost,
    /// Members cannot reach the address.
    Unreachable(IpAddr),
    /// No route to the cluster has had this source.
    Guessed(IpAddr),
    /// A route to the cluster has or had this source.
    Routed(IpAddr),
}

impl Current {
    pub(super) fn ip(self) -> Option<IpAddr> {
        match self {
            Current::Lost => None,
            Current::Unreachable(ip) | Current::Guessed(ip) | Current::Routed(ip) => Some(ip),
        }
    }

    pub(super) fn routed(self) -> Option<IpAddr> {
        if let Current::Routed(ip) = self { Some(ip) } else { None }
    }

    pub(super) fn works(self) -> bool {
        matches!(self, Current::Guessed(_) | Current::Routed(_))
    }
}

/// The addresses of the machine, by what they lead to.
#[derive(Debug)]
pub(super) struct Routes {
    /// The sources of the routes to seeds on other machines.
    pub(super) to_seeds: Vec<IpAddr>,
    /// The seeds on this machine, which are addresses that other nodes join through.
    pub(super) own_seeds: Vec<IpAddr>,
    /// The sources of the routes to live members on other machines, one for each.
    pub(super) to_members: Vec<IpAddr>,
    /// The sources of the default routes, except one whose own subnet contains a seed.
    pub(super) weak: Vec<IpAddr>,
    /// The replacement for a lost address if nothing leads to the cluster.
    pub(super) guess: Option<IpAddr>,
}

/// Returns the address to advertise next.
///
/// A default route leads to every address, so its source is weak evidence: it also "reaches" the
/// seeds while their VPN is down. It therefore gives way to a more specific route, and displaces a
/// routed address that works only if a seed is in its own subnet. Members are weak evidence too,
/// because they choose their own addresses, and after an outage of the VPN would keep each other on
/// the wrong network.
pub(super) fn choose(current: Current, routes: &Routes) -> Current {
    let Routes { to_seeds, own_seeds, to_members, weak, guess } = routes;
    let mut sources = if to_seeds.is_empty() { own_seeds.clone() } else { to_seeds.clone() };
    if sources.is_empty() && !current.works() {
        sources.clone_from(to_members);
        // A few containers on a local bridge must not outweigh the other hosts.
        sources.sort_by_key(|ip| to_members.iter().filter(|other| *other != ip).count());
    }
    let kept = current.ip().filter(|ip| sources.contains(ip));
    let may_replace = |ip: &IpAddr| !matches!(current, Current::Routed(_)) || !weak.contains(ip);
    match (kept.or_else(|| sources.into_iter().find(may_replace)), current) {
        (Some(ip), _) => Current::Routed(ip),
        (None, Current::Lost) => guess.map_or(Current::Lost, Current::Guessed),
        (None, _) => current,
    }
}

#[cfg(test)]
mod tests {
    use super::Current::{Guessed, Lost, Routed, Unreachable};
    use super::*;
    use std::net::Ipv4Addr;

    /// The source of the default route.
    const UPLINK: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 1));
    const VPN: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 8, 0, 1));
    const BRIDGE: IpAddr = IpAddr::V4(Ipv4Addr::new(172, 17, 0, 1));

    fn seeds(sources: &[IpAddr]) -> Routes {
        Routes {
            to_seeds: sources.to_vec(),
            own_seeds: Vec::new(),
            to_members: Vec::new(),
            weak: vec![UPLINK],
            guess: Some(UPLINK),
        }
    }

    fn members(sources: &[IpAddr]) -> Routes {
        Routes { to_members: sources.to_vec(), ..seeds(&[]) }
    }

    #[test]
    fn the_address_follows_the_best_evidence() {
        let only_seed = |ip| Routes { own_seeds: vec![ip], ..members(&[UPLINK]) };
        let one_of_the_seeds = Routes { own_seeds: vec![UPLINK], ..seeds(&[VPN]) };
        let members_elsewhere = Routes { to_members: vec![UPLINK], ..seeds(&[VPN]) };
        let no_network = Routes { guess: None, ..seeds(&[]) };
        let on_the_uplink = Routes { weak: Vec::new(), ..seeds(&[UPLINK]) };
        let mostly_hosts = members(&[BRIDGE, VPN, VPN]);
        let mostly_containers = members(&[BRIDGE, BRIDGE, UPLINK]);
        for (case, current, routes, expected) in [
            ("a start", Lost, seeds(&[VPN, UPLINK]), Routed(VPN)),
            ("a start without seeds", Lost, seeds(&[]), Guessed(UPLINK)),
            ("a start as one of the seeds", Lost, one_of_the_seeds, Routed(VPN)),
            ("no network", Lost, no_network, Lost),
            ("the VPN goes down", Lost, seeds(&[UPLINK]), Routed(UPLINK)),
            ("the VPN comes up", Routed(UPLINK), seeds(&[VPN]), Routed(VPN)),
            ("the VPN returns everywhere", Routed(UPLINK), members_elsewhere, Routed(VPN)),
            ("the VPN of the only seed returns", Routed(UPLINK), only_seed(VPN), Routed(VPN)),
            ("a new subnet has a seed", Routed(UPLINK), seeds(&[BRIDGE, UPLINK]), Routed(UPLINK)),
            ("the default route takes all traffic", Routed(VPN), seeds(&[UPLINK]), Routed(VPN)),
            ("the seeds' own link returns", Routed(VPN), on_the_uplink, Routed(UPLINK)),
            (
                "the default route breaks the address",
                Unreachable(VPN),
                seeds(&[UPLINK]),
                Routed(UPLINK),
            ),
            ("the routes vanish", Routed(VPN), seeds(&[]), Routed(VPN)),
            ("a lease arrives after the start", Guessed(BRIDGE), seeds(&[UPLINK]), Routed(UPLINK)),
            ("a requested join", Guessed(UPLINK), seeds(&[VPN]), Routed(VPN)),
            ("a container joins", Guessed(UPLINK), members(&[BRIDGE]), Guessed(UPLINK)),
            ("the first agent under Vagrant", Unreachable(UPLINK), mostly_hosts, Routed(VPN)),
            ("a new lease without seeds", Lost, members(&[VPN]), Routed(VPN)),
            ("a firewall", Unreachable(UPLINK), mostly_containers, Routed(UPLINK)),
            ("NAT", Unreachable(UPLINK), seeds(&[UPLINK]), Routed(UPLINK)),
        ] {
            assert_eq!(choose(current, &routes), expected, "{case}");
            assert_eq!(choose(expected, &routes), expected, "{case}: the choice is stable");
        }
    }
}
