//! An immutable snapshot of the cluster's services.

use super::address::member_addresses;
use super::definition::split_tag;
use super::difference::difference;
use super::node_checks::{NodeCheck, NodeChecks};
use super::shards::{Named, Shards};
use super::{Address, Service, Status};
use bruit_proto::{Record, Tags};
use std::net::IpAddr;
use std::sync::Arc;

/// The tag of a member that names its zone.
const ZONE_TAG: &str = "zone";

/// An instance of a service on a member. Clones share their data.
#[derive(Clone, Debug)]
pub struct Instance(Arc<InstanceData>);

#[derive(Debug)]
struct InstanceData {
    record: Arc<Record>,
    service: Service,
    is_member_up: bool,
}

/// Instances are equal if all their accessors except [`member`](Instance::member) return equal
/// values.
impl PartialEq for Instance {
    fn eq(&self, other: &Instance) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
            || (self.0.service == other.0.service
                && (self.node(), self.zone(), self.is_member_up())
                    == (other.node(), other.zone(), other.is_member_up())
                && self.address() == other.address()
                && self.addresses().eq(other.addresses()))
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

    pub(super) fn shared_id(&self) -> Arc<str> {
        Arc::clone(&self.0.service.id)
    }

    /// Returns whether the instances are equal, and so are the records of their members.
    pub(super) fn is_identical(&self, other: &Instance) -> bool {
        self == other && self.member() == other.member()
    }

    /// Returns the instance as its member has registered it.
    pub fn definition(&self) -> &Service {
        &self.0.service
    }

    /// Returns the record of the member that runs the instance.
    pub fn member(&self) -> &Record {
        &self.0.record
    }

    /// Returns the id, which is unique on its member.
    pub fn id(&self) -> &str {
        self.0.service.id()
    }

    /// Returns the name of the service.
    pub fn service(&self) -> &str {
        self.0.service.name()
    }

    /// Returns the name of the member that runs the instance.
    pub fn node(&self) -> &str {
        self.0.record.name()
    }

    /// Returns the address to connect to: the instance's own, or else the first that its member
    /// advertises.
    pub fn host(&self) -> Address {
        self.0.service.address().cloned().unwrap_or_else(|| Address::Ip(address_of(&self.0.record)))
    }

    /// Returns [`host`](Instance::host) if that is an IP address, as it is for all instances from
    /// `Services::resolve` and `Services::watch`. For an instance with a host name, this is the
    /// address of its member.
    pub fn address(&self) -> IpAddr {
        self.addresses().next().unwrap_or_else(|| address_of(&self.0.record))
    }

    /// Returns the instance's own IP address, or else its member's first address of each family.
    /// One with a host name has none.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> + use<> {
        let addresses = match self.0.service.address() {
            None => member_addresses(&self.0.record),
            Some(Address::Ip(ip)) => [Some(*ip), None],
            Some(Address::Name(_) | Address::Other(_)) => [None, None],
        };
        addresses.into_iter().flatten()
    }

    /// Returns the instance's share of the requests, relative to those of the others. During a
    /// warning, this is its [warning weight](Service::warning_weight), which may be 0.
    pub fn weight(&self) -> u16 {
        match self.status() {
            Status::Warning => self.0.service.warning_weight(),
            _ => self.0.service.weight(),
        }
    }

    /// Returns the tag `zone` of the member.
    pub fn zone(&self) -> Option<&str> {
        self.0.record.tags().get(ZONE_TAG)
    }

    /// Returns whether the instance has a tag, which is written as a plain word or as `key=value`.
    /// Case is ignored.
    pub fn has_tag(&self, tag: &str) -> bool {
        let (key, value) = split_tag(tag);
        let is_same = |own: &str, other: &str| {
            own.eq_ignore_ascii_case(other)
                || (!other.is_ascii() && own.to_lowercase() == other.to_lowercase())
        };
        let matches = |own: (&str, &str)| is_same(own.0, key) && is_same(own.1, value);
        match self.0.service.explicit_tags() {
            Some(list) => list.iter().any(|own| matches(split_tag(own))),
            None => self.tags().iter().any(matches),
        }
    }

    /// Returns the port, or 0 if the instance has none.
    pub fn port(&self) -> u16 {
        self.0.service.port()
    }

    /// Returns the tags of the instance, which do not include those of its member.
    pub fn tags(&self) -> &Tags {
        self.0.service.tags()
    }

    /// Returns the status of the instance. While its member is dead, that is
    /// [`Failing`](Status::Failing) unless it was drained. Its [`definition`](Instance::definition)
    /// has the status that the member last published.
    pub fn status(&self) -> Status {
        match self.0.service.status() {
            status if status.is_serving() && !self.is_member_up() => Status::Failing,
            status => status,
        }
    }

    /// Returns the reason that the member gave for the status, if any.
    pub fn reason(&self) -> Option<&str> {
        self.0.service.reason()
    }

    /// Returns whether the member is alive or suspect. In a [stale](Catalog::is_stale) catalog,
    /// this is the last known state.
    pub fn is_member_up(&self) -> bool {
        self.0.is_member_up
    }

    /// Returns whether the instance is passing or has a warning, and its member is up.
    pub fn is_healthy(&self) -> bool {
        self.status().is_serving()
    }
}

