//! The wire encoding of [`Message`].

use crate::coverage_tracker::{MAX_IDS, MAX_NAMED};
use crate::id::{EventId, is_node};
use crate::legacy::LegacyMessage;
use crate::message::{Answer, Have, Message, Report, Trace};
use crate::table::Step;
use crate::user_event::UserEvent;
use bruit_proto::{Malformed, PeerId, Reader, Wire, put_bytes, put_varint, varint_size};
use std::sync::Arc;

const EVENT: u8 = 32;
const BUSY: u8 = 37;
const DIGEST_REQUEST: u8 = 38;
const DIGEST_REPLY: u8 = 39;
const REPORT: u8 = 40;
const REPORT_REPLY: u8 = 41;
const TRACE_REQUEST: u8 = 42;
const TRACE_REPLY: u8 = 43;
const DIGEST: u8 = 44;
const JOINING_DIGEST: u8 = 45;
const SYNC: u8 = 46;

/// The sequence number that makes the answer "not mine" a request for the event.
const EVENT_REQUEST_SEQ: u32 = 0;

const ANSWERS: [Answer; 4] = [Answer::Taken, Answer::NotMine, Answer::OtherView, Answer::Over];

/// Each message starts with its tag. The numbers after field names are sizes in bytes.
///
/// ```text
/// 32 event           age varint, ms | hop 1 | stamp | to | name | payload
/// 33 to 36           the digest and the session of release 0.8.0 (`legacy/message.rs`)
/// 37 busy
/// 38 digest request
/// 39 digest reply
/// 40 report          id | hop 1 | seq varint | have
/// 41 report reply    id | seq varint | 0 taken, 1 not mine, 2 other view, 3 over
///    event request   id | 0 | 1
/// 42 trace request   id
/// 43 trace reply     id | 0, or 1 and via 8 (0 at the origin), hop 1, held varint, ms
/// 44 digest          3
/// 45 digest          3, of a node without a starting point
/// 46 sync            a step of a repair session (`table.rs`)
///    stamp   ltime varint | origin 8 | serial 4
///    id      origin 8 | serial 4
///    to      terms 1 (+ 08: a glob for names; + 10: named coverage, + 20: counted coverage)
///            | glob | key and glob each
///    have    0 count varint | 1 ids: count varint (at most 128), 8 each
///            | 2 view 4, bits: length varint (at most 250), bytes
///    key, glob, name, payload: length varint, then bytes
///            (at most 128, 128, 128, 900; the event at most 1,100 in all)
/// ```
impl Wire for Message {
    fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Message::Event { age, hop, event } => {
                out.push(EVENT);
                put_varint(out, u64::from(*age));
                out.push(*hop);
                event.encode(out);
            }
            Message::Digest { digest, is_joining } => {
                out.push(if *is_joining { JOINING_DIGEST } else { DIGEST });
                out.extend_from_slice(&digest.to_be_bytes()[1..]);
            }
            Message::Sync(step) => {
                out.push(SYNC);
                step.encode(out);
            }
            Message::Legacy(message) => message.encode(out),
            Message::Busy => out.push(BUSY),
            Message::DigestRequest => out.push(DIGEST_REQUEST),
            Message::DigestReply => out.push(DIGEST_REPLY),
            Message::Report(report) => {
                out.push(REPORT);
                put_id(out, report.id);
                out.push(report.hop);
                put_varint(out, u64::from(report.seq));
                put_have(out, &report.have);
            }
            Message::ReportReply { id, seq, answer } => put_report_reply(out, *id, *seq, *answer),
            Message::EventRequest { id } => {
                put_report_reply(out, *id, EVENT_REQUEST_SEQ, Answer::NotMine);
            }
            Message::TraceRequest { id } => {
                out.push(TRACE_REQUEST);
                put_id(out, *id);
            }
            Message::TraceReply { id, trace } => {
                out.push(TRACE_REPLY);
                put_id(out, *id);
                out.push(u8::from(trace.is_some()));
                if let Some(trace) = trace {
                    put_trace(out, trace);
                }
            }
        }
    }

    fn decode(input: &mut Reader<'_>) -> Result<Message, Malformed> {
        if let Some(33..=36) = input.peek() {
            return LegacyMessage::decode(input).map(Message::Legacy);
        }
        Ok(match input.u8()? {
            EVENT => {
                let age = u32::try_from(input.varint()?).map_err(|_| Malformed("age too large"))?;
                Message::Event { age, hop: input.u8()?, event: Arc::new(UserEvent::decode(input)?) }
            }
            tag @ (DIGEST | JOINING_DIGEST) => {
                let [a, b, c] = input.array()?;
                let digest = u32::from_be_bytes([0, a, b, c]);
                Message::Digest { digest, is_joining: tag == JOINING_DIGEST }
            }
            SYNC => Message::Sync(Step::decode(input)?),
            BUSY => Message::Busy,
            DIGEST_REQUEST => Message::DigestRequest,
            DIGEST_REPLY => Message::DigestReply,
            REPORT => Message::Report(Report {
                id: id(input)?,
                hop: input.u8()?,
                seq: varint_u32(input)?,
                have: have(input)?,
            }),
            REPORT_REPLY => {
                let id = id(input)?;
                let seq = varint_u32(input)?;
                let answer = *ANSWERS
                    .get(usize::from(input.u8()?))
                    .ok_or(Malformed("unknown delivery status"))?;
                match (seq, answer) {
                    (EVENT_REQUEST_SEQ, Answer::NotMine) => Message::EventRequest { id },
                    _ => Message::ReportReply { id, seq, answer },
                }
            }
            TRACE_REQUEST => Message::TraceRequest { id: id(input)? },
            TRACE_REPLY => Message::TraceReply {
                id: id(input)?,
                trace: flag(input)?.then(|| trace(input)).transpose()?,
            },
            _ => return Err(Malformed::UNKNOWN),
        })
    }

    fn for_group(&self) -> bool {
        matches!(self, Message::Event { .. })
    }
    fn size(&self) -> usize {
        1 + match self {
            Message::Event { age, event, .. } => varint_size(u64::from(*age)) + 1 + event.size(),
            Message::Digest { .. } => 3,
            Message::Sync(step) => step.size(),
            Message::Legacy(message) => message.size() - 1,
            Message::Busy | Message::DigestRequest | Message::DigestReply => 0,
            Message::Report(x) => ID_SIZE + 1 + varint_size(u64::from(x.seq)) + have_size(&x.have),
            Message::ReportReply { seq, .. } => ID_SIZE + varint_size(u64::from(*seq)) + 1,
            Message::EventRequest { .. } => ID_SIZE + 2,
            Message::TraceRequest { .. } => ID_SIZE,
            Message::TraceReply { trace, .. } => {
                ID_SIZE + 1 + trace.map_or(0, |x| 9 + varint_size(u64::from(x.held)))
            }
        }
    }
}

