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
    /// Present if the other fields do not describe the instance, or would be refused.
    #[serde(default)]
    verbatim: Option<Verbatim>,
}

#[derive(Serialize, Deserialize)]
struct Verbatim {
    tag_list: Vec<String>,
    warning_weight: u16,
    has_warning: bool,
    drain_reason: String,
    node_drain_reason: String,
}

impl ServiceFields {
    fn validate(&self) -> Result<Service, InvalidService> {
        let service = match &self.verbatim {
            Some(verbatim) => self.validate_verbatim(verbatim)?,
            None => self.validate_strictly()?,
        };
        service
            .with_reason(self.reason.as_deref().unwrap_or_default())
            .with_weight(self.weight.unwrap_or(1))
    }

    fn validate_verbatim(&self, verbatim: &Verbatim) -> Result<Service, InvalidService> {
        let mut service =
            Service::verbatim(&self.name, self.id.as_ref().unwrap_or(&self.name), self.port)?
                .with_tag_list(&verbatim.tag_list)?
                .with_verbatim_meta(self.meta.clone())?
                .with_warning_weight(verbatim.warning_weight);
        if let Some(address) = &self.address {
            service = service.with_verbatim_address(address)?;
        }
        if verbatim.has_warning {
            service = service.with_status(Status::Warning);
        }
        Ok(match self.status {
            Status::Draining => {
                service.drained(&verbatim.drain_reason, &verbatim.node_drain_reason)
            }
            status => service.with_status(status),
        })
    }

    fn validate_strictly(&self) -> Result<Service, InvalidService> {
        let mut service = Service::new(&self.name, self.port)?;
        if let Some(id) = &self.id {
            service = service.with_id(id)?;
        }
        if let Some(address) = &self.address {
            service = service.with_address(address)?;
        }
        service = service
            .with_tags(&Vec::from_iter(self.tags.iter()))?
            .with_all_meta(&Vec::from_iter(self.meta.iter()))?;
        Ok(service.with_status(self.status))
    }
}

impl Serialize for Service {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut fields = ServiceFields {
            name: self.name().into(),
            port: self.port(),
            tags: self.tags().clone(),
            status: self.status(),
            reason: self.reason().map(String::from),
            id: Some(self.id().into()),
            address: self.verbatim_address(),
            weight: Some(self.weight()),
            meta: self.meta().clone(),
            verbatim: None,
        };
        if fields.validate().as_ref() != Ok(self) {
            fields.verbatim = Some(Verbatim {
                tag_list: self.tag_list(),
                warning_weight: self.warning_weight(),
                has_warning: self.has_warning(),
                drain_reason: self.drain_reason().unwrap_or_default().into(),
                node_drain_reason: self.node_drain_reason().unwrap_or_default().into(),
            });
        }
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
    tag_list: Vec<String>,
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
            tag_list: self.definition().tag_list(),
        };
        fields.serialize(serializer)
    }
}
