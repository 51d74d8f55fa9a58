use bruit_proto::{Malformed, PeerId, Reader, Record, Tags, Wire};
use std::fmt;
use std::sync::Arc;

/// Who a node is and where: its record without tags and with two addresses at most, as it is written down.
///
/// A reserve holds a hundred of them, of which few are ever needed as a [`Record`]; so written they take a third of the memory.
#[derive(Clone, PartialEq, Eq)]
pub struct Card {
    id: PeerId,
    bytes: Arc<[u8]>,
}

/// What an `Arc` takes beside its bytes: two counts, and 8 bytes of the allocator's.
const OVERHEAD: usize = 24;

impl Card {
    /// The most bytes of one: flags, a name of 128 with its length, a session, a count, two IPv6 addresses of 19; 178, rounded up.
    pub const MAX: usize = 192;
    /// Addresses that are passed on.
    const ADDRESSES: usize = 2;

    /// Of the node with this record.
    pub fn of(record: &Record) -> Card {
        let addresses = record.addresses().iter().copied().take(Card::ADDRESSES).collect();
        let bare = Record::new(record.name(), record.session(), addresses, Tags::default()).expect("less than a record");
        let mut bytes = Vec::new();
        bare.encode(&mut bytes);
        Card { id: record.id(), bytes: bytes.into() }
    }

    /// Whose it is.
    pub fn id(&self) -> PeerId {
        self.id
    }

    /// As a record, without tags.
    pub fn record(&self) -> Arc<Record> {
        Arc::new(Record::decode(&mut Reader::new(&self.bytes)).expect("a card is a record, written or read before"))
    }

    /// Whether both cards have the same addresses.
    pub(crate) fn has_addresses_of(&self, other: &Card) -> bool {
        self == other || self.record().addresses() == other.record().addresses()
    }

    /// What it takes in memory beside itself, in bytes.
    pub(crate) fn heap(&self) -> usize {
        self.bytes.len() + OVERHEAD
    }
}

impl fmt::Debug for Card {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.record().name())
    }
}

/// As its record. One that has tags, or more than is passed on, is refused.
impl Wire for Card {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.bytes);
    }

    fn decode(input: &mut Reader<'_>) -> Result<Card, Malformed> {
        let before = input.rest();
        let record = Record::decode(input)?;
        if !record.tags().is_empty() || record.addresses().len() > Card::ADDRESSES {
            return Err(Malformed("more than a card says"));
        }
        Ok(Card { id: record.id(), bytes: before[..before.len() - input.rest().len()].into() })
    }

    fn size(&self) -> usize {
        self.bytes.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_is_within_its_bound_and_tags_stay_at_home() {
        let at = (1..=8).map(|i| format!("[2001:db8::{i}]:7946").parse().unwrap()).collect();
        let record = Record::new(&"n".repeat(128), u64::MAX, at, [("role", "web")].into_iter().collect()).unwrap();
        let card = Card::of(&record);
        assert!(card.size() <= Card::MAX && card.size() > Card::MAX - 16, "{}", card.size());
        assert_eq!((card.id(), card.record().addresses()), (record.id(), &record.addresses()[..2]));
        assert!(card.record().tags().is_empty());
        let mut whole = Vec::new();
        record.encode(&mut whole);
        assert_eq!(Card::decode(&mut Reader::new(&whole)), Err(Malformed("more than a card says")));
    }
}
