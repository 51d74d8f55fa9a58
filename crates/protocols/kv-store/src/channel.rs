//! The messages whose meaning depends on their sender, or on the [`Channel`] on which they arrive.

use crate::compare::Repair;
use crate::message::{Message, piece_of_update};
use crate::tree::Root;
use bruit_proto::{PeerId, StreamId};

/// The way by which a message has arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Channel {
    Datagram,
    /// A stream that is a [tunnel](crate::tunnels).
    Tunnel {
        stream: StreamId,
    },
    /// A stream with a session of anti-entropy.
    Session,
    /// A stream without another known purpose, on which a peer may [push](crate::push) items.
    Push {
        stream: StreamId,
        expects_piece: bool,
    },
}

/// What a received message means.
#[derive(Debug, PartialEq)]
pub(crate) enum Incoming {
    /// The message means what its name says.
    Plain(Message),
    /// `peer` is fetching data from another zone, on behalf of its own.
    FetchNotice { peer: PeerId },
    /// The start of a pushed item that is to be relayed up to `last` in the tree of `root`.
    ItemStart { stream: StreamId, root: Root, last: PeerId },
    /// A part of that item.
    ItemPiece(ItemPiece),
    /// The end of a stream of pushed items.
    PushEnd { stream: StreamId },
    /// The end of a tunnel.
    TunnelEnd { stream: StreamId },
}

/// The part at offset `at` of an encoded item of `size` bytes.
#[derive(Debug, PartialEq)]
pub(crate) struct ItemPiece {
    pub(crate) stream: StreamId,
    pub(crate) at: usize,
    pub(crate) size: usize,
    pub(crate) part: Vec<u8>,
}

/// Returns what `message` means on `channel`. `sender` is set if it comes from another member.
pub(crate) fn interpret(message: Message, sender: Option<PeerId>, channel: Channel) -> Incoming {
    match (message, channel) {
        (Message::UpdateNotice { root, last }, Channel::Push { stream, .. }) => {
            Incoming::ItemStart { stream, root, last }
        }
        (Message::UpdateNotice { root: Root::Writer(peer), .. }, _) if sender == Some(peer) => {
            Incoming::FetchNotice { peer }
        }
        // A large item can shrink while it waits for its stream, if its value expires.
        (Message::UpdatePiece(piece), Channel::Session | Channel::Push { .. }) => {
            interpret(Message::Repair(piece_of_update(&piece)), sender, channel)
        }
        (
            Message::Repair(Repair::Piece { at, size, bytes: part }),
            Channel::Push { stream, expects_piece: true },
        ) => Incoming::ItemPiece(ItemPiece { stream, at: at as usize, size: size as usize, part }),
        (Message::Repair(Repair::EndOfStream), Channel::Push { stream, .. }) => {
            Incoming::PushEnd { stream }
        }
        (Message::Repair(Repair::EndOfStream), Channel::Tunnel { stream }) => {
            Incoming::TunnelEnd { stream }
        }
        (message, _) => Incoming::Plain(message),
    }
}

/// Returns the message that is an [`Incoming::FetchNotice`]. No node announces its own updates in a
/// datagram, so this notice is about none.
pub(crate) fn fetch_notice(sender: PeerId, receiver: PeerId) -> Message {
    Message::UpdateNotice { root: Root::Writer(sender), last: receiver }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::message::END;
    use bruit_proto::{Reader, Wire};

    const PEER: PeerId = PeerId(7);
    const STREAM: StreamId = StreamId(3);
    const TUNNEL: Channel = Channel::Tunnel { stream: STREAM };
    const PUSH: Channel = Channel::Push { stream: STREAM, expects_piece: false };

    fn receive(message: &Message, channel: Channel) -> Incoming {
        let mut bytes = Vec::new();
        message.encode(&mut bytes);
        interpret(Message::decode(&mut Reader::new(&bytes)).unwrap(), Some(PEER), channel)
    }

    #[test]
    fn notice_depends_on_its_channel_and_sender() {
        let last = PeerId(2);
        let own = fetch_notice(PEER, last);
        let root = Root::Writer(PEER);
        assert_eq!(receive(&own, PUSH), Incoming::ItemStart { stream: STREAM, root, last });
        for channel in [Channel::Datagram, TUNNEL] {
            assert_eq!(receive(&own, channel), Incoming::FetchNotice { peer: PEER });
            let relayed = Message::UpdateNotice { root: Root::Writer(PeerId(1)), last };
            assert_eq!(receive(&relayed, channel), Incoming::Plain(relayed));
        }
    }

    #[test]
    fn piece_on_a_stream_belongs_to_an_item_of_any_size() {
        for size in [50, 50_000] {
            let piece = Message::Repair(Repair::Piece { at: 5, size, bytes: vec![9; 6] });
            let pushed = ItemPiece { stream: STREAM, at: 5, size: size as usize, part: vec![9; 6] };
            let channel = Channel::Push { stream: STREAM, expects_piece: true };
            assert_eq!(receive(&piece, channel), Incoming::ItemPiece(pushed));
            assert_eq!(receive(&piece, Channel::Session), Incoming::Plain(piece));
        }
    }

    #[test]
    fn all_streams_end_with_the_same_message() {
        assert_eq!(receive(&END, PUSH), Incoming::PushEnd { stream: STREAM });
        assert_eq!(receive(&END, TUNNEL), Incoming::TunnelEnd { stream: STREAM });
        assert_eq!(receive(&END, Channel::Session), Incoming::Plain(END));
    }
}
