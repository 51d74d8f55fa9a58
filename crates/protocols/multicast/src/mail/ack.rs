//! Acknowledged mail: the origin repeats an item for the peers that have not acknowledged it.
//!
//! 1. The origin notes each peer to which it sends the first copy (`await_ack`), until that peer
//!    acknowledges (`on_ack`).
//! 2. After each round it waits, for longer each time (`end_round`, `on_retransmit_tick`).
//! 3. It then sends the item again to the remaining peers (`retransmit`), for up to
//!    [`Ack::tries`](super::Ack::tries) rounds.
//!
//! Each retransmission spends one *credit*. Acknowledgements earn credit, and each tick grants a
//! little, so the origin does not flood a link that loses most messages.

use super::{BEFORE_FIRST_PEER, Cx, Mail, Message, State, Timer};
use bruit_data_structures::{Backoff, Set};
use bruit_proto::{Origin, PeerId};
use std::collections::BTreeSet;
use std::ops::Bound::{Excluded, Unbounded};

/// The maximum number of times that the delay between rounds doubles.
const MAX_DOUBLINGS: u32 = 4;
/// The retransmissions earned per acknowledgement.
const CREDIT_PER_ACK: usize = 2;
/// The most credit that can be accumulated. If the sender's own link causes the loss,
/// retransmitting more would only make it worse.
pub(super) const MAX_RETRANSMIT_CREDIT: usize = 256;

/// The acknowledgements that are outstanding for one item.
#[derive(Debug)]
pub(super) struct PendingAcks {
    /// The peers that have not acknowledged.
    pub(super) peers: BTreeSet<PeerId>,
    /// The last peer that was sent a retransmission. A round proceeds in id order.
    last_peer: PeerId,
    /// The number of completed rounds, including the first.
    rounds: u32,
}

impl PendingAcks {
    pub(super) fn new() -> PendingAcks {
        PendingAcks { peers: BTreeSet::new(), last_peer: BEFORE_FIRST_PEER, rounds: 0 }
    }

    fn next_peer(&self) -> Option<PeerId> {
        self.peers.range((Excluded(self.last_peer), Unbounded)).next().copied()
    }
}

impl<S: Set> Mail<S> {
    // 1. The origin awaits an acknowledgement from each peer.

    /// Records that `peer` must acknowledge item `i`, unless too many peers are awaited already.
    pub(super) fn await_ack(&mut self, i: usize, peer: PeerId) {
        let Some(ack) = self.config.ack else { return };
        let awaited = &mut self.outgoing[i].acks.peers;
        if awaited.len() < ack.audience {
            awaited.insert(peer);
        } else {
            self.counters.dropped += 1;
        }
    }

    /// Stops waiting for the sender. Between rounds, the last acknowledgement finishes the item.
    pub(super) fn on_ack(&mut self, from: Origin, id: S::Id) {
        self.counters.heard += 1;
        self.retransmit_credit =
            (self.retransmit_credit + CREDIT_PER_ACK).min(MAX_RETRANSMIT_CREDIT);
        let Some(i) = self.outgoing.iter().position(|entry| entry.id == id) else { return };
        let entry = &mut self.outgoing[i];
        if let Some(peer) = from.peer {
            entry.acks.peers.remove(&peer);
        }
        if entry.is_between_rounds() && entry.acks.peers.is_empty() {
            self.outgoing.remove(i);
        }
    }

    /// Stops waiting for a peer that has failed or left.
    pub(super) fn stop_awaiting(&mut self, peer: PeerId) {
        for entry in &mut self.outgoing {
            entry.acks.peers.remove(&peer);
        }
    }

    // 2. It waits between rounds.

    /// Schedules another round of item `i`, or drops the item if no peer is awaited or no tries are
    /// left.
    pub(super) fn end_round(&mut self, cx: Cx<'_, '_, S>, i: usize) {
        let acks = &self.outgoing[i].acks;
        let ack = self.config.ack.filter(|ack| acks.rounds < ack.tries && !acks.peers.is_empty());
        let Some(ack) = ack else {
            self.counters.dropped += acks.peers.len() as u64;
            self.outgoing.remove(i);
            return;
        };
        let mut ticks_left = Backoff::with_doublings(1, MAX_DOUBLINGS).delay(acks.rounds);
        if self.is_any_between_rounds() {
            // The timer is running, and its next tick comes too early to count as a full interval.
            ticks_left += 1;
        } else {
            cx.set(Timer::Retransmit, ack.every);
        }
        let entry = &mut self.outgoing[i];
        entry.state = State::BetweenRounds { ticks_left };
        entry.acks.rounds += 1;
    }

    /// Starts the next round of the items whose wait is over.
    pub(super) fn on_retransmit_tick(&mut self, cx: Cx<'_, '_, S>) {
        // Each tick allows one burst of retransmissions, even if no peer acknowledges.
        self.retransmit_credit = self.retransmit_credit.max(self.config.pace.burst as usize);
        for entry in &mut self.outgoing {
            if let State::BetweenRounds { ticks_left } = &mut entry.state {
                *ticks_left -= 1;
                if *ticks_left == 0 {
                    entry.state = State::Retransmitting;
                }
            }
        }
        if let Some(ack) = self.config.ack
            && self.is_any_between_rounds()
        {
            cx.set(Timer::Retransmit, ack.every);
        }
    }

    fn is_any_between_rounds(&self) -> bool {
        self.outgoing.iter().any(|entry| entry.is_between_rounds())
    }

    // 3. It retransmits.

    /// Sends item `i` to the next peer that has not acknowledged it. Returns `false` if the round
    /// is over.
    pub(super) fn retransmit(&mut self, cx: Cx<'_, '_, S>, i: usize) -> bool {
        let entry = &mut self.outgoing[i];
        let next = entry.acks.next_peer().and_then(|peer| Some((peer, self.set.get(entry.id)?)));
        let Some((peer, item)) = next else {
            // The round is complete, so the next one starts from the first peer again.
            entry.acks.last_peer = BEFORE_FIRST_PEER;
            return false;
        };
        if self.retransmit_credit == 0 {
            return false; // The next round continues with the peers that this one skips.
        }
        self.retransmit_credit -= 1;
        self.counters.repairs += 1;
        entry.acks.last_peer = peer;
        cx.send(peer, Message::Item { item, wants_ack: true });
        true
    }
}
