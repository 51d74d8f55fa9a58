//! What the DNS server needs from the service catalog. Tests supply a catalog of their own.

use bruit::service::{Catalog, Instance};
use std::net::IpAddr;

/// A healthy instance of a service.
#[derive(Clone, Copy)]
pub(super) struct Endpoint<'a> {
    pub(super) node: &'a str,
    pub(super) address: IpAddr,
    pub(super) port: u16,
}

/// A snapshot of the cluster's services and nodes.
pub(super) trait Directory {
    type Instance;

    fn is_stale(&self) -> bool;
    /// Returns all instances of a service, healthy or not.
    fn instances(&self, service: &str) -> &[Self::Instance];
    /// Returns `None` if the instance is not healthy.
    fn endpoint(instance: &Self::Instance) -> Option<Endpoint<'_>>;
    /// Returns the address of a live node, whose name is compared without regard to case.
    fn node_address(&self, name: &str) -> Option<IpAddr>;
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
        let endpoint = || Endpoint { node: instance.node(), address: instance.address().to_canonical(), port: instance.port() };
        instance.is_healthy().then(endpoint)
    }

    fn node_address(&self, name: &str) -> Option<IpAddr> {
        Catalog::node_address(self, name).map(|address| address.to_canonical())
    }

    fn nodes(&self) -> impl Iterator<Item = &str> {
        Catalog::nodes(self)
    }
}
