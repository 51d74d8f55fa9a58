//! Human-readable notation for messages and exchanges.

use crate::{Ack, Ack2, Delta, Digest, HeartBeat, Message, Status, Syn};
use bruit_proto::{Notation, PeerId, Wire};
use std::fmt::Write;

/// A record of one exchange, as seen by its initiator.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Exchange {
    /// The peer.
    pub with: PeerId,
    /// The digests sent in the SYN.
    pub syn: Vec<Digest>,
    /// The requests received in the ACK.
    pub wants: Vec<Digest>,
    /// The deltas received in the ACK.
    pub ack: Vec<Delta>,
    /// The deltas sent in the ACK2.
    pub ack2: Vec<Delta>,
}

impl Exchange {
    /// Formats the three messages as one line each, by joining their [`items`](Exchange::items). A
    /// bar separates the ACK's requests from its deltas.
    pub fn lines(&self, name: &dyn Fn(PeerId) -> String) -> [String; 3] {
        let [syn, mut ack, ack2] = self.items(name);
        if !self.wants.is_empty() && !self.ack.is_empty() {
            ack.insert(self.wants.len(), "|".into());
        }
        [syn, ack, ack2].map(|items| items.join(" "))
    }

    /// Formats the items of the three messages in the notation of Cassandra's architecture wiki:
    /// digests and requests as `node:generation:version`, and deltas as `node:generation` followed
    /// by each `key=value:version` and the heartbeat.
    pub fn items(&self, name: &dyn Fn(PeerId) -> String) -> [Vec<String>; 3] {
        [
            digests(&self.syn, name),
            [digests(&self.wants, name), deltas(&self.ack, name)].concat(),
            deltas(&self.ack2, name),
        ]
    }

    /// Returns the encoded sizes of the three messages in bytes, without envelopes. A SYN that was
    /// split counts as one message.
    pub fn sizes(&self) -> [usize; 3] {
        let syn = Syn { first: PeerId::NONE, last: PeerId::NONE, digests: self.syn.clone() };
        let ack = Ack { wants: self.wants.clone(), deltas: self.ack.clone(), ..Ack::default() };
        let ack2 = Ack2 { deltas: self.ack2.clone(), ..Ack2::default() };
        [Message::Syn(syn), Message::Ack(ack), Message::Ack2(ack2)].map(|message| message.size())
    }
}

impl Notation for Message {
    fn kind(&self) -> &'static str {
        match self {
            Message::Checksum { .. } => "state.checksum",
            Message::RangeChecksums(_) => "state.range-checksums",
            Message::Syn(_) => "state.syn",
            Message::Ack(_) => "state.ack",
            Message::Ack2(_) => "state.ack2",
            Message::Push(_) => "state.push",
            Message::Echo { .. } => "state.echo",
            Message::EchoReply { .. } => "state.echo-reply",
            Message::DigestRequest { .. } => "state.digest-request",
            Message::RenewalRequest { .. } => "state.renewal-request",
            Message::Signal => "state.signal",
            Message::NotLinked => "state.not-linked",
            Message::Batch { .. } => "state.batch",
        }
    }

    fn note(&self, name: &dyn Fn(PeerId) -> String) -> String {
        let listed =
            |word: &str, parts: Vec<String>| [vec![word.to_owned()], parts].concat().join(" ");
        match self {
            Message::Checksum { sum } => format!("state {sum:012x}"),
            Message::RangeChecksums(sums) => {
                format!("state, checksums of {} ranges", sums.parts.len())
            }
            Message::Syn(syn) => listed("SYN", digests(&syn.digests, name)),
            Message::Ack(ack) => {
                let bar = if ack.wants.is_empty() || ack.deltas.is_empty() {
                    Vec::new()
                } else {
                    vec!["|".into()]
                };
                listed("ACK", [digests(&ack.wants, name), bar, deltas(&ack.deltas, name)].concat())
            }
            Message::Ack2(ack2) => listed("ACK2", deltas(&ack2.deltas, name)),
            Message::Push(update) => format!("state {}", delta(update, name)),
            Message::Echo { generation } => format!("echo {generation}"),
            Message::EchoReply { generation } => format!("echo reply {generation}"),
            Message::DigestRequest { node } => format!("request for the digest of {}", name(*node)),
            Message::RenewalRequest { node, generation } => {
                format!("request for a generation after {}:{generation}", name(*node))
            }
            Message::Signal => "tree link, or still starting".into(),
            Message::NotLinked => "no tree link".into(),
            Message::Batch { deltas: batch } => listed("BATCH", deltas(batch, name)),
        }
    }
}

fn digests(list: &[Digest], name: &dyn Fn(PeerId) -> String) -> Vec<String> {
    list.iter().map(|item| digest(item, name)).collect()
}

fn deltas(list: &[Delta], name: &dyn Fn(PeerId) -> String) -> Vec<String> {
    list.iter().map(|item| delta(item, name)).collect()
}

/// Formats a digest as `node:generation:version`.
pub fn digest(digest: &Digest, name: &dyn Fn(PeerId) -> String) -> String {
    format!(
        "{}:{:?}",
        name(digest.node),
        HeartBeat { generation: digest.generation, version: digest.version }
    )
}

/// Formats a delta as `node:generation key=value:version heartbeat:version`.
pub fn delta(delta: &Delta, name: &dyn Fn(PeerId) -> String) -> String {
    let mut out = format!("{}:{}", name(delta.node), delta.generation);
    // Writing to a string does not fail.
    let _ = delta
        .values
        .iter()
        .try_for_each(|(key, value)| write!(out, " {key}={}:{}", value.value, value.version));
    if delta.heartbeat > 0 {
        let _ = write!(out, " heartbeat:{}", delta.heartbeat);
    }
    if delta.end > 0 {
        let _ = write!(out, " end:{}", delta.end);
    }
    match delta.status {
        Status::Running => {}
        Status::Shutdown => out.push_str(" shutdown"),
        Status::Removed => out.push_str(" removed"),
    }
    out
}
