//! Consul's JSON for nodes and instances.

use super::answer::Fingerprint;
use super::check::Check;
use crate::features::service::consul_format::{
    SPELLING, TAG_OVERRIDE, is_reserved, tagged_address,
};
use bruit::Record;
use bruit::proto::mix;
use bruit::service::{Catalog, Instance, Service};
use serde::Serialize;
use std::collections::BTreeMap;
use std::net::IpAddr;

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
            tagged_addresses.extend(family_tags(address).map(|tag| (tag, address)));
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

/// Returns the tags under which Consul repeats the IP address of a node or an instance.
fn family_tags(address: IpAddr) -> [&'static str; 2] {
    if address.to_canonical().is_ipv4() {
        ["lan_ipv4", "wan_ipv4"]
    } else {
        ["lan_ipv6", "wan_ipv6"]
    }
}

/// Returns a distinct UUID for each name, by which Traefik stores the health of a node.
fn uuid(record: &Record) -> String {
    let hex = format!("{:016x}{:016x}", record.id().0, mix(record.id().0));
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

#[derive(Serialize)]
#[serde(rename_all = "PascalCase")]
struct TaggedAddress {
    address: String,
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
    /// Empty if the instance is at the address of its node.
    address: String,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    tagged_addresses: BTreeMap<&'a str, TaggedAddress>,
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

/// Returns a fingerprint of all that a client needs to reach an instance, without its status.
pub(super) fn fingerprint(instance: &Instance) -> Fingerprint {
    let entry = ServiceEntry::local(instance.definition());
    Fingerprint::of(&(instance.node(), instance.address(), entry))
}

impl<'a> ServiceEntry<'a> {
    /// Returns the entry as its own agent lists it.
    pub(super) fn local(service: &'a Service) -> ServiceEntry<'a> {
        let address = service.verbatim_address().unwrap_or_default();
        let port = service.port();
        let meta = service.meta();
        let repeated = address.parse().into_iter().flat_map(family_tags);
        let tagged_addresses = repeated
            .map(|tag| (tag, TaggedAddress { address: address.clone(), port }))
            .chain(meta.iter().filter_map(|(key, value)| {
                let (tag, address, port) = tagged_address(key, value)?;
                Some((tag, TaggedAddress { address: address.into(), port }))
            }))
            .collect();
        ServiceEntry {
            id: service.id(),
            service: name(service),
            tags: service.tag_list(),
            address,
            tagged_addresses,
            meta: meta.iter().filter(|(key, value)| !is_reserved(key, value)).collect(),
            port,
            weights: Weights { passing: service.weight(), warning: service.warning_weight() },
            enable_tag_override: meta.get(TAG_OVERRIDE).is_some(),
            indexes: None,
        }
    }

    pub(super) fn new(instance: &'a Instance) -> ServiceEntry<'a> {
        let entry = ServiceEntry::local(instance.definition());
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
    service_tagged_addresses: BTreeMap<&'a str, TaggedAddress>,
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
            service_enable_tag_override: service.enable_tag_override,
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
    pub(super) fn new(
        catalog: &'a Catalog,
        instance: &'a Instance,
        datacenter: &'a str,
    ) -> HealthEntry<'a> {
        let drain_reason = instance.definition().node_drain_reason();
        let checks =
            Check::of_node(catalog, instance.node(), instance.is_member_up(), drain_reason)
                .chain(Check::of_instance(catalog, instance));
        HealthEntry {
            node: Node::new(instance.member(), datacenter),
            service: ServiceEntry::new(instance),
            checks: checks.collect(),
        }
    }
}