/// The encoded size of an [`EventId`] in bytes.
const ID_SIZE: usize = 12;

fn put_id(out: &mut Vec<u8>, id: EventId) {
    out.extend_from_slice(&id.origin.0.to_be_bytes());
    out.extend_from_slice(&id.serial.to_be_bytes());
}

fn id(input: &mut Reader<'_>) -> Result<EventId, Malformed> {
    Ok(EventId { origin: node(input)?, serial: input.u32()? })
}

fn node(input: &mut Reader<'_>) -> Result<PeerId, Malformed> {
    let peer = PeerId(input.u64()?);
    if is_node(peer) { Ok(peer) } else { Err(Malformed("invalid node id")) }
}

fn varint_u32(input: &mut Reader<'_>) -> Result<u32, Malformed> {
    u32::try_from(input.varint()?).map_err(|_| Malformed("number too large"))
}

fn put_report_reply(out: &mut Vec<u8>, id: EventId, seq: u32, answer: Answer) {
    out.push(REPORT_REPLY);
    put_id(out, id);
    put_varint(out, u64::from(seq));
    out.extend(ANSWERS.iter().position(|x| *x == answer).map(|i| i as u8));
}

fn put_have(out: &mut Vec<u8>, have: &Have) {
    match have {
        Have::Count(count) => {
            out.push(0);
            put_varint(out, u64::from(*count));
        }
        Have::Ids(ids) => {
            out.push(1);
            put_varint(out, ids.len() as u64);
            for id in ids.iter() {
                out.extend_from_slice(&id.0.to_be_bytes());
            }
        }
        Have::Bits { view, bits } => {
            out.push(2);
            out.extend_from_slice(&view.to_be_bytes());
            put_bytes(out, bits);
        }
    }
}

