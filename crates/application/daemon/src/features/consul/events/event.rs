//! An event of Consul's API, and the user event that carries it.

use super::filters::{Filters, MAX_FILTER_BYTES};
use base64::prelude::{BASE64_STANDARD, Engine};
use bruit::EventId;
use bruit::proto::{Reader, mix, put_bytes};
use bruit_api::events::{CONSUL_FILTERED_PREFIX, CONSUL_UNAUTHENTICATED_PREFIX, has_consul_prefix};
use serde::{Serialize, Serializer};

/// The bits of an index that tell events with the same Lamport time apart.
const HASH_BITS: u32 = 24;

/// What the sender gives.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Content {
    pub(super) name: String,
    #[serde(serialize_with = "base64_or_null")]
    pub(super) payload: Vec<u8>,
    #[serde(flatten)]
    pub(super) filters: Filters,
}

fn base64_or_null<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    (!bytes.is_empty()).then(|| BASE64_STANDARD.encode(bytes)).serialize(serializer)
}

impl Content {
    /// Returns the name and the payload of the user event. A prefix keeps it from the handlers of
    /// its name, which apply none of these filters and trust their senders.
    pub(super) fn encode(&self, is_authenticated: bool) -> (String, Vec<u8>) {
        let mut payload = Vec::new();
        let prefix = if !self.filters.is_empty() {
            for filter in [&self.filters.node, &self.filters.service, &self.filters.tag] {
                put_bytes(&mut payload, filter.as_bytes());
            }
            CONSUL_FILTERED_PREFIX
        } else if is_authenticated && !has_consul_prefix(&self.name) {
            ""
        } else {
            CONSUL_UNAUTHENTICATED_PREFIX
        };
        payload.extend_from_slice(&self.payload);
        ([prefix, &self.name].concat(), payload)
    }

    /// Returns `None` if the filters are malformed.
    pub(super) fn decode(name: &str, payload: &[u8]) -> Option<Content> {
        let mut input = Reader::new(payload);
        let mut filters = Filters::default();
        let name = if let Some(name) = name.strip_prefix(CONSUL_FILTERED_PREFIX) {
            for filter in [&mut filters.node, &mut filters.service, &mut filters.tag] {
                *filter = input.text(MAX_FILTER_BYTES).ok()?.into();
            }
            name
        } else {
            name.strip_prefix(CONSUL_UNAUTHENTICATED_PREFIX).unwrap_or(name)
        };
        Some(Content { name: name.into(), payload: input.rest().into(), filters })
    }
}

#[derive(Serialize)]
pub(super) struct Event {
    #[serde(rename = "ID")]
    id: String,
    #[serde(flatten)]
    pub(super) content: Content,
    #[serde(rename = "Version")]
    version: u8,
    #[serde(rename = "LTime")]
    pub(super) ltime: u64,
    /// The index of a list that ends with this event.
    #[serde(skip)]
    pub(super) index: u64,
}

impl Event {
    /// Clients compute the index from the id, as the XOR of its halves. The id is chosen so that
    /// the index rises with the Lamport time, because `consul watch` starts over when it falls.
    pub(super) fn new(id: EventId, ltime: u64, content: Content) -> Event {
        let hash = mix(id.origin.0 ^ mix(id.serial.into()));
        let index = ltime.wrapping_add(1) << HASH_BITS | hash >> (u64::BITS - HASH_BITS);
        let hex = format!("{hash:016x}{:016x}", hash ^ index);
        let id = [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-");
        Event { id, content, version: 1, ltime, index }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn any_content_arrives_unchanged(
            name in "(_consul:|_consul-filtered:)?.{1,4}",
            payload: Vec<u8>,
            [node, service, tag] in prop::array::uniform3("(.{3})?"),
            is_authenticated: bool,
        ) {
            let content = Content { name, payload, filters: Filters { node, service, tag } };
            let (name, payload) = content.encode(is_authenticated);
            let is_for_handlers = is_authenticated && content.filters.is_empty();
            prop_assert!(is_for_handlers || has_consul_prefix(&name));
            prop_assert_eq!(Content::decode(&name, &payload), Some(content));
        }
    }
}
