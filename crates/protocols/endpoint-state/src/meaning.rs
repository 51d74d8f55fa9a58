//! The messages whose meaning depends on their sender, on their channel or on the receiver's state,
//! so that decoding alone cannot tell it.

use crate::exchange::MAX_ID;
use crate::message::{Ack, Ack2, Message, RangeChecksums};
use crate::state::{Phase, State};
use bruit_proto::{Origin, PeerId};

/// What a [`Message`] means to the node that receives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Meaning {
    /// The checksum of the [dormant](crate::dormant) nodes that the sender's next SYN omits.
    OmittedChecksum { sum: u64 },
    /// The reply of a seed that is in its own [shadow round](crate::shadow), and has no state yet.
    Starting,
    /// Asks a node with a lower id to be the sender's parent in the [tree](crate::tree).
    LinkRequest,
    /// Accepts a child.
    LinkAccepted,
    /// Starts an exchange [on a stream](crate::catch_up), with the checksum of all ids from
    /// `cursor` on.
    Compare { cursor: PeerId, checksum: u32 },
    /// Ends a stream.
    End,
    /// A message that needs no translation.
    Plain(Message),
}

impl Meaning {
    pub(crate) fn encode(self) -> Message {
        match self {
            Meaning::OmittedChecksum { sum } => Message::Checksum { sum },
            Meaning::Starting | Meaning::LinkRequest | Meaning::LinkAccepted => Message::Signal,
            Meaning::Compare { cursor, checksum } => {
                let parts = vec![(MAX_ID, checksum)];
                Message::RangeChecksums(RangeChecksums { first: cursor, parts })
            }
            Meaning::End => Message::Ack2(Ack2::default()),
            Meaning::Plain(message) => message,
        }
    }
}

impl State {
    /// Returns what a message means if it arrives now from this origin.
    pub(crate) fn interpret(&self, from: Origin, message: Message) -> Meaning {
        if let Some(stream) = from.path.stream() {
            let awaits_ack2 = self.session_on(stream).is_some_and(|it| it.awaits_ack2());
            return match message {
                Message::RangeChecksums(ref sums) => match sums.parts[..] {
                    [(MAX_ID, checksum)] => Meaning::Compare { cursor: sums.first, checksum },
                    _ => Meaning::Plain(message),
                },
                Message::Ack2(ack2) if ack2.deltas.is_empty() && !awaits_ack2 => Meaning::End,
                message => Meaning::Plain(message),
            };
        }
        let is_starting = matches!(self.phase, Phase::Shadow(_));
        let has_tree = self.tree.is_enabled();
        match message {
            Message::Checksum { sum } if self.config.beats() => Meaning::OmittedChecksum { sum },
            Message::Signal | Message::NotLinked | Message::Batch { .. } if is_starting => {
                Meaning::Starting
            }
            // A node outside the tree reads the tree's messages as ACKs.
            Message::Signal | Message::NotLinked if !has_tree => {
                Meaning::Plain(Message::Ack(Ack::default()))
            }
            Message::Batch { deltas } if !has_tree => {
                Meaning::Plain(Message::Ack(Ack { deltas, ..Ack::default() }))
            }
            Message::Signal if from.peer > Some(self.me) => Meaning::LinkRequest,
            Message::Signal => Meaning::LinkAccepted,
            message => Meaning::Plain(message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;
    use crate::wiki::{node, turn};
    use bruit_proto::{Path, Protocol, StreamId};
    use std::sync::Arc;

    fn started(config: Config) -> State {
        let mut state = State::new(PeerId(5), Arc::new(config));
        state.set_seeds(&[PeerId(4)]);
        turn(&mut state, |state, cx| {
            state.on_start(cx);
            state.enable_tree(cx);
        });
        state
    }

    #[track_caller]
    fn check(state: &State, sender: u64, stream: Option<StreamId>, meaning: Meaning) {
        let from = Origin { peer: Some(PeerId(sender)), path: Path::new(0, stream) };
        assert_eq!(state.interpret(from, meaning.clone().encode()), meaning);
    }

    #[test]
    fn order_of_the_ids_tells_a_link_request_from_an_acceptance() {
        let state = started(Config::default());
        check(&state, 6, None, Meaning::LinkRequest);
        check(&state, 4, None, Meaning::LinkAccepted);
        check(&state, 4, None, Meaning::Plain(Message::Checksum { sum: 7 }));
    }

    #[test]
    fn heartbeats_give_signals_and_checksums_other_meanings() {
        let state = started(Config::phi());
        check(&state, 4, None, Meaning::Starting);
        check(&state, 4, None, Meaning::OmittedChecksum { sum: 7 });
    }

    #[test]
    fn empty_ack2_ends_a_stream_unless_it_answers_an_ack() {
        let mut state = node(5, &[(5, 1_900_000_000, 5)]);
        let stream = Some(StreamId::default());
        check(&state, 4, stream, Meaning::Compare { cursor: PeerId(9), checksum: 7 });
        check(&state, 4, stream, Meaning::End);
        turn(&mut state, |state, cx| state.catch_up(cx, PeerId(4)));
        check(&state, 4, stream, Meaning::End);

        let from = Origin { peer: Some(PeerId(4)), path: Path::new(0, stream) };
        let syn = Message::Syn(state.syn(PeerId(1), MAX_ID));
        turn(&mut state, |state, cx| state.on_stream_message(cx, from, StreamId::default(), syn));
        check(&state, 4, stream, Meaning::Plain(Message::Ack2(Ack2::default())));
    }
}
