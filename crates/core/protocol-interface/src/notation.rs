use crate::peer::PeerId;

/// Formats messages for people, as in traces and `bruit decode`.
///
/// Messages identify peers by id, so the caller supplies their names. Text from the network is not
/// escaped; escape it before printing it to a terminal.
pub trait Notation {
    /// Returns the protocol and message type, such as `swim.ping`.
    fn kind(&self) -> &'static str;

    /// Formats the message on one line in the notation of the literature: `ping 12`,
    /// `suspect n3:4 by n7`.
    fn note(&self, name: &dyn Fn(PeerId) -> String) -> String;
}
