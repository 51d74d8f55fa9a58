//! User events, and the form in which Consul sends them.

use super::DecodeError;
use super::msgpack::{Reader, text};
use crate::UserEvent;

/// The largest number of events in a view, which is the default size of Serf's event buffer. Older
/// events are dropped.
pub(super) const MAX_EVENTS: usize = 512;

/// The prefix of the events from `consul event`. Consul's own events, such as `consul:new-leader`,
/// have a text payload.
const CONSUL_USER_EVENT: &[u8] = b"consul:event:";

/// A user event as it is on the wire. Events are ordered by time.
#[derive(Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct RawEvent<'a> {
    time: u64,
    name: &'a [u8],
    payload: &'a [u8],
}

impl<'a> RawEvent<'a> {
    pub(super) fn decode(time: u64, reader: &mut Reader<'a>) -> Result<RawEvent<'a>, DecodeError> {
        let mut event = RawEvent { time, ..RawEvent::default() };
        reader.map(|key, value| match key {
            b"Name" => value.bytes().map(|name| event.name = name),
            b"Payload" => value.bytes().map(|payload| event.payload = payload),
            _ => value.skip(),
        })?;
        Ok(event)
    }

    /// Returns the event with the name and payload that its sender passed to `serf event` or
    /// `consul event`.
    pub(super) fn to_user_event(&self) -> UserEvent {
        let (name, payload) = self.unwrap_consul().unwrap_or((self.name, self.payload));
        UserEvent { time: self.time, name: text(name), payload: text(payload) }
    }

    /// Consul wraps the payload in a map, with an id and filters.
    fn unwrap_consul(&self) -> Option<(&'a [u8], &'a [u8])> {
        let name = self.name.strip_prefix(CONSUL_USER_EVENT)?;
        let mut payload = &[][..];
        let mut reader = Reader(self.payload);
        reader
            .map(|key, value| {
                if key == b"p" { value.bytes().map(|bytes| payload = bytes) } else { value.skip() }
            })
            .ok()?;
        Some((name, payload))
    }
}
