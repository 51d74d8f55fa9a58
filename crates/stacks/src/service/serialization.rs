//! Serde support for services and their instances.

use super::{Instance, InvalidService, Service, Status};
use bruit_proto::Tags;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;
use std::net::IpAddr;

const FIELDS: &[&str] =
    &["name", "port", "tags", "status", "reason", "id", "address", "weight", "meta", "verbatim"];
/// A positional format cannot show whether the last field is present. In binary formats, this
/// weight, which no service has, therefore announces it.
const VERBATIM_FOLLOWS: Option<u16> = Some(0);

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
    #[serde(default, skip_serializing_if = "Option::is_none")]
    verbatim: Option<Verbatim>,
}

#[derive(Serialize, Deserialize)]
struct Verbatim {
    tag_list: Vec<String>,
    /// The weight, if [`VERBATIM_FOLLOWS`] has taken its place.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    weight: Option<u16>,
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
        let weight = self.verbatim.as_ref().and_then(|verbatim| verbatim.weight).or(self.weight);
        service
            .with_reason(self.reason.as_deref().unwrap_or_default())
            .with_weight(weight.unwrap_or(1))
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
            let weight = if serializer.is_human_readable() {
                None
            } else {
                std::mem::replace(&mut fields.weight, VERBATIM_FOLLOWS)
            };
            fields.verbatim = Some(Verbatim {
                tag_list: self.tag_list(),
                weight,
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
        let fields = deserializer.deserialize_struct("Service", FIELDS, FieldsVisitor)?;
        fields.validate().map_err(D::Error::custom)
    }
}

struct FieldsVisitor;

impl<'de> Visitor<'de> for FieldsVisitor {
    type Value = ServiceFields;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a service")
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<ServiceFields, A::Error> {
        ServiceFields::deserialize(MapAccessDeserializer::new(map))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<ServiceFields, A::Error> {
        let mut fields = ServiceFields {
            name: seq.next_element()?.ok_or_else(|| A::Error::missing_field("name"))?,
            port: seq.next_element()?.ok_or_else(|| A::Error::missing_field("port"))?,
            tags: seq.next_element()?.unwrap_or_default(),
            status: seq.next_element()?.unwrap_or_default(),
            reason: seq.next_element()?.unwrap_or_default(),
            id: seq.next_element()?.unwrap_or_default(),
            address: seq.next_element()?.unwrap_or_default(),
            weight: seq.next_element()?.unwrap_or_default(),
            meta: seq.next_element()?.unwrap_or_default(),
            verbatim: None,
        };
        if fields.weight == VERBATIM_FOLLOWS {
            fields.verbatim = seq.next_element()?.unwrap_or_default();
        }
        Ok(fields)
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
