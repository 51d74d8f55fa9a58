//! The representation of an instance in endpoint state, which `docs/internals/wire.md` specifies.
//!
//! ```text
//!   @:c46662e179e6be3c = service/2 5f3a09c1 8080 passing<tab>web<tab>web-2<tab>10.1.0.7<tab>5
//!                        <tab>canary=<tab><tab>owner=ops
//!   @:c46662e179e6be3c = service/3 5f3a09c1 0 passing<tab><tab>=3:web5:web-20:1:11:11:01:0
//! ```
//!
//! Format 2 is keyed by a hash of the id. Format 3 has the same key, and is used only for what
//! format 2 cannot hold.
//!
//! The marker in the value distinguishes an instance from an application's key of the same name.
//! The session identifies the process that published it.

mod compact;
mod header;
mod multipart;
#[cfg(test)]
mod tests;

pub(super) use header::Header;

use super::Service;
use bruit_proto::{PeerId, mix};
use bruit_state::State;

const ID_PREFIX: &str = "@:";
const MARKER_2: &str = "service/2 ";
const MARKER_3: &str = "service/3 ";
const PART_SEPARATOR: char = '.';

/// Returns the key of format 2, and of the head in format 3.
pub(super) fn id_key(id: &str) -> String {
    format!("{ID_PREFIX}{:016x}", hash(id))
}

pub(super) fn part_key(head: &str, index: usize) -> String {
    format!("{head}{PART_SEPARATOR}{index}")
}

/// Returns the key of the head to which a part belongs, or else the key itself.
pub(super) fn head_key(key: &str) -> &str {
    key.split_once(PART_SEPARATOR).map_or(key, |(head, _)| head)
}

fn hash(text: &str) -> u64 {
    text.bytes().fold(0, |hash, byte| mix(hash ^ u64::from(byte)))
}

/// Returns whether one of a node's own keys could hold an instance.
pub(super) fn is_instance_key(key: &str) -> bool {
    key.starts_with(ID_PREFIX)
}

/// Returns whether peers try to decode this value of a node's own key as an instance.
pub(crate) fn is_instance(key: &str, value: &str) -> bool {
    is_instance_key(key) && (value.starts_with(MARKER_2) || value.starts_with(MARKER_3))
}

/// A key of endpoint state and its value.
pub(super) struct Entry {
    pub(super) key: String,
    pub(super) value: String,
}

/// Returns the keys of an instance, in the order in which they are written.
pub(super) fn encode(service: &Service, session: u64) -> Vec<Entry> {
    if !service.is_compact() {
        return multipart::encode(service, session);
    }
    vec![Entry { key: id_key(service.id()), value: compact::encode(service, session) }]
}

/// A decoded instance.
#[derive(Debug, PartialEq)]
pub(super) struct Published<'a> {
    session: u32,
    pub(super) content: Content<'a>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Content<'a> {
    Complete(Service),
    /// Some of the instance's keys are missing, or belong to another version of it.
    Partial(Header<'a>),
}

impl Published<'_> {
    fn complete(header: &Header<'_>, service: Service) -> Self {
        Published { session: header.session, content: Content::Complete(header.apply(service)) }
    }

    /// Returns whether the process with this session published the instance.
    pub(super) fn is_from(&self, session: u64) -> bool {
        self.session == session as u32
    }

    pub(super) fn service(&self) -> Option<&Service> {
        match &self.content {
            Content::Complete(service) => Some(service),
            Content::Partial(_) => None,
        }
    }
}

/// Decodes the instance in one of a node's own keys, whose values `get` returns. Returns `None` if
/// the value is malformed, exceeds a limit, or is a part.
fn decode<'a>(key: &str, get: impl Fn(&str) -> Option<&'a str>) -> Option<Published<'a>> {
    if !is_instance_key(key) || head_key(key) != key {
        return None;
    }
    let value = get(key)?;
    let published = match value.strip_prefix(MARKER_2) {
        Some(text) => compact::decode(text),
        None => multipart::decode(key, value.strip_prefix(MARKER_3)?, get),
    };
    published.filter(|it| it.service().is_none_or(|service| id_key(service.id()) == key))
}

/// Returns the instance in one key of a node.
pub(super) fn read<'a>(state: &'a State, node: PeerId, key: &str) -> Option<Published<'a>> {
    decode(key, |key| state.get(node, key).map(|held| &*held.value))
}

/// Returns the instance with this id in the state of a node.
pub(super) fn find<'a>(state: &'a State, node: PeerId, id: &str) -> Option<Published<'a>> {
    read(state, node, &id_key(id))
        .filter(|it| it.service().is_none_or(|service| service.id() == id))
}

/// Returns the instances in the state of a node.
pub(super) fn all(state: &State, node: PeerId) -> impl Iterator<Item = Published<'_>> {
    own_values(state, node).filter_map(move |(key, _)| read(state, node, key))
}

/// Returns the keys of a node that are not shared, with their values.
fn own_values(state: &State, node: PeerId) -> impl Iterator<Item = (&str, &str)> {
    let values = state.endpoint(node).into_iter().flat_map(|endpoint| endpoint.values());
    values.filter(|(key, _)| !key.is_shared()).map(|(key, held)| (&*key.name, &*held.value))
}
