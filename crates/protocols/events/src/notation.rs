//! The human-readable notation of messages, used in traces and by `bruit decode`.

use crate::message::{Have, Message};
use crate::want_list::WantList;
use bruit_proto::{Notation, PeerId};

impl Notation for Message {
    fn kind(&self) -> &'static str {
        match self {
            Message::Event { .. } => "event",
            Message::Digest { .. } => "events.digest",
            Message::DigestRequest => "events.digest-request",
            Message::DigestReply => "events.digest-reply",
            Message::Hello(_) => "events.hello",
            Message::Reply(_) => "events.reply",
            Message::Want(_) => "events.want",
            Message::Busy => "events.busy",
            Message::Report(_) => "events.report",
            Message::ReportReply { .. } => "events.report-reply",
            Message::EventRequest { .. } => "events.event-request",
            Message::TraceRequest { .. } => "events.trace-request",
            Message::TraceReply { .. } => "events.trace-reply",
        }
    }

    fn note(&self, name: &dyn Fn(PeerId) -> String) -> String {
        match self {
            Message::Event { event, .. } => {
                let stamp = event.stamp;
                format!(
                    "event {:?} by {} at {}, {} B",
                    event.name,
                    name(stamp.id.origin),
                    stamp.ltime,
                    event.payload.len()
                )
            }
            Message::Digest { digest } => format!("events {digest:08x}"),
            Message::DigestRequest => "events, digest request".into(),
            Message::DigestReply => "events, digest reply".into(),
            Message::Hello(hello) => {
                let window = if hello.has_large_window { ", large window" } else { "" };
                format!("events hello, {} recent{window}", hello.recent.len())
            }
            Message::Reply(reply) => format!("events reply, {}", describe_wanted(&reply.want)),
            Message::Want(want) => format!("events, {}", describe_wanted(want)),
            Message::Busy => "events busy".into(),
            Message::Report(report) => format!(
                "report {} of {}, {}",
                report.seq,
                report.id,
                describe_holders(&report.have)
            ),
            Message::ReportReply { id, seq, answer } => {
                format!("answer to {seq} of {id}: {answer:?}").to_lowercase()
            }
            Message::EventRequest { id } => format!("request for event {id}"),
            Message::TraceRequest { id } => format!("trace {id}?"),
            Message::TraceReply { id, trace: Some(trace) } => {
                let via = trace.via.map_or_else(|| "nobody".into(), name);
                format!("trace {id}: hop {} via {via}", trace.hop)
            }
            Message::TraceReply { id, trace: None } => format!("trace {id}: not here"),
        }
    }
}

fn describe_wanted(want: &WantList) -> String {
    let ledger = if want.ledger.is_empty() { "" } else { ", with a ledger" };
    format!("{} wanted{ledger}", want.fingerprints.len())
}

fn describe_holders(have: &Have) -> String {
    let n = match have {
        Have::Count(n) => *n,
        Have::Ids(ids) => ids.len() as u32,
        Have::Bits { bits, .. } => bits.iter().map(|byte| byte.count_ones()).sum(),
    };
    format!("{n} have it")
}
