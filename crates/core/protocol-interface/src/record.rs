use crate::mix;
use crate::peer::PeerId;
use crate::wire::{Malformed, Reader, Wire, put_bytes, put_varint};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

/// A node's key-value tags, sorted by key, with unique keys.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Tags(Vec<(String, String)>);

impl Tags {
    /// The maximum total size of all keys and values: 512 bytes, as in Serf.
    pub const MAX: usize = 512;

    /// Returns the value of a tag.
    pub fn get(&self, key: &str) -> Option<&str> {
        self.0.iter().find(|x| x.0 == key).map(|x| x.1.as_str())
    }

    /// Iterates over the tags in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(k, v)| (k.as_str(), v.as_str()))
    }

    /// Returns the total size of all keys and values, in bytes.
    pub fn size(&self) -> usize {
        self.0.iter().map(|(k, v)| k.len() + v.len()).sum()
    }

    /// Returns whether there are no tags.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl<K: Into<String>, V: Into<String>> FromIterator<(K, V)> for Tags {
    /// If a key repeats, its last value wins.
    fn from_iter<I: IntoIterator<Item = (K, V)>>(pairs: I) -> Self {
        let map: std::collections::BTreeMap<String, String> =
            pairs.into_iter().map(|(k, v)| (k.into(), v.into())).collect();
        Tags(map.into_iter().collect())
    }
}

/// A member's name, session, addresses and tags. A record is immutable and has the same encoding on
/// every node.
#[derive(Clone, PartialEq, Eq)]
pub struct Record {
    name: Box<str>,
    session: u64,
    addresses: Addresses,
    tags: Option<Box<Tags>>,
    digest: u64,
}

/// A member's addresses. The common case of a single address needs no allocation.
#[derive(Clone, PartialEq, Eq)]
enum Addresses {
    One(SocketAddr),
    Many(Box<[SocketAddr]>),
}

static NO_TAGS: Tags = Tags(Vec::new());

/// The error for an invalid name, address list or set of tags in a [`Record`].
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadRecord {
    /// The name is empty or longer than 128 bytes.
    #[error(
        "invalid node name {0:?}: it is {len} bytes long; use 1 to {max} bytes",
        len = .0.len(), max = Record::MAX_NAME
    )]
    Name(String),
    /// The number of addresses is not between 1 and 8.
    #[error("cannot advertise {0} addresses; use 1 to {max}", max = Record::MAX_ADDRESSES)]
    Addresses(usize),
    /// The total size of the tags, in bytes, exceeds [`Tags::MAX`].
    #[error(
        "tags are too large: {0} bytes in total; shorten them to at most {max}",
        max = Tags::MAX
    )]
    Tags(usize),
}

impl Record {
    /// The maximum length of a name, in bytes of UTF-8.
    pub const MAX_NAME: usize = 128;
    /// The maximum number of addresses that a member advertises.
    pub const MAX_ADDRESSES: usize = 8;

    /// Creates a record. `session` is a random number drawn at process start, and `addresses` are
    /// in order of preference.
    ///
    /// # Errors
    /// [`BadRecord`] if the name, addresses or tags are outside their limits.
    pub fn new(
        name: &str,
        session: u64,
        addresses: Vec<SocketAddr>,
        tags: Tags,
    ) -> Result<Record, BadRecord> {
        if name.is_empty() || name.len() > Record::MAX_NAME {
            return Err(BadRecord::Name(name.into()));
        }
        if addresses.is_empty() || addresses.len() > Record::MAX_ADDRESSES {
            return Err(BadRecord::Addresses(addresses.len()));
        }
        if tags.size() > Tags::MAX {
            return Err(BadRecord::Tags(tags.size()));
        }
        let addresses = match addresses[..] {
            [one] => Addresses::One(one),
            _ => Addresses::Many(addresses.into()),
        };
        let tags = (!tags.is_empty()).then(|| Box::new(tags));
        let mut record = Record { name: name.into(), session, addresses, tags, digest: 0 };
        let mut bytes = Vec::new();
        record.encode(&mut bytes);
        record.digest = bytes.chunks(8).fold(0, |h, chunk| {
            let mut word = [0; 8];
            word[..chunk.len()].copy_from_slice(chunk);
            mix(h ^ u64::from_le_bytes(word)).wrapping_add(chunk.len() as u64)
        });
        Ok(record)
    }

    /// Returns a copy of the record with different tags.
    ///
    /// # Errors
    /// [`BadRecord::Tags`] if the tags exceed [`Tags::MAX`].
    pub fn with_tags(&self, tags: Tags) -> Result<Record, BadRecord> {
        Record::new(&self.name, self.session, self.addresses().to_vec(), tags)
    }

    /// Returns the member's name, which is unique in the cluster.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the member's id, the hash of its name.
    pub fn id(&self) -> PeerId {
        PeerId::named(&self.name)
    }

    /// Returns the random number that identifies the member's process. It changes at each start.
    pub fn session(&self) -> u64 {
        self.session
    }

    /// Returns the member's addresses in order of preference. There is at least one.
    pub fn addresses(&self) -> &[SocketAddr] {
        match &self.addresses {
            Addresses::One(address) => std::slice::from_ref(address),
            Addresses::Many(addresses) => addresses,
        }
    }

