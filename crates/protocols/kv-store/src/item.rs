use crate::key_hash::KeyHash;
use crate::row::{Lifetime, MAX_KEY, MAX_VALUE, NEVER, Row};
use crate::version::Version;
use bruit_data_structures::Hlc;
use bruit_proto::{Malformed, PeerId, Reader, Wire, put_bytes, put_varint, varint_size};

/// One version of one key: the id of an [`Item`] in anti-entropy and in acknowledgement requests.
pub(crate) type KeyVersion = bruit_data_structures::Version<KeyHash>;

/// A tombstone. It is permanent, or lasts until no replica can still hold an older value of the
/// key.
#[doc(alias = "tombstone")]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Gone {
    /// The version of the delete, or of the value that expired.
    pub stamp: Version,
    /// When the tombstone may be dropped, in milliseconds: node time on disk, time remaining on the
    /// wire. `None` if permanent.
    pub(crate) until: Option<u64>,
    /// See [`Item::generation`].
    generation: u64,
}

impl Gone {
    pub(crate) fn new(stamp: Version, until: Option<u64>) -> Gone {
        Gone { stamp, until, generation: 0 }
    }
}

/// The unit of replication: a value or a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Item {
    /// A key and its value.
    Value(Row),
    /// A tombstone. It identifies its key by hash only.
    Gone(KeyHash, Gone),
}

impl Item {
    /// Returns the item's key hash, timestamp and writer, which identify it in anti-entropy.
    pub fn version(&self) -> KeyVersion {
        match self {
            Item::Value(row) => key_version(row.key_hash(), row.version()),
            Item::Gone(hash, tombstone) => key_version(*hash, tombstone.stamp),
        }
    }

    /// Returns the value, which is empty for a tombstone.
    pub(crate) fn value(&self) -> &[u8] {
        match self {
            Item::Value(row) => row.value(),
            Item::Gone(..) => &[],
        }
    }

    /// Returns the id of the sender's generation if the item is within its horizon, or else zero.
    pub(crate) fn generation(&self) -> u64 {
        match self {
            Item::Value(row) => row.generation(),
            Item::Gone(_, tombstone) => tombstone.generation,
        }
    }

    pub(crate) fn with_generation(self, generation: u64) -> Item {
        match self {
            Item::Value(row) => Item::Value(row.with_generation(generation)),
            Item::Gone(hash, tombstone) => Item::Gone(hash, Gone { generation, ..tombstone }),
        }
    }

    /// Returns `true` if the item's key keeps an entry until a purge.
    pub(crate) fn is_permanent(&self) -> bool {
        match self {
            Item::Value(row) => row.lifetime().is_none_or(|lifetime| lifetime.horizon == NEVER),
            Item::Gone(_, tombstone) => tombstone.until.is_none(),
        }
    }

    /// Encodes everything that precedes the bytes of the [value](Item::value).
    pub(crate) fn encode_head(&self, out: &mut Vec<u8>) {
        let mut put_header = |flags: u8, version: Version| {
            let generation = self.generation();
            out.push(flags | if generation == 0 { 0 } else { HAS_GENERATION });
            out.extend_from_slice(&version.at.0.to_be_bytes());
            out.extend_from_slice(&version.by.0.to_be_bytes());
            if generation != 0 {
                out.extend_from_slice(&generation.to_be_bytes());
            }
        };
        match self {
            Item::Value(row) => {
                let lifetime = row.lifetime();
                put_header(if lifetime.is_some() { HAS_TTL } else { 0 }, row.version());
                if let Some(Lifetime { until, horizon }) = lifetime {
                    put_varint(out, until);
                    // Offset by one, so that `NEVER` wraps to zero and has the shortest encoding.
                    put_varint(out, horizon.wrapping_add(1));
                }
                put_bytes(out, row.key_bytes());
                put_varint(out, row.value().len() as u64);
            }
            Item::Gone(hash, tombstone) => {
                put_header(
                    TOMBSTONE | if tombstone.until.is_some() { HAS_TTL } else { 0 },
                    tombstone.stamp,
                );
                if let Some(until) = tombstone.until {
                    put_varint(out, until);
                }
                hash.encode(out);
            }
        }
    }

    /// Returns a received item's remaining TTL in milliseconds: zero for a tombstone, `u64::MAX`
    /// for a value without a TTL.
    pub(crate) fn remaining(&self) -> u64 {
        match self {
            Item::Value(row) => row.lifetime().map_or(u64::MAX, |lifetime| lifetime.until),
            Item::Gone(..) => 0,
        }
    }

    /// Returns `true` if a received item is a value whose TTL is running.
    pub(crate) fn has_ttl(&self) -> bool {
        (1..u64::MAX).contains(&self.remaining())
    }
}

pub(crate) fn key_version(hash: KeyHash, version: Version) -> KeyVersion {
    KeyVersion::new(hash, version.at).by(version.by)
}

/// Returns `true` if `key` is valid: 1 to [`MAX_KEY`] bytes without control characters.
pub(crate) fn is_valid_key(key: &str) -> bool {
    (1..=MAX_KEY).contains(&key.len()) && !key.chars().any(char::is_control)
}

const TOMBSTONE: u8 = 1;
const HAS_TTL: u8 = 2;
const HAS_GENERATION: u8 = 4;

/// Layout: a flags byte, 16 bytes of timestamp and writer, and optionally the generation and the
/// remaining lifetime. A value continues with its length-prefixed key and value, a tombstone with
/// the key hash.
impl Wire for Item {
    fn encode(&self, out: &mut Vec<u8>) {
        self.encode_head(out);
        out.extend_from_slice(self.value());
    }

    fn decode(input: &mut Reader<'_>) -> Result<Item, Malformed> {
        let flags = input.u8()?;
        let version = Version { at: Hlc(input.u64()?), by: PeerId(input.u64()?) };
        if flags & !(TOMBSTONE | HAS_TTL | HAS_GENERATION) != 0 {
            return Err(Malformed("unknown item format"));
        }
        let generation = if flags & HAS_GENERATION == 0 { 0 } else { input.u64()? };
        if flags & HAS_GENERATION != 0 && generation == 0 {
            return Err(Malformed("invalid generation"));
        }
        let until = if flags & HAS_TTL == 0 { None } else { Some(input.varint()?) };
        if flags & TOMBSTONE != 0 {
            return Ok(Item::Gone(
                KeyHash::decode(input)?,
                Gone { stamp: version, until, generation },
            ));
        }
        let lifetime = until
            .map(|until| Ok(Lifetime { until, horizon: input.varint()?.wrapping_sub(1) }))
            .transpose()?;
        let key = input.text(MAX_KEY)?;
        if !is_valid_key(key) {
            return Err(Malformed("invalid key"));
        }
        let row = Row::new(version, lifetime, key, input.bytes(MAX_VALUE)?);
        Ok(Item::Value(row.with_generation(generation)))
    }

    fn size(&self) -> usize {
        let prefixed_size = |text: &[u8]| varint_size(text.len() as u64) + text.len();
        let header = if self.generation() == 0 { 17 } else { 25 };
        header
            + match self {
                Item::Value(row) => {
                    let lifetime = row.lifetime().map_or(0, |lifetime| {
                        varint_size(lifetime.until) + varint_size(lifetime.horizon.wrapping_add(1))
                    });
                    lifetime + prefixed_size(row.key_bytes()) + prefixed_size(row.value())
                }
                Item::Gone(_, tombstone) => 16 + tombstone.until.map_or(0, varint_size),
            }
    }
}
