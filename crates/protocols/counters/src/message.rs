//! The messages of counters, and their encoding.

use crate::id::CounterId;
use crate::limit::Window;
use crate::sequences::Sequences;
use bruit_proto::{Malformed, Notation, PeerId, Reader, Wall, Wire, put_varint};
use std::sync::Arc;

/// The most cells in a message. With the largest numbers, they still fit into a packet.
pub(crate) const MAX_CELLS: usize = 32;

/// Identifies what one node has counted in one window.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ColumnId {
    /// The window.
    pub window: Window,
    /// A random number that the node has drawn for it.
    pub writer: u64,
}

/// An update of one counter in a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cell {
    /// The counter.
    pub id: CounterId,
    /// All that the writer has added to it in the window.
    pub total: u64,
    /// The number of earlier updates in the column.
    pub sequence: u64,
}

/// What a node needs from a session, and can offer to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Request {
    /// Its clock, which determines the windows that it stores.
    pub wall: Wall,
    /// Whether both sides also send the updates that may still be in flight.
    pub is_full_exchange: bool,
    /// Whether it has the memory for further columns.
    pub has_room: bool,
    /// Whether it is ready, and has dropped no cell for lack of memory.
    pub has_all: bool,
}

/// A message of [`Counters`](crate::Counters).
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each variant's documentation covers its fields")]
pub enum Message {
    /// Updates of a column: in a datagram along the tree, or in a session.
    Cells { column: ColumnId, cells: Arc<[Cell]> },
    /// Asks whether the receiver has seen the same updates as the sender.
    Checksum(u64),
    /// The answer to that.
    Verdict { is_equal: bool },
    /// The updates of a column that the sender has seen.
    Seen { column: ColumnId, sequences: Sequences },
    /// Follows the last `Seen`.
    Request(Request),
    /// The updates of a column that the receiver now has.
    Covered { column: ColumnId, sequences: Sequences },
    /// The sender has sent everything.
    End,
}

const CELLS: u8 = 82;
/// The tag of all other messages. Their kind follows it.
const REPAIR: u8 = 83;

const CHECKSUM: u8 = 0;
const VERDICT: u8 = 1;
const SEEN: u8 = 2;
const REQUEST: u8 = 3;
const COVERED: u8 = 4;
const END: u8 = 5;

impl Wire for ColumnId {
    fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.window.seconds().into());
        put_varint(out, self.window.number());
        out.extend(self.writer.to_be_bytes());
    }

    fn decode(input: &mut Reader<'_>) -> Result<ColumnId, Malformed> {
        let window = Window::new(input.varint()?, input.varint()?);
        Ok(ColumnId { window: window.ok_or(Malformed("invalid window"))?, writer: input.u64()? })
    }
}

impl Wire for Cell {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.id.0);
        put_varint(out, self.total);
        put_varint(out, self.sequence);
    }

    fn decode(input: &mut Reader<'_>) -> Result<Cell, Malformed> {
        let id = CounterId(input.array()?);
        let cell = Cell { id, total: input.varint()?, sequence: input.varint()? };
        if cell.total == 0 || cell.sequence == u64::MAX {
            return Err(Malformed("invalid count"));
        }
        Ok(cell)
    }
}

impl Wire for Request {
    fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.wall.0);
        out.push(
            u8::from(self.is_full_exchange)
                | u8::from(self.has_room) << 1
                | u8::from(self.has_all) << 2,
        );
    }

    fn decode(input: &mut Reader<'_>) -> Result<Request, Malformed> {
        let wall = Wall(input.varint()?);
        let flags = input.u8()?;
        Ok(Request {
            wall,
            is_full_exchange: flags & 1 != 0,
            has_room: flags & 2 != 0,
            has_all: flags & 4 != 0,
        })
    }
}

impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Cells { column, cells } => {
                out.push(CELLS);
                column.encode(out);
                out.push(cells.len() as u8);
                for cell in cells.iter() {
                    cell.encode(out);
                }
            }
            Message::Checksum(checksum) => {
                out.extend([REPAIR, CHECKSUM]);
                out.extend(checksum.to_be_bytes());
            }
            Message::Verdict { is_equal } => out.extend([REPAIR, VERDICT, u8::from(*is_equal)]),
            Message::Seen { column, sequences } | Message::Covered { column, sequences } => {
                out.extend([
                    REPAIR,
                    if matches!(self, Message::Seen { .. }) { SEEN } else { COVERED },
                ]);
                column.encode(out);
                sequences.encode(out);
            }
            Message::Request(request) => {
                out.extend([REPAIR, REQUEST]);
                request.encode(out);
            }
            Message::End => out.extend([REPAIR, END]),
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Message, Malformed> {
        match input.u8()? {
            CELLS => decode_cells(input),
            REPAIR => decode_repair(input),
            _ => Err(Malformed::UNKNOWN),
        }
    }
}

fn decode_cells(input: &mut Reader<'_>) -> Result<Message, Malformed> {
    let column = ColumnId::decode(input)?;
    let count = usize::from(input.u8()?);
    if !(1..=MAX_CELLS).contains(&count) {
        return Err(Malformed("invalid number of counts"));
    }
    let cells = (0..count).map(|_| Cell::decode(input)).collect::<Result<_, _>>()?;
    Ok(Message::Cells { column, cells })
}

fn decode_repair(input: &mut Reader<'_>) -> Result<Message, Malformed> {
    Ok(match input.u8()? {
        CHECKSUM => Message::Checksum(input.u64()?),
        VERDICT => Message::Verdict { is_equal: input.u8()? != 0 },
        SEEN => Message::Seen { column: Wire::decode(input)?, sequences: Wire::decode(input)? },
        REQUEST => Message::Request(Request::decode(input)?),
        COVERED => {
            Message::Covered { column: Wire::decode(input)?, sequences: Wire::decode(input)? }
        }
        END => Message::End,
        _ => return Err(Malformed::UNKNOWN),
    })
}

impl Notation for Message {
    fn kind(&self) -> &'static str {
        match self {
            Message::Cells { .. } => "counters.cells",
            Message::Checksum(_) => "counters.checksum",
            Message::Verdict { .. } => "counters.verdict",
            Message::Seen { .. } => "counters.seen",
            Message::Request(_) => "counters.request",
            Message::Covered { .. } => "counters.covered",
            Message::End => "counters.end",
        }
    }

    fn note(&self, _: &dyn Fn(PeerId) -> String) -> String {
        let of = |ColumnId { window, writer }: &ColumnId| {
            format!(
                "of writer {writer:016x} in window {} of {} s",
                window.number(),
                window.seconds()
            )
        };
        match self {
            Message::Cells { column, cells } => format!("{} counts {}", cells.len(), of(column)),
            Message::Checksum(checksum) => format!("checksum of counts {checksum:016x}"),
            Message::Verdict { is_equal: true } => "counts are equal".into(),
            Message::Verdict { is_equal: false } => "counts differ".into(),
            Message::Seen { column, sequences } => {
                format!("seen up to {} {}", sequences.end(), of(column))
            }
            Message::Request(_) => "request for missing counts".into(),
            Message::Covered { column, sequences } => {
                format!("covered up to {} {}", sequences.end(), of(column))
            }
            Message::End => "end of counts".into(),
        }
    }
}
