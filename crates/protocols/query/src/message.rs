//! The messages and their encodings.

use crate::{Answer, Deadline, MAX_NAME, MAX_PAYLOAD, MAX_REASON, Outcome, Queries};
use bruit_proto::{
    Context, Malformed, Notation, PeerId, Reader, Record, Time, Wall, Wire, put_bytes, put_varint,
};
use std::fmt;

const HELLO: u8 = 104;

const REQUEST: u8 = 1;
const ANSWER: u8 = 2;
const NO_HANDLER: u8 = 3;
const BUSY: u8 = 4;
const CANCEL: u8 = 5;

const HAS_EXIT_CODE: u8 = 1;
const HAS_ERROR: u8 = 2;
const TRUNCATED: u8 = 4;

/// Identifies a query in the cluster, also across restarts. Its text form consists of hexadecimal
/// digits and hyphens.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct QueryId {
    pub(crate) asker: PeerId,
    pub(crate) session: u64,
    pub(crate) ltime: u64,
}

impl QueryId {
    /// Returns a number that increases with each query of the asking node. It also does across
    /// restarts, unless the node's wall clock was set back.
    pub fn ltime(self) -> u64 {
        self.ltime
    }

    fn encode(self, out: &mut Vec<u8>) {
        out.extend(self.asker.0.to_be_bytes());
        out.extend(self.session.to_be_bytes());
        put_varint(out, self.ltime);
    }

    fn decode(input: &mut Reader<'_>) -> Result<QueryId, Malformed> {
        Ok(QueryId { asker: PeerId(input.u64()?), session: input.u64()?, ltime: input.varint()? })
    }
}

impl fmt::Display for QueryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-{:016x}-{:x}", self.asker.0, self.session, self.ltime)
    }
}

/// The reply to a probe, and the only datagram of [`Queries`].
///
/// Encoded as tag 104, the session in 64 bits, and both clock readings as varints.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The session of the sender's process.
    pub session: u64,
    /// The sender's monotonic clock.
    pub now: Time,
    /// The sender's wall clock.
    pub wall: Wall,
}

impl Hello {
    pub(crate) fn new(cx: &Context<'_, Queries>, session: u64) -> Hello {
        Hello { session, now: cx.now, wall: cx.wall }
    }
}

impl Wire for Hello {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(HELLO);
        out.extend(self.session.to_be_bytes());
        put_varint(out, self.now.0);
        put_varint(out, self.wall.0);
    }

    fn decode(input: &mut Reader<'_>) -> Result<Hello, Malformed> {
        if input.u8()? != HELLO {
            return Err(Malformed::UNKNOWN);
        }
        Ok(Hello { session: input.u64()?, now: Time(input.varint()?), wall: Wall(input.varint()?) })
    }
}

impl Notation for Hello {
    fn kind(&self) -> &'static str {
        "query.hello"
    }

    fn note(&self, _: &dyn Fn(PeerId) -> String) -> String {
        format!("query hello, session {:x}, clock {:?}", self.session, self.now)
    }
}

/// A query as one of its members receives it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Request {
    /// The id of the query.
    pub id: QueryId,
    /// The name of the asking node.
    pub from: String,
    /// The name of the query.
    pub name: String,
    /// The payload.
    pub payload: Vec<u8>,
    /// The time on this member's clocks after which the query must not start.
    pub deadline: Deadline,
}

/// The payload of a direct message for queries. `docs/internals/wire.md` gives the
/// layouts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Direct {
    /// A request to one process of a member.
    Request {
        /// The session of that process.
        session: u64,
        /// The round-trip time that the asker has measured, for the timeout of the answer.
        round_trip_ms: u16,
        /// The request.
        request: Request,
    },
    /// Asks a member not to start a query that it may have received.
    Cancel {
        /// The id of the query.
        id: QueryId,
        /// The monotonic deadline of the request, until which a delayed copy of it may arrive.
        deadline: Time,
    },
    /// A member's answer.
    Answer {
        /// The id of the query.
        id: QueryId,
        /// A success, a failure, the lack of a handler, or a refusal.
        outcome: Outcome,
    },
}

impl Wire for Direct {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Direct::Request { session, round_trip_ms, request } => {
                out.push(REQUEST);
                request.id.encode(out);
                out.extend(session.to_be_bytes());
                out.extend(round_trip_ms.to_be_bytes());
                put_varint(out, request.deadline.monotonic.0);
                put_varint(out, request.deadline.wall.0);
                put_bytes(out, request.from.as_bytes());
                put_bytes(out, request.name.as_bytes());
                put_bytes(out, &request.payload);
            }
            Direct::Cancel { id, deadline } => {
                out.push(CANCEL);
                id.encode(out);
                put_varint(out, deadline.0);
            }
            Direct::Answer { id, outcome } => {
                out.push(match outcome {
                    Outcome::Ok(_) | Outcome::Failed(_) => ANSWER,
                    Outcome::NoHandler => NO_HANDLER,
                    _ => BUSY,
                });
                id.encode(out);
                if let Some(answer) = outcome.answer() {
                    encode_answer(answer, out);
                }
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Direct, Malformed> {
        let kind = input.u8()?;
        let id = QueryId::decode(input)?;
        let outcome = match kind {
            REQUEST => {
                return Ok(Direct::Request {
                    session: input.u64()?,
                    round_trip_ms: input.u16()?,
                    request: decode_request(id, input)?,
                });
            }
            CANCEL => return Ok(Direct::Cancel { id, deadline: Time(input.varint()?) }),
            ANSWER => decode_answer(input)?.into(),
            NO_HANDLER => Outcome::NoHandler,
            BUSY => Outcome::Busy,
            _ => return Err(Malformed::UNKNOWN),
        };
        Ok(Direct::Answer { id, outcome })
    }
}

fn decode_request(id: QueryId, input: &mut Reader<'_>) -> Result<Request, Malformed> {
    Ok(Request {
        id,
        deadline: Deadline { monotonic: Time(input.varint()?), wall: Wall(input.varint()?) },
        from: input.text(Record::MAX_NAME)?.into(),
        name: input.text(MAX_NAME)?.into(),
        payload: input.bytes(MAX_PAYLOAD)?.into(),
    })
}

fn encode_answer(answer: &Answer, out: &mut Vec<u8>) {
    let flag = |flag, is_set| if is_set { flag } else { 0 };
    let has_fields =
        flag(HAS_EXIT_CODE, answer.exit_code.is_some()) | flag(HAS_ERROR, answer.error.is_some());
    out.push(has_fields | flag(TRUNCATED, answer.truncated));
    if let Some(code) = answer.exit_code {
        out.extend(code.to_be_bytes());
    }
    if let Some(error) = &answer.error {
        put_bytes(out, error.as_bytes());
    }
    put_bytes(out, &answer.output);
}

fn decode_answer(input: &mut Reader<'_>) -> Result<Answer, Malformed> {
    let flags = input.u8()?;
    if flags & !(HAS_EXIT_CODE | HAS_ERROR | TRUNCATED) != 0 {
        return Err(Malformed("unknown flags in an answer"));
    }
    Ok(Answer {
        exit_code: if flags & HAS_EXIT_CODE == 0 {
            None
        } else {
            Some(i32::from_be_bytes(input.array()?))
        },
        error: if flags & HAS_ERROR == 0 { None } else { Some(input.text(MAX_REASON)?.into()) },
        output: input.bytes(MAX_PAYLOAD)?.into(),
        truncated: flags & TRUNCATED != 0,
    })
}
