//! What both formats have in common: the process, the port and the health of an instance.

use crate::service::{Service, Status};

const WARNING: char = 'w';
const DRAIN_REASON: char = 'd';
const NODE_DRAIN_REASON: char = 'n';

/// Returns the fields that follow the marker. The names of the statuses are equally long, so that a
/// failure needs no additional room.
pub(super) fn encode(service: &Service, session: u64) -> String {
    let status = match service.status() {
        Status::Passing | Status::Warning => "passing",
        Status::Failing => "failing",
        Status::Draining => "drained",
    };
    let mut text = format!("{:08x} {} {status}", session as u32, service.port());
    text.extend(service.reason().into_iter().flat_map(|reason| [" ", reason]));
    text
}

/// Returns the attributes that complete the status.
pub(super) fn health_attributes(service: &Service) -> String {
    attribute(WARNING, service.has_warning().then_some(""))
        + &attribute(DRAIN_REASON, service.drain_reason())
        + &attribute(NODE_DRAIN_REASON, service.node_drain_reason())
}

/// Returns an optional field, which its first letter identifies.
pub(super) fn attribute(letter: char, value: Option<impl std::fmt::Display>) -> String {
    value.map(|value| format!("\t{letter}{value}")).unwrap_or_default()
}

/// A decoded header, with the attributes of its value.
#[derive(Debug, PartialEq)]
pub(in crate::service) struct Header<'a> {
    pub(super) session: u32,
    pub(super) port: u16,
    status: Status,
    reason: &'a str,
    attributes: Vec<&'a str>,
}

impl<'a> Header<'a> {
    /// Returns `None` if the header is malformed.
    pub(super) fn decode(text: &'a str, attributes: Vec<&'a str>) -> Option<Header<'a>> {
        let mut words = text.splitn(4, ' ');
        Some(Header {
            session: u32::from_str_radix(words.next()?, 16).ok()?,
            port: words.next()?.parse().ok()?,
            status: match words.next()? {
                "passing" => Status::Passing,
                "failing" => Status::Failing,
                "drained" => Status::Draining,
                _ => return None,
            },
            reason: words.next().unwrap_or_default(),
            attributes,
        })
    }

    pub(super) fn attribute(&self, letter: char) -> Option<&'a str> {
        self.attributes.iter().find_map(|field| field.strip_prefix(letter))
    }

    pub(in crate::service) fn is_serving(&self) -> bool {
        self.status.is_serving()
    }

    /// Returns the instance with the health that this header reports.
    pub(in crate::service) fn apply(&self, service: Service) -> Service {
        let text = |letter| self.attribute(letter).unwrap_or_default();
        let has_warning = self.status != Status::Failing && self.attribute(WARNING).is_some();
        let status = if has_warning { Status::Warning } else { self.status };
        let service = service.with_status(status).with_reason(self.reason);
        match self.status {
            Status::Draining => service.drained(text(DRAIN_REASON), text(NODE_DRAIN_REASON)),
            _ => service,
        }
    }
}
