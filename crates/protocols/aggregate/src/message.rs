use crate::query::Query;
use crate::totals::{Totals, take_node_count};
use bruit_proto::{Malformed, Notation, PeerId, Reader, Wire, put_varint, varint_size};
use std::sync::Arc;

/// A request for a report on one node, or on the ring segment that starts at that node.
#[derive(Clone, Debug, PartialEq)]
pub struct Ask {
    /// The request id, chosen by the sender and echoed in the report.
    pub id: u32,
    /// The time allowed for the report, in milliseconds after the gauges are due to be read.
    pub within: u32,
    /// The query to evaluate.
    pub question: Arc<Query>,
    /// The members that the receiver must query in turn, or `None` if it reports only on itself.
    pub below: Option<Subtree>,
    /// The current round, if this is a standing query.
    pub kept: Option<Round>,
}

/// The ring segment that the receiver of a request queries on the sender's behalf.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subtree {
    /// The id at which the ring starts.
    pub root: PeerId,
    /// The last id of the segment.
    pub last: PeerId,
    /// The number of members in the segment, excluding the receiver.
    pub count: u32,
    /// A hash of those members. A receiver whose member list differs reports only on itself.
    pub digest: u32,
}

/// The header of a query that floods from neighbour to neighbour under partial membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Wave {
    /// The node that started the query.
    pub origin: PeerId,
    /// The origin's sequence number for this wave.
    pub number: u32,
    /// The remaining lifetime of the wave, in milliseconds.
    pub left: u32,
}

/// One round of a standing query.
#[derive(Clone, Debug, PartialEq)]
pub struct Round {
    /// The sequence number of the round.
    pub number: u32,
    /// The delay until the gauges are to be read, in milliseconds.
    pub due: u32,
    /// The seconds until the standing query ends unless a subscriber renews it.
    pub lease: u8,
    /// The result of the previous round.
    pub found: Option<Arc<Totals>>,
}

/// A message of the aggregation protocol.
#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    /// A request that travels down the tree.
    Ask(Ask),
    /// The report for the request with this id. It is sent in a datagram, or on a dedicated stream
    /// if it is too large.
    Report(u32, Arc<Totals>),
    /// Acknowledges that the request with this id was received and is still being processed.
    Heard(u32),
    /// Starts or renews a standing query, with the receiver as its coordinator.
    Keep(Arc<Query>),
    /// A request to a neighbour, which forwards it to its other neighbours.
    Wave(Wave, Ask),
}

const ASK: u8 = 108;
const REPORT: u8 = 109;
const HEARD: u8 = 110;
const KEEP: u8 = 111;
const WAVE: u8 = 112;

const BELOW: u8 = 1;
const KEPT: u8 = 2;
const FOUND: u8 = 4;

impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Ask(ask) => {
                out.push(ASK);
                ask.encode(out);
            }
            Message::Report(id, totals) => {
                out.push(REPORT);
                put_varint(out, (*id).into());
                totals.encode(out);
            }
            Message::Heard(id) => {
                out.push(HEARD);
                put_varint(out, (*id).into());
            }
            Message::Keep(query) => {
                out.push(KEEP);
                query.encode(out);
            }
            Message::Wave(wave, ask) => {
                out.push(WAVE);
                out.extend_from_slice(&wave.origin.0.to_be_bytes());
                out.extend_from_slice(&wave.number.to_be_bytes());
                put_varint(out, wave.left.into());
                ask.encode(out);
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match input.u8()? {
            ASK => Message::Ask(Ask::decode(input)?),
            REPORT => Message::Report(number(input)?, Arc::new(Totals::decode(input)?)),
            HEARD => Message::Heard(number(input)?),
            KEEP => Message::Keep(Arc::new(Query::decode(input)?)),
            WAVE => {
                let wave = Wave {
                    origin: PeerId(input.u64()?),
                    number: input.u32()?,
                    left: number(input)?,
                };
                Message::Wave(wave, Ask::decode(input)?)
            }
            _ => return Err(Malformed::UNKNOWN),
        })
    }

    fn size(&self) -> usize {
        1 + match self {
            Message::Ask(ask) => ask.size(),
            Message::Report(id, totals) => varint_size((*id).into()) + totals.size(),
            Message::Heard(id) => varint_size((*id).into()),
            Message::Keep(query) => query.size(),
            Message::Wave(wave, ask) => 12 + varint_size(wave.left.into()) + ask.size(),
        }
    }
}

