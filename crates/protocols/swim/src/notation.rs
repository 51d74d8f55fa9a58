//! The text notation of SWIM messages. Members are written as `name:incarnation`.

use crate::message::{Message, Update};
use bruit_proto::{Notation, PeerId};

impl Notation for Message {
    fn kind(&self) -> &'static str {
        match self {
            Message::Ping { .. } => "swim.ping",
            Message::Ack { .. } => "swim.ack",
            Message::PingReq { .. } => "swim.ping-req",
            Message::Nack { .. } => "swim.nack",
            Message::QueryProbe { .. } => "query.probe",
            Message::QueryProbeAck { .. } => "query.unsupported",
            Message::LifecycleProbe { .. } => "lifecycle.probe",
            Message::LifecycleProbeAck { .. } => "lifecycle.probe-ack",
            Message::StateStreamsQuery => "swim.state-streams-query",
            Message::StateStreamsReply => "swim.state-streams-reply",
            Message::Update(Update::Alive { .. }) => "swim.alive",
            Message::Update(Update::Suspect { .. }) => "swim.suspect",
            Message::Update(Update::Dead { .. }) => "swim.dead",
            Message::Update(Update::Left { .. }) => "swim.left",
            Message::RecordRequest => "swim.record-request",
            Message::NameCheck { .. } => "swim.name-check",
            Message::NameCheckAck { .. } => "swim.name-check-ack",
            Message::Join { .. } => "swim.join",
            Message::StaleIncarnation { .. } => "swim.stale-incarnation",
            Message::NameTaken => "swim.name-taken",
            Message::Busy { .. } => "swim.busy",
            Message::RecentMembers { .. } => "swim.recent-members",
            Message::MemberRequest { .. } => "swim.member-request",
            Message::SyncEnd { .. } => "swim.sync-end",
            Message::Checksums { .. } => "swim.checksums",
            Message::DifferingBuckets { .. } => "swim.differing-buckets",
        }
    }

    fn note(&self, name: &dyn Fn(PeerId) -> String) -> String {
        match self {
            Message::Ping { seq, .. } => format!("ping {seq}"),
            Message::Ack { seq, .. } => format!("ack {seq}"),
            Message::PingReq { seq, target } => format!("ping-req {seq} {}", name(*target)),
            Message::Nack { seq } => format!("nack {seq}"),
            Message::QueryProbe { .. } => "query probe".into(),
            Message::QueryProbeAck { .. } => "queries unsupported".into(),
            Message::LifecycleProbe { probe, .. } => {
                let sender = if probe.knows_cluster { ", from a cluster" } else { "" };
                format!("lifecycle probe {}{sender}", probe.token)
            }
            Message::LifecycleProbeAck { probe, .. } => {
                format!("ack of lifecycle probe {}", probe.token)
            }
            Message::StateStreamsQuery => "endpoint state over streams?".into(),
            Message::StateStreamsReply => "endpoint state over streams supported".into(),
            Message::Update(update) => format_update(update, name),
            Message::RecordRequest => "record request".into(),
            Message::NameCheck { seq, session } => format!("name check {seq} session {session:x}"),
            Message::NameCheckAck { seq } => format!("name check ack {seq}"),
            Message::Join { incarnation, record } => {
                format!("join {}:{incarnation}", record.name())
            }
            Message::StaleIncarnation { incarnation } => {
                format!("rejoin above incarnation {incarnation}")
            }
            Message::NameTaken => "name taken".into(),
            Message::Busy { ask: Some(record) } => format!("busy, ask {}", record.name()),
            Message::Busy { ask: None } => "busy".into(),
            Message::RecentMembers { is_request, fingerprints } => {
                format!(
                    "recent {} members{}",
                    fingerprints.len(),
                    if *is_request { ", and yours?" } else { "" }
                )
            }
            Message::MemberRequest { fingerprints } => {
                format!("request for {} members", fingerprints.len())
            }
            Message::SyncEnd { digest, clock } => {
                format!("end of sync, digest {digest:08x} clock {clock}")
            }
            Message::Checksums { sums, .. } => format!("checksums of {} buckets", sums.len()),
            Message::DifferingBuckets { buckets, fingerprints, .. } => {
                format!("{} differing buckets with {} members", buckets.len(), fingerprints.len())
            }
        }
    }
}

fn format_update(update: &Update, name: &dyn Fn(PeerId) -> String) -> String {
    match update {
        Update::Alive { incarnation, record } => format!("alive {}:{incarnation}", record.name()),
        Update::Suspect { peer, incarnation, accusers } => {
            let by: Vec<String> = accusers.iter().map(|accuser| name(*accuser)).collect();
            format!("suspect {}:{incarnation} by {}", name(*peer), by.join(","))
        }
        Update::Dead { peer, incarnation, by } => {
            format!("dead {}:{incarnation} by {}", name(*peer), name(*by))
        }
        Update::Left { peer, incarnation, prune, .. } => {
            format!("left {}:{incarnation}{}", name(*peer), if *prune { " pruned" } else { "" })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notation_matches_the_literature() {
        let check = |message: Message, written: &str| {
            assert_eq!(message.note(&|id| format!("n{}", id.0)), written)
        };
        check(Message::Ping { seq: 12, digest: 1 }, "ping 12");
        check(Message::PingReq { seq: 12, target: PeerId(3) }, "ping-req 12 n3");
        let accusers = vec![PeerId(7), PeerId(8)];
        check(
            Message::Update(Update::Suspect { peer: PeerId(3), incarnation: 4, accusers }),
            "suspect n3:4 by n7,n8",
        );
        check(
            Message::Update(Update::Dead { peer: PeerId(3), incarnation: 4, by: PeerId(7) }),
            "dead n3:4 by n7",
        );
    }
}
