//! The representation of an instance in endpoint state, which `docs/wire.md` specifies.
//!
//! ```text
//!   @web = service/1 5f3a09c1 8080 failing HTTP 503<tab>version=2<tab>zone=a
//! ```
//!
//! A key has at most 64 bytes and a name up to 63, so the prefix is one character. The marker in the value distinguishes an
//! instance from an application's key of the same name. The session identifies the process that published it.

use super::definition::is_label;
use super::{Service, Status};

const KEY_PREFIX: char = '@';
const MARKER: &str = "service/1 ";
/// The names are equally long, so that a change of status needs no additional room.
const STATUSES: [(Status, &str); 3] = [(Status::Passing, "passing"), (Status::Failing, "failing"), (Status::Draining, "drained")];

/// Returns the key of the service `name`.
pub(super) fn key(name: &str) -> String {
    format!("{KEY_PREFIX}{name}")
}

/// Returns the name of the service that one of a node's own keys would hold.
pub(super) fn service_name(key: &str) -> Option<&str> {
    key.strip_prefix(KEY_PREFIX).filter(|name| is_label(name) && !name.bytes().any(|byte| byte.is_ascii_uppercase()))
}

/// Returns whether peers try to decode this value of a node's own key as an instance.
pub(crate) fn is_instance(key: &str, value: &str) -> bool {
    value.starts_with(MARKER) && service_name(key).is_some()
}

pub(super) fn encode(service: &Service, session: u64) -> String {
    let (_, status) = STATUSES.iter().find(|(status, _)| *status == service.status()).expect("every status has a name");
    let mut value = format!("{MARKER}{:08x} {} {status}", session as u32, service.port());
    value.extend(service.reason().into_iter().flat_map(|reason| [" ", reason]));
    value.extend(service.tags().iter().flat_map(|(key, value)| ["\t", key, "=", value]));
    value
}

/// A decoded instance.
#[derive(Debug, PartialEq)]
pub(super) struct Published {
    pub(super) service: Service,
    session: u32,
}

impl Published {
    /// Returns whether the process with this session published the instance.
    pub(super) fn is_from(&self, session: u64) -> bool {
        self.session == session as u32
    }
}

/// Decodes the instance of the service `name`. Returns `None` if the value is malformed or exceeds a limit.
pub(super) fn decode(name: &str, value: &str) -> Option<Published> {
    let mut fields = value.strip_prefix(MARKER)?.split('\t');
    let mut header = fields.next()?.splitn(4, ' ');
    let session = u32::from_str_radix(header.next()?, 16).ok()?;
    let (port, status) = (header.next()?.parse().ok()?, header.next()?);
    let (status, _) = STATUSES.iter().find(|(_, name)| *name == status)?;
    let tags: Vec<(&str, &str)> = fields.map(|tag| tag.split_once('=')).collect::<Option<_>>()?;
    let service = Service::new(name, port).ok()?.with_tags(&tags).ok()?;
    Some(Published { service: service.with_status(*status).with_reason(header.next().unwrap_or_default()), session })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::{MAX_NAME_LEN, MAX_TAG_BYTES, MAX_TAGS};

    #[test]
    fn format_is_stable() {
        let service = Service::new("Web", 8080).unwrap().with_status(Status::Failing).with_reason("HTTP\t503");
        let service = service.with_tag("zone", "a b=ü").unwrap().with_tag("canary", "").unwrap();
        let value = encode(&service, 0x7777_5f3a_09c1);
        assert_eq!((&*key(service.name()), &*value), ("@web", "service/1 5f3a09c1 8080 failing HTTP 503\tcanary=\tzone=a b=ü"));
        assert_eq!(decode("web", &value), Some(Published { service, session: 0x5f3a_09c1 }));
    }

    #[test]
    fn largest_instance_fits_the_default_limits() {
        let service = Service::new(&"n".repeat(MAX_NAME_LEN), u16::MAX).unwrap().with_reason(&"€".repeat(100));
        let value = "v".repeat(MAX_TAG_BYTES / MAX_TAGS - 2);
        let service = (0..MAX_TAGS).fold(service, |service, i| service.with_tag(format!("{i:02}"), &value).unwrap());
        assert_eq!(key(service.name()).len(), bruit_state::Key::MAX);
        assert_eq!(encode(&service, u64::MAX).len(), bruit_state::Config::default().value);
    }

    #[test]
    fn malformed_values_are_rejected() {
        let too_large = format!("1 80 passing\tk={}", "v".repeat(MAX_TAG_BYTES));
        let headers = ["", "1", "1 80", "x 80 passing", "1 0 passing", "1 65536 passing", "1 80 well"];
        for rest in headers.into_iter().chain(["1 80 passing\tk", "1 80 passing\t=v", "1 80 passing\tk=\x1b", &too_large]) {
            assert_eq!(decode("web", &format!("{MARKER}{rest}")), None, "{rest:?}");
        }
        assert_eq!(["web", "@", "@Web", "@a.b", "@-a", "@a-1"].map(service_name), [None, None, None, None, None, Some("a-1")]);
    }
}
