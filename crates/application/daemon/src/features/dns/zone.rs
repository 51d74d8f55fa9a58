//! The names in the agent's domain.

use super::directory::{Addresses, Directory, Endpoint};
use super::selection::{Presence, Selection, Selections};
use hickory_proto::rr::rdata::SOA;
use hickory_proto::rr::{Name, RData};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::sync::Arc;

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
    /// The label that may precede the domain, as in Consul's names. It is in lower case.
    pub(super) datacenter: String,
    pub(super) prefers_zone: bool,
    pub(super) is_passing_only: bool,
    /// Decides which instances this agent keeps in an answer that has no room for all.
    pub(super) seed: u64,
    /// The maximum number of addresses of a service in an answer.
    pub(super) max_addresses: Option<usize>,
    /// They depend on the fields above, and must be replaced when one changes.
    pub(super) selections: Arc<Selections>,
}

/// What a name in the zone stands for.
pub(super) enum Entry {
    /// The domain itself.
    Apex,
    /// A selection of at least one instance, which need not be healthy.
    Service(Arc<Selection>),
    Host(Addresses),
    /// A name without records that has other names below it. NXDOMAIN would deny those too (RFC
    /// 8020).
    EmptyNonTerminal,
}

impl Zone {
    /// Looks up a name at or below the domain. Returns `None` if it does not exist.
    pub(super) fn find(&self, name: &Name, directory: &impl Directory) -> Option<Entry> {
        let name = name.to_lowercase();
        let depth = name.iter().len() - self.domain.iter().len();
        let labels: Vec<&str> = name
            .iter()
            .take(depth)
            .map(|label| str::from_utf8(label).ok())
            .collect::<Option<_>>()?;
        let in_datacenter = || match labels.strip_suffix(&[self.datacenter.as_str()])? {
            [] => Some(Entry::EmptyNonTerminal),
            labels => self.find_labels(labels, directory),
        };
        self.find_labels(&labels, directory).or_else(in_datacenter)
    }

    fn find_labels(&self, labels: &[&str], directory: &impl Directory) -> Option<Entry> {
        match *labels {
            [] => Some(Entry::Apex),
            ["ns"] => Some(Entry::Host([Some(self.server), None])),
            ["service" | "node" | "addr"] => Some(Entry::EmptyNonTerminal),
            [name, "service"] if name.starts_with('_') => {
                self.find_service(name, "", directory).or(Some(Entry::EmptyNonTerminal))
            }
            [tag] if tag.starts_with('_') => Some(Entry::EmptyNonTerminal),
            [name, tag, "service"] | [name, tag]
                if name.starts_with('_') && tag.starts_with('_') =>
            {
                self.find_service(&name[1..], if tag == "_tcp" { "" } else { &tag[1..] }, directory)
            }
            [ref tag @ .., name, "service"] => self.find_service(name, &tag.join("."), directory),
            [hex, "addr"] => parse_addresses(hex).map(Entry::Host),
            [ref node @ .., "node"] => find_node(&node.join("."), directory),
            _ => None,
        }
    }

    /// Looks up a service, and a tag unless that is empty.
    fn find_service(&self, name: &str, tag: &str, directory: &impl Directory) -> Option<Entry> {
        let selection = self.selections.get((name, tag), self.prefers_zone, directory);
        match selection.presence {
            Presence::Instances => Some(Entry::Service(selection)),
            Presence::NamesBelow => Some(Entry::EmptyNonTerminal),
            Presence::Nothing => None,
        }
    }

    /// Returns a host name that resolves to the endpoint's addresses: its own, `NODE.node.DOMAIN`
    /// if possible, or `HEX.addr.DOMAIN`.
    ///
    /// Resolvers reject a target that is not a valid host name, and two nodes' names may differ
    /// only in case.
    pub(super) fn target(&self, endpoint: Endpoint<'_>, directory: &impl Directory) -> Name {
        if let Some(name) = endpoint.host_name {
            return Name::from_labels(name.split('.').map(str::as_bytes))
                .expect("the catalog holds valid host names");
        }
        let node = endpoint.node.to_ascii_lowercase();
        let is_usable = node.split('.').all(is_host_label)
            && directory.node_addresses(&node) == endpoint.addresses;
        let by_name = is_usable.then(|| self.subdomain(node.split('.').chain(["node"]))).flatten();
        by_name.unwrap_or_else(|| {
            self.short_subdomain([&format_addresses(endpoint.addresses), "addr"])
        })
    }

