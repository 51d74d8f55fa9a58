//! Encodes and decodes the messages of kept connections, which are disguised as acknowledgements.
//!
//! Their meaning depends on the [`Role`] of the node that receives them. They are listed in
//! [`bruit_proto::reserved`].

use crate::{DirectMessage, Message};

/// The local node's role on a stream.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Role {
    /// The node has opened the stream to send messages.
    Initiator {
        /// Whether its first message has been acknowledged, and its offer is still open.
        awaits_acceptance: bool,
    },
    /// The node expects no acknowledgement on the stream.
    Responder,
}

/// A [`Message`] without its disguise.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Decoded {
    /// A direct message.
    Direct(DirectMessage),
    /// The outcome of the oldest direct message that has none yet.
    Ack { taken: bool },
    /// The initiator's offer to keep the connection, which follows its first message.
    Offer,
    /// The responder's acceptance of the offer, which follows its first acknowledgement.
    Acceptance,
    /// The initiator's last message on a connection that it has offered to keep.
    End,
}

impl Decoded {
    /// Returns what `message` means to a node that has `role` on its stream.
    pub(crate) fn new(message: Message, role: Role) -> Decoded {
        match message {
            Message::Letter(direct) => Decoded::Direct(direct),
            Message::Ack { taken } => match role {
                Role::Initiator { awaits_acceptance: true } if taken => Decoded::Acceptance,
                Role::Initiator { .. } => Decoded::Ack { taken },
                Role::Responder if taken => Decoded::Offer,
                Role::Responder => Decoded::End,
            },
        }
    }

    pub(crate) fn encode(self) -> Message {
        match self {
            Decoded::Direct(direct) => Message::Letter(direct),
            Decoded::Ack { taken } => Message::Ack { taken },
            Decoded::Offer | Decoded::Acceptance => Message::Ack { taken: true },
            Decoded::End => Message::Ack { taken: false },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::Wire;

    #[test]
    fn kept_connections_are_negotiated_with_acknowledgements() {
        let sending = Role::Initiator { awaits_acceptance: false };
        let offering = Role::Initiator { awaits_acceptance: true };
        for (decoded, receiver, expected) in [
            (Decoded::Offer, Role::Responder, [119, 1]),
            (Decoded::End, Role::Responder, [119, 0]),
            (Decoded::Acceptance, offering, [119, 1]),
            (Decoded::Ack { taken: false }, offering, [119, 0]),
            (Decoded::Ack { taken: true }, sending, [119, 1]),
            (Decoded::Ack { taken: false }, sending, [119, 0]),
        ] {
            let message = decoded.clone().encode();
            let mut bytes = Vec::new();
            message.encode(&mut bytes);
            assert_eq!(bytes, expected);
            assert_eq!(Decoded::new(message, receiver), decoded);
        }
    }
}