fn number(input: &mut Reader<'_>) -> Result<u32, Malformed> {
    u32::try_from(input.varint()?).map_err(|_| Malformed("number too large"))
}

impl Ask {
    fn encode(&self, out: &mut Vec<u8>) {
        let found = self.kept.as_ref().and_then(|round| round.found.as_ref());
        let flag = |set: bool, flag: u8| if set { flag } else { 0 };
        out.push(
            flag(self.below.is_some(), BELOW)
                | flag(self.kept.is_some(), KEPT)
                | flag(found.is_some(), FOUND),
        );
        put_varint(out, self.id.into());
        put_varint(out, self.within.into());
        self.question.encode(out);
        if let Some(below) = &self.below {
            out.extend_from_slice(&below.root.0.to_be_bytes());
            out.extend_from_slice(&below.last.0.to_be_bytes());
            put_varint(out, below.count.into());
            out.extend_from_slice(&below.digest.to_be_bytes());
        }
        if let Some(round) = &self.kept {
            put_varint(out, round.number.into());
            put_varint(out, round.due.into());
            out.push(round.lease);
        }
        if let Some(totals) = found {
            totals.encode(out);
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Ask, Malformed> {
        let flags = input.u8()?;
        if flags & !(BELOW | KEPT | FOUND) != 0 || flags & (KEPT | FOUND) == FOUND {
            return Err(Malformed("unknown aggregate query format"));
        }
        let id = number(input)?;
        let within = number(input)?;
        let query = Arc::new(Query::decode(input)?);
        let below = if flags & BELOW == 0 {
            None
        } else {
            let root = PeerId(input.u64()?);
            let last = PeerId(input.u64()?);
            Some(Subtree { root, last, count: take_node_count(input)?, digest: input.u32()? })
        };
        let kept = if flags & KEPT == 0 {
            None
        } else {
            Some(Round {
                number: number(input)?,
                due: number(input)?,
                lease: input.u8()?,
                found: if flags & FOUND == 0 {
                    None
                } else {
                    Some(Arc::new(Totals::decode(input)?))
                },
            })
        };
        Ok(Ask { id, within, question: query, below, kept })
    }

    fn size(&self) -> usize {
        let varint = |value: u32| varint_size(value.into());
        let round = |round: &Round| {
            varint(round.number)
                + varint(round.due)
                + 1
                + round.found.as_ref().map_or(0, |found| found.size())
        };
        1 + varint(self.id)
            + varint(self.within)
            + self.question.size()
            + self.below.map_or(0, |below| 20 + varint(below.count))
            + self.kept.as_ref().map_or(0, round)
    }
}

impl Notation for Message {
    fn kind(&self) -> &'static str {
        match self {
            Message::Ask(_) => "aggregate.ask",
            Message::Report(..) => "aggregate.report",
            Message::Heard(_) => "aggregate.heard",
            Message::Keep(_) => "aggregate.keep",
            Message::Wave(..) => "aggregate.wave",
        }
    }

    fn note(&self, name: &dyn Fn(PeerId) -> String) -> String {
        let of = |query: &Query| query.gauge().map_or("names".into(), |number| number.to_string());
        let asked = |ask: &Ask| {
            let below = ask.below.map_or(String::new(), |below| {
                format!(", and {} up to {}", below.count, name(below.last))
            });
            let round = ask
                .kept
                .as_ref()
                .map_or(String::new(), |round| format!(", round {}", round.number));
            format!("ask {}: {}{below}{round}", ask.id, of(&ask.question))
        };
        match self {
            Message::Ask(ask) => asked(ask),
            Message::Report(id, totals) => {
                format!(
                    "report {id}: {} of {} nodes, sum {}",
                    totals.count,
                    totals.nodes(),
                    totals.sum
                )
            }
            Message::Heard(id) => format!("heard {id}"),
            Message::Keep(query) => format!("keep {}", of(query)),
            Message::Wave(wave, ask) => {
                format!("{}, for {} and its neighbours", asked(ask), name(wave.origin))
            }
        }
    }
}