fn have(input: &mut Reader<'_>) -> Result<Have, Malformed> {
    Ok(match input.u8()? {
        0 => Have::Count(varint_u32(input)?),
        1 => {
            let count = input.varint()?;
            if count > MAX_IDS as u64 {
                return Err(Malformed("too many ids in a delivery report"));
            }
            Have::Ids((0..count).map(|_| node(input)).collect::<Result<_, _>>()?)
        }
        2 => Have::Bits { view: input.u32()?, bits: input.bytes(MAX_NAMED / 8)?.to_vec() },
        _ => return Err(Malformed("unknown delivery report")),
    })
}

fn have_size(have: &Have) -> usize {
    let list = |count: usize, each: usize| varint_size(count as u64) + count * each;
    1 + match have {
        Have::Count(count) => varint_size(u64::from(*count)),
        Have::Ids(ids) => list(ids.len(), 8),
        Have::Bits { bits, .. } => 4 + list(bits.len(), 1),
    }
}

fn put_trace(out: &mut Vec<u8>, trace: &Trace) {
    out.extend_from_slice(&trace.via.unwrap_or(PeerId::NONE).0.to_be_bytes());
    out.push(trace.hop);
    put_varint(out, u64::from(trace.held));
}

fn trace(input: &mut Reader<'_>) -> Result<Trace, Malformed> {
    let via = Some(PeerId(input.u64()?)).filter(|via| *via != PeerId::NONE);
    Ok(Trace { via, hop: input.u8()?, held: varint_u32(input)? })
}

