//! Serde support for services and their instances.

use super::{Instance, Service, Status};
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
}

impl Serialize for Service {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let fields = ServiceFields {
            name: self.name().into(),
            port: self.port(),
            tags: self.tags().clone(),
            status: self.status(),
            reason: self.reason().map(String::from),
        };
        fields.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Service {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Service, D::Error> {
        let fields = ServiceFields::deserialize(deserializer)?;
        let tags: Vec<(&str, &str)> = fields.tags.iter().collect();
        let service = Service::new(&fields.name, fields.port).and_then(|service| service.with_tags(&tags));
        Ok(service.map_err(D::Error::custom)?.with_status(fields.status).with_reason(&fields.reason.unwrap_or_default()))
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
        };
        fields.serialize(serializer)
    }
}
