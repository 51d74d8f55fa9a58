use crate::message::take_message;
use bruit_proto::boundary::Mark;
use bruit_proto::{Malformed, Notation, PeerId, Reader, Wire};

/// A message formatted for display.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// The result of [`Notation::kind`], or `unknown` for a skipped message.
    pub kind: &'static str,
    /// The result of [`Notation::note`].
    pub text: String,
}

/// Decodes the concatenated messages of a packet or frame. Skips unknown messages, and stops at the
/// first invalid one.
pub fn messages<M: Wire>(body: &[u8]) -> Vec<M> {
    let mut input = Reader::new(body);
    let mut messages = Vec::new();
    while !input.is_empty() {
        Mark::take(&mut input);
        let Ok(message) = take_message(&mut input) else { break };
        messages.extend(message);
    }
    messages
}

/// Formats the concatenated messages of a packet or frame. If a message is invalid, also returns
/// its offset and the error; the messages after it cannot be read.
pub fn notes<M: Wire + Notation>(
    body: &[u8],
    name: &dyn Fn(PeerId) -> String,
) -> (Vec<Note>, Option<(usize, Malformed)>) {
    let mut input = Reader::new(body);
    let mut notes = Vec::new();
    while !input.is_empty() {
        if Mark::take(&mut input).is_some() {
            notes.push(Note { kind: "cluster", text: "cluster mark".into() });
            continue;
        }
        let at = body.len() - input.rest().len();
        match take_message::<M>(&mut input) {
            Ok(Some(message)) => {
                notes.push(Note { kind: message.kind(), text: message.note(name) })
            }
            Ok(None) => {
                let bytes = body.len() - at - input.rest().len();
                notes.push(Note { kind: "unknown", text: format!("unknown, {bytes} bytes") });
            }
            Err(error) => return (notes, Some((at, error))),
        }
    }
    (notes, None)
}
