//! The paced queue in which items wait to be sent. Control messages bypass it.

use super::{Cx, Key, Message, Node, Timer};
use bruit_data_structures::Set;
use bruit_proto::{Origin, PeerId};
use std::collections::BTreeSet;

/// A queued transmission of one item to one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Transmission {
    pub(super) to: PeerId,
    pub(super) key: Key,
    pub(super) seq: u64,
    /// For a repair, the number of further hops to forward it. `None` for a first transmission.
    repair_hops: Option<u8>,
}

impl Transmission {
    /// Returns a first transmission.
    pub(super) fn data(to: PeerId, key: Key, seq: u64) -> Transmission {
        Transmission { to, key, seq, repair_hops: None }
    }

    /// Returns a retransmission that the receiver relays for `hops_left` further hops.
    pub(super) fn repair(to: PeerId, key: Key, seq: u64, hops_left: u8) -> Transmission {
        Transmission { to, key, seq, repair_hops: Some(hops_left) }
    }
}

impl<S: Set> Node<S> {
    /// Returns those of the numbers `seqs` in a stream that are not queued for `to` already.
    pub(super) fn not_queued(&self, to: PeerId, key: Key, mut seqs: Vec<u64>) -> Vec<u64> {
        if !seqs.is_empty() {
            let queued = self.outbox.iter().filter(|send| (send.to, send.key) == (to, key));
            let queued: BTreeSet<u64> = queued.map(|send| send.seq).collect();
            seqs.retain(|seq| !queued.contains(seq));
        }
        seqs
    }

    pub(super) fn enqueue(&mut self, send: Transmission) {
        if self.outbox.len() < self.config.queue {
            self.outbox.push_back(send);
        } else {
            self.counters.dropped += 1;
        }
    }

    /// Sends the next burst from the queue, unless the last one is too recent.
    pub(super) fn burst(&mut self, cx: Cx<'_, '_, S>) {
        if self.pacing || self.outbox.is_empty() {
            return;
        }
        for _ in 0..self.config.pace.burst {
            let Some(send) = self.outbox.pop_front() else { break };
            self.send(cx, send);
        }
        self.pacing = true;
        cx.set(Timer::Pace, self.config.pace.every);
    }

    fn send(
        &mut self,
        cx: Cx<'_, '_, S>,
        Transmission { to, key, seq, repair_hops }: Transmission,
    ) {
        let stream = self.find(key).map(|i| &self.streams[i]);
        let item = stream.and_then(|stream| {
            Some((stream.hop.saturating_add(1), self.set.get(stream.get(seq)?)?))
        });
        let Some((hop, item)) = item else {
            self.counters.dropped += 1;
            return;
        };
        let message = match repair_hops {
            Some(hops_left) => Message::Repair { key, seq, hop, item, hops_left },
            None => Message::Data { key, seq, hop, item },
        };
        if repair_hops.is_some() {
            self.counters.repairs += 1;
        } else {
            self.counters.data += 1;
        }
        cx.send(to, message);
    }

    /// Sends a control message.
    pub(super) fn send_control(
        &mut self,
        cx: Cx<'_, '_, S>,
        to: PeerId,
        message: Message<S::Item>,
    ) {
        self.counters.control += 1;
        cx.send(to, message);
    }

    /// Replies with a control message.
    pub(super) fn reply_control(
        &mut self,
        cx: Cx<'_, '_, S>,
        to: Origin,
        message: Message<S::Item>,
    ) {
        self.counters.control += 1;
        cx.reply(to.path, message);
    }
}
