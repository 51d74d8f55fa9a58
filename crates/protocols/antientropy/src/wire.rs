//! The encoding of [`Message`]. Some variants share a code, and differ in a value that the other
//! never has.

use crate::message::{Flow, Message, Method, NextStep};
use crate::part::{FANOUT, Part};
use bruit_data_structures::{Checksum, Order, Position, RatelessIblt, Span, Version};
use bruit_proto::{Malformed, Reader, Wire, put_bytes, put_varint, varint_size};

const ITEM: u8 = 0;
const ITEM_REQUEST: u8 = 1;
const LIST: u8 = 2;
const LIST_REQUEST: u8 = 3;
const CHECKSUM: u8 = 4;
const LIST_ACK: u8 = 5;
const CHILD_CHECKSUMS: u8 = 6;
/// The tag of the remaining messages, whose kind follows in a second byte.
const EXTENDED: u8 = 7;
const SKETCH: u8 = 0;
const CELLS: u8 = 1;
const CELLS_REQUEST: u8 = 2;
const KEYS_REQUEST: u8 = 3;
const ITEMS: u8 = 4;
const PIECE: u8 = 5;
const TRANSFER_REQUEST: u8 = 6;
const TRANSFER_PROGRESS: u8 = 7;
const END: u8 = 8;
/// The codes that say what follows a checksum that differs.
const FULL: u8 = 0;
const PEEL_BACK: u8 = 1;
const MERKLE: u8 = 2;
const BY_SKETCH: u8 = 3;
/// The flow bits of messages that have no flow field. No exchange has this flow.
const NO_FLOW: Flow = Flow { pushes: false, pulls: false };
/// The bound of a checksum of all versions.
const UNBOUNDED: Position = Span::ALL.upto;
/// The maximum number of items in a message. Each may cause two events, and
/// [`bruit_proto::MAX_PER_TURN`] limits a turn.
pub(crate) const MAX_ITEMS: usize = 4096;
/// The maximum size of an item fragment or a batch of items. Two fill a stream's buffer, so one is
/// in flight while the next is built. A batch of 260 items of 124 bytes takes a 1 ms turn, at 4 us
/// per item.
pub const PIECE_SIZE: usize = 32 << 10;
/// The maximum overhead of [`Message::Cells`] besides its cells: header, checksum, two indexes and
/// a count.
pub(crate) const CELLS_OVERHEAD: usize = 2 + 18 + 4 + 3;
/// The maximum overhead of [`Message::Sketch`] besides its cells.
pub(crate) const SKETCH_OVERHEAD: usize = 2 + 18 + RatelessIblt::COUNTED + 3;
/// The low three bits of the header byte are the tag. Above them are the flow, the order, and a
/// [`Method`] or [`NextStep`] code.
const TAG: u8 = 0b111;
const PUSHES: u8 = 1 << 3;
const PULLS: u8 = 1 << 4;
const TIME: u8 = 1 << 5;
const CODE_SHIFT: u8 = 6;
/// The maximum overhead of a list besides its versions: header, two positions, a third or a
/// checksum with its step, and a count.
pub(crate) const LIST_OVERHEAD: usize = 1 + 3 * 17 + 3;

fn head(tag: u8, flow: Flow, order: Order, code: u8) -> u8 {
    let bit = |set, bit| if set { bit } else { 0 };
    tag | bit(flow.pushes, PUSHES)
        | bit(flow.pulls, PULLS)
        | bit(order == Order::Time, TIME)
        | code << CODE_SHIFT
}

/// Encodes a position as a length and up to sixteen bytes, omitting trailing zeros. Most positions
/// are short range boundaries.
fn put_position(out: &mut Vec<u8>, position: Position) {
    let all = (u128::from(position.0) << 64 | u128::from(position.1)).to_be_bytes();
    let len = position_size(position) - 1;
    out.push(len as u8);
    out.extend(&all[..len]);
}

fn position_size(position: Position) -> usize {
    let all = u128::from(position.0) << 64 | u128::from(position.1);
    1 + 16 - (all.trailing_zeros() as usize / 8).min(16)
}

fn position(input: &mut Reader<'_>) -> Result<Position, Malformed> {
    let given = input.bytes(16)?;
    if given.last() == Some(&0) {
        return Err(Malformed("hash position not in its shortest form"));
    }
    let mut all = [0; 16];
    all[..given.len()].copy_from_slice(given);
    let all = u128::from_be_bytes(all);
    Ok(Position((all >> 64) as u64, all as u64))
}

fn put_span(out: &mut Vec<u8>, span: Span) {
    put_position(out, span.from);
    put_position(out, span.upto);
}

fn span(input: &mut Reader<'_>) -> Result<Span, Malformed> {
    Ok(Span { from: position(input)?, upto: position(input)? })
}