    /// Returns the member's tags.
    pub fn tags(&self) -> &Tags {
        self.tags.as_deref().unwrap_or(&NO_TAGS)
    }

    /// Returns a hash of the entire record, which is the same on every node.
    pub fn digest(&self) -> u64 {
        self.digest
    }
}

impl fmt::Debug for Record {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{:x}@{}", self.name, self.session, self.addresses()[0])?;
        self.tags().iter().try_for_each(|(k, v)| write!(f, " {k}={v}"))
    }
}

const V6: u8 = 0x10;
const TAGS: u8 = 0x20;

/// ```text
/// flags 1 (low nibble: addresses; 0x10: some are IPv6; 0x20: tags follow)
/// | name: len, bytes
/// | session 8
/// | per address: [0x10: family 1 (4 or 6)] ip 4 or 16, port 2
/// | [0x20: count, then key and value, len and bytes each]
/// ```
impl Wire for Record {
    fn encode(&self, out: &mut Vec<u8>) {
        let v6 = self.addresses().iter().any(SocketAddr::is_ipv6);
        let tags = !self.tags().is_empty();
        out.push(
            self.addresses().len() as u8 | if v6 { V6 } else { 0 } | if tags { TAGS } else { 0 },
        );
        put_bytes(out, self.name.as_bytes());
        out.extend_from_slice(&self.session.to_be_bytes());
        for address in self.addresses() {
            if v6 {
                out.push(if address.is_ipv6() { 6 } else { 4 });
            }
            match address.ip() {
                IpAddr::V4(ip) => out.extend_from_slice(&ip.octets()),
                IpAddr::V6(ip) => out.extend_from_slice(&ip.octets()),
            }
            out.extend_from_slice(&address.port().to_be_bytes());
        }
        if tags {
            put_varint(out, self.tags().0.len() as u64);
            for (key, value) in &self.tags().0 {
                put_bytes(out, key.as_bytes());
                put_bytes(out, value.as_bytes());
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Record, Malformed> {
        let flags = input.u8()?;
        if flags & !(V6 | TAGS | 0x0F) != 0 {
            return Err(Malformed("record with unknown flags"));
        }
        let name = input.text(Record::MAX_NAME)?;
        let session = input.u64()?;
        let addresses =
            (0..flags & 0x0F).map(|_| address(input, flags & V6 != 0)).collect::<Result<_, _>>()?;
        let mut tags = Tags::default();
        if flags & TAGS != 0 {
            // A pair takes at least two bytes, so the input length bounds this loop. Sizes are
            // checked below.
            for _ in 0..input.varint()? {
                let pair = (input.text(Tags::MAX)?.to_owned(), input.text(Tags::MAX)?.to_owned());
                if tags.0.last().is_some_and(|last| last.0 >= pair.0) || tags.size() > Tags::MAX {
                    return Err(Malformed("tags unsorted or too long"));
                }
                tags.0.push(pair);
            }
            if tags.is_empty() {
                return Err(Malformed("member record with an empty tag list"));
            }
        }
        Record::new(name, session, addresses, tags)
            .map_err(|_| Malformed("invalid name, addresses or tags in a member record"))
    }
}

fn address(input: &mut Reader<'_>, tagged: bool) -> Result<SocketAddr, Malformed> {
    let ip: IpAddr = match if tagged { input.u8()? } else { 4 } {
        4 => Ipv4Addr::from(input.array::<4>()?).into(),
        6 => Ipv6Addr::from(input.array::<16>()?).into(),
        _ => return Err(Malformed("unknown address family")),
    };
    Ok(SocketAddr::new(ip, input.u16()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round_trip(record: &Record) -> usize {
        let mut out = Vec::new();
        record.encode(&mut out);
        let mut input = Reader::new(&out);
        assert_eq!(Record::decode(&mut input).as_ref(), Ok(record));
        assert!(input.is_empty());
        for cut in 0..out.len() {
            assert!(Record::decode(&mut Reader::new(&out[..cut])).is_err(), "cut at {cut}");
        }
        out.len()
    }

    #[test]
    fn round_trips() {
        let v4: SocketAddr = "10.0.0.1:7946".parse().unwrap();
        let v6: SocketAddr = "[::1]:7946".parse().unwrap();
        let tags: Tags = [("role", "web"), ("dc", "eu")].into_iter().collect();
        assert_eq!(round_trip(&Record::new("node-001", 7, vec![v4], Tags::default()).unwrap()), 24);
        round_trip(&Record::new("é", u64::MAX, vec![v6, v4], tags).unwrap());
    }

    #[test]
    fn new_rejects_values_outside_the_limits() {
        let at = vec!["10.0.0.1:1".parse().unwrap()];
        assert!(matches!(Record::new("", 1, at.clone(), Tags::default()), Err(BadRecord::Name(_))));
        let long: Tags = [("k", "v".repeat(512))].into_iter().collect();
        assert_eq!(Record::new("a", 1, at, long), Err(BadRecord::Tags(513)));
    }
}