/// The instances of one service, sorted by node name and id. There is at least one.
#[derive(Clone, Debug, Default)]
struct Instances {
    list: Arc<Vec<Instance>>,
    /// The first version of the catalog with this list.
    version: u64,
}

impl Named for Instances {
    fn name(&self) -> &str {
        self.list[0].service()
    }
}

impl Named for Arc<Record> {
    fn name(&self) -> &str {
        Record::name(self)
    }
}

/// A snapshot of all instances that a node knows. Clones share their data.
///
/// The instances of a member that has left are not listed. Those of a dead member are listed as
/// unhealthy for an hour.
#[derive(Clone, Debug)]
pub struct Catalog {
    services: Shards<Instances>,
    nodes: Shards<Arc<Record>>,
    dead_nodes: Shards<Arc<Record>>,
    node_checks: Shards<NodeChecks>,
    len: usize,
    pub(super) is_stale: bool,
    pub(super) version: u64,
    zone: Option<Arc<str>>,
}

impl Catalog {
    pub(super) fn empty() -> Catalog {
        Catalog {
            services: Shards::default(),
            nodes: Shards::default(),
            dead_nodes: Shards::default(),
            node_checks: Shards::default(),
            len: 0,
            is_stale: false,
            version: 0,
            zone: None,
        }
    }

    /// Returns a number that increases with each change. It has no meaning outside this process.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Returns the [version](Catalog::version) in which a service's instances or their members last
    /// changed, or 0 if it has none.
    pub fn service_version(&self, name: &str) -> u64 {
        self.services.find(name).map_or(0, |instances| instances.version)
    }

    /// Returns the tag `zone` of the local node.
    pub fn zone(&self) -> Option<&str> {
        self.zone.as_deref()
    }

    /// Returns whether the node appears to be cut off from the cluster, so that this is its last
    /// known list.
    pub fn is_stale(&self) -> bool {
        self.is_stale
    }

    /// Returns the names of the services that have an instance, in alphabetical order. Each call
    /// sorts them.
    pub fn names(&self) -> impl ExactSizeIterator<Item = &str> {
        let mut names: Vec<&str> = self.services.iter().map(Named::name).collect();
        names.sort_unstable();
        names.into_iter()
    }

    /// Returns the healthy and unhealthy instances of a service, sorted by node name and id. The
    /// name is not case-sensitive.
    pub fn instances(&self, name: &str) -> &[Instance] {
        self.services.find(name).map_or(&[], |instances| instances.list.as_slice())
    }

    /// Returns the first address of a member that is alive or suspect. The name is not
    /// case-sensitive.
    pub fn node_address(&self, name: &str) -> Option<IpAddr> {
        self.nodes.find(name).map(|record| address_of(record))
    }

