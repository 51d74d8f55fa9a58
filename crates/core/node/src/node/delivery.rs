//! Passes the messages of a datagram or frame to the protocol, unless another cluster has sent it.

use super::Node;
use bruit_proto::boundary::Mark;
use bruit_proto::{Origin, Protocol, Reader, Wire};
use bruit_wire::take_message;

impl<P: Protocol> Node<P>
where
    P::Message: Wire,
{
    /// Delivers each message in `body` as one turn, and returns whether all were understood.
    ///
    /// Unknown messages are skipped. A malformed message makes the rest unreadable, so the rest is
    /// dropped.
    pub(super) fn deliver(&mut self, origin: Origin, body: &[u8]) -> bool {
        let mut input = Reader::new(body);
        let stream = origin.path.stream();
        let was_foreign =
            stream.and_then(|id| self.effects.streams.get(id)).is_some_and(|it| it.is_foreign);
        let mut is_foreign = was_foreign || self.effects.refuses(Mark::take(&mut input));
        let mut has_delivered = false;
        let mut all_understood = true;
        while !input.is_empty() {
            let message = take_message::<P::Message>(&mut input);
            is_foreign |= stream.is_some() && self.effects.refuses(Mark::take(&mut input));
            match message {
                Ok(Some(message)) if is_foreign && !message.crosses_boundary() => {}
                Ok(Some(message)) => {
                    has_delivered = true;
                    self.turn(|p, cx| p.on_message(cx, origin, message));
                }
                Ok(None) => {
                    self.effects.counters.drop().unknown_message += 1;
                    all_understood = false;
                }
                Err(why) => {
                    self.effects.reject_from(origin.peer, None, why.0);
                    return false;
                }
            }
        }
        if is_foreign && !was_foreign {
            // Answering an answer would never end.
            if !has_delivered {
                self.turn(|p, cx| p.on_foreign_input(cx, origin));
            }
            if let Some((id, stream)) =
                stream.and_then(|id| Some((id, self.effects.streams.get(id)?)))
            {
                stream.is_foreign = true;
                stream.close();
                self.effects.touch(id);
            }
        }
        all_understood
    }
}
