//! Format 3, which holds any instance. The *head* has its health, and either its description or the
//! hash of one that is spread over *parts*. A change of health rewrites only the head.

use super::header::{self, Header};
use super::{Content, Entry, MARKER_3, Published, hash, id_key, part_key};
use crate::service::Service;
use bruit_state::Value;

/// The largest description in a head. It leaves room for the header, the reason for the status and
/// that for one drain.
const MAX_INLINE_BYTES: usize = 440;
const PART_BYTES: usize = Value::MAX - MARKER_3.len();
/// Each byte of [`MAX_INSTANCE_BYTES`](crate::service::MAX_INSTANCE_BYTES) is encoded in fewer than
/// three on average.
const MAX_PARTS: usize = 32;
/// Ends the attributes.
const SEPARATOR: &str = "\t\t";
const INLINE: char = '=';

/// Returns the parts, followed by the head.
pub(super) fn encode(service: &Service, session: u64) -> Vec<Entry> {
    let key = id_key(service.id());
    let description = describe(service);
    let mut entries = Vec::new();
    let body = if description.len() <= MAX_INLINE_BYTES {
        format!("{INLINE}{description}")
    } else {
        let mut rest = description.as_str();
        while !rest.is_empty() {
            let (part, after) = (0..=PART_BYTES)
                .rev()
                .find_map(|at| rest.split_at_checked(at))
                .expect("a text can be split at its start");
            let value = format!("{MARKER_3}{part}");
            entries.push(Entry { key: part_key(&key, entries.len()), value });
            rest = after;
        }
        format!("{} {:016x}", entries.len(), hash(&description))
    };
    let header = header::encode(service, session);
    let attributes = header::health_attributes(service);
    entries.push(Entry { key, value: format!("{MARKER_3}{header}{attributes}{SEPARATOR}{body}") });
    entries
}

/// Decodes what follows the marker of the head in `key`. `get` returns the value of another key.
pub(super) fn decode<'a>(
    key: &str,
    text: &'a str,
    get: impl Fn(&str) -> Option<&'a str>,
) -> Option<Published<'a>> {
    let (start, body) = text.split_once(SEPARATOR)?;
    let mut fields = start.split('\t');
    let header = Header::decode(fields.next()?, fields.collect())?;
    if let Some(description) = body.strip_prefix(INLINE) {
        return Some(Published::complete(&header, parse(description, header.port)?));
    }
    let (count, expected) = body.split_once(' ')?;
    let count: usize = count.parse().ok().filter(|count| *count <= MAX_PARTS)?;
    let expected = u64::from_str_radix(expected, 16).ok()?;
    let description: Option<String> =
        (0..count).map(|index| get(&part_key(key, index))?.strip_prefix(MARKER_3)).collect();
    Some(match description.filter(|description| hash(description) == expected) {
        Some(description) => Published::complete(&header, parse(&description, header.port)?),
        None => Published { session: header.session, content: Content::Partial(header) },
    })
}

fn describe(service: &Service) -> String {
    let mut text = String::new();
    let mut push = |field: &str| text.extend([&field.len().to_string(), ":", field]);
    push(service.name());
    push(service.id());
    push(&service.verbatim_address().unwrap_or_default());
    push(&service.weight().to_string());
    push(&service.warning_weight().to_string());
    let tags = service.tag_list();
    push(&tags.len().to_string());
    for tag in &tags {
        push(tag);
    }
    push(&service.meta().iter().count().to_string());
    for (key, value) in service.meta().iter() {
        push(key);
        push(value);
    }
    text
}

/// What follows the metadata is left to later releases.
fn parse(description: &str, port: u16) -> Option<Service> {
    let mut fields = Fields(description);
    let mut service = Service::verbatim(fields.text()?, fields.text()?, port).ok()?;
    if let Some(address) = Some(fields.text()?).filter(|address| !address.is_empty()) {
        service = service.with_verbatim_address(address).ok()?;
    }
    service = service.with_weight(fields.number()?).ok()?.with_warning_weight(fields.number()?);
    let tags: Vec<&str> = (0..fields.number()?).map(|_| fields.text()).collect::<Option<_>>()?;
    let meta = (0..fields.number()?).map(|_| fields.text().zip(fields.text()));
    service.with_tag_list(tags).ok()?.with_verbatim_meta(meta.collect::<Option<_>>()?).ok()
}

/// The unread fields of a description, each as `LENGTH:TEXT`.
struct Fields<'a>(&'a str);

impl<'a> Fields<'a> {
    fn text(&mut self) -> Option<&'a str> {
        let (length, rest) = self.0.split_once(':')?;
        let (field, rest) = rest.split_at_checked(length.parse().ok()?)?;
        self.0 = rest;
        Some(field)
    }

    fn number(&mut self) -> Option<u16> {
        self.text()?.parse().ok()
    }
}
