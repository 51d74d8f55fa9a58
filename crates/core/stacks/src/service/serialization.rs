//! Serde support for services and their instances.

use super::{Instance, InvalidService, Service, Status};
use bruit_proto::Tags;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::net::IpAddr;

#[derive(Serialize, Deserialize)]
#[serde(rename = "Service")]
struct ServiceFields {
    name: String,
    port: u16,
    #[serde(default)]
    tags: Tags,
    #[serde(default)]
    status: Status,
    #[serde(default)]
    reason: Option<String>,
    #[serde(default)]
    id: Option<String>,
    #[serde(default)]
    address: Option<String>,
    #[serde(default)]
    weight: Option<u16>,
    #[serde(default)]
    meta: Tags,
}

impl ServiceFields {
    fn validate(self) -> Result<Service, InvalidService> {
        let mut service =
            Service::new(&self.name, self.port)?.with_weight(self.weight.unwrap_or(1))?;
        if let Some(id) = &self.id {
            service = service.with_id(id)?;
        }
        if let Some(address) = &self.address {
            service = service.with_address(address)?;
        }
        service = service
            .with_tags(&Vec::from_iter(self.tags.iter()))?
            .with_all_meta(&Vec::from_iter(self.meta.iter()))?;
        Ok(service.with_status(self.status).with_reason(&self.reason.unwrap_or_default()))
    }
}

impl Serialize for Service {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let fields = ServiceFields {
            name: self.name().into(),
            port: self.port(),
            tags: self.tags().clone(),
            status: self.status(),
            reason: self.reason().map(String::from),
            id: Some(self.id().into()),
            address: self.address().map(ToString::to_string),
            weight: Some(self.weight()),
            meta: self.meta().clone(),
        };
        fields.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Service {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Service, D::Error> {
        ServiceFields::deserialize(deserializer)?.validate().map_err(D::Error::custom)
    }
}

#[derive(Serialize)]
#[serde(rename = "Instance")]
struct InstanceFields<'a> {
    service: &'a str,
    node: &'a str,
    address: IpAddr,
    port: u16,
    tags: &'a Tags,
    status: Status,
    reason: Option<&'a str>,
    healthy: bool,
    id: &'a str,
    host: String,
    weight: u16,
    meta: &'a Tags,
    zone: Option<&'a str>,
}

impl Serialize for Instance {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let fields = InstanceFields {
            service: self.service(),
            node: self.node(),
            address: self.address(),
            port: self.port(),
            tags: self.tags(),
            status: self.status(),
            reason: self.reason(),
            healthy: self.is_healthy(),
            id: self.id(),
            host: self.host().to_string(),
            weight: self.weight(),
            meta: self.definition().meta(),
            zone: self.zone(),
        };
        fields.serialize(serializer)
    }
}
