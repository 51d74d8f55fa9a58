use bruit_data_structures::Position;
use bruit_proto::{Malformed, Reader, Wire};
use siphasher::sip128::{Hasher128, SipHasher24};
use std::fmt;
use std::hash::Hasher;

/// The 128-bit hash of a key, which identifies the key compactly in anti-entropy and in tombstones.
///
/// The hash is stable across nodes and releases: SipHash-2-4-128 with an all-zero key (Aumasson and
/// Bernstein 2012). The chance of any collision among ten billion keys is about one in 10^18.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KeyHash(pub u128);

impl KeyHash {
    /// Returns the hash of `key`.
    pub fn of(key: &str) -> KeyHash {
        let mut hasher = SipHasher24::new();
        hasher.write(key.as_bytes());
        KeyHash(hasher.finish128().as_u128())
    }

    /// Returns the position of this key in hash order.
    pub(crate) fn position(self) -> Position {
        Position((self.0 >> 64) as u64, self.0 as u64)
    }

    pub(crate) fn at(position: Position) -> KeyHash {
        KeyHash(u128::from(position.0) << 64 | u128::from(position.1))
    }
}

impl Wire for KeyHash {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.0.to_be_bytes());
    }

    fn decode(input: &mut Reader<'_>) -> Result<KeyHash, Malformed> {
        Ok(KeyHash(u128::from_be_bytes(input.array()?)))
    }

    fn size(&self) -> usize {
        16
    }
}

impl fmt::Debug for KeyHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Hashes are stored on disk and sent to peers, so they must never change. Each expected value
    /// is the output of `printf KEY | openssl mac -macopt hexkey:00000000000000000000000000000000
    /// SIPHASH`, read as a little-endian integer.
    #[test]
    fn hash_matches_known_values() {
        assert_eq!(KeyHash::of("a"), KeyHash(0x2573_cd0e_8904_c4e6_bea0_379c_744e_ccff));
        assert_eq!(
            KeyHash::of("bucket/photos"),
            KeyHash(0xaf57_71ea_24d9_8c94_2a3e_068c_3ef1_4c5e)
        );
    }

    #[test]
    fn hash_round_trips_through_a_position() {
        let hash = KeyHash::of("a");
        assert_eq!(KeyHash::at(hash.position()), hash);
    }
}
