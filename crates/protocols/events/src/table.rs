//! The messages in which two nodes exchange their [ledgers](crate::ledger), and their encoding.

use crate::run::{Run, Segment};
use bruit_proto::{Duration, Malformed, Reader, Wire, mix, put_bytes, put_varint};

/// Maximum number of runs in a message, about 3 kB. A slow link completes a frame of that size
/// before the stream counts as idle.
pub(crate) const RUNS_PER_MESSAGE: usize = 128;
/// Maximum number of buckets, whose digests take 1 KiB.
const MAX_BUCKETS: usize = 256;
/// The mean number of runs in a bucket, below that limit.
const RUNS_PER_BUCKET: usize = 8;

/// The events that a node shares with a peer.
#[derive(Debug, Default)]
pub(crate) struct Table {
    pub(crate) gone: Vec<Run>,
    /// The events in the window.
    pub(crate) held: Vec<Run>,
    pub(crate) absent: Vec<Run>,
    /// An age that every gone or absent event has.
    pub(crate) loss_age: Duration,
}

/// A choice among the buckets into which a ledger is divided, so that only those that differ are
/// exchanged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Buckets(Vec<bool>);

impl Buckets {
    /// Chooses the buckets for which `is_chosen` yields true. It must yield 1 to 256 values.
    pub fn new(is_chosen: impl IntoIterator<Item = bool>) -> Buckets {
        Buckets(is_chosen.into_iter().collect())
    }

    pub(crate) fn count_for(runs: usize) -> usize {
        (runs / RUNS_PER_BUCKET).clamp(1, MAX_BUCKETS)
    }

    pub(crate) fn index(segment: Segment, count: usize) -> usize {
        let start = segment.start();
        (mix(start.origin.0 ^ mix(start.serial.into())) % count as u64) as usize
    }

    pub(crate) fn contains(&self, segment: Segment) -> bool {
        self.0[Buckets::index(segment, self.0.len())]
    }

    fn encode(&self, out: &mut Vec<u8>) {
        let byte = |bits: &[bool]| bits.iter().rfold(0, |byte, bit| byte << 1 | u8::from(*bit));
        out.push((self.0.len() - 1) as u8);
        out.extend(self.0.chunks(8).map(byte));
    }

    fn decode(input: &mut Reader<'_>) -> Result<Buckets, Malformed> {
        let count = usize::from(input.u8()?) + 1;
        let bytes = input.take(count.div_ceil(8))?;
        Ok(Buckets::new((0..count).map(|index| bytes[index / 8] >> (index % 8) & 1 == 1)))
    }
}

/// What the events in a list of runs are to its sender.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum List {
    /// They have left its window or a peer's.
    Gone,
    /// They are in its window.
    Held,
    /// They exist, but it does not have them.
    Absent,
    /// It lacks them, and wants them in the order of their stamps, to deliver them.
    Wanted,
    /// It lacks them, and wants them in the order of their arrival, to store them.
    Refill,
    /// It holds them, and they may be younger than the receiver's request to join.
    Young,
}

const LISTS: [List; 6] =
    [List::Gone, List::Held, List::Absent, List::Wanted, List::Refill, List::Young];

/// What a node says about itself in a repair session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    /// Its Lamport clock.
    pub clock: u64,
    /// The Lamport time up to which it has forgotten events.
    pub horizon: u64,
    /// If it has no starting point yet, the milliseconds since it asked to join.
    pub joining_for: Option<u64>,
}

/// A step of a repair session. `exchange.rs` describes their order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The first message.
    Summary {
        /// The state of the initiator.
        standing: Standing,
        /// The digest of each of its 1 to 256 buckets.
        digests: Vec<u32>,
    },
    /// A part of a list, which belongs to the next [`Table`](Step::Table) or [`Want`](Step::Want).
    Runs(List, Vec<Run>),
    /// Ends the lists of the gone, held and absent events.
    Table {
        /// The state of the sender.
        standing: Standing,
        /// The buckets that the lists cover.
        buckets: Buckets,
        /// An age in milliseconds that every gone or absent event has.
        loss_age: u64,
    },
    /// Ends the other lists. The sender then sends only events.
    Want,
}

impl Standing {
    fn encode(&self, out: &mut Vec<u8>) {
        put_varint(out, self.clock);
        put_varint(out, self.horizon);
        put_varint(out, self.joining_for.map_or(0, |ms| ms.saturating_add(1)));
    }

    fn decode(input: &mut Reader<'_>) -> Result<Standing, Malformed> {
        let (clock, horizon) = (input.varint()?, input.varint()?);
        Ok(Standing { clock, horizon, joining_for: input.varint()?.checked_sub(1) })
    }
}

/// ```text
/// 0 summary   standing | digests: length varint (4 to 1,024), 4 each
/// 1 table     standing | buckets less one 1 | a bit each, least significant first
///             | loss age varint, ms
/// 2 want
/// 3 runs      0 gone, 1 held, 2 absent, 3 wanted, 4 refill, 5 young | runs (at most 128)
///   standing  clock varint | horizon varint | 0, or 1 + ms since the request to join, varint
///   runs      count varint | first stamp, further serials varint, further times varint each
/// ```
impl Wire for Step {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Step::Summary { standing, digests } => {
                out.push(0);
                standing.encode(out);
                put_bytes(out, &digests.iter().flat_map(|it| it.to_be_bytes()).collect::<Vec<_>>());
            }
            Step::Table { standing, buckets, loss_age } => {
                out.push(1);
                standing.encode(out);
                buckets.encode(out);
                put_varint(out, *loss_age);
            }
            Step::Want => out.push(2),
            Step::Runs(list, runs) => {
                out.extend([3, *list as u8]);
                put_runs(out, runs);
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Step, Malformed> {
        Ok(match input.u8()? {
            0 => {
                let standing = Standing::decode(input)?;
                let (digests @ [_, ..], []) = input.bytes(4 * MAX_BUCKETS)?.as_chunks() else {
                    return Err(Malformed("invalid digests of events"));
                };
                let digests = digests.iter().copied().map(u32::from_be_bytes).collect();
                Step::Summary { standing, digests }
            }
            1 => Step::Table {
                standing: Standing::decode(input)?,
                buckets: Buckets::decode(input)?,
                loss_age: input.varint()?,
            },
            2 => Step::Want,
            3 => {
                let list = LISTS.get(usize::from(input.u8()?));
                let list = *list.ok_or(Malformed("unknown list of events"))?;
                Step::Runs(list, take_runs(input, RUNS_PER_MESSAGE)?)
            }
            _ => return Err(Malformed("unknown step of an event sync")),
        })
    }

    fn size(&self) -> usize {
        let mut out = Vec::new();
        self.encode(&mut out);
        out.len()
    }
}

pub(crate) fn put_runs(out: &mut Vec<u8>, runs: &[Run]) {
    put_varint(out, runs.len() as u64);
    runs.iter().for_each(|run| run.encode(out));
}

pub(crate) fn take_runs(input: &mut Reader<'_>, max: usize) -> Result<Vec<Run>, Malformed> {
    let count = input.varint()?;
    if count > max as u64 {
        return Err(Malformed("too many runs of events"));
    }
    (0..count).map(|_| Run::decode(input)).collect()
}
