use crate::Undelivered;
use bruit_proto::{Malformed, Notation, PeerId, Reader, Wire, put_bytes};

/// The port of the application's direct messages.
pub const APPLICATION_PORT: u8 = 0;
/// The port of the direct messages that drain a member of the ring.
pub const DRAIN_PORT: u8 = 1;
/// The port of the requests and answers of queries.
pub const QUERY_PORT: u8 = 2;
/// The port of key rotation.
pub const KEY_ROTATION_PORT: u8 = 3;

/// An application message from one member to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectMessage {
    /// The number of the receiver's inbox.
    pub port: u8,
    /// The payload, of at most [`DirectMessage::MAX`] bytes.
    pub payload: Vec<u8>,
}

impl DirectMessage {
    /// The maximum payload size in bytes: half of a stream's buffer.
    pub const MAX: usize = 32 * 1024;

    /// Checks the payload size.
    ///
    /// # Errors
    /// [`Undelivered::TooLarge`] if the payload exceeds [`DirectMessage::MAX`].
    pub fn check(&self) -> Result<(), Undelivered> {
        if self.payload.len() > DirectMessage::MAX {
            Err(Undelivered::TooLarge(self.payload.len()))
        } else {
            Ok(())
        }
    }
}

/// A wire message of [`Unicast`](crate::Unicast).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Message {
    /// A direct message. Encoded as tag 118, the port, the payload's length as a varint, and the
    /// payload.
    Direct(DirectMessage),
    /// The receiver's reply. Encoded as tag 119, then 1 if accepted or 0 if refused. The same
    /// bytes also offer to keep a connection, accept that offer, and end such a connection.
    Ack {
        /// Whether the message was placed in an inbox.
        accepted: bool,
    },
}

const DIRECT_MESSAGE: u8 = 118;
const ACK: u8 = 119;

impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Direct(DirectMessage { port, payload }) => {
                out.extend([DIRECT_MESSAGE, *port]);
                put_bytes(out, payload);
            }
            Message::Ack { accepted } => out.extend([ACK, u8::from(*accepted)]),
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Message, Malformed> {
        match input.u8()? {
            DIRECT_MESSAGE => Ok(Message::Direct(DirectMessage {
                port: input.u8()?,
                payload: input.bytes(DirectMessage::MAX)?.into(),
            })),
            ACK => match input.u8()? {
                accepted @ 0..=1 => Ok(Message::Ack { accepted: accepted == 1 }),
                _ => Err(Malformed("invalid acknowledgement of a direct message")),
            },
            _ => Err(Malformed::UNKNOWN),
        }
    }
}

impl Notation for Message {
    fn kind(&self) -> &'static str {
        match self {
            Message::Direct(_) => "unicast.direct",
            Message::Ack { .. } => "unicast.ack",
        }
    }

    fn note(&self, _: &dyn Fn(PeerId) -> String) -> String {
        match self {
            Message::Direct(DirectMessage { port, payload }) => {
                format!("direct message to port {port}, {} B", payload.len())
            }
            Message::Ack { accepted: true } => "accepted, or keep the connection".into(),
            Message::Ack { accepted: false } => "refused, or end of the connection".into(),
        }
    }
}