    /// Parses a host name if it lies below the domain.
    pub(super) fn own_name(&self, text: &str) -> Option<Name> {
        let name = Name::from_labels(text.split_terminator('.').map(str::as_bytes)).ok()?;
        (self.domain.zone_of(&name) && name != self.domain).then_some(name)
    }

    pub(super) fn name_server(&self) -> Name {
        self.short_subdomain(["ns"])
    }

    /// Returns the SOA record. Only its last field matters, the TTL of negative answers: the zone
    /// has no secondary servers.
    pub(super) fn soa(&self) -> RData {
        RData::SOA(SOA::new(
            self.name_server(),
            self.short_subdomain(["hostmaster"]),
            1,
            3_600,
            600,
            86_400,
            self.ttl,
        ))
    }

    /// Prepends labels to the domain. Returns `None` if the name would be too long.
    fn subdomain<'a>(&self, labels: impl IntoIterator<Item = &'a str>) -> Option<Name> {
        let prefix = labels
            .into_iter()
            .try_fold(Name::new(), |name, label| name.append_label(label.as_bytes()).ok())?;
        prefix.append_domain(&self.domain).ok()
    }

    fn short_subdomain<const N: usize>(&self, labels: [&str; N]) -> Name {
        self.subdomain(labels)
            .expect("the limit on the domain's length leaves room for short labels")
    }
}

/// Looks up `NAME.node`. If a node is called `a.example.org`, then `org` and `example.org` exist
/// too.
fn find_node(name: &str, directory: &impl Directory) -> Option<Entry> {
    match directory.node_addresses(name) {
        [None, None] => {
            directory.nodes().any(|node| is_below(node, name)).then_some(Entry::EmptyNonTerminal)
        }
        addresses => Some(Entry::Host(addresses)),
    }
}

/// Returns whether `name` ends with a dot and `parent`, in any case.
pub(super) fn is_below(name: &str, parent: &str) -> bool {
    let split = name.len().checked_sub(parent.len()).map(|at| name.as_bytes().split_at(at));
    split.is_some_and(|(head, tail)| {
        head.ends_with(b".") && tail.eq_ignore_ascii_case(parent.as_bytes())
    })
}

/// Returns whether `label` may be part of a host name (RFC 1123, section 2.1).
pub(super) fn is_host_label(label: &str) -> bool {
    (1..=MAX_LABEL).contains(&label.len())
        && label.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
        && !label.starts_with('-')
        && !label.ends_with('-')
}

/// Returns the addresses in hexadecimal, with a hyphen between two.
fn format_addresses(addresses: Addresses) -> String {
    let format = |address| match address {
        IpAddr::V4(address) => format!("{:08x}", address.to_bits()),
        IpAddr::V6(address) => format!("{:032x}", address.to_bits()),
    };
    addresses.into_iter().flatten().map(format).collect::<Vec<_>>().join("-")
}

fn parse_addresses(label: &str) -> Option<Addresses> {
    match label.split_once('-') {
        Some((first, second)) if first.len() != second.len() => {
            Some([Some(parse_address(first)?), Some(parse_address(second)?)])
        }
        _ => Some([Some(parse_address(label)?), None]),
    }
}

fn parse_address(hex: &str) -> Option<IpAddr> {
    if hex.starts_with('+') {
        return None;
    }
    let bits = u128::from_str_radix(hex, 16).ok()?;
    match hex.len() {
        8 => Some(Ipv4Addr::from_bits(bits as u32).into()),
        32 => Some(Ipv6Addr::from_bits(bits).into()),
        _ => None,
    }
}
