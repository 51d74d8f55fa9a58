//! Follows the host names of instances to their addresses.

use super::directory::{Directory, Endpoint};
use super::zone::{Entry, Zone};
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::rc::Rc;

/// The maximum number of further services that one response reads. It keeps the work linear in the
/// size of the catalog, however the services refer to each other.
const MAX_SERVICES: usize = 64;

/// The host names of one response.
pub(super) struct Targets<'a, D> {
    zone: &'a Zone,
    directory: &'a D,
    known: RefCell<BTreeMap<&'a str, Rc<[IpAddr]>>>,
    services_read: Cell<usize>,
}

impl<'a, D: Directory> Targets<'a, D> {
    pub(super) fn new(zone: &'a Zone, directory: &'a D) -> Self {
        Targets { zone, directory, known: RefCell::default(), services_read: Cell::new(0) }
    }

    /// Returns the distinct addresses of an instance, or of its host name.
    pub(super) fn addresses(&self, endpoint: Endpoint<'a>) -> impl Iterator<Item = IpAddr> {
        let resolved = endpoint.host_name.map(|name| {
            let mut known = self.known.borrow_mut();
            let mut all = Rc::clone(known.entry(name).or_insert_with(|| self.follow(name)));
            // Debian maps a machine's own name to a loopback address.
            if !self.directory.is_client_local() && all.iter().any(IpAddr::is_loopback) {
                let of_node = self.directory.node_addresses(endpoint.node).into_iter().flatten();
                let usable =
                    all.iter().copied().chain(of_node).filter(|address| !address.is_loopback());
                all = BTreeSet::from_iter(usable).into_iter().collect();
            }
            (0..all.len()).map(move |index| all[index])
        });
        endpoint.addresses.into_iter().flatten().chain(resolved.into_iter().flatten())
    }

    /// Returns whether a host name is complete without a search domain.
    pub(super) fn is_qualified(&self, name: &str) -> bool {
        if self.zone.own_name(name).is_some() {
            return true;
        }
        let host = self.directory.host(name);
        let canonical_name = host.as_ref().and_then(|host| host.canonical_name.as_deref());
        let domain = canonical_name.and_then(|stack| stack.strip_prefix(name)?.strip_prefix('.'));
        name.contains('.') && domain.is_none_or(str::is_empty)
    }

    fn follow(&self, name: &'a str) -> Rc<[IpAddr]> {
        let mut addresses = BTreeSet::<IpAddr>::new();
        let mut seen = BTreeSet::from([name]);
        let mut remaining = vec![name];
        while let Some(name) = remaining.pop() {
            let mut own_name = self.zone.own_name(name);
            if own_name.is_none()
                && let Some(host) = self.directory.host(name)
            {
                // If the lookup has led back into the zone, its addresses are an agent's earlier
                // answer. Using them would let a removed address renew itself forever.
                own_name = host.canonical_name.as_ref().and_then(|name| self.zone.own_name(name));
                if own_name.is_none() {
                    addresses.extend(&host.addresses);
                }
            }
            match own_name.and_then(|name| self.zone.find(&name, self.directory)) {
                Some(Entry::Host(found)) => addresses.extend(found.into_iter().flatten()),
                Some(Entry::Service(selection)) if self.services_read.get() < MAX_SERVICES => {
                    self.services_read.set(self.services_read.get() + 1);
                    for (_, endpoint) in selection.healthy(self.directory) {
                        addresses.extend(endpoint.addresses.into_iter().flatten());
                        remaining.extend(endpoint.host_name.filter(|name| seen.insert(*name)));
                    }
                }
                _ => {}
            }
        }
        addresses.into_iter().collect()
    }
}
