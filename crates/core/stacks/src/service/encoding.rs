//! The representation of an instance in endpoint state, which `docs/wire.md` specifies.
//!
//! ```text
//!   @web               = service/1 5f3a09c1 8080 failing HTTP 503<tab>version=2<tab>zone=a
//!   @:c46662e179e6be3c = service/2 5f3a09c1 8080 passing<tab>web<tab>web-2<tab>10.1.0.7<tab>5
//!                        <tab>canary=<tab><tab>owner=ops
//! ```
//!
//! Format 1 is the only one that release 0.2.0 reads. It is keyed by the name of the service, and
//! has no id, address, weight or metadata. Format 2 is keyed by a hash of the id. For the sake of
//! that release, one instance of format 2 for each service is also written in format 1, as a
//! *copy*. Its port has a plus sign, which that release accepts, and for which later ones skip it.
//!
//! A key has at most 64 bytes and a name up to 63, so the prefix is one character. The marker in
//! the value distinguishes an instance from an application's key of the same name. The session
//! identifies the process that published it.

use super::definition::is_label;
use super::{Service, Status};
use bruit_proto::reserved::SERVICE_COPY_SIGN;
use bruit_proto::{Tags, mix};

const NAME_PREFIX: &str = "@";
const ID_PREFIX: &str = "@:";
const MARKER_1: &str = "service/1 ";
const MARKER_2: &str = "service/2 ";
/// The names are equally long, so that a change of status needs no additional room.
const STATUSES: [(Status, &str); 3] =
    [(Status::Passing, "passing"), (Status::Failing, "failing"), (Status::Draining, "drained")];

/// The form in which an instance is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    Basic,
    Extended,
    /// An extended instance in the basic format.
    Copy,
}

impl Format {
    pub(super) fn key(self, service: &Service) -> String {
        if self == Format::Extended { id_key(service.id()) } else { name_key(service.name()) }
    }
}

/// Returns the key of format 1.
pub(super) fn name_key(name: &str) -> String {
    format!("{NAME_PREFIX}{name}")
}

/// Returns the key of format 2.
pub(super) fn id_key(id: &str) -> String {
    format!("{ID_PREFIX}{:016x}", id.bytes().fold(0, |hash, byte| mix(hash ^ u64::from(byte))))
}

/// Returns the name of the service that one of a node's own keys would hold in format 1.
pub(super) fn service_name(key: &str) -> Option<&str> {
    key.strip_prefix(NAME_PREFIX)
        .filter(|name| is_label(name) && !name.bytes().any(|byte| byte.is_ascii_uppercase()))
}

/// Returns whether one of a node's own keys could hold an instance.
pub(super) fn is_instance_key(key: &str) -> bool {
    key.starts_with(ID_PREFIX) || service_name(key).is_some()
}

/// Returns whether peers try to decode this value of a node's own key as an instance.
pub(crate) fn is_instance(key: &str, value: &str) -> bool {
    (value.starts_with(MARKER_1) && service_name(key).is_some())
        || (value.starts_with(MARKER_2) && key.starts_with(ID_PREFIX))
}

pub(super) fn encode(service: &Service, format: Format, session: u64) -> String {
    let (_, status) = STATUSES
        .iter()
        .find(|(status, _)| *status == service.status())
        .expect("every status has a name");
    let marker = if format == Format::Extended { MARKER_2 } else { MARKER_1 };
    let sign = if format == Format::Copy { SERVICE_COPY_SIGN } else { "" };
    let mut value = format!("{marker}{:08x} {sign}{} {status}", session as u32, service.port());
    value.extend(service.reason().into_iter().flat_map(|reason| [" ", reason]));
    if format == Format::Extended {
        let address = service.address().map(ToString::to_string).unwrap_or_default();
        value +=
            &format!("\t{}\t{}\t{address}\t{}", service.name(), service.id(), service.weight());
    }
    push_pairs(&mut value, service.tags());
    if format == Format::Extended && !service.meta().is_empty() {
        value.push('\t');
        push_pairs(&mut value, service.meta());
    }
    value
}

fn push_pairs(value: &mut String, pairs: &Tags) {
    value.extend(pairs.iter().flat_map(|(key, value)| ["\t", key, "=", value]));
}

/// A decoded instance.
#[derive(Debug, PartialEq)]
pub(super) struct Published {
    pub(super) service: Service,
    pub(super) format: Format,
    session: u32,
}

impl Published {
    /// Returns whether the process with this session published the instance.
    pub(super) fn is_from(&self, session: u64) -> bool {
        self.session == session as u32
    }
}

/// Decodes the instance in one of a node's own keys. Returns `None` if the value is malformed,
/// exceeds a limit, or is a copy.
pub(super) fn decode(key: &str, value: &str) -> Option<Published> {
    let name = service_name(key);
    let mut fields =
        value.strip_prefix(if name.is_some() { MARKER_1 } else { MARKER_2 })?.split('\t');
    let mut header = fields.next()?.splitn(4, ' ');
    let session = u32::from_str_radix(header.next()?, 16).ok()?;
    let port = header.next().filter(|port| !port.starts_with(SERVICE_COPY_SIGN))?.parse().ok()?;
    let status = header.next()?;
    let (status, _) = STATUSES.iter().find(|(_, name)| *name == status)?;
    let (service, format) = match name {
        Some(name) => (
            Service::new(name, port)
                .ok()?
                .with_tags(&pairs(fields)?)
                .ok()
                .filter(Service::is_basic)?,
            Format::Basic,
        ),
        None => (
            decode_extended(port, fields).filter(|service| id_key(service.id()) == key)?,
            Format::Extended,
        ),
    };
    Some(Published {
        service: service.with_status(*status).with_reason(header.next().unwrap_or_default()),
        format,
        session,
    })
}