fn span_size(span: Span) -> usize {
    position_size(span.from) + position_size(span.upto)
}

impl NextStep {
    fn code(self) -> u8 {
        match self {
            NextStep::Stop => 0,
            NextStep::RequestRest { .. } => 1,
            NextStep::Acknowledge => 2,
            NextStep::Peel { .. } => 3,
        }
    }

    fn encode(self, out: &mut Vec<u8>) {
        match self {
            NextStep::Stop | NextStep::Acknowledge => {}
            NextStep::RequestRest { upto } => put_position(out, upto),
            NextStep::Peel { checksum, step } => {
                out.extend(checksum.to_be_bytes());
                out.push(step);
            }
        }
    }

    fn decode(code: u8, input: &mut Reader<'_>) -> Result<NextStep, Malformed> {
        Ok(match code {
            0 => NextStep::Stop,
            1 => NextStep::RequestRest { upto: position(input)? },
            2 => NextStep::Acknowledge,
            _ => NextStep::Peel { checksum: input.u64()?, step: input.u8()? },
        })
    }

    fn size(self) -> usize {
        match self {
            NextStep::Stop | NextStep::Acknowledge => 0,
            NextStep::RequestRest { upto } => position_size(upto),
            NextStep::Peel { .. } => 9,
        }
    }
}

/// Encodes a checksum as a varint count and the eight-byte sum of the fingerprints.
fn put_sum(out: &mut Vec<u8>, sum: Checksum) {
    put_varint(out, sum.count);
    out.extend(sum.prints.to_be_bytes());
}

fn sum(input: &mut Reader<'_>) -> Result<Checksum, Malformed> {
    Ok(Checksum { count: input.varint()?, prints: input.u64()? })
}

fn sum_size(sum: Checksum) -> usize {
    varint_size(sum.count) + 8
}

/// Encodes a varint count and sixteen bytes per cell.
fn put_cells(out: &mut Vec<u8>, cells: &[u128]) {
    put_varint(out, cells.len() as u64);
    for cell in cells.iter() {
        out.extend(cell.to_be_bytes());
    }
}

fn cells(input: &mut Reader<'_>) -> Result<Vec<u128>, Malformed> {
    let n = count(input, 16)?;
    (0..n).map(|_| input.array().map(u128::from_be_bytes)).collect()
}

fn cells_size(cells: &[u128]) -> usize {
    varint_size(cells.len() as u64) + 16 * cells.len()
}

/// Decodes a count of elements of at least `min_size` bytes each, rejecting one that the remaining
/// input cannot hold.
fn count(input: &mut Reader<'_>, min_size: usize) -> Result<u64, Malformed> {
    let n = input.varint()?;
    if n > (input.rest().len() / min_size) as u64 {
        Err(Malformed("count exceeds the message size"))
    } else {
        Ok(n)
    }
}

impl Method {
    fn code(self) -> u8 {
        match self {
            Method::PeelBack => PEEL_BACK,
            Method::Merkle => MERKLE,
            Method::Sketch => BY_SKETCH,
        }
    }
}

fn put_checksum(out: &mut Vec<u8>, flow: Flow, code: u8, before: Position, checksum: u64) {
    out.push(head(CHECKSUM, flow, Order::KeyHash, code));
    put_position(out, before);
    out.extend(checksum.to_be_bytes());
}

fn decode_checksum<K, Item>(
    flow: Flow,
    code: u8,
    input: &mut Reader<'_>,
) -> Result<Message<K, Item>, Malformed> {
    let before = position(input)?;
    let checksum = input.u64()?;
    let method = match code {
        FULL => return Ok(Message::OlderChecksum { flow, before, checksum }),
        _ if before != UNBOUNDED => return Err(Malformed("unknown reconciliation method")),
        MERKLE if flow == NO_FLOW => {
            return Ok(Message::RangeChecksumsRequest { checksum: !checksum });
        }
        PEEL_BACK => Method::PeelBack,
        MERKLE => Method::Merkle,
        _ => Method::Sketch,
    };
    Ok(Message::Checksum { flow, method, checksum })
}

fn put_child_checksums(out: &mut Vec<u8>, flow: Flow, parent: Part, checksums: &[u64; FANOUT]) {
    out.push(head(CHILD_CHECKSUMS, flow, Order::KeyHash, 0));
    parent.encode(out);
    for checksum in checksums {
        out.extend(checksum.to_be_bytes());
    }
}