pub(crate) fn flag(input: &mut Reader<'_>) -> Result<bool, Malformed> {
    match input.u8()? {
        0 => Ok(false),
        1 => Ok(true),
        _ => Err(Malformed("invalid boolean")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Buckets, Filter, List, Run, Stamp, Standing, Wait};

    fn event(payload: usize, filter: Filter) -> Message {
        let id = EventId { origin: PeerId::named("node-001"), serial: 0xDEAD_BEEF };
        let stamp = Stamp { ltime: 300, id };
        let event = UserEvent {
            stamp,
            filter,
            wait: Wait::No,
            name: "x".into(),
            payload: vec![7; payload].into(),
        };
        Message::Event { age: 5, hop: 1, event: Arc::new(event) }
    }

    /// Checks that a message round-trips and that every truncation of it is rejected. Returns its
    /// encoded size.
    fn check(message: &Message) -> usize {
        let mut out = Vec::new();
        message.encode(&mut out);
        assert_eq!(out.len(), message.size());
        let mut input = Reader::new(&out);
        assert_eq!(Message::decode(&mut input).as_ref(), Ok(message));
        assert!(input.is_empty());
        for cut in 0..out.len() {
            assert!(
                Message::decode(&mut Reader::new(&out[..cut])).is_err(),
                "{message:?} cut at {cut}"
            );
        }
        out.len()
    }

    fn steps() -> [Step; 4] {
        let stamp = |ltime, serial| Stamp { ltime, id: EventId { origin: PeerId(1), serial } };
        let standing = Standing { clock: 300, horizon: 2, joining_for: None };
        let buckets = Buckets::new((0..9).map(|index| index % 8 == 0));
        [
            Step::Summary { standing, digests: vec![0xA0B0_C0D0] },
            Step::Runs(List::Held, vec![Run { first: stamp(5, 1), last: stamp(9, 3) }]),
            Step::Table {
                standing: Standing { joining_for: Some(4), ..standing },
                buckets,
                loss_age: 7,
            },
            Step::Want,
        ]
    }

    #[test]
    fn round_trips() {
        let Message::Event { event: inner, .. } = event(1, Filter::all()) else { unreachable!() };
        check(&event(0, Filter::parse(["role=web", "zone=eu-*"]).unwrap()));
        steps().into_iter().for_each(|step| _ = check(&Message::Sync(step)));
        check(&Message::Legacy(LegacyMessage::Digest(7)));
        check(&Message::Busy);
        check(&Message::DigestRequest);
        check(&Message::DigestReply);
        check(&event(0, Filter::parse(["role=web"]).unwrap().node("n*").unwrap()));
        let id = inner.stamp.id;
        for have in [
            Have::Count(300),
            Have::Ids(vec![PeerId(7); 128]),
            Have::Bits { view: 9, bits: vec![1; 250] },
        ] {
            let size = check(&Message::Report(Report { id, hop: 3, seq: 200, have }));
            assert!(size <= UserEvent::MAX_SIZE, "{size}");
        }
        for answer in ANSWERS {
            check(&Message::ReportReply { id, seq: 5, answer });
        }
        check(&Message::ReportReply { id, seq: 0, answer: Answer::Taken });
        check(&Message::EventRequest { id });
        check(&Message::TraceRequest { id });
        check(&Message::TraceReply { id, trace: None });
        check(&Message::TraceReply { id, trace: Some(Trace { via: None, hop: 0, held: 9 }) });
        check(&Message::TraceReply {
            id,
            trace: Some(Trace { via: Some(PeerId(8)), hop: 255, held: 900 }),
        });
    }

    /// The coverage mode is encoded in spare bits of the filter's first byte.
    #[test]
    fn coverage_mode_adds_no_bytes() {
        let Message::Event { age, hop, event } = event(2, Filter::parse(["a=b*"]).unwrap()) else {
            unreachable!()
        };
        for wait in [Wait::No, Wait::Named, Wait::Counted] {
            let event = UserEvent { wait, ..UserEvent::clone(&event) };
            assert_eq!(check(&Message::Event { age, hop, event: Arc::new(event) }), 28);
        }
    }

    /// Test vectors for every message, also intended for other implementations.
    #[test]
    fn vectors() {
        let hex = |message: &Message| {
            let mut out = Vec::new();
            message.encode(&mut out);
            out.iter().map(|byte| format!("{byte:02x}")).collect::<String>()
        };
        let Message::Event { event, .. } = event(2, Filter::parse(["a=b*"]).unwrap()) else {
            unreachable!()
        };
        let stamp = "ac02490d5a3a4498a0c6deadbeef";
        assert_eq!(
            hex(&Message::Event { age: 200, hop: 3, event }),
            format!("20c80103{stamp}01016102622a0178020707")
        );
        let digest = |is_joining| hex(&Message::Digest { digest: 0x01_0203, is_joining });
        assert_eq!([false, true].map(digest), ["2c010203", "2d010203"]);
        assert_eq!(
            steps().map(|step| hex(&Message::Sync(step))),
            [
                "2e00ac02020004a0b0c0d0",
                "2e030101050000000000000001000000010204",
                "2e01ac02020508010107",
                "2e02"
            ]
        );
        let id = EventId { origin: PeerId(1), serial: 2 };
        let report = |have| hex(&Message::Report(Report { id, hop: 3, seq: 4, have }));
        let head = "280000000000000001000000020304";
        assert_eq!(report(Have::Count(300)), format!("{head}00ac02"));
        assert_eq!(report(Have::Ids(vec![PeerId(5)])), format!("{head}01010000000000000005"));
        assert_eq!(report(Have::Bits { view: 6, bits: vec![7] }), format!("{head}02000000060107"));
        assert_eq!(
            hex(&Message::ReportReply { id, seq: 4, answer: Answer::Over }),
            "290000000000000001000000020403"
        );
        assert_eq!(hex(&Message::EventRequest { id }), "290000000000000001000000020001");
        assert_eq!(hex(&Message::TraceRequest { id }), "2a000000000000000100000002");
        let trace = Some(Trace { via: Some(PeerId(9)), hop: 1, held: 300 });
        assert_eq!(
            hex(&Message::TraceReply { id, trace }),
            "2b00000000000000010000000201000000000000000901ac02"
        );
        assert_eq!(
            [Message::Busy, Message::DigestRequest, Message::DigestReply].map(|m| hex(&m)),
            ["25", "26", "27"]
        );
    }

    #[test]
    fn sizes() {
        assert_eq!(check(&Message::Digest { digest: 7, is_joining: false }), 4);
        assert_eq!(check(&event(64, Filter::all())), 85);
    }

    #[test]
    fn decoder_enforces_limits() {
        let error_for = |bytes: &[u8]| Message::decode(&mut Reader::new(bytes)).unwrap_err().0;
        assert_eq!(error_for(&[SYNC, 3, 0, 0xFF, 0xFF, 0x7F]), "too many runs of events");
        assert_eq!(error_for(&[SYNC, 0, 1, 0, 0, 0]), "invalid digests of events");
        assert_eq!(error_for(&[31]), Malformed::UNKNOWN.0);
        let mut out = Vec::new();
        event(901, Filter::all()).encode(&mut out);
        assert_eq!(error_for(&out), "field too long");
        let mut no_origin = vec![EVENT, 0, 1, 1];
        no_origin.extend([0; 12]);
        assert_eq!(error_for(&no_origin), "invalid event origin");
    }
}
