//! An immutable snapshot of the cluster's services.

use super::shards::{Named, Shards};
use super::{Service, Status};
use bruit_proto::{Record, Tags};
use std::net::IpAddr;
use std::sync::Arc;

/// A service on one member. Clones share their data.
#[derive(Clone, Debug)]
pub struct Instance(Arc<InstanceData>);

#[derive(Debug)]
struct InstanceData {
    record: Arc<Record>,
    service: Service,
    is_member_up: bool,
}

/// Instances are equal if all their accessors return equal values.
impl PartialEq for Instance {
    fn eq(&self, other: &Instance) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
            || (self.0.service == other.0.service
                && (self.node(), self.address(), self.is_member_up()) == (other.node(), other.address(), other.is_member_up()))
    }
}

impl Eq for Instance {}

fn address_of(record: &Record) -> IpAddr {
    record.addresses()[0].ip()
}

impl Instance {
    pub(super) fn new(record: &Arc<Record>, service: Service, is_member_up: bool) -> Instance {
        Instance(Arc::new(InstanceData { record: Arc::clone(record), service, is_member_up }))
    }

    pub(super) fn with_member_down(&self) -> Instance {
        Instance::new(&self.0.record, self.0.service.clone(), false)
    }

    pub(super) fn shared_name(&self) -> Arc<str> {
        Arc::clone(&self.0.service.name)
    }

    /// Returns the name of the service.
    pub fn service(&self) -> &str {
        self.0.service.name()
    }

    /// Returns the name of the member that runs the instance.
    pub fn node(&self) -> &str {
        self.0.record.name()
    }

    /// Returns the first address that the member advertises.
    pub fn address(&self) -> IpAddr {
        address_of(&self.0.record)
    }

    /// Returns the port.
    pub fn port(&self) -> u16 {
        self.0.service.port()
    }

    /// Returns the tags of the instance, which do not include those of its member.
    pub fn tags(&self) -> &Tags {
        self.0.service.tags()
    }

    /// Returns the status that the member last published.
    pub fn status(&self) -> Status {
        self.0.service.status()
    }

    /// Returns the reason that the member gave for the status, if any.
    pub fn reason(&self) -> Option<&str> {
        self.0.service.reason()
    }

    /// Returns whether the member is alive or suspect. In a [stale](Catalog::is_stale) catalog, this is the last known state.
    pub fn is_member_up(&self) -> bool {
        self.0.is_member_up
    }

    /// Returns whether the instance is passing and its member is up.
    pub fn is_healthy(&self) -> bool {
        self.is_member_up() && self.status() == Status::Passing
    }
}

/// The instances of one service, sorted by node name. There is at least one.
#[derive(Clone, Debug, Default)]
struct Instances(Arc<Vec<Instance>>);

impl Named for Instances {
    fn name(&self) -> &str {
        self.0[0].service()
    }
}

impl Named for Arc<Record> {
    fn name(&self) -> &str {
        Record::name(self)
    }
}

/// A snapshot of all instances that a node knows. Clones share their data.
///
/// The instances of a member that has left are not listed. Those of a dead member are listed as unhealthy for an hour.
#[derive(Clone, Debug)]
pub struct Catalog {
    services: Shards<Instances>,
    nodes: Shards<Arc<Record>>,
    len: usize,
    pub(super) is_stale: bool,
}

impl Catalog {
    pub(super) fn empty() -> Catalog {
        Catalog { services: Shards::default(), nodes: Shards::default(), len: 0, is_stale: false }
    }

    /// Returns whether the node appears to be cut off from the cluster, so that this is its last known list.
    pub fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// Returns the names of the services that have an instance, in alphabetical order. Each call sorts them.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        let mut names: Vec<&str> = self.services.iter().map(Named::name).collect();
        names.sort_unstable();
        names.into_iter()
    }

    /// Returns the healthy and unhealthy instances of a service, sorted by node name. The name is not case-sensitive.
    pub fn instances(&self, name: &str) -> &[Instance] {
        self.services.find(name).map_or(&[], |instances| instances.0.as_slice())
    }

    /// Returns the first address of a member that is alive or suspect. The name is not case-sensitive.
    pub fn node_address(&self, name: &str) -> Option<IpAddr> {
        self.nodes.find(name).map(|record| address_of(record))
    }

    /// Returns the names of the members that are alive or suspect, in no particular order.
    pub fn nodes(&self) -> impl Iterator<Item = &str> {
        self.nodes.iter().map(Named::name)
    }

    /// Returns the number of instances of all services.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether no service has an instance.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn set_node(&mut self, name: &str, record: Option<Arc<Record>>) {
        self.nodes.update(name, |_| record);
    }

    /// Adds, replaces or removes the instance of `service` on `node`.
    pub(super) fn set_instance(&mut self, service: &str, node: &str, instance: Option<Instance>) {
        self.services.update(service, |instances| {
            let mut instances = instances.unwrap_or_default();
            let list = Arc::make_mut(&mut instances.0);
            self.len -= list.len();
            match (list.binary_search_by(|listed| listed.node().cmp(node)), instance) {
                (Ok(at), Some(instance)) => list[at] = instance,
                (Err(at), Some(instance)) => list.insert(at, instance),
                (Ok(at), None) => _ = list.remove(at),
                (Err(_), None) => {}
            }
            self.len += list.len();
            (!list.is_empty()).then_some(instances)
        });
    }
}
