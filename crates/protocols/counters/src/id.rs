//! The ids of counters, and maps that are keyed by them.

use bruit_proto::mix;
use indexmap::IndexMap;
use ring::digest::{Context, SHA256};
use std::hash::{BuildHasher, Hash, Hasher};

/// Identifies a counter without revealing its key: 96 bits of the SHA-256 hash of its name and key.
///
/// Clients choose keys, so they must be unable to find one with the id of another client's. Against
/// a million known keys, that takes 2^76 attempts. The hash has no secret, which a key rotation
/// would change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct CounterId(pub [u8; 12]);

impl CounterId {
    /// Returns the id of the counter `name` for `key`.
    pub fn new(name: &str, key: &[u8]) -> CounterId {
        let mut hash = Context::new(&SHA256);
        hash.update(&(name.len() as u32).to_be_bytes());
        hash.update(name.as_bytes());
        hash.update(key);
        CounterId(*hash.finish().as_ref().first_chunk().expect("the hash has 32 bytes"))
    }
}

impl Hash for CounterId {
    fn hash<H: Hasher>(&self, state: &mut H) {
        state.write(&self.0[..8]);
    }
}

/// A hash map in the order of insertion. Nothing is ever removed, so an index is a stable cursor.
pub(crate) type IdMap<T> = IndexMap<CounterId, T, Salt>;

/// Scatters ids by a number that clients do not know, so that they cannot crowd a bucket.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Salt(pub(crate) u64);

impl BuildHasher for Salt {
    type Hasher = Salt;

    fn build_hasher(&self) -> Salt {
        *self
    }
}

impl Hasher for Salt {
    fn write(&mut self, bytes: &[u8]) {
        let word = bytes.first_chunk().expect("an id writes eight bytes");
        self.0 = mix(self.0 ^ u64::from_le_bytes(*word));
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes of different releases must agree on ids. The value is from `sha256sum`.
    #[test]
    fn id_is_the_start_of_a_sha_256_hash() {
        let hex: String = CounterId::new("api", b"key").0.map(|it| format!("{it:02x}")).concat();
        assert_eq!(hex, "115d9767416983e3c7d7bd8b");
        assert_ne!(CounterId::new("ap", b"ikey"), CounterId::new("api", b"key"));
    }
}
