use crate::message::{Flow, Message, NextMethod, NextStep};
use crate::part::{FANOUT, Part};
use bruit_data_structures::{Checksum, Order, Position, RatelessIblt, Span, Version};
use bruit_proto::{Malformed, Reader, Wire, put_bytes, put_varint, varint_size};

const GIVE: u8 = 0;
const WANT: u8 = 1;
const LIST: u8 = 2;
const MORE: u8 = 3;
const CHECK: u8 = 4;
const HEARD: u8 = 5;
const SUMS: u8 = 6;
/// The tag of the extended messages, whose kind follows in a second byte.
const EXTENDED: u8 = 7;
const SKETCH: u8 = 0;
const CELLS: u8 = 1;
const FURTHER: u8 = 2;
const PLACES: u8 = 3;
const ITEMS: u8 = 4;
const PIECE: u8 = 5;
const FETCH: u8 = 6;
const UPTO: u8 = 7;
const OVER: u8 = 8;
/// The flow bits of messages that have no flow field.
const NO_FLOW: Flow = Flow { gives: false, takes: false };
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
/// [`NextMethod`] or [`NextStep`] code.
const TAG: u8 = 0b111;
const GIVES: u8 = 1 << 3;
const TAKES: u8 = 1 << 4;
const TIME: u8 = 1 << 5;
const CODE_SHIFT: u8 = 6;
/// The maximum overhead of a list besides its versions: header, two positions, a third or a
/// checksum with its step, and a count.
pub(crate) const LIST_OVERHEAD: usize = 1 + 3 * 17 + 3;

