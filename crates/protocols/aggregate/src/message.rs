use crate::query::Query;
use crate::totals::{Totals, take_node_count};
use bruit_proto::{Malformed, Notation, PeerId, Reader, Wire, put_varint, varint_size};
use std::sync::Arc;

/// A request for a report on one node, or on the ring segment that starts at that node.
#[derive(Clone, Debug, PartialEq)]
pub struct Request {
    /// The request id, chosen by the sender and echoed in the report.
    pub id: u32,
    /// The time allowed for the report, in milliseconds after the gauges are due to be read.
    pub timeout_ms: u32,
    /// The query to evaluate.
    pub query: Arc<Query>,
    /// The members that the receiver must query in turn, or `None` if it reports only on itself.
    pub subtree: Option<Subtree>,
    /// The current round, if this is a standing query.
    pub round: Option<Round>,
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
    Request(Request),
    /// Answers a request. It is sent in a datagram, or on a dedicated stream if it is too large.
    Report {
        /// The id of the request.
        id: u32,
        /// The values of the nodes that the request covers.
        totals: Arc<Totals>,
    },
    /// Acknowledges that a request was received and is still being processed.
    Ack {
        /// The id of the request.
        id: u32,
    },
    /// Starts or renews a standing query, with the receiver as its coordinator.
    Subscribe(Arc<Query>),
    /// A request to a neighbour, which forwards it to its other neighbours.
    Wave {
        /// Identifies the query among all its copies.
        wave: Wave,
        /// The request.
        request: Request,
    },
}

const REQUEST: u8 = 108;
const REPORT: u8 = 109;
const ACK: u8 = 110;
const SUBSCRIBE: u8 = 111;
const WAVE: u8 = 112;

const SUBTREE: u8 = 1;
const ROUND: u8 = 2;
const FOUND: u8 = 4;

impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Request(request) => {
                out.push(REQUEST);
                request.encode(out);
            }
            Message::Report { id, totals } => {
                out.push(REPORT);
                put_varint(out, (*id).into());
                totals.encode(out);
            }
            Message::Ack { id } => {
                out.push(ACK);
                put_varint(out, (*id).into());
            }
            Message::Subscribe(query) => {
                out.push(SUBSCRIBE);
                query.encode(out);
            }
            Message::Wave { wave, request } => {
                out.push(WAVE);
                out.extend_from_slice(&wave.origin.0.to_be_bytes());
                out.extend_from_slice(&wave.number.to_be_bytes());
                put_varint(out, wave.left.into());
                request.encode(out);
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match input.u8()? {
            REQUEST => Message::Request(Request::decode(input)?),
            REPORT => {
                Message::Report { id: number(input)?, totals: Arc::new(Totals::decode(input)?) }
            }
            ACK => Message::Ack { id: number(input)? },
            SUBSCRIBE => Message::Subscribe(Arc::new(Query::decode(input)?)),
            WAVE => {
                let wave = Wave {
                    origin: PeerId(input.u64()?),
                    number: input.u32()?,
                    left: number(input)?,
                };
                Message::Wave { wave, request: Request::decode(input)? }
            }
            _ => return Err(Malformed::UNKNOWN),
        })
    }

    fn size(&self) -> usize {
        1 + match self {
            Message::Request(request) => request.size(),
            Message::Report { id, totals } => varint_size((*id).into()) + totals.size(),
            Message::Ack { id } => varint_size((*id).into()),
            Message::Subscribe(query) => query.size(),
            Message::Wave { wave, request } => 12 + varint_size(wave.left.into()) + request.size(),
        }
    }
}

fn number(input: &mut Reader<'_>) -> Result<u32, Malformed> {
    u32::try_from(input.varint()?).map_err(|_| Malformed("number too large"))
}

impl Request {
    fn encode(&self, out: &mut Vec<u8>) {
        let found = self.round.as_ref().and_then(|round| round.found.as_ref());
        let flag = |set: bool, flag: u8| if set { flag } else { 0 };
        out.push(
            flag(self.subtree.is_some(), SUBTREE)
                | flag(self.round.is_some(), ROUND)
                | flag(found.is_some(), FOUND),
        );
        put_varint(out, self.id.into());
        put_varint(out, self.timeout_ms.into());
        self.query.encode(out);
        if let Some(below) = &self.subtree {
            out.extend_from_slice(&below.root.0.to_be_bytes());
            out.extend_from_slice(&below.last.0.to_be_bytes());
            put_varint(out, below.count.into());
            out.extend_from_slice(&below.digest.to_be_bytes());
        }
        if let Some(round) = &self.round {
            put_varint(out, round.number.into());
            put_varint(out, round.due.into());
            out.push(round.lease);
        }
        if let Some(totals) = found {
            totals.encode(out);
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Request, Malformed> {
        let flags = input.u8()?;
        if flags & !(SUBTREE | ROUND | FOUND) != 0 || flags & (ROUND | FOUND) == FOUND {
            return Err(Malformed("unknown aggregate query format"));
        }
        let id = number(input)?;
        let timeout_ms = number(input)?;
        let query = Arc::new(Query::decode(input)?);
        let subtree = if flags & SUBTREE == 0 {
            None
        } else {
            let root = PeerId(input.u64()?);
            let last = PeerId(input.u64()?);
            Some(Subtree { root, last, count: take_node_count(input)?, digest: input.u32()? })
        };
        let round = if flags & ROUND == 0 {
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
        Ok(Request { id, timeout_ms, query, subtree, round })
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
            + varint(self.timeout_ms)
            + self.query.size()
            + self.subtree.map_or(0, |below| 20 + varint(below.count))
            + self.round.as_ref().map_or(0, round)
    }
}

impl Notation for Message {
    fn kind(&self) -> &'static str {
        match self {
            Message::Request(_) => "aggregate.request",
            Message::Report { .. } => "aggregate.report",
            Message::Ack { .. } => "aggregate.ack",
            Message::Subscribe(_) => "aggregate.subscribe",
            Message::Wave { .. } => "aggregate.wave",
        }
    }

    fn note(&self, name: &dyn Fn(PeerId) -> String) -> String {
        let of = |query: &Query| query.gauge().map_or("names".into(), |number| number.to_string());
        let asked = |request: &Request| {
            let below = request.subtree.map_or(String::new(), |below| {
                format!(", and {} up to {}", below.count, name(below.last))
            });
            let round = request
                .round
                .as_ref()
                .map_or(String::new(), |round| format!(", round {}", round.number));
            format!("request {}: {}{below}{round}", request.id, of(&request.query))
        };
        match self {
            Message::Request(request) => asked(request),
            Message::Report { id, totals } => {
                format!(
                    "report {id}: {} of {} nodes, sum {}",
                    totals.count,
                    totals.nodes(),
                    totals.sum
                )
            }
            Message::Ack { id } => format!("ack {id}"),
            Message::Subscribe(query) => format!("subscribe {}", of(query)),
            Message::Wave { wave, request } => {
                format!("{}, for {} and its neighbours", asked(request), name(wave.origin))
            }
        }
    }
}
