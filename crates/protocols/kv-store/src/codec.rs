//! Encodes and decodes the messages that are disguised as an older [`Message`].
//!
//! Their meaning depends on the [`Channel`] on which they arrive. [`bruit_proto::reserved`] lists
//! them all. The reserved values within a handshake belong to [`origin`](crate::origin), and the
//! probe for range checksums to [`compare`](crate::compare).

use crate::message::Message;
use bruit_antientropy as antientropy;
use bruit_proto::reserved::KV_RECEIPT_SIZE;
use bruit_proto::{PeerId, StreamId};

const HEADER_SIZE: usize = 4;
/// The bytes of a piece besides its part of the update: its tags, its offset and size, its length,
/// and the header.
pub(crate) const PIECE_OVERHEAD: usize = 3 + 8 + 2 + HEADER_SIZE;

/// The last message of a stream. It also ends or refuses a session of anti-entropy.
pub(crate) const END: Message = Message::Repair(antientropy::Message::Over(false));

/// The way by which a message has arrived.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Channel {
    /// A datagram from another member.
    Datagram { peer: PeerId },
    /// A stream that is a [tunnel](crate::tunnels).
    Tunnel { stream: StreamId },
    /// A stream without another known purpose, on which a peer may [push](crate::push) items.
    Push { stream: StreamId, expects_piece: bool },
    /// A session of anti-entropy, or a datagram from any other sender. Neither has disguises.
    Other,
}

/// A received message without its disguise.
#[derive(Debug, PartialEq)]
pub(crate) enum Incoming {
    /// A message that has no disguise.
    Plain(Message),
    /// A part of an update that the receiver must [confirm](crate::receipts).
    UpdatePiece(Piece),
    /// The confirmation of a complete update.
    Receipt { peer: PeerId, header: Header },
    /// The start of a large item that is to be relayed up to `last` in the tree of `root`.
    ItemStart { stream: StreamId, root: PeerId, last: PeerId },
    /// A part of that item.
    ItemPiece(ItemPiece),
    /// The end of a stream of pushed items.
    PushEnd { stream: StreamId },
    /// A message that a tunnel has carried in place of a datagram.
    Tunnelled(Message),
    /// The end of a tunnel.
    TunnelEnd { stream: StreamId },
}

/// Identifies one transmission of an update.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    pub(crate) id: u16,
    /// The sender's clock in milliseconds, modulo 2^16. The receipt returns it, which measures the
    /// round trip.
    pub(crate) sent: u16,
}

/// The part at offset `at` of an encoded update of `size` bytes.
#[derive(Debug, PartialEq)]
pub(crate) struct Piece {
    pub(crate) from: PeerId,
    pub(crate) header: Header,
    pub(crate) at: usize,
    pub(crate) size: usize,
    pub(crate) part: Vec<u8>,
}

/// The part at offset `at` of an encoded item of `size` bytes.
#[derive(Debug, PartialEq)]
pub(crate) struct ItemPiece {
    pub(crate) stream: StreamId,
    pub(crate) at: usize,
    pub(crate) size: usize,
    pub(crate) part: Vec<u8>,
}

/// Returns what `message` means on `channel`.
pub(crate) fn decode(message: Message, channel: Channel) -> Incoming {
    match channel {
        Channel::Datagram { peer } => decode_datagram(message, peer),
        Channel::Tunnel { stream } if message == END => Incoming::TunnelEnd { stream },
        Channel::Tunnel { .. } => Incoming::Tunnelled(message),
        Channel::Push { stream, expects_piece } => decode_push(message, stream, expects_piece),
        Channel::Other => Incoming::Plain(message),
    }
}

fn decode_datagram(message: Message, peer: PeerId) -> Incoming {
    let Message::Repair(antientropy::Message::Piece { at, size, ref bytes }) = message else {
        return Incoming::Plain(message);
    };
    let Some((&[a, b, c, d], part)) = bytes.split_first_chunk::<HEADER_SIZE>() else {
        return Incoming::Plain(message);
    };
    let header = Header { id: u16::from_be_bytes([a, b]), sent: u16::from_be_bytes([c, d]) };
    if size == KV_RECEIPT_SIZE {
        return Incoming::Receipt { peer, header };
    }
    let part = part.to_vec();
    Incoming::UpdatePiece(Piece { from: peer, header, at: at as usize, size: size as usize, part })
}

