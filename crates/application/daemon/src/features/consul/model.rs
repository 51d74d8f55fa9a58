//! Consul's JSON for nodes, instances and checks.

use super::answer::Fingerprint;
use bruit::Record;
use bruit::proto::mix;
use bruit::service::{Instance, Service, Status};
use bruit_api::service::format_tag;
use serde::Serialize;
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The start of the metadata keys that hold an instance's tagged addresses, as `PORT ADDRESS`.
/// Consul's own keys have no dots.
pub(super) const TAGGED_ADDRESS: &str = "address.";
/// The key of the metadata that holds a service's name as it was registered, if that has capitals.
pub(super) const SPELLING: &str = "consul.name";
pub(super) const PASSING: &str = "passing";
pub(super) const CRITICAL: &str = "critical";

#[derive(Clone, Copy, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Indexes {
    create_index: u64,
    modify_index: u64,
}

impl From<Fingerprint> for Indexes {
    fn from(fingerprint: Fingerprint) -> Indexes {
        Indexes {
            create_index: fingerprint.object_index(),
            modify_index: fingerprint.object_index(),
        }
    }
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Node<'a> {
    #[serde(rename = "ID")]
    pub(super) id: String,
    node: &'a str,
    pub(super) address: IpAddr,
    datacenter: &'a str,
    tagged_addresses: BTreeMap<&'static str, IpAddr>,
    pub(super) meta: BTreeMap<&'a str, &'a str>,
    #[serde(flatten)]
    indexes: Indexes,
}

impl<'a> Node<'a> {
    pub(super) fn new(record: &'a Record, datacenter: &'a str) -> Node<'a> {
        let addresses = || record.addresses().iter().map(|address| address.ip().to_canonical());
        let address = addresses().next().expect("a member has an address");
        let mut tagged_addresses = BTreeMap::from([("lan", address), ("wan", address)]);
        for address in addresses().rev() {
            let names =
                if address.is_ipv4() { ["lan_ipv4", "wan_ipv4"] } else { ["lan_ipv6", "wan_ipv6"] };
            tagged_addresses.extend(names.map(|name| (name, address)));
        }
        let meta = record.tags().iter().collect();
        let indexes = Fingerprint::of(&(record.name(), &tagged_addresses, &meta)).into();
        Node {
            id: uuid(record),
            node: record.name(),
            address,
            datacenter,
            tagged_addresses,
            meta,
            indexes,
        }
    }
}

/// Returns a distinct UUID for each name, by which Traefik stores the health of a node.
fn uuid(record: &Record) -> String {
    let hex = format!("{:016x}{:016x}", record.id().0, mix(record.id().0));
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct TaggedAddress<'a> {
    address: &'a str,
    port: u16,
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct Weights {
    passing: u16,
    warning: u16,
}

/// An instance without its status.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ServiceEntry<'a> {
    #[serde(rename = "ID")]
    id: &'a str,
    service: &'a str,
    tags: Vec<String>,
    /// Never empty, because not all clients fall back to the node's.
    address: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    tagged_addresses: BTreeMap<&'a str, TaggedAddress<'a>>,
    meta: BTreeMap<&'a str, &'a str>,
    port: u16,
    weights: Weights,
    enable_tag_override: bool,
    #[serde(flatten)]
    indexes: Option<Indexes>,
}

/// Returns the name as it was registered. Some clients compare it with the one that they have asked
/// for.
pub(super) fn name(service: &Service) -> &str {
    service
        .meta()
        .get(SPELLING)
        .filter(|name| name.eq_ignore_ascii_case(service.name()))
        .unwrap_or(service.name())
}

pub(super) fn tags(service: &Service) -> Vec<String> {
    service.tags().iter().map(|(key, value)| format_tag(key, value)).collect()
}

impl<'a> ServiceEntry<'a> {
    /// Returns the entry as its own agent lists it.
    pub(super) fn local(service: &'a Service, node_address: IpAddr) -> ServiceEntry<'a> {
        let mut tagged_addresses = BTreeMap::new();
        let mut meta = BTreeMap::new();
        for (key, value) in service.meta().iter().filter(|(key, _)| *key != SPELLING) {
            let tagged = value.split_once(' ').and_then(|(port, address)| {
                Some(TaggedAddress { address, port: port.parse().ok()? })
            });
            match key.strip_prefix(TAGGED_ADDRESS).zip(tagged) {
                Some((name, address)) => _ = tagged_addresses.insert(name, address),
                None => _ = meta.insert(key, value),
            }
        }
        ServiceEntry {
            id: service.id(),
            service: name(service),
            tags: tags(service),
            address: service
                .address()
                .map_or_else(|| node_address.to_canonical().to_string(), ToString::to_string),
            tagged_addresses,
            meta,
            port: service.port(),
            weights: Weights { passing: service.weight(), warning: 1 },
            enable_tag_override: false,
            indexes: None,
        }
    }

    pub(super) fn new(instance: &'a Instance) -> ServiceEntry<'a> {
        let entry = ServiceEntry::local(instance.definition(), instance.address());
        ServiceEntry { indexes: Some(Fingerprint::of(&entry).into()), ..entry }
    }
}

/// An instance and its node, as `/v1/catalog/service` lists them.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct CatalogEntry<'a> {
    #[serde(rename = "ID")]
    id: String,
    node: &'a str,
    address: IpAddr,
    datacenter: &'a str,
    tagged_addresses: BTreeMap<&'static str, IpAddr>,
    node_meta: BTreeMap<&'a str, &'a str>,
    service_kind: &'static str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: Vec<String>,
    service_address: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    service_tagged_addresses: BTreeMap<&'a str, TaggedAddress<'a>>,
    service_weights: Weights,
    service_meta: BTreeMap<&'a str, &'a str>,
    service_port: u16,
    service_enable_tag_override: bool,
    #[serde(flatten)]
    indexes: Option<Indexes>,
}

impl<'a> CatalogEntry<'a> {
    pub(super) fn new(instance: &'a Instance, datacenter: &'a str) -> CatalogEntry<'a> {
        let node = Node::new(instance.member(), datacenter);
        let service = ServiceEntry::new(instance);
        CatalogEntry {
            id: node.id,
            node: node.node,
            address: node.address,
            datacenter,
            tagged_addresses: node.tagged_addresses,
            node_meta: node.meta,
            service_kind: "",
            service_id: service.id,
            service_name: service.service,
            service_tags: service.tags,
            service_address: service.address,
            service_tagged_addresses: service.tagged_addresses,
            service_weights: service.weights,
            service_meta: service.meta,
            service_port: service.port,
            service_enable_tag_override: false,
            indexes: service.indexes,
        }
    }
}

