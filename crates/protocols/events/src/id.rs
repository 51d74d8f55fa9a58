//! Event ids and their total order.

use bruit_proto::{Malformed, PeerId, Reader, Wire, mix, put_varint, varint_size};
use std::fmt;
use std::str::FromStr;

/// Returns whether a node can have this id. Ids in messages are rejected otherwise.
pub(crate) fn is_node(peer: PeerId) -> bool {
    peer != PeerId::NONE && !peer.is_contact()
}

/// The unique id of an event.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EventId {
    /// The node that published the event.
    pub origin: PeerId,
    /// The origin's sequence number for the event. It starts at a random value in each process.
    pub serial: u32,
}

/// Formats the id as `origin.serial` in hexadecimal, which [`FromStr`] parses.
impl fmt::Display for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}.{:x}", self.origin.0, self.serial)
    }
}

/// The error returned when a string is not a valid [`EventId`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid event id: expected two hexadecimal numbers, such as 1f2e3d.4c5b6a")]
pub struct ParseEventIdError;

impl FromStr for EventId {
    type Err = ParseEventIdError;

    fn from_str(text: &str) -> Result<EventId, ParseEventIdError> {
        let (origin, serial) = text.split_once('.').ok_or(ParseEventIdError)?;
        let origin = u64::from_str_radix(origin, 16).map(PeerId).map_err(|_| ParseEventIdError)?;
        Ok(EventId {
            origin,
            serial: u32::from_str_radix(serial, 16).map_err(|_| ParseEventIdError)?,
        })
    }
}

impl fmt::Debug for EventId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}.{:x}", self.origin, self.serial)
    }
}

/// An event's id and Lamport time. Stamps order all events: by Lamport time, then by origin and
/// serial.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Stamp {
    /// The Lamport time at which the event was published.
    pub ltime: u64,
    /// The event's id.
    pub id: EventId,
}

impl Stamp {
    /// Returns by how many serials this event follows `earlier`, or `None` if it is not a later
    /// event of the same process.
    ///
    /// A process advances its clock by at least one for each serial. The next process starts at a
    /// random serial, so it is mistaken for its predecessor with a probability of (difference of
    /// the Lamport times) / 2^32.
    pub fn serials_since(&self, earlier: &Stamp) -> Option<u32> {
        let serials = self.id.serial.wrapping_sub(earlier.id.serial);
        let is_successor = (1..=self.ltime.checked_sub(earlier.ltime)?).contains(&serials.into());
        (is_successor && self.id.origin == earlier.id.origin).then_some(serials)
    }

    /// Returns a 64-bit hash of the stamp.
    pub fn hash(&self) -> u64 {
        mix(self.id.origin.0 ^ mix(self.ltime ^ mix(u64::from(self.id.serial))))
    }
}

/// Encoding: `ltime varint | origin 8 | serial 4`.
impl Wire for Stamp {
    fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.ltime);
        out.extend_from_slice(&self.id.origin.0.to_be_bytes());
        out.extend_from_slice(&self.id.serial.to_be_bytes());
    }

    fn decode(input: &mut Reader<'_>) -> Result<Stamp, Malformed> {
        let ltime = input.varint()?;
        let origin = PeerId(input.u64()?);
        if !is_node(origin) {
            return Err(Malformed("invalid event origin"));
        }
        Ok(Stamp { ltime, id: EventId { origin, serial: input.u32()? } })
    }

    fn size(&self) -> usize {
        varint_size(self.ltime) + 12
    }
}

impl fmt::Debug for Stamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{:?}", self.ltime, self.id)
    }
}

#[cfg(feature = "serde")]
bruit_proto::serde_as_text!(EventId);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_round_trip_through_strings() {
        let id = EventId { origin: PeerId::named("node-001"), serial: 0xDEAD_BEEF };
        assert_eq!(id.to_string().parse(), Ok(id));
        assert_eq!(id.to_string(), format!("{id:?}"));
        ["", "1", "1.", ".1", "1.2.3", "x.1", "1.123456789"]
            .iter()
            .for_each(|bad| assert_eq!(bad.parse::<EventId>(), Err(ParseEventIdError)));
    }
}