fn decode_push(message: Message, stream: StreamId, expects_piece: bool) -> Incoming {
    match message {
        Message::Tell(root, last, items) if items.is_empty() => {
            Incoming::ItemStart { stream, root, last }
        }
        Message::Repair(antientropy::Message::Piece { at, size, bytes: part }) if expects_piece => {
            Incoming::ItemPiece(ItemPiece { stream, at: at as usize, size: size as usize, part })
        }
        message if message == END => Incoming::PushEnd { stream },
        message => Incoming::Plain(message),
    }
}

/// Encodes an [`Incoming::UpdatePiece`]: an anti-entropy piece whose bytes start with the header.
pub(crate) fn update_piece(header: Header, at: usize, size: usize, part: &[u8]) -> Message {
    let bytes = [&header.id.to_be_bytes(), &header.sent.to_be_bytes(), part].concat();
    Message::Repair(antientropy::Message::Piece { at: at as u32, size: size as u32, bytes })
}

/// Encodes an [`Incoming::Receipt`]: a piece of the reserved size, with only the header.
pub(crate) fn receipt(header: Header) -> Message {
    update_piece(header, 0, KV_RECEIPT_SIZE as usize, &[])
}

/// Encodes an [`Incoming::ItemStart`]: an update without items.
pub(crate) fn item_start(root: PeerId, last: PeerId) -> Message {
    Message::Tell(root, last, Vec::new())
}

/// Encodes an [`Incoming::ItemPiece`]: an anti-entropy piece.
pub(crate) fn item_piece(at: usize, size: usize, bytes: Vec<u8>) -> Message {
    Message::Repair(antientropy::Message::Piece { at: at as u32, size: size as u32, bytes })
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: PeerId = PeerId(7);
    const STREAM: StreamId = StreamId(3);
    const HEADER: Header = Header { id: 0x0102, sent: 0x0304 };
    const DATAGRAM: Channel = Channel::Datagram { peer: PEER };
    const TUNNEL: Channel = Channel::Tunnel { stream: STREAM };
    const PUSH: Channel = Channel::Push { stream: STREAM, expects_piece: false };

    fn legacy_piece(at: u32, size: u32, bytes: &[u8]) -> Message {
        Message::Repair(antientropy::Message::Piece { at, size, bytes: bytes.to_vec() })
    }

    #[test]
    fn confirmed_updates_and_receipts_are_pieces_with_a_header() {
        let message = update_piece(HEADER, 5, 6, &[9]);
        assert_eq!(message, legacy_piece(5, 6, &[1, 2, 3, 4, 9]));
        let piece = Piece { from: PEER, header: HEADER, at: 5, size: 6, part: vec![9] };
        assert_eq!(decode(message, DATAGRAM), Incoming::UpdatePiece(piece));

        let message = receipt(HEADER);
        assert_eq!(message, legacy_piece(0, 0, &[1, 2, 3, 4]));
        assert_eq!(decode(message, DATAGRAM), Incoming::Receipt { peer: PEER, header: HEADER });
    }

    #[test]
    fn large_item_is_an_empty_update_followed_by_pieces() {
        let root = PeerId(1);
        let last = PeerId(2);
        let message = item_start(root, last);
        assert_eq!(message, Message::Tell(root, last, vec![]));
        assert_eq!(decode(message, PUSH), Incoming::ItemStart { stream: STREAM, root, last });

        let message = item_piece(5, 6, vec![9]);
        assert_eq!(message, legacy_piece(5, 6, &[9]));
        let channel = Channel::Push { stream: STREAM, expects_piece: true };
        let piece = ItemPiece { stream: STREAM, at: 5, size: 6, part: vec![9] };
        assert_eq!(decode(message, channel), Incoming::ItemPiece(piece));
    }

    #[test]
    fn streams_end_like_a_session_of_anti_entropy() {
        assert_eq!(END, Message::Repair(antientropy::Message::Over(false)));
        assert_eq!(decode(END, PUSH), Incoming::PushEnd { stream: STREAM });
        assert_eq!(decode(END, TUNNEL), Incoming::TunnelEnd { stream: STREAM });
    }

    #[test]
    fn similar_messages_keep_their_ordinary_meaning() {
        for (message, channel) in [
            (legacy_piece(0, 0, &[1, 2, 3]), DATAGRAM),
            (item_start(PEER, PEER), DATAGRAM),
            (receipt(HEADER), PUSH),
            (receipt(HEADER), Channel::Other),
            (END, Channel::Other),
        ] {
            assert_eq!(decode(message.clone(), channel), Incoming::Plain(message));
        }
        assert_eq!(decode(receipt(HEADER), TUNNEL), Incoming::Tunnelled(receipt(HEADER)));
    }
}
