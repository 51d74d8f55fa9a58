//! Format 2, which holds an instance in one value.

use super::header::{self, Header, attribute};
use super::{MARKER_2, Published};
use crate::service::definition::{find_malformed, is_name, join_tag};
use crate::service::{Address, MAX_ID_LEN, Service};
use bruit_proto::Tags;

/// The maximum total size of the name, id, address, tags and metadata in format 2. With 96 bytes
/// for the header and the reason, 74 for the weight and the separators, and 30 for attributes, it
/// fits the 800 bytes of a value of endpoint state.
pub(super) const MAX_BYTES: usize = 600;

/// The maximum number of tags, and of metadata entries, in format 2.
pub(super) const MAX_TAGS: usize = 16;

const WARNING_WEIGHT: char = 'v';
const TAG_ORDER: char = 'o';
const ADDRESS_SPELLING: char = 'a';

fn can_encode(pairs: &Tags) -> bool {
    pairs.iter().count() <= MAX_TAGS && find_malformed(pairs.iter()).is_none()
}

/// Returns the position of each listed tag in the map as a hexadecimal digit, or `None` if the map
/// lacks one or spells it differently.
fn tag_order(list: &[String], tags: &Tags) -> Option<String> {
    let sorted: Vec<String> = tags.iter().map(join_tag).collect();
    let digit = |tag| char::from_digit(sorted.iter().position(|other| other == tag)? as u32, 16);
    list.iter().map(digit).collect()
}

impl Service {
    /// Returns whether format 2 can hold the instance. This does not depend on its health.
    pub(in crate::service) fn is_compact(&self) -> bool {
        let address = self.address().map_or(0, |address| address.to_string().len())
            + self.address_spelling().map_or(0, str::len);
        let pairs = self.tags().size() + self.meta().size();
        self.name().len() + self.id().len() + address + pairs <= MAX_BYTES
            && self.port() != 0
            && is_name(self.name())
            && self.id().len() <= MAX_ID_LEN
            && !matches!(self.address(), Some(Address::Other(_)))
            && can_encode(self.meta())
            && self.has_plain_tags()
    }

    /// Returns whether a map holds each tag unchanged. A proxy could otherwise get a route without
    /// its authentication.
    fn has_plain_tags(&self) -> bool {
        can_encode(self.tags())
            && self
                .explicit_tags()
                .is_none_or(|list| list.len() <= MAX_TAGS && tag_order(list, self.tags()).is_some())
    }
}

pub(super) fn encode(service: &Service, session: u64) -> String {
    let header = header::encode(service, session);
    let tags = encode_pairs(service.tags());
    let order = service.explicit_tags().and_then(|list| tag_order(list, service.tags()));
    let attributes = header::health_attributes(service)
        + &attribute(WARNING_WEIGHT, Some(service.warning_weight()).filter(|weight| *weight != 1))
        + &attribute(TAG_ORDER, order)
        + &attribute(ADDRESS_SPELLING, service.address_spelling());
    let value = format!(
        "{MARKER_2}{header}\t{}\t{}\t{}\t{}{tags}\t{}\t{attributes}",
        service.name(),
        service.id(),
        service.address().map(Address::to_string).unwrap_or_default(),
        service.weight(),
        encode_pairs(service.meta()),
    );
    value.trim_end_matches('\t').into()
}

fn encode_pairs(pairs: &Tags) -> String {
    pairs.iter().flat_map(|(key, value)| ["\t", key, "=", value]).collect()
}

/// Decodes what follows the marker of format 2. An empty field ends the tags, and another the
/// metadata.
pub(super) fn decode(text: &str) -> Option<Published<'_>> {
    let mut fields = text.split('\t');
    let [header, name, id, address, weight] = std::array::from_fn(|_| fields.next());
    let mut section = || decode_pairs(fields.by_ref().take_while(|field| !field.is_empty()));
    let tags = section()?;
    let meta = section()?;
    let header = Header::decode(header?, fields.collect())?;

    let mut service = Service::new(name?, header.port).ok()?.with_id(id?).ok()?;
    service = service.with_weight(weight?.parse().ok()?).ok()?;
    service = service.with_tags(&tags).ok()?.with_all_meta(&meta).ok()?;
    if let Some(spelling) = header.attribute(ADDRESS_SPELLING) {
        service = service.with_verbatim_address(spelling).ok()?;
    } else if let Some(address) = address.filter(|address| !address.is_empty()) {
        service = service.with_address(address).ok()?;
    }
    if let Some(weight) = header.attribute(WARNING_WEIGHT) {
        service = service.with_warning_weight(weight.parse().ok()?);
    }
    if let Some(order) = header.attribute(TAG_ORDER) {
        let tag = |digit: char| tags.get(digit.to_digit(16)? as usize).copied().map(join_tag);
        service =
            service.with_tag_list(order.chars().map(tag).collect::<Option<Vec<_>>>()?).ok()?;
    }
    service.is_compact().then(|| Published::complete(&header, service))
}

fn decode_pairs<'a>(fields: impl Iterator<Item = &'a str>) -> Option<Vec<(&'a str, &'a str)>> {
    fields.map(|field| field.split_once('=')).collect()
}
