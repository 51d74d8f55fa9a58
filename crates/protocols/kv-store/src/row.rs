use crate::key_hash::KeyHash;
use crate::version::Version;
use bruit_data_structures::Hlc;
use bruit_proto::PeerId;
use std::fmt;
use std::sync::Arc;

/// The maximum length of a key: 1 KiB.
pub const MAX_KEY: usize = 1 << 10;
/// The maximum length of a value: 1 MiB.
pub const MAX_VALUE: usize = 1 << 20;

/// A deadline that is never reached.
pub(crate) const NEVER: u64 = u64::MAX;

/// The size of a row's header: timestamp (8), writer (8), key length with the [`HAS_TTL`] flag (2),
/// and sender index (2).
const HEADER_SIZE: usize = 20;
const SENDER: std::ops::Range<usize> = 18..20;
const LIFETIME_SIZE: usize = 16;
const HAS_TTL: u16 = 1 << 15;
/// Marks a row in transit that has the id of a generation between its header and its key.
const HAS_GENERATION: u16 = 1 << 14;
const GENERATION_SIZE: usize = 8;
const KEY_FIELD: std::ops::Range<usize> = 16..18;

/// The deadlines of a value with a TTL, in milliseconds. They are stored in node time and sent as
/// remaining durations, so clock skew and clock steps do not affect a TTL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Lifetime {
    /// When the value expires.
    pub(crate) until: u64,
    /// The time until which a tombstone must be kept, because a stale replica could resurrect an
    /// older value. [`NEVER`] if an older value had no TTL.
    pub(crate) horizon: u64,
}

/// A key with its value and metadata, packed into one allocation to keep the overhead low with
/// millions of rows.
#[derive(Clone, PartialEq, Eq)]
pub struct Row(Arc<[u8]>);

impl Row {
    pub(crate) fn new(
        version: Version,
        lifetime: Option<Lifetime>,
        key: &str,
        value: &[u8],
    ) -> Row {
        let ttl_flag = if lifetime.is_some() { HAS_TTL } else { 0 };
        let deadlines = lifetime.map(|it| [it.until.to_be_bytes(), it.horizon.to_be_bytes()]);
        Row::concat(&[
            &version.at.0.to_be_bytes(),
            &version.by.0.to_be_bytes(),
            &(key.len() as u16 | ttl_flag).to_be_bytes(),
            &[0; SENDER.end - SENDER.start],
            deadlines.as_ref().map_or(&[], |deadlines| deadlines.as_flattened()),
            key.as_bytes(),
            value,
        ])
    }

    /// Joins the parts of a row in one allocation. A `Vec` would be copied into a second one.
    fn concat(parts: &[&[u8]]) -> Row {
        let size = parts.iter().map(|part| part.len()).sum();
        let mut row: Arc<[u8]> = std::iter::repeat_n(0, size).collect();
        parts.iter().fold(Arc::make_mut(&mut row), |rest, part| {
            let (target, rest) = rest.split_at_mut(part.len());
            target.copy_from_slice(part);
            rest
        });
        Row(row)
    }

    /// Returns a copy with the id of a generation, or without one if `generation` is zero.
    pub(crate) fn with_generation(self, generation: u64) -> Row {
        if self.generation() == generation {
            return self;
        }
        let mut row = self.0[..self.header_size()].to_vec();
        let mut key_field = self.key_field() & !HAS_GENERATION;
        if generation != 0 {
            key_field |= HAS_GENERATION;
            row.extend_from_slice(&generation.to_be_bytes());
        }
        row[KEY_FIELD].copy_from_slice(&key_field.to_be_bytes());
        row.extend_from_slice(&self.0[self.key_range().0..]);
        Row(row.into())
    }

    pub(crate) fn generation(&self) -> u64 {
        if self.key_field() & HAS_GENERATION == 0 { 0 } else { self.u64_at(self.header_size()) }
    }

