use bruit_proto::{Malformed, PeerId, Reader, Record, Tags, Wire};
use std::fmt;
use std::sync::Arc;

/// A peer's identity and addresses: its encoded record, without tags and with at most two
/// addresses.
///
/// The passive view holds a hundred descriptors, and few are ever needed as a [`Record`]. Encoded,
/// they take a third of the memory.
#[derive(Clone, PartialEq, Eq)]
pub struct PeerDescriptor {
    id: PeerId,
    bytes: Arc<[u8]>,
}

/// The overhead of an `Arc` allocation, in bytes: two reference counts and 8 bytes for the
/// allocator.
const OVERHEAD: usize = 24;

impl PeerDescriptor {
    /// The maximum encoded size in bytes. Flags, a 128-byte name with its length, the session, a
    /// count and two 19-byte IPv6 addresses add up to 178, which is rounded up.
    pub const MAX: usize = 192;
    /// The maximum number of addresses in a descriptor.
    const MAX_ADDRESSES: usize = 2;

    /// Creates the descriptor of the node with this record.
    pub fn of(record: &Record) -> PeerDescriptor {
        let addresses =
            record.addresses().iter().copied().take(PeerDescriptor::MAX_ADDRESSES).collect();
        let bare = Record::new(record.name(), record.session(), addresses, Tags::default())
            .expect("a subset of a record is valid");
        let mut bytes = Vec::new();
        bare.encode(&mut bytes);
        PeerDescriptor { id: record.id(), bytes: bytes.into() }
    }

    /// Returns the peer's id.
    pub fn id(&self) -> PeerId {
        self.id
    }

    /// Decodes the descriptor into a record without tags.
    pub fn record(&self) -> Arc<Record> {
        Arc::new(
            Record::decode(&mut Reader::new(&self.bytes))
                .expect("a descriptor holds a valid encoded record"),
        )
    }

    /// Returns whether both descriptors have the same addresses.
    pub(crate) fn has_addresses_of(&self, other: &PeerDescriptor) -> bool {
        self == other || self.record().addresses() == other.record().addresses()
    }

    /// Returns the heap memory used, in bytes.
    pub(crate) fn heap(&self) -> usize {
        self.bytes.len() + OVERHEAD
    }
}

impl fmt::Debug for PeerDescriptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.record().name())
    }
}

/// Encoded like a [`Record`]. Decoding rejects a record with tags or with more than two addresses.
impl Wire for PeerDescriptor {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.bytes);
    }

    fn decode(input: &mut Reader<'_>) -> Result<PeerDescriptor, Malformed> {
        let before = input.rest();
        let record = Record::decode(input)?;
        if !record.tags().is_empty() || record.addresses().len() > PeerDescriptor::MAX_ADDRESSES {
            return Err(Malformed("trailing bytes after a peer descriptor"));
        }
        Ok(PeerDescriptor {
            id: record.id(),
            bytes: before[..before.len() - input.rest().len()].into(),
        })
    }

    fn size(&self) -> usize {
        self.bytes.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn largest_descriptor_fits_the_limit_and_omits_tags() {
        let at = (1..=8).map(|i| format!("[2001:db8::{i}]:7946").parse().unwrap()).collect();
        let record =
            Record::new(&"n".repeat(128), u64::MAX, at, [("role", "web")].into_iter().collect())
                .unwrap();
        let descriptor = PeerDescriptor::of(&record);
        assert!(
            descriptor.size() <= PeerDescriptor::MAX
                && descriptor.size() > PeerDescriptor::MAX - 16,
            "{}",
            descriptor.size()
        );
        assert_eq!(
            (descriptor.id(), descriptor.record().addresses()),
            (record.id(), &record.addresses()[..2])
        );
        assert!(descriptor.record().tags().is_empty());
        let mut encoded = Vec::new();
        record.encode(&mut encoded);
        assert_eq!(
            PeerDescriptor::decode(&mut Reader::new(&encoded)),
            Err(Malformed("trailing bytes after a peer descriptor"))
        );
    }
}
