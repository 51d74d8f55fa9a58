//! The frames that arrive on a link.

use super::Node;
use bruit_proto::{Malformed, Protocol, Reader, StreamId, Wire};
use bruit_wire::{LinkMessage, take_message};

/// Returns whether the first frame of a stream opens a link.
pub(super) fn opens_link(body: &[u8]) -> bool {
    matches!(take_message(&mut Reader::new(body)), Ok(Some(LinkMessage::Open { .. })))
}

impl<P: Protocol> Node<P>
where
    P::Message: Wire,
{
    /// Adds the datagrams of a link's frame to `packets`. They are handled later, because replies
    /// need the stream's channel, which is in use while frames are read.
    pub(super) fn read_link_frame(
        &mut self,
        link: StreamId,
        body: &[u8],
        packets: &mut Vec<Vec<u8>>,
    ) -> Result<(), Malformed> {
        let mut input = Reader::new(body);
        while !input.is_empty() {
            match take_message(&mut input)? {
                Some(LinkMessage::Open { session }) => self.effects.on_link_opened(link, session),
                Some(LinkMessage::Packet(bytes)) => packets.push(bytes.into_owned()),
                None => self.effects.counters.drop().unknown_message += 1,
            }
        }
        if let Some(stream) = self.effects.streams.get(link) {
            stream.keep_link(self.effects.now);
        }
        Ok(())
    }

    pub(super) fn receive_on_link(&mut self, link: StreamId, packets: &[Vec<u8>]) {
        for bytes in packets {
            let Some(from) = self.effects.link_source(link) else { return };
            self.effects.counters.links_mut().packets_received += 1;
            self.open_packet(from, Some(link), bytes);
        }
    }
}