    /// Returns the first address of each family of a member that is alive or suspect. The name is
    /// not case-sensitive.
    pub fn node_addresses(&self, name: &str) -> impl Iterator<Item = IpAddr> + use<> {
        self.nodes.find(name).map(|record| member_addresses(record)).into_iter().flatten().flatten()
    }

    /// Returns the records of the members that are alive or suspect, in no particular order.
    pub fn members(&self) -> impl Iterator<Item = &Record> {
        self.nodes.iter().map(|record| &**record)
    }

    /// Returns the records of the dead members, in no particular order.
    pub fn dead_members(&self) -> impl Iterator<Item = &Record> {
        self.dead_nodes.iter().map(|record| &**record)
    }

    /// Returns all instances of all services, in no particular order.
    pub fn iter(&self) -> impl Iterator<Item = &Instance> {
        self.services.iter().flat_map(|instances| instances.list.iter())
    }

    /// Returns the names of the members that are alive or suspect, in no particular order.
    pub fn nodes(&self) -> impl Iterator<Item = &str> {
        self.nodes.iter().map(Named::name)
    }

    /// Returns the instances that differ from those of an earlier catalog, as pairs of the old and
    /// the new instance, in no particular order. `None` stands for one that is not listed.
    ///
    /// Between catalogs of the same node, this reads only the services that have changed.
    pub fn changes_since<'a>(
        &'a self,
        earlier: &'a Catalog,
    ) -> Vec<(Option<&'a Instance>, Option<&'a Instance>)> {
        fn list(instances: Option<&Instances>) -> &[Instance] {
            instances.map_or(&[], |instances| instances.list.as_slice())
        }
        let order = |a: &Instance, b: &Instance| (a.node(), a.id()).cmp(&(b.node(), b.id()));
        self.services
            .changes_since(&earlier.services, |a, b| Arc::ptr_eq(&a.list, &b.list))
            .into_iter()
            .flat_map(|(old, new)| difference(list(old), list(new), Instance::eq, order))
            .collect()
    }

    /// Returns the number of instances of all services.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns whether no service has an instance.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(super) fn set_local_record(&mut self, record: &Record) {
        self.zone = record.tags().get(ZONE_TAG).map(Arc::from);
    }

    pub(super) fn set_node(&mut self, name: &str, record: Option<Arc<Record>>) {
        self.nodes.update(name, |_| record);
    }

    pub(super) fn set_dead_node(&mut self, name: &str, record: Option<Arc<Record>>) {
        self.dead_nodes.update(name, |_| record);
    }

    /// Returns the checks that concern a whole node. The status of its instances includes them.
    pub fn node_checks(&self, node: &str) -> &[NodeCheck] {
        self.node_checks
            .find(node)
            .filter(|found| &*found.node == node)
            .map_or(&[], |found| &found.checks)
    }

    pub(super) fn set_node_checks(&mut self, node: &str, checks: Vec<NodeCheck>) {
        let entry =
            (!checks.is_empty()).then(|| NodeChecks { node: node.into(), checks: checks.into() });
        self.node_checks.update(node, |_| entry);
    }

    /// Adds or replaces an instance, or removes it if it is not to be listed.
    pub(super) fn set_instance(&mut self, instance: &Instance, is_listed: bool) {
        self.services.update(instance.service(), |instances| {
            let mut instances = instances.unwrap_or_default();
            instances.version = self.version + 1;
            let list = Arc::make_mut(&mut instances.list);
            self.len -= list.len();
            match (
                list.binary_search_by(|listed| {
                    (listed.node(), listed.id()).cmp(&(instance.node(), instance.id()))
                }),
                is_listed,
            ) {
                (Ok(at), true) => list[at] = instance.clone(),
                (Err(at), true) => list.insert(at, instance.clone()),
                (Ok(at), false) => _ = list.remove(at),
                (Err(_), false) => {}
            }
            self.len += list.len();
            (!list.is_empty()).then_some(instances)
        });
    }
}