fn decode_child_checksums<K, Item>(
    flow: Flow,
    input: &mut Reader<'_>,
) -> Result<Message<K, Item>, Malformed> {
    let parent = Part::decode(input)?;
    let mut checksums = [0; FANOUT];
    for checksum in &mut checksums {
        *checksum = input.u64()?;
    }
    Ok(match (flow, parent) {
        (NO_FLOW, Part::ALL) => Message::RangeChecksums { checksums },
        _ => Message::ChildChecksums { flow, parent, checksums },
    })
}

impl<K: Wire, Item: Wire> Wire for Message<K, Item> {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Item(item) => {
                out.push(ITEM);
                item.encode(out);
            }
            Message::ItemRequest { version } => {
                out.push(ITEM_REQUEST);
                version.encode(out);
            }
            Message::List { flow, order, span, versions, then } => {
                out.push(head(LIST, *flow, *order, then.code()));
                put_span(out, *span);
                then.encode(out);
                put_varint(out, versions.len() as u64);
                for version in versions.iter() {
                    version.encode(out);
                }
            }
            Message::ListRequest { flow, order, span } => {
                out.push(head(LIST_REQUEST, *flow, *order, 0));
                put_span(out, *span);
            }
            Message::OlderChecksum { flow, before, checksum } => {
                put_checksum(out, *flow, FULL, *before, *checksum)
            }
            Message::Checksum { flow, method, checksum } => {
                put_checksum(out, *flow, method.code(), UNBOUNDED, *checksum)
            }
            // The checksum is inverted, because the reply to a matching one would be silence.
            Message::RangeChecksumsRequest { checksum } => {
                put_checksum(out, NO_FLOW, MERKLE, UNBOUNDED, !checksum)
            }
            Message::ListAck { flow, since } => {
                out.push(head(LIST_ACK, *flow, Order::KeyHash, 0));
                put_position(out, *since);
            }
            Message::ChildChecksums { flow, parent, checksums } => {
                put_child_checksums(out, *flow, *parent, checksums)
            }
            Message::RangeChecksums { checksums } => {
                put_child_checksums(out, NO_FLOW, Part::ALL, checksums)
            }
            Message::Sketch { flow, checksum, counts, cells } => {
                out.extend([extended_head(*flow), SKETCH]);
                put_sum(out, *checksum);
                out.extend(&counts[..]);
                put_cells(out, cells);
            }
            Message::Cells { flow, checksum, first, upto, cells } => {
                out.extend([extended_head(*flow), CELLS]);
                put_sum(out, *checksum);
                for at in [first, upto].iter() {
                    out.extend(at.to_be_bytes());
                }
                put_cells(out, cells);
            }
            Message::CellsRequest { flow, checksum, first, upto } => {
                out.extend([extended_head(*flow), CELLS_REQUEST]);
                put_sum(out, *checksum);
                for at in [first, upto].iter() {
                    out.extend(at.to_be_bytes());
                }
            }
            Message::KeysRequest { key_hashes } => {
                out.extend([extended_head(NO_FLOW), KEYS_REQUEST]);
                put_varint(out, key_hashes.len() as u64);
                for key_hash in key_hashes.iter() {
                    out.extend(key_hash.to_be_bytes());
                }
            }
            Message::Busy => out.extend([extended_head(NO_FLOW), KEYS_REQUEST, 0]),
            Message::Items(items) => {
                out.extend([extended_head(NO_FLOW), ITEMS]);
                put_varint(out, items.len() as u64);
                for item in items.iter() {
                    item.encode(out);
                }
            }
            Message::Piece { at, size, bytes } => {
                out.extend([extended_head(NO_FLOW), PIECE]);
                for number in [at, size].iter() {
                    out.extend(number.to_be_bytes());
                }
                put_bytes(out, bytes);
            }
            Message::TransferRequest { span } => {
                out.extend([extended_head(NO_FLOW), TRANSFER_REQUEST]);
                put_span(out, *span);
            }
            Message::TransferProgress { upto, checksum } => {
                out.extend([extended_head(NO_FLOW), TRANSFER_PROGRESS]);
                put_position(out, *upto);
                out.extend(checksum.to_be_bytes());
            }
            Message::EndOfTurn => out.extend([extended_head(NO_FLOW), END, 1]),
            Message::EndOfStream => out.extend([extended_head(NO_FLOW), END, 0]),
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        let head = input.u8()?;
        let flow = Flow { pushes: head & PUSHES != 0, pulls: head & PULLS != 0 };
        let order = if head & TIME != 0 { Order::Time } else { Order::KeyHash };
        Ok(match head & TAG {
            ITEM => Message::Item(Item::decode(input)?),
            ITEM_REQUEST => Message::ItemRequest { version: Version::decode(input)? },
            LIST => {
                let span = span(input)?;
                let then = NextStep::decode(head >> CODE_SHIFT, input)?;
                Message::List { flow, order, span, versions: versions(input)?, then }
            }
            LIST_REQUEST => Message::ListRequest { flow, order, span: span(input)? },
            CHECKSUM => decode_checksum(flow, head >> CODE_SHIFT, input)?,
            LIST_ACK => Message::ListAck { flow, since: position(input)? },
            CHILD_CHECKSUMS => decode_child_checksums(flow, input)?,
            _ => return decode_extended(flow, input),
        })
    }

    fn size(&self) -> usize {
        match self {
            Message::Item(item) => 1 + item.size(),
            Message::ItemRequest { version } => 1 + version.size(),
            Message::List { span, versions, then, .. } => {
                let versions_size: usize = versions.iter().map(Wire::size).sum();
                1 + span_size(*span)
                    + then.size()
                    + varint_size(versions.len() as u64)
                    + versions_size
            }
            Message::ListRequest { span, .. } => 1 + span_size(*span),
            Message::OlderChecksum { before, .. } => 1 + position_size(*before) + 8,
            Message::Checksum { .. } | Message::RangeChecksumsRequest { .. } => {
                1 + position_size(UNBOUNDED) + 8
            }
            Message::ListAck { since, .. } => 1 + position_size(*since),
            Message::ChildChecksums { parent, .. } => 1 + parent.size() + 8 * FANOUT,
            Message::RangeChecksums { .. } => 1 + Part::ALL.size() + 8 * FANOUT,
            Message::Sketch { checksum, counts, cells, .. } => {
                2 + sum_size(*checksum) + counts.len() + cells_size(cells)
            }
            Message::Cells { checksum, cells, .. } => {
                2 + sum_size(*checksum) + 4 + cells_size(cells)
            }
            Message::CellsRequest { checksum, .. } => 2 + sum_size(*checksum) + 4,
            Message::KeysRequest { key_hashes } => {
                2 + varint_size(key_hashes.len() as u64) + 8 * key_hashes.len()
            }
            Message::Items(items) => {
                2 + varint_size(items.len() as u64) + items.iter().map(Wire::size).sum::<usize>()
            }
            Message::Piece { bytes, .. } => 2 + 8 + varint_size(bytes.len() as u64) + bytes.len(),
            Message::TransferRequest { span } => 2 + span_size(*span),
            Message::TransferProgress { upto, .. } => 2 + position_size(*upto) + 8,
            Message::Busy | Message::EndOfTurn | Message::EndOfStream => 3,
        }
    }
}

