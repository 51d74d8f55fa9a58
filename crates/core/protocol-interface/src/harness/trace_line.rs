use crate::{PeerId, Protocol, StreamEvent, StreamId};

/// A function that formats a message, such as [`Notation::note`](crate::Notation::note).
pub(crate) type Note<M> = fn(&M, &dyn Fn(PeerId) -> String) -> String;

/// One event at a site, as a line of the trace.
pub(super) enum Line<'a, P: Protocol> {
    Timer(&'a P::Timer),
    /// An arrow (`->` if delivered, `-x` if lost), the destination site and the messages.
    Packet(&'static str, u32, &'a [P::Message]),
    Written(StreamId, &'a P::Message),
    Stream(StreamId, StreamEvent),
}

impl<P: Protocol> Line<'_, P> {
    /// Formats the line with `Debug`, including every field.
    pub(super) fn exact(&self) -> String {
        match self {
            Line::Timer(timer) => format!("timer {timer:?}"),
            Line::Packet(arrow, to, messages) => format!("{arrow} {to} {messages:?}"),
            Line::Written(stream, message) => format!("=> {stream:?} {message:?}"),
            Line::Stream(stream, event) => format!("stream {stream:?} {event:?}"),
        }
    }

    /// Formats the line in readable notation. `name` supplies the names of nodes.
    pub(super) fn readable(
        &self,
        note: Note<P::Message>,
        name: &dyn Fn(PeerId) -> String,
    ) -> String {
        let words = |exact: String| exact.to_lowercase().replace('(', " ").replace(')', "");
        match self {
            Line::Timer(_) => words(self.exact()),
            Line::Packet(arrow, to, messages) => {
                let notes: Vec<String> =
                    messages.iter().map(|message| note(message, name)).collect();
                format!("{arrow} {to}: {}", notes.join("; "))
            }
            Line::Written(stream, message) => {
                format!("=> stream {}: {}", stream.0, note(message, name))
            }
            Line::Stream(stream, event) => words(format!("stream {} {event:?}", stream.0)),
        }
    }
}
