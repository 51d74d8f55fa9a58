//! Key lists, by which a node removes keys within a generation.
//!
//! The keys of a node are hashed into [`BUCKETS`] buckets. To remove a key, the node publishes the
//! fingerprints of the keys that remain in its bucket. A receiver drops every older value of the
//! bucket that is not listed.
//!
//! A list replaces the previous one of its bucket. Unlike tombstones, lists therefore need no
//! garbage collection, and still correct a copy of any age. They travel as values with reserved
//! names, so that they are relayed in version order.

use crate::{Key, Value};
use bruit_proto::PeerId;

/// A node with 256 keys has lists of about 100 bytes, and 4 kB of them in total.
const BUCKETS: u64 = 32;
const NAME_PREFIX: &str = "bruit.list.";
const VALUE_PREFIX: &str = "list/1 ";
/// The hexadecimal digits of a fingerprint. With 48 bits, one removal in 10^13 is missed.
const DIGITS: usize = 12;

fn hash(key: &Key) -> u64 {
    PeerId::named(&key.namespace).0.rotate_left(1) ^ PeerId::named(&key.name).0
}

pub(crate) fn bucket(key: &Key) -> u64 {
    hash(key) % BUCKETS
}

fn fingerprint(key: &Key) -> String {
    format!("{:0DIGITS$x}", hash(key) >> (64 - 4 * DIGITS))
}

/// Returns whether peers read this value as a list of the keys that its node has not removed.
#[doc(hidden)]
pub fn is_key_list(key: &Key, value: &str) -> bool {
    listed_bucket(key, value).is_some()
}

fn listed_bucket(key: &Key, value: &str) -> Option<u64> {
    let digits = key.name.strip_prefix(NAME_PREFIX)?;
    let is_canonical = digits.len() == 2 && !digits.starts_with('+');
    if key.is_shared() || !is_canonical || !value.starts_with(VALUE_PREFIX) {
        return None;
    }
    digits.parse().ok().filter(|bucket| *bucket < BUCKETS)
}

/// Returns the list of those `keys` that are in `listed`. Returns `None` if it exceeds a value,
/// which takes 67 keys where eight are expected.
pub(crate) fn encode<'a>(
    listed: u64,
    keys: impl Iterator<Item = &'a Key>,
    version: u64,
) -> Option<(Key, Value)> {
    let mut text = VALUE_PREFIX.to_owned();
    text.extend(keys.filter(|key| bucket(key) == listed).map(fingerprint));
    let key = Key::own(&format!("{NAME_PREFIX}{listed:02}"));
    (text.len() <= Value::MAX).then(|| (key, Value { value: text.into(), version, stamp: None }))
}

/// A received key list.
pub(crate) struct KeyList<'a> {
    bucket: u64,
    version: u64,
    fingerprints: &'a [u8],
}

impl<'a> KeyList<'a> {
    pub(crate) fn decode(key: &Key, value: &'a Value) -> Option<KeyList<'a>> {
        Some(KeyList {
            bucket: listed_bucket(key, &value.value)?,
            version: value.version,
            fingerprints: &value.value.as_bytes()[VALUE_PREFIX.len()..],
        })
    }

    /// Returns whether the list shows that `key` was removed after `value` was written.
    pub(crate) fn removes(&self, key: &Key, value: &Value) -> bool {
        if value.version >= self.version || bucket(key) != self.bucket {
            return false;
        }
        let fingerprint = fingerprint(key);
        !self.fingerprints.chunks(DIGITS).any(|listed| listed == fingerprint.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_is_stable() {
        let key = Key::own("load");
        let (name, list) = encode(bucket(&key), [&key].into_iter(), 7).unwrap();
        assert_eq!(format!("{name}={}", list.value), "bruit.list.12=list/1 d1dee22a3354");
    }

    #[test]
    fn only_reserved_names_with_reserved_values_are_lists() {
        assert!(is_key_list(&Key::own("bruit.list.31"), "list/1 "));
        assert!(!is_key_list(&Key::own("bruit.list.31"), "mine"));
        assert!(!is_key_list(&Key::shared("a", "bruit.list.31"), "list/1 "));
        for name in ["bruit.list.32", "bruit.list.1", "bruit.list.+1", "bruit.list.001"] {
            assert!(!is_key_list(&Key::own(name), "list/1 "), "{name}");
        }
    }
}
