//! The human-readable notation of messages, used in traces and by `bruit decode`.

use crate::legacy::{LegacyMessage, WantList};
use crate::message::{Have, Message};
use crate::run::Run;
use crate::table::Step;
use bruit_proto::{Notation, PeerId};

impl Notation for Message {
    fn kind(&self) -> &'static str {
        match self {
            Message::Event { .. } => "event",
            Message::Digest { .. } | Message::Legacy(LegacyMessage::Digest(_)) => "events.digest",
            Message::DigestRequest => "events.digest-request",
            Message::DigestReply => "events.digest-reply",
            Message::Sync(Step::Summary { .. }) => "events.summary",
            Message::Sync(Step::Runs(..)) => "events.runs",
            Message::Sync(Step::Table { .. }) => "events.table",
            Message::Sync(Step::Want) | Message::Legacy(LegacyMessage::Want(_)) => "events.want",
            Message::Legacy(LegacyMessage::Hello(_)) => "events.hello",
            Message::Legacy(LegacyMessage::Reply(_)) => "events.reply",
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
            Message::Digest { digest, is_joining: false } => format!("events {digest:06x}"),
            Message::Digest { digest, is_joining: true } => format!("events {digest:06x}, joining"),
            Message::Sync(step) => describe_step(step),
            Message::Legacy(message) => describe_legacy(message),
            Message::DigestRequest => "events, digest request".into(),
            Message::DigestReply => "events, digest reply".into(),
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

fn describe_step(step: &Step) -> String {
    match step {
        Step::Summary { standing, .. } => format!("events summary at {}", standing.clock),
        Step::Runs(list, runs) => {
            let events = runs.iter().map(Run::events).sum::<u64>();
            format!("events, {events} {list:?}").to_lowercase()
        }
        Step::Table { standing, .. } => format!("events, end of table at {}", standing.clock),
        Step::Want => "events, end of request".into(),
    }
}

fn describe_legacy(message: &LegacyMessage) -> String {
    match message {
        LegacyMessage::Digest(digest) => format!("events {digest:08x}"),
        LegacyMessage::Hello(hello) => {
            let window = if hello.has_large_window { ", large window" } else { "" };
            format!("events hello, {} recent{window}", hello.recent.len())
        }
        LegacyMessage::Reply(reply) => format!("events reply, {}", describe_wanted(&reply.want)),
        LegacyMessage::Want(want) => format!("events, {}", describe_wanted(want)),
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
