//! The messages of kept connections. They are encoded as acknowledgements, whose meaning depends on
//! the [`Role`] of the node that receives them.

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

/// What a [`Message`] means to the node that receives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    /// A direct message.
    Direct(DirectMessage),
    /// The outcome of the oldest direct message that has none yet.
    Ack { accepted: bool },
    /// The initiator's offer to keep the connection, which follows its first message.
    Offer,
    /// The responder's acceptance of the offer, which follows its first acknowledgement.
    Acceptance,
    /// The initiator's last message on a connection that it has offered to keep.
    End,
}

impl Meaning {
    /// Returns what `message` means to a node that has `role` on its stream.
    pub(crate) fn new(message: Message, role: Role) -> Meaning {
        match message {
            Message::Direct(direct) => Meaning::Direct(direct),
            Message::Ack { accepted } => match role {
                Role::Initiator { awaits_acceptance: true } if accepted => Meaning::Acceptance,
                Role::Initiator { .. } => Meaning::Ack { accepted },
                Role::Responder if accepted => Meaning::Offer,
                Role::Responder => Meaning::End,
            },
        }
    }

    pub(crate) fn encode(self) -> Message {
        match self {
            Meaning::Direct(direct) => Message::Direct(direct),
            Meaning::Ack { accepted } => Message::Ack { accepted },
            Meaning::Offer | Meaning::Acceptance => Message::Ack { accepted: true },
            Meaning::End => Message::Ack { accepted: false },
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
        for (meaning, receiver, expected) in [
            (Meaning::Offer, Role::Responder, [119, 1]),
            (Meaning::End, Role::Responder, [119, 0]),
            (Meaning::Acceptance, offering, [119, 1]),
            (Meaning::Ack { accepted: false }, offering, [119, 0]),
            (Meaning::Ack { accepted: true }, sending, [119, 1]),
            (Meaning::Ack { accepted: false }, sending, [119, 0]),
        ] {
            let message = meaning.clone().encode();
            let mut bytes = Vec::new();
            message.encode(&mut bytes);
            assert_eq!(bytes, expected);
            assert_eq!(Meaning::new(message, receiver), meaning);
        }
    }
}