/// An instance with its node and all checks that apply to it, as `/v1/health/service` lists them.
#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct HealthEntry<'a> {
    node: Node<'a>,
    service: ServiceEntry<'a>,
    checks: Vec<Check<'a>>,
}

impl<'a> HealthEntry<'a> {
    pub(super) fn new(instance: &'a Instance, datacenter: &'a str) -> HealthEntry<'a> {
        let checks = [Check::of_node(instance.node(), instance.is_member_up())]
            .into_iter()
            .chain(Check::of_instance(instance));
        HealthEntry {
            node: Node::new(instance.member(), datacenter),
            service: ServiceEntry::new(instance),
            checks: checks.collect(),
        }
    }
}

#[derive(Clone, Default, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Check<'a> {
    node: &'a str,
    #[serde(rename = "CheckID")]
    pub(super) id: String,
    name: String,
    pub(super) status: &'static str,
    notes: &'static str,
    output: &'a str,
    #[serde(rename = "ServiceID")]
    service_id: &'a str,
    service_name: &'a str,
    service_tags: Vec<String>,
    #[serde(rename = "Type")]
    kind: &'static str,
    #[serde(flatten)]
    indexes: Indexes,
}

impl<'a> Check<'a> {
    pub(super) fn of_node(node: &'a str, is_up: bool) -> Check<'a> {
        let (status, output) = if is_up {
            (PASSING, "Agent alive and reachable")
        } else {
            (CRITICAL, "Agent not live or unreachable")
        };
        let indexes = Fingerprint::of(&(node, is_up)).into();
        Check {
            node,
            id: "serfHealth".into(),
            name: "Serf Health Status".into(),
            status,
            output,
            indexes,
            ..Check::default()
        }
    }

    /// Returns a check of an instance, which is critical if it has a failure.
    pub(super) fn of_service(
        node: &'a str,
        service: &'a Service,
        failure: Option<&'a str>,
    ) -> Check<'a> {
        Check {
            node,
            id: format!("service:{}", service.id()),
            name: format!("Service '{}' check", name(service)),
            status: if failure.is_some() { CRITICAL } else { PASSING },
            output: failure.unwrap_or_default(),
            service_id: service.id(),
            service_name: name(service),
            service_tags: tags(service),
            ..Check::default()
        }
    }

    /// Returns the check of a drained instance, or of a drained node.
    pub(super) fn of_maintenance(node: &'a str, service: Option<&'a Service>) -> Check<'a> {
        let (id, name, base) = match service {
            Some(service) => (
                format!("_service_maintenance:{}", service.id()),
                "Service",
                Check::of_service(node, service, None),
            ),
            None => ("_node_maintenance".into(), "Node", Check { node, ..Check::default() }),
        };
        Check {
            id,
            name: format!("{name} Maintenance Mode"),
            status: CRITICAL,
            kind: "maintenance",
            ..base
        }
    }

    /// Returns the combined result of an instance's checks, which even one without checks has, and
    /// its drain.
    ///
    /// Their index covers the whole instance. Traefik and Fabio watch only the checks, and would
    /// otherwise miss a new port.
    pub(super) fn of_instance(instance: &'a Instance) -> impl Iterator<Item = Check<'a>> {
        let service = instance.definition();
        let failure = match instance.status() {
            Status::Passing => None,
            Status::Draining => instance.reason(),
            _ => Some(instance.reason().unwrap_or_default()),
        };
        let indexes =
            Fingerprint::of(&(ServiceEntry::local(service, instance.address()), failure)).into();
        let drain = (instance.status() == Status::Draining)
            .then(|| Check::of_maintenance(instance.node(), Some(service)));
        [Check::of_service(instance.node(), service, failure)]
            .into_iter()
            .chain(drain)
            .map(move |check| Check { indexes, ..check })
    }

    pub(super) fn with_id(self, id: String) -> Check<'a> {
        Check { id, ..self }
    }
}
