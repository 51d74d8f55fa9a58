//! What the DNS server needs from the service catalog. Tests supply a catalog of their own.

use super::hosts::{Host, Hosts, Lookup};
use bruit::service::{Address, Catalog, Instance, Selector};
use std::cell::Cell;
use std::net::IpAddr;
use std::sync::Arc;

/// The addresses of a node or an instance: at most one of each family.
pub(super) type Addresses = [Option<IpAddr>; 2];

/// A healthy instance of a service.
#[derive(Clone, Copy, Hash)]
pub(super) struct Endpoint<'a> {
    pub(super) node: &'a str,
    pub(super) addresses: Addresses,
    /// The host name of an instance that has no addresses.
    pub(super) host_name: Option<&'a str>,
    pub(super) port: u16,
    pub(super) weight: u16,
}

fn collect(addresses: impl Iterator<Item = IpAddr>) -> Addresses {
    let mut addresses = addresses.map(|address| address.to_canonical());
    [addresses.next(), addresses.next()]
}

/// A snapshot of the cluster's services and nodes.
pub(super) trait Directory {
    type Instance;

    fn is_stale(&self) -> bool;
    /// Returns the agent's own zone.
    fn zone(&self) -> Option<&str>;
    /// Returns a number that changes with the instances of a service.
    fn version(&self, service: &str) -> u64;
    /// Returns all instances of a service, healthy or not.
    fn instances(&self, service: &str) -> &[Self::Instance];
    /// Returns `None` if the instance is not healthy, or has an address that DNS cannot carry.
    fn endpoint<'a>(&self, instance: &'a Self::Instance) -> Option<Endpoint<'a>>;
    /// Returns whether the query comes from a loopback address.
    fn is_client_local(&self) -> bool;
    fn tags(instance: &Self::Instance) -> Vec<String>;
    /// Returns the test of whether an instance is selected.
    fn predicate<'a>(&'a self, selector: &'a Selector) -> impl Fn(&Self::Instance) -> bool;
    /// Returns the addresses of a live node, whose name is compared without regard to case.
    fn node_addresses(&self, name: &str) -> Addresses;
    /// Returns the names of the live nodes.
    fn nodes(&self) -> impl Iterator<Item = &str>;
    /// Returns what is known about an instance's host name outside the domain.
    fn host(&self, name: &str) -> Option<Arc<Host>>;
}

/// The agent's directory, for one response.
pub(super) struct Snapshot<'a> {
    pub(super) catalog: Catalog,
    pub(super) is_passing_only: bool,
    pub(super) is_client_local: bool,
    pub(super) hosts: &'a Arc<Hosts>,
    /// The latest of the lookups for which the response should wait.
    pub(super) lookup: Cell<Option<Lookup>>,
}

impl Directory for Snapshot<'_> {
    type Instance = Instance;

    fn is_stale(&self) -> bool {
        self.catalog.is_stale()
    }

    fn zone(&self) -> Option<&str> {
        self.catalog.zone()
    }

    fn version(&self, service: &str) -> u64 {
        self.catalog.service_version(service)
    }

    fn instances(&self, service: &str) -> &[Instance] {
        self.catalog.instances(service)
    }

    fn is_client_local(&self) -> bool {
        self.is_client_local
    }

    fn endpoint<'a>(&self, instance: &'a Instance) -> Option<Endpoint<'a>> {
        let host_name = match instance.definition().address() {
            None | Some(Address::Ip(_)) => None,
            Some(Address::Name(name)) => Some(name.as_str()),
            Some(_) => return None,
        };
        let is_omitted = self.is_passing_only && instance.definition().has_warning();
        (instance.is_healthy() && !is_omitted).then(|| Endpoint {
            node: instance.node(),
            addresses: collect(instance.addresses()),
            host_name,
            port: instance.port(),
            weight: instance.weight(),
        })
    }

    fn tags(instance: &Instance) -> Vec<String> {
        instance.definition().tag_list()
    }

    fn predicate<'a>(&'a self, selector: &'a Selector) -> impl Fn(&Instance) -> bool {
        selector.predicate(&self.catalog)
    }

    fn node_addresses(&self, name: &str) -> Addresses {
        collect(self.catalog.node_addresses(name))
    }

    fn nodes(&self) -> impl Iterator<Item = &str> {
        self.catalog.nodes()
    }

    fn host(&self, name: &str) -> Option<Arc<Host>> {
        let (host, lookup) = self.hosts.get(name);
        let lookups = self.lookup.take().into_iter().chain(lookup);
        self.lookup.set(lookups.max_by_key(|lookup| lookup.deadline));
        host
    }
}
