//! What the DNS server needs from the service catalog. Tests supply a catalog of their own.

use bruit::Tags;
use bruit::service::{Address, Catalog, Instance, Selector};
use std::net::IpAddr;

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
    /// Returns all instances of a service, healthy or not.
    fn instances(&self, service: &str) -> &[Self::Instance];
    /// Returns `None` if the instance is not healthy.
    fn endpoint(instance: &Self::Instance) -> Option<Endpoint<'_>>;
    fn tags(instance: &Self::Instance) -> &Tags;
    /// Returns the test of whether an instance is selected.
    fn predicate<'a>(&'a self, selector: &'a Selector) -> impl Fn(&Self::Instance) -> bool;
    /// Returns the addresses of a live node, whose name is compared without regard to case.
    fn node_addresses(&self, name: &str) -> Addresses;
    /// Returns the names of the live nodes.
    fn nodes(&self) -> impl Iterator<Item = &str>;
}

impl Directory for Catalog {
    type Instance = Instance;

    fn is_stale(&self) -> bool {
        Catalog::is_stale(self)
    }

    fn instances(&self, service: &str) -> &[Instance] {
        Catalog::instances(self, service)
    }

    fn endpoint(instance: &Instance) -> Option<Endpoint<'_>> {
        instance.is_healthy().then(|| Endpoint {
            node: instance.node(),
            addresses: collect(instance.addresses()),
            host_name: if let Some(Address::Name(name)) = instance.definition().address() {
                Some(name)
            } else {
                None
            },
            port: instance.port(),
            weight: instance.weight(),
        })
    }

    fn tags(instance: &Instance) -> &Tags {
        instance.tags()
    }

    fn predicate<'a>(&'a self, selector: &'a Selector) -> impl Fn(&Instance) -> bool {
        selector.predicate(self)
    }

    fn node_addresses(&self, name: &str) -> Addresses {
        collect(Catalog::node_addresses(self, name))
    }

    fn nodes(&self) -> impl Iterator<Item = &str> {
        Catalog::nodes(self)
    }
}
