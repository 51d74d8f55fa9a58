//! Separates the probes of queries and of the lifecycle from the pings of membership.
//!
//! A probe is a ping with a [reserved](bruit_proto::reserved) sequence number. A node without the
//! probing protocol sends the usual ack, so no announcement is needed.

use super::Composite;
use super::outlook::SMALL_CLUSTER;
use crate::lifecycle::{Answer, Probe};
use bruit_proto::reserved::QUERY_PROBE_SEQ;
use bruit_proto::{Context, Origin, PeerId, Peers, Protocol};
use bruit_swim::{Message, Update};

/// The meaning of a received message of membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Incoming {
    /// Asks for a query hello.
    QueryProbe,
    /// The ack to a query probe, from a node that does not run queries.
    QueriesUnsupported { peer: PeerId },
    /// Asks for the receiver's cluster status.
    LifecycleProbe { probe: Probe },
    /// The ack to a lifecycle probe, from a node that has no lifecycle.
    LifecycleAck { answer: Answer },
    /// An ordinary ping.
    Ping,
    /// Any other message.
    Other,
}

impl Incoming {
    fn decode(from: Origin, message: &Message) -> Incoming {
        let is_datagram = from.path.stream().is_none();
        match *message {
            Message::Ping { seq: QUERY_PROBE_SEQ, .. } if is_datagram => Incoming::QueryProbe,
            Message::Ack { seq: QUERY_PROBE_SEQ, .. } if is_datagram => match from.peer {
                Some(peer) => Incoming::QueriesUnsupported { peer },
                None => Incoming::Other,
            },
            Message::Ping { seq, .. } => match Probe::from_seq(seq) {
                Some(probe) => Incoming::LifecycleProbe { probe },
                None => Incoming::Ping,
            },
            Message::Ack { seq, digest } => match Probe::from_seq(seq) {
                Some(probe) => Incoming::LifecycleAck { answer: probe.acknowledged(digest) },
                None => Incoming::Other,
            },
            _ => Incoming::Other,
        }
    }
}

/// Encodes the probe of a query. `digest` is that of the sender's live members.
pub(super) fn query_probe(digest: u32) -> Message {
    Message::Ping { seq: QUERY_PROBE_SEQ, digest }
}

impl<Q: Protocol, R: Protocol> Composite<Q, R> {
    /// Passes a probe or its ack to the probing protocol if this node runs it, and any other
    /// message to membership.
    pub(super) fn on_swim_message(
        &mut self,
        cx: &mut Context<'_, Self>,
        from: Origin,
        message: Message,
    ) {
        let runs_queries = self.queries.get().is_some();
        let runs_lifecycle = self.lifecycle.get().is_some() && !self.core.swim.is_partial();
        if let Some(lifecycle) = self.lifecycle.get_mut()
            && from.peer.is_some_and(|peer| self.core.swim.contains(peer))
        {
            lifecycle.on_message_of_member(cx.now);
        }
        self.defers_pass = runs_lifecycle && self.is_bulk_update(&message);
        match Incoming::decode(from, &message) {
            Incoming::QueryProbe if runs_queries => {
                self.call_queries(cx, |queries, cx| queries.on_probe(cx, from));
            }
            Incoming::QueriesUnsupported { peer } if runs_queries => {
                self.call_queries(cx, |queries, cx| queries.on_unsupported(cx, peer));
            }
            Incoming::LifecycleProbe { probe } if runs_lifecycle => {
                self.call_lifecycle(cx, |lifecycle, cx| lifecycle.on_probe(from, probe, cx.now));
            }
            Incoming::LifecycleAck { answer } if runs_lifecycle => {
                self.call_lifecycle(cx, |lifecycle, cx| lifecycle.on_answer(cx, from, answer));
            }
            // To a node without queries, their probe is an ordinary ping.
            Incoming::Ping | Incoming::QueryProbe if runs_lifecycle => {
                self.report_ping_of_unknown_peer(cx, from);
                self.call_swim(cx, |swim, cx| swim.on_message(cx, from, message));
            }
            _ => self.call_swim(cx, |swim, cx| swim.on_message(cx, from, message)),
        }
    }

    /// Returns whether `message` adds, repeats or accuses a member of a large cluster. Those come
    /// by the dozen in a packet and by the hundred in a sync, so the hooks run once for all of
    /// them, and the catalog copies a service's list once.
    fn is_bulk_update(&self, message: &Message) -> bool {
        let swim = self.core.swim();
        let Message::Update(update) = message else { return false };
        swim.len() > SMALL_CLUSTER
            && match update {
                Update::Alive { incarnation, record } => swim
                    .member(record.id())
                    .is_none_or(|held| held.incarnation == *incarnation && held.record == *record),
                Update::Suspect { peer, .. } | Update::Dead { peer, .. } => *peer != swim.me().id(),
                Update::Left { .. } => false,
            }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bruit_proto::{Path, StreamId};

    const PEER: PeerId = PeerId(1);
    const DIGEST: u32 = 7;

    /// Decodes the ping and the ack with this sequence number.
    fn decode(seq: u32, stream: Option<StreamId>) -> [Incoming; 2] {
        let from = Origin { peer: Some(PEER), path: Path::new(PEER.0, stream) };
        [Message::Ping { seq, digest: DIGEST }, Message::Ack { seq, digest: DIGEST }]
            .map(|message| Incoming::decode(from, &message))
    }

    #[test]
    fn query_probe_is_a_ping_in_a_datagram() {
        assert_eq!(query_probe(DIGEST), Message::Ping { seq: 0xffff_ffff, digest: DIGEST });
        assert_eq!(
            decode(0xffff_ffff, None),
            [Incoming::QueryProbe, Incoming::QueriesUnsupported { peer: PEER }]
        );
        assert_eq!(decode(0xffff_ffff, Some(StreamId(1))), [Incoming::Ping, Incoming::Other]);
    }

    #[test]
    fn lifecycle_probe_is_a_ping_on_either_transport() {
        for stream in [None, Some(StreamId(1))] {
            for seq in [0xffff_0000, 0xffff_1fff] {
                let probe = Probe::from_seq(seq).unwrap();
                let answer = probe.acknowledged(DIGEST);
                assert_eq!(
                    decode(seq, stream),
                    [Incoming::LifecycleProbe { probe }, Incoming::LifecycleAck { answer }]
                );
            }
            for seq in [0, 0xfffe_ffff, 0xffff_2000] {
                assert_eq!(decode(seq, stream), [Incoming::Ping, Incoming::Other]);
            }
        }
    }
}