    /// Returns a copy with a different lifetime.
    pub(crate) fn with_lifetime(&self, lifetime: Option<Lifetime>) -> Row {
        if lifetime == self.lifetime() {
            return self.clone();
        }
        Row::new(self.version(), lifetime, self.key(), self.value()).with_sender(self.sender())
    }

    /// Returns the row with its sender set to `sender`, an index into the [`Table`](crate::Table)'s
    /// list of peers.
    pub(crate) fn with_sender(self, sender: u16) -> Row {
        if self.sender() == sender {
            return self;
        }
        let mut bytes = self.0;
        Arc::make_mut(&mut bytes)[SENDER].copy_from_slice(&sender.to_be_bytes());
        Row(bytes)
    }

    /// Returns the index of the peer that sent this row, or zero if there is none.
    pub(crate) fn sender(&self) -> u16 {
        u16::from_be_bytes([self.0[SENDER.start], self.0[SENDER.start + 1]])
    }

    fn u64_at(&self, at: usize) -> u64 {
        u64::from_be_bytes(self.0[at..at + 8].try_into().expect("the slice has eight bytes"))
    }

    #[inline]
    fn key_field(&self) -> u16 {
        u16::from_be_bytes([self.0[KEY_FIELD.start], self.0[KEY_FIELD.start + 1]])
    }

    /// Returns the start and end offsets of the key.
    #[inline]
    fn key_range(&self) -> (usize, usize) {
        let generation = if self.key_field() & HAS_GENERATION == 0 { 0 } else { GENERATION_SIZE };
        let start = self.header_size() + generation;
        (start, start + usize::from(self.key_field() & !(HAS_TTL | HAS_GENERATION)))
    }

    #[inline]
    fn header_size(&self) -> usize {
        if self.key_field() & HAS_TTL == 0 { HEADER_SIZE } else { HEADER_SIZE + LIFETIME_SIZE }
    }

    /// Returns the version of the value: its timestamp and writer.
    pub fn version(&self) -> Version {
        Version { at: Hlc(self.u64_at(0)), by: PeerId(self.u64_at(8)) }
    }

    pub(crate) fn lifetime(&self) -> Option<Lifetime> {
        (self.key_field() & HAS_TTL != 0).then(|| Lifetime {
            until: self.u64_at(HEADER_SIZE),
            horizon: self.u64_at(HEADER_SIZE + 8),
        })
    }

    /// Returns the key without validating it as UTF-8.
    #[inline]
    pub fn key_bytes(&self) -> &[u8] {
        let (start, end) = self.key_range();
        &self.0[start..end]
    }

    #[inline]
    pub(crate) fn key_starts_with(&self, prefix: &str) -> bool {
        let key = self.key_bytes();
        // With AVX-512, `memcmp` takes 200 ns for the dangling pointer of an empty string.
        prefix.is_empty() || key.starts_with(prefix.as_bytes())
    }

    /// Returns the key.
    pub fn key(&self) -> &str {
        std::str::from_utf8(self.key_bytes()).expect("keys are valid UTF-8")
    }

    /// Returns the value.
    pub fn value(&self) -> &[u8] {
        &self.0[self.key_range().1..]
    }

    pub(crate) fn key_hash(&self) -> KeyHash {
        KeyHash::of(self.key())
    }
}

impl AsRef<Row> for Row {
    fn as_ref(&self) -> &Row {
        self
    }
}

impl fmt::Debug for Row {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} {} = {} bytes", self.version(), self.key(), self.value().len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_returns_the_fields_it_was_built_from() {
        let version = Version { at: Hlc(7), by: PeerId(9) };
        let lifetime = Some(Lifetime { until: 5, horizon: NEVER });
        for (lifetime, key, value) in [
            (None, "a", &b""[..]),
            (lifetime, "bucket/photos", b"n_val=3"),
            (None, &"é".repeat(512), &[0; 3]),
        ] {
            let row = Row::new(version, lifetime, key, value);
            assert_eq!(
                (row.version(), row.lifetime(), row.key(), row.value()),
                (version, lifetime, key, value)
            );
            assert_eq!(row.with_lifetime(None), Row::new(version, None, key, value));
        }
    }
}
