use crate::{PeerId, Protocol, StreamId, StreamNews};

/// Writes a message down, as [`Notation::note`](crate::Notation::note) does.
pub(super) type Note<M> = fn(&M, &dyn Fn(PeerId) -> String) -> String;

/// What a site does or is told: a line of a story.
pub(super) enum Line<'a, P: Protocol> {
    Timer(&'a P::Timer),
    /// With the arrow that says whether it is lost, and the site that it is for.
    Packet(&'static str, u32, &'a [P::Message]),
    Written(StreamId, &'a P::Message),
    Stream(StreamId, StreamNews),
}

impl<P: Protocol> Line<'_, P> {
    /// With every field, as Rust prints it.
    pub(super) fn exact(&self) -> String {
        match self {
            Line::Timer(timer) => format!("timer {timer:?}"),
            Line::Packet(arrow, to, messages) => format!("{arrow} {to} {messages:?}"),
            Line::Written(stream, message) => format!("=> {stream:?} {message:?}"),
            Line::Stream(stream, news) => format!("stream {stream:?} {news:?}"),
        }
    }

    /// For people. Nodes go by `name`.
    pub(super) fn noted(&self, note: Note<P::Message>, name: &dyn Fn(PeerId) -> String) -> String {
        let words = |exact: String| exact.to_lowercase().replace('(', " ").replace(')', "");
        match self {
            Line::Timer(_) => words(self.exact()),
            Line::Packet(arrow, to, messages) => {
                let notes: Vec<String> = messages.iter().map(|message| note(message, name)).collect();
                format!("{arrow} {to}: {}", notes.join("; "))
            }
            Line::Written(stream, message) => format!("=> stream {}: {}", stream.0, note(message, name)),
            Line::Stream(stream, news) => words(format!("stream {} {news:?}", stream.0)),
        }
    }
}
