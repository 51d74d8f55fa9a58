//! The names in the agent's domain.

use super::directory::{Directory, Endpoint};
use hickory_proto::rr::rdata::SOA;
use hickory_proto::rr::{Name, RData};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// The maximum length of a label (RFC 1035, section 2.3.4).
const MAX_LABEL: usize = 63;

/// The domain for which the agent is authoritative.
#[derive(Clone, Debug)]
pub(super) struct Zone {
    pub(super) domain: Name,
    /// The TTL of all records, in seconds.
    pub(super) ttl: u32,
    /// The address of `ns.DOMAIN`, which is this server.
    pub(super) server: IpAddr,
}

/// What a name in the zone stands for.
pub(super) enum Entry<'a, D: Directory> {
    /// The domain itself.
    Apex,
    /// A service with at least one instance, which need not be healthy.
    Service(&'a [D::Instance]),
    Host(IpAddr),
    /// A name without records that has other names below it. NXDOMAIN would deny those too (RFC 8020).
    EmptyNonTerminal,
}

impl Zone {
    /// Looks up a name at or below the domain. Returns `None` if it does not exist.
    pub(super) fn find<'a, D: Directory>(&self, name: &Name, directory: &'a D) -> Option<Entry<'a, D>> {
        let name = name.to_lowercase();
        let depth = name.iter().len() - self.domain.iter().len();
        let labels: Vec<&str> = name.iter().take(depth).map(|label| str::from_utf8(label).ok()).collect::<Option<_>>()?;
        let service = |name: &str| Some(directory.instances(name)).filter(|all| !all.is_empty()).map(Entry::Service);
        match labels[..] {
            [] => Some(Entry::Apex),
            ["ns"] => Some(Entry::Host(self.server)),
            ["service" | "node" | "addr"] | ["_tcp", "service"] => Some(Entry::EmptyNonTerminal),
            [name, "service"] => service(name),
            [name, "_tcp", "service"] => service(name.strip_prefix('_')?),
            [hex, "addr"] => parse_address(hex).map(Entry::Host),
            [ref node @ .., "node"] => find_node(&node.join("."), directory),
            _ => None,
        }
    }

    /// Returns a host name that resolves to the endpoint's address: `NODE.node.DOMAIN` if possible, or `HEX.addr.DOMAIN`.
    ///
    /// Resolvers reject a target that is not a valid host name, and two nodes' names may differ only in case.
    pub(super) fn target(&self, endpoint: Endpoint<'_>, directory: &impl Directory) -> Name {
        let node = endpoint.node.to_ascii_lowercase();
        let is_usable = node.split('.').all(is_host_label) && directory.node_address(&node) == Some(endpoint.address);
        let by_name = is_usable.then(|| self.subdomain(node.split('.').chain(["node"]))).flatten();
        by_name.unwrap_or_else(|| self.short_subdomain([&format_address(endpoint.address), "addr"]))
    }

    pub(super) fn name_server(&self) -> Name {
        self.short_subdomain(["ns"])
    }

    /// Returns the SOA record. Only its last field matters, the TTL of negative answers: the zone has no secondary servers.
    pub(super) fn soa(&self) -> RData {
        RData::SOA(SOA::new(self.name_server(), self.short_subdomain(["hostmaster"]), 1, 3_600, 600, 86_400, self.ttl))
    }

    /// Prepends labels to the domain. Returns `None` if the name would be too long.
    fn subdomain<'a>(&self, labels: impl IntoIterator<Item = &'a str>) -> Option<Name> {
        let prefix = labels.into_iter().try_fold(Name::new(), |name, label| name.append_label(label.as_bytes()).ok())?;
        prefix.append_domain(&self.domain).ok()
    }

    fn short_subdomain<const N: usize>(&self, labels: [&str; N]) -> Name {
        self.subdomain(labels).expect("the limit on the domain's length leaves room for short labels")
    }
}

/// Looks up `NAME.node`. If a node is called `a.example.org`, then `org` and `example.org` exist too.
fn find_node<'a, D: Directory>(name: &str, directory: &D) -> Option<Entry<'a, D>> {
    let is_below = |node: &str| {
        let split = node.len().checked_sub(name.len()).map(|at| node.as_bytes().split_at(at));
        split.is_some_and(|(head, tail)| head.ends_with(b".") && tail.eq_ignore_ascii_case(name.as_bytes()))
    };
    directory.node_address(name).map(Entry::Host).or_else(|| directory.nodes().any(is_below).then_some(Entry::EmptyNonTerminal))
}

/// Returns whether `label` may be part of a host name (RFC 1123, section 2.1).
pub(super) fn is_host_label(label: &str) -> bool {
    (1..=MAX_LABEL).contains(&label.len())
        && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        && !label.starts_with('-')
        && !label.ends_with('-')
}

fn format_address(address: IpAddr) -> String {
    match address {
        IpAddr::V4(address) => format!("{:08x}", address.to_bits()),
        IpAddr::V6(address) => format!("{:032x}", address.to_bits()),
    }
}

fn parse_address(hex: &str) -> Option<IpAddr> {
    let bits = u128::from_str_radix(hex, 16).ok().filter(|_| !hex.starts_with('+'))?;
    match hex.len() {
        8 => Some(Ipv4Addr::from_bits(bits as u32).into()),
        32 => Some(Ipv6Addr::from_bits(bits).into()),
        _ => None,
    }
}
