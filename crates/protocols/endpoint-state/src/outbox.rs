//! Sends state and requests to peers, for both kinds of [gossip](crate::gossip), and counts them.
//!
//! The messages of an exchange travel in datagrams, or [on a stream](catch_up). Changes are also
//! [pushed](spread) ahead of the exchange.

pub(crate) mod catch_up;
mod spread;
mod trace;

pub(crate) use catch_up::finish_stream;
pub(crate) use spread::Update;

use crate::delta::{Delta, fit};
use crate::table::{Table, checksum_of};
use crate::wire::{SUM_MASK, split_syn};
use crate::{Ack, Ack2, Counters, Cx, Digest, Key, Meaning, Message, Status, Syn, Value};
use bruit_proto::{Origin, PeerId};
use catch_up::Session;
use spread::Relay;
use trace::Tracer;

#[derive(Debug, Default)]
pub(crate) struct Outbox {
    relay: Relay,
    session: Option<Box<Session>>,
    /// Whether the node has stopped, and so opens no streams.
    is_stopped: bool,
    tracer: Tracer,
    syns: u64,
    acks: u64,
    ack2s: u64,
    relayed: u64,
    piggybacked: u64,
}

/// The destination of a datagram: a chosen peer, or the sender of a received message.
#[derive(Clone, Copy, Debug)]
pub(crate) enum To {
    Peer(PeerId),
    Sender(Origin),
}

impl Outbox {
    /// Sends a datagram, and counts it. The tree's signals, shutdown notices and returned shared
    /// values are sent directly, because they belong to no exchange.
    pub(crate) fn send(&mut self, cx: Cx, to: To, message: Message) {
        match &message {
            Message::Syn(_) | Message::RenewalRequest { .. } => self.syns += 1,
            // In the shadow round, a signal takes the place of an ACK.
            Message::Ack(_) | Message::Signal => self.acks += 1,
            Message::Ack2(_) => self.ack2s += 1,
            Message::Push(_) => self.relayed += 1,
            Message::Batch { deltas } => self.relayed += deltas.len() as u64,
            _ => {}
        }
        match to {
            To::Peer(peer) => cx.send(peer, message),
            To::Sender(origin) => cx.reply(origin.path, message),
        }
    }

    /// Sends a SYN, in one part for each packet. A checksum stands in for the digests `except`.
    pub(crate) fn send_syn(&mut self, cx: Cx, table: &Table, to: To, syn: &Syn, except: &[Digest]) {
        if table.config().trace
            && let To::Peer(peer) | To::Sender(Origin { peer: Some(peer), .. }) = to
        {
            self.tracer.begin(peer, &syn.digests);
        }
        for part in split_syn(syn, table.config().packet, !except.is_empty()) {
            if let Some(checksum) = omitted_checksum(except, &part) {
                self.send(cx, to, checksum);
            }
            self.send(cx, to, Message::Syn(part));
        }
    }

    /// Requests everything above some digests, outside an exchange. The reply is an ACK2.
    pub(crate) fn request(&mut self, cx: Cx, to: To, wants: Vec<Digest>) {
        self.send(cx, to, Message::Ack(Ack { wants, ..Ack::default() }));
    }

    pub(crate) fn stop(&mut self) {
        self.is_stopped = true;
    }

    pub(crate) fn count(&self, counters: &mut Counters) {
        let Outbox { syns, acks, ack2s, relayed, piggybacked, .. } = *self;
        *counters = Counters { syns, acks, ack2s, relayed, piggybacked, ..*counters };
        counters.backlog_dropped = self.relay.dropped();
    }
}

/// Sends a restarted node the shared values of its previous generation, which would otherwise
/// be lost. Only does so if the delta came directly from that node.
pub(crate) fn return_shared_values(
    cx: Cx,
    table: &Table,
    from: Origin,
    delta: &Delta,
    mut values: Vec<(Key, Value)>,
) {
    if from.peer != Some(delta.node) || values.is_empty() {
        return;
    }
    values.sort_by_key(|x| x.1.version);
    let generation = (delta.generation - 1).max(1);
    let lost = Delta {
        generation,
        status: Status::Running,
        above: 0,
        heartbeat: 0,
        end: 0,
        age: 0,
        values,
        node: delta.node,
    };
    let (deltas, more) =
        fit(vec![lost], generation, table.config().packet - 16, table.config(), cx.rng);
    cx.send(delta.node, Message::Ack2(Ack2 { deltas, more }));
}

/// Returns the message that precedes `syn`, if any of the sorted digests `omitted` are in its
/// range.
fn omitted_checksum(omitted: &[Digest], syn: &Syn) -> Option<Message> {
    let start = omitted.partition_point(|digest| digest.node < syn.first);
    let end = omitted.partition_point(|digest| digest.node <= syn.last);
    let sum = checksum_of(omitted[start..end].iter().copied()) & SUM_MASK;
    (start < end).then(|| Meaning::OmittedChecksum { sum }.encode())
}