fn extended_head(flow: Flow) -> u8 {
    head(EXTENDED, flow, Order::KeyHash, 0)
}

/// Decodes an extended message, starting at its second byte.
fn decode_extended<K: Wire, Item: Wire>(
    flow: Flow,
    input: &mut Reader<'_>,
) -> Result<Message<K, Item>, Malformed> {
    Ok(match input.u8()? {
        SKETCH => {
            let checksum = sum(input)?;
            let counts = Box::new(input.array()?);
            Message::Sketch { flow, checksum, counts, cells: cells(input)? }
        }
        CELLS => {
            let checksum = sum(input)?;
            let first = input.u16()?;
            let upto = input.u16()?;
            Message::Cells { flow, checksum, first, upto, cells: cells(input)? }
        }
        CELLS_REQUEST => Message::CellsRequest {
            flow,
            checksum: sum(input)?,
            first: input.u16()?,
            upto: input.u16()?,
        },
        KEYS_REQUEST => match count(input, 8)? {
            0 => Message::Busy,
            n => Message::KeysRequest {
                key_hashes: (0..n).map(|_| input.u64()).collect::<Result<_, _>>()?,
            },
        },
        ITEMS => {
            let n = count(input, 1)?;
            if n > MAX_ITEMS as u64 {
                return Err(Malformed("too many items in one message"));
            }
            Message::Items((0..n).map(|_| Item::decode(input)).collect::<Result<_, _>>()?)
        }
        PIECE => Message::Piece {
            at: input.u32()?,
            size: input.u32()?,
            bytes: input.bytes(PIECE_SIZE)?.to_vec(),
        },
        TRANSFER_REQUEST => Message::TransferRequest { span: span(input)? },
        TRANSFER_PROGRESS => {
            Message::TransferProgress { upto: position(input)?, checksum: input.u64()? }
        }
        END => match input.u8()? {
            0 => Message::EndOfStream,
            1 => Message::EndOfTurn,
            _ => return Err(Malformed("invalid boolean")),
        },
        _ => return Err(Malformed::UNKNOWN),
    })
}

/// Decodes a list of versions, each of which takes at least nine bytes.
fn versions<K: Wire>(input: &mut Reader<'_>) -> Result<Vec<Version<K>>, Malformed> {
    let n = count(input, 9)?;
    (0..n).map(|_| Version::decode(input)).collect()
}
