use bruit_data_structures::{Hlc, Version};
use bruit_proto::{Malformed, PeerId, Reader, Wire, put_varint, varint_size};
use std::fmt::Debug;
use std::sync::Arc;

/// The key of an item in a [`Database`](crate::Database). It must be short enough for several to
/// fit in a packet.
pub trait Key: Copy + Ord + Debug + Wire {
    /// Returns a uniformly distributed 64-bit hash that is the same on all nodes.
    /// [`bruit_proto::mix`] of any hash is suitable.
    fn key_hash(self) -> u64;
}

/// The content of an item.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Body<V> {
    /// A value.
    Value(V),
    /// A death certificate (Demers et al. 1987, section 2), with the retention sites that keep it
    /// after other nodes discard it.
    Deleted(Arc<[PeerId]>),
}

/// An item of a [`Database`](crate::Database).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry<K, V> {
    /// The item's key and timestamp.
    pub version: Version<K>,
    /// The value or death certificate.
    pub body: Body<V>,
}

impl<K, V> Entry<K, V> {
    /// The maximum number of retention sites of a certificate. More than about a dozen add no
    /// safety.
    pub const SITES: usize = 16;

    /// Creates a value with the timestamp `at`.
    pub fn value(key: K, at: Hlc, value: V) -> Self {
        Entry { version: Version::new(key, at), body: Body::Value(value) }
    }

    /// Creates a death certificate with the timestamp `at`. The first [`SITES`](Entry::SITES) of
    /// `sites` are its retention sites.
    ///
    /// Choose a few at random. The item can be resurrected only if all of them are lost.
    pub fn deleted(key: K, at: Hlc, sites: &[PeerId]) -> Self {
        let sites = &sites[..sites.len().min(Entry::<K, V>::SITES)];
        Entry { version: Version::new(key, at), body: Body::Deleted(sites.into()) }
    }

    /// Returns `true` if this is a death certificate.
    pub fn is_deleted(&self) -> bool {
        matches!(self.body, Body::Deleted(_))
    }
}

const VALUE: u8 = 0;

/// Layout: the version, then either zero and the value, or the number of retention sites plus one
/// and eight bytes for each site.
impl<K: Wire, V: Wire> Wire for Entry<K, V> {
    fn encode(&self, out: &mut Vec<u8>) {
        self.version.encode(out);
        match &self.body {
            Body::Value(value) => {
                out.push(VALUE);
                value.encode(out);
            }
            Body::Deleted(sites) => {
                put_varint(out, sites.len() as u64 + 1);
                for site in sites.iter() {
                    out.extend(site.0.to_be_bytes());
                }
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        let version = Version::decode(input)?;
        let body = match input.u8()? {
            VALUE => Body::Value(V::decode(input)?),
            sites if usize::from(sites) <= Entry::<K, V>::SITES + 1 => Body::Deleted(
                (1..sites).map(|_| input.u64().map(PeerId)).collect::<Result<_, _>>()?,
            ),
            _ => return Err(Malformed("too many retention sites")),
        };
        Ok(Entry { version, body })
    }

    fn size(&self) -> usize {
        self.version.size()
            + match &self.body {
                Body::Value(value) => 1 + value.size(),
                Body::Deleted(sites) => varint_size(sites.len() as u64 + 1) + 8 * sites.len(),
            }
    }
}