fn head(tag: u8, flow: Flow, order: Order, code: u8) -> u8 {
    let bit = |set, bit| if set { bit } else { 0 };
    tag | bit(flow.gives, GIVES)
        | bit(flow.takes, TAKES)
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
            NextStep::Next(_) => 1,
            NextStep::Heard => 2,
            NextStep::Peel(..) => 3,
        }
    }

    fn encode(self, out: &mut Vec<u8>) {
        match self {
            NextStep::Stop | NextStep::Heard => {}
            NextStep::Next(stop) => put_position(out, stop),
            NextStep::Peel(sum, step) => {
                out.extend(sum.to_be_bytes());
                out.push(step);
            }
        }
    }

    fn decode(code: u8, input: &mut Reader<'_>) -> Result<NextStep, Malformed> {
        Ok(match code {
            0 => NextStep::Stop,
            1 => NextStep::Next(position(input)?),
            2 => NextStep::Heard,
            _ => NextStep::Peel(input.u64()?, input.u8()?),
        })
    }

    fn size(self) -> usize {
        match self {
            NextStep::Stop | NextStep::Heard => 0,
            NextStep::Next(stop) => position_size(stop),
            NextStep::Peel(..) => 9,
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

impl NextMethod {
    const ALL: [NextMethod; 4] =
        [NextMethod::Full, NextMethod::PeelBack, NextMethod::Merkle, NextMethod::Sketch];

    fn of_code(code: u8) -> Result<NextMethod, Malformed> {
        NextMethod::ALL
            .get(usize::from(code))
            .copied()
            .ok_or(Malformed("unknown reconciliation method"))
    }
}

impl<K: Wire, Item: Wire> Wire for Message<K, Item> {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Give(item) => {
                out.push(GIVE);
                item.encode(out);
            }
            Message::Want(version) => {
                out.push(WANT);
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
            Message::More { flow, order, span } => {
                out.push(head(MORE, *flow, *order, 0));
                put_span(out, *span);
            }
            Message::Check { flow, how, upto, sum } => {
                out.push(head(CHECK, *flow, Order::Place, *how as u8));
                put_position(out, *upto);
                out.extend(sum.to_be_bytes());
            }
            Message::Heard { flow, since } => {
                out.push(head(HEARD, *flow, Order::Place, 0));
                put_position(out, *since);
            }
            Message::Sums { flow, part, sums } => {
                out.push(head(SUMS, *flow, Order::Place, 0));
                part.encode(out);
                for sum in sums.iter() {
                    out.extend(sum.to_be_bytes());
                }
            }
            Message::Sketch { flow, sum, counts, cells } => {
                out.extend([extended_head(*flow), SKETCH]);
                put_sum(out, *sum);
                out.extend(&counts[..]);
                put_cells(out, cells);
            }
            Message::Cells { flow, sum, first, upto, cells } => {
                out.extend([extended_head(*flow), CELLS]);
                put_sum(out, *sum);
                for at in [first, upto].iter() {
                    out.extend(at.to_be_bytes());
                }
                put_cells(out, cells);
            }
            Message::Further { flow, sum, first, upto } => {
                out.extend([extended_head(*flow), FURTHER]);
                put_sum(out, *sum);
                for at in [first, upto].iter() {
                    out.extend(at.to_be_bytes());
                }
            }
            Message::Places(key_hashes) => {
                out.extend([extended_head(NO_FLOW), PLACES]);
                put_varint(out, key_hashes.len() as u64);
                for key_hash in key_hashes.iter() {
                    out.extend(key_hash.to_be_bytes());
                }
            }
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
            Message::Fetch(span) => {
                out.extend([extended_head(NO_FLOW), FETCH]);
                put_span(out, *span);
            }
            Message::Upto { upto, sum } => {
                out.extend([extended_head(NO_FLOW), UPTO]);
                put_position(out, *upto);
                out.extend(sum.to_be_bytes());
            }
            Message::Over(has_sent) => {
                out.extend([extended_head(NO_FLOW), OVER, u8::from(*has_sent)])
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        let head = input.u8()?;
        let flow = Flow { gives: head & GIVES != 0, takes: head & TAKES != 0 };
        let order = if head & TIME != 0 { Order::Time } else { Order::Place };
        Ok(match head & TAG {
            GIVE => Message::Give(Item::decode(input)?),
            WANT => Message::Want(Version::decode(input)?),
            LIST => {
                let span = span(input)?;
                let then = NextStep::decode(head >> CODE_SHIFT, input)?;
                Message::List { flow, order, span, versions: versions(input)?, then }
            }
            MORE => Message::More { flow, order, span: span(input)? },
            CHECK => Message::Check {
                flow,
                how: NextMethod::of_code(head >> CODE_SHIFT)?,
                upto: position(input)?,
                sum: input.u64()?,
            },
            HEARD => Message::Heard { flow, since: position(input)? },
            SUMS => {
                let part = Part::decode(input)?;
                let mut sums = [0; FANOUT];
                for sum in &mut sums {
                    *sum = input.u64()?;
                }
                Message::Sums { flow, part, sums }
            }
            _ => return decode_extended(flow, input),
        })
    }

    fn size(&self) -> usize {
        match self {
            Message::Give(item) => 1 + item.size(),
            Message::Want(version) => 1 + version.size(),
            Message::List { span, versions, then, .. } => {
                let versions_size: usize = versions.iter().map(Wire::size).sum();
                1 + span_size(*span)
                    + then.size()
                    + varint_size(versions.len() as u64)
                    + versions_size
            }
            Message::More { span, .. } => 1 + span_size(*span),
            Message::Check { upto, .. } => 1 + position_size(*upto) + 8,
            Message::Heard { since, .. } => 1 + position_size(*since),
            Message::Sums { part, .. } => 1 + part.size() + 8 * FANOUT,
            Message::Sketch { sum, counts, cells, .. } => {
                2 + sum_size(*sum) + counts.len() + cells_size(cells)
            }
            Message::Cells { sum, cells, .. } => 2 + sum_size(*sum) + 4 + cells_size(cells),
            Message::Further { sum, .. } => 2 + sum_size(*sum) + 4,
            Message::Places(key_hashes) => {
                2 + varint_size(key_hashes.len() as u64) + 8 * key_hashes.len()
            }
            Message::Items(items) => {
                2 + varint_size(items.len() as u64) + items.iter().map(Wire::size).sum::<usize>()
            }
            Message::Piece { bytes, .. } => 2 + 8 + varint_size(bytes.len() as u64) + bytes.len(),
            Message::Fetch(span) => 2 + span_size(*span),
            Message::Upto { upto, .. } => 2 + position_size(*upto) + 8,
            Message::Over(_) => 3,
        }
    }
}

fn extended_head(flow: Flow) -> u8 {
    head(EXTENDED, flow, Order::Place, 0)
}

/// Decodes an extended message, starting at its second byte.
fn decode_extended<K: Wire, Item: Wire>(
    flow: Flow,
    input: &mut Reader<'_>,
) -> Result<Message<K, Item>, Malformed> {
    Ok(match input.u8()? {
        SKETCH => {
            let sum = sum(input)?;
            let counts = Box::new(input.array()?);
            Message::Sketch { flow, sum, counts, cells: cells(input)? }
        }
        CELLS => {
            let sum = sum(input)?;
            let first = input.u16()?;
            let upto = input.u16()?;
            Message::Cells { flow, sum, first, upto, cells: cells(input)? }
        }
        FURTHER => {
            Message::Further { flow, sum: sum(input)?, first: input.u16()?, upto: input.u16()? }
        }
        PLACES => {
            let n = count(input, 8)?;
            Message::Places((0..n).map(|_| input.u64()).collect::<Result<_, _>>()?)
        }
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
        FETCH => Message::Fetch(span(input)?),
        UPTO => Message::Upto { upto: position(input)?, sum: input.u64()? },
        OVER => match input.u8()? {
            has_sent @ 0..=1 => Message::Over(has_sent == 1),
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