/// An empty field ends the tags, and another the metadata. What follows is left to later releases.
fn decode_extended<'a>(port: u16, mut fields: impl Iterator<Item = &'a str>) -> Option<Service> {
    let mut service = Service::new(fields.next()?, port).ok()?.with_id(fields.next()?).ok()?;
    if let Some(address) = Some(fields.next()?).filter(|address| !address.is_empty()) {
        service = service.with_address(address).ok()?;
    }
    service = service.with_weight(fields.next()?.parse().ok()?).ok()?;
    let mut section = || pairs(fields.by_ref().take_while(|field| !field.is_empty()));
    service.with_tags(&section()?).ok()?.with_all_meta(&section()?).ok()
}

fn pairs<'a>(fields: impl Iterator<Item = &'a str>) -> Option<Vec<(&'a str, &'a str)>> {
    fields.map(|field| field.split_once('=')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::{
        InvalidService, MAX_INSTANCE_BYTES, MAX_NAME_LEN, MAX_TAG_BYTES, MAX_TAGS,
    };

    #[test]
    fn format_is_stable() {
        let service = Service::new("Web", 8080)
            .unwrap()
            .with_status(Status::Failing)
            .with_reason("HTTP\t503");
        let service = service.with_tag("zone", "a b=ü").unwrap().with_tag("canary", "").unwrap();
        let value = encode(&service, Format::Basic, 0x7777_5f3a_09c1);
        assert_eq!(
            (&*name_key(service.name()), &*value),
            ("@web", "service/1 5f3a09c1 8080 failing HTTP 503\tcanary=\tzone=a b=ü")
        );
        assert_eq!(
            decode("@web", &value),
            Some(Published { service, format: Format::Basic, session: 0x5f3a_09c1 })
        );
    }

    #[test]
    fn extended_format_is_stable_and_ignores_later_sections() {
        let service = Service::new("web", 8080)
            .unwrap()
            .with_id("web-2")
            .unwrap()
            .with_address("10.1.0.7")
            .unwrap();
        let service = service
            .with_weight(5)
            .unwrap()
            .with_tag("canary", "")
            .unwrap()
            .with_meta("owner", "ops")
            .unwrap();
        let key = Format::Extended.key(&service);
        let value = encode(&service, Format::Extended, 1);
        assert_eq!(key, "@:c46662e179e6be3c");
        assert_eq!(
            value,
            "service/2 00000001 8080 passing\tweb\tweb-2\t10.1.0.7\t5\tcanary=\t\towner=ops"
        );
        assert_eq!(decode(&key, &value).unwrap().service, service);
        assert_eq!(decode(&key, &format!("{value}\t\tlater")).unwrap().service, service);
        assert_eq!(decode(&id_key("web-3"), &value), None);
        for length in 0..value.find("\t5").unwrap() {
            assert_eq!(decode(&key, &value[..length]), None);
        }
        let copy = encode(&service, Format::Copy, 1);
        assert_eq!(
            (copy.as_str(), decode("@web", &copy)),
            ("service/1 00000001 +8080 passing\tcanary=", None)
        );
    }

    #[test]
    fn largest_extended_instance_fits_a_value() {
        let mut service = Service::new("n", u16::MAX)
            .unwrap()
            .with_weight(u16::MAX)
            .unwrap()
            .with_reason(&"r".repeat(100));
        for i in 0..MAX_TAGS {
            let key = format!("{i:02}");
            service = service
                .with_tag(&key, "v".repeat(14))
                .unwrap()
                .with_meta(&key, "v".repeat(14))
                .unwrap();
        }
        let room = MAX_INSTANCE_BYTES - 1 - 32 * MAX_TAGS;
        assert_eq!(
            service.clone().with_id(&"i".repeat(room + 1)),
            Err(InvalidService::TooLarge(MAX_INSTANCE_BYTES + 1))
        );
        let service = service.with_id(&"i".repeat(room)).unwrap();
        let value = encode(&service, Format::Extended, u64::MAX);
        assert!(value.len() <= bruit_state::Value::MAX);
        assert_eq!(decode(&id_key(service.id()), &value).unwrap().service, service);
    }

    #[test]
    fn largest_instance_fits_the_default_limits() {
        let service = Service::new(&"n".repeat(MAX_NAME_LEN), u16::MAX)
            .unwrap()
            .with_reason(&"€".repeat(100));
        let value = "v".repeat(MAX_TAG_BYTES / MAX_TAGS - 2);
        let service = (0..MAX_TAGS)
            .fold(service, |service, i| service.with_tag(format!("{i:02}"), &value).unwrap());
        assert_eq!(name_key(service.name()).len(), bruit_state::Key::MAX);
        assert_eq!(
            encode(&service, Format::Basic, u64::MAX).len(),
            bruit_state::Config::default().value
        );
    }

    #[test]
    fn malformed_values_are_rejected() {
        let too_large = format!("1 80 passing\tk={}", "v".repeat(MAX_TAG_BYTES));
        let headers =
            ["", "1", "1 80", "x 80 passing", "1 0 passing", "1 65536 passing", "1 80 well"];
        for rest in headers.into_iter().chain([
            "1 80 passing\tk",
            "1 80 passing\t=v",
            "1 80 passing\tk=\x1b",
            &too_large,
        ]) {
            assert_eq!(decode("@web", &format!("{MARKER_1}{rest}")), None, "{rest:?}");
        }
        assert_eq!(
            ["web", "@", "@Web", "@a.b", "@-a", "@a-1"].map(service_name),
            [None, None, None, None, None, Some("a-1")]
        );
    }
}
