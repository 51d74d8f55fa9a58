use crate::store::millis;
use crate::user_event::UserEvent;
use bruit_proto::{Duration, Malformed, Reader, Wire, put_varint, varint_size};
use std::sync::Arc;

/// An event in the form in which a carrier protocol transports it.
///
/// It includes the age, because a node does not deliver events that were sent before it joined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CarriedEvent {
    /// The event.
    pub event: Arc<UserEvent>,
    /// The time since the event was published. It is encoded in whole milliseconds.
    pub age: Duration,
}

/// Encoding: `age varint, ms | event`, with the event encoded as in [`Message`](crate::Message).
impl Wire for CarriedEvent {
    fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, u64::from(millis(self.age)));
        self.event.encode(out);
    }

    fn decode(input: &mut Reader<'_>) -> Result<CarriedEvent, Malformed> {
        let age = u32::try_from(input.varint()?).map_err(|_| Malformed("age too large"))?;
        Ok(CarriedEvent {
            age: Duration::from_millis(age.into()),
            event: Arc::new(UserEvent::decode(input)?),
        })
    }

    fn size(&self) -> usize {
        varint_size(u64::from(millis(self.age))) + self.event.size()
    }
}
