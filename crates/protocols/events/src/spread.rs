//! Dissemination strategies, which decide where the copies of a new event are sent.

use crate::id::Stamp;
use bruit_data_structures::{Offered, RetransmitQueue, targets, transmit_limit};
use bruit_proto::{PeerId, Peers, Rng};
use std::collections::BTreeSet;

/// The strategy for disseminating new events. [`Events`](crate::Events) deduplicates the events
/// before it calls the strategy.
#[derive(Clone, Debug)]
pub(crate) enum Spread {
    /// Gossip by this protocol. This is the default.
    Relay(Relay),
    /// Dissemination by a separate carrier protocol.
    Carried(Carried),
}

/// A strategy that delegates dissemination to a carrier protocol.
///
/// Only the origin passes an event to the carrier. An event received from a peer came from the
/// carrier or from a repair.
#[derive(Clone, Debug, Default)]
pub(crate) struct Carried {
    /// Local events that the carrier has not taken yet. The list is drained after every protocol
    /// callback.
    pub(crate) outgoing: Vec<Stamp>,
    /// Events that the carrier is still disseminating. The set is bounded by the window.
    pub(crate) in_flight: BTreeSet<Stamp>,
}

/// The default strategy: gossip to the ring neighbours and random peers, followed by piggybacking.
///
/// A new event is sent immediately to both ring neighbours and a few random peers
/// ([`bruit_data_structures::targets`]). It is then piggybacked on other packets until the copies
/// sent and received reach a transmit limit that grows with log n. Under load, events are forwarded
/// in batches instead.
///
/// The table shows the cost and latency of one 64-byte event, including checks and repair, with
/// link delays of 0.5-2 ms and 20 bytes of envelope per packet. `tests/stories/spread.txt` has the
/// full table. No node was missed in 2,000 trials per row.
///
/// | nodes | loss | copies per node | total bytes | time to reach all nodes, ms: median, max of 100 |
/// |---|---|---|---|---|
/// | 64 | 0 % | 3.49 | 26,271 | 5, 8 |
/// | 64 | 5 % | 3.49 | 26,709 | 6, 157 |
/// | 64 | 20 % | 3.49 | 28,595 | 8, 456 |
///
/// Using three random targets instead of two costs 29 kB without loss, and still leaves gaps at 20%
/// loss. The neighbour check costs a sixteenth of that and closes the gaps. Without the check, 14%
/// of events remained incomplete for over a second at 20% loss, until the digest on a ping revealed
/// the gap.
#[derive(Clone, Debug)]
pub struct Relay {
    queue: RetransmitQueue<Stamp, Piggyback>,
    /// New events that a carrier must also disseminate, or `None` without a carrier. Drained after
    /// every protocol callback.
    pub(crate) outgoing: Option<Vec<Stamp>>,
}

/// An event in the retransmit queue, and the peers that need no further copy of it.
#[derive(Clone, Debug)]
struct Piggyback {
    stamp: Stamp,
    recipients: Vec<PeerId>,
}

impl Relay {
    /// The number of random targets in addition to the two ring neighbours.
    ///
    /// One is enough to turn the ring into a small-world graph. The second compensates for packet
    /// loss: at loss rate p, a node is missed with probability p^2 e^(-2(1-p)), or one in 125 at
    /// 20%.
    pub const RANDOM: u32 = 2;
    /// The retransmit multiplier. A node stops sending an event after `MULT` * ceil(log10(n + 1))
    /// copies, sent or received. For up to 99 nodes that is at most four, which the immediate
    /// copies use up.
    pub const MULT: u32 = 2;
    /// Maximum number of events in the retransmit queue, which bounds its memory during a burst. On
    /// overflow the most transmitted event is dropped from the queue. It stays in the window, so
    /// anti-entropy still delivers it to nodes that missed it.
    pub const CAPACITY: usize = 512;
    /// Maximum number of peers remembered per event. This exceeds the transmit limit for a million
    /// nodes, 2 x 7.
    const MAX_RECIPIENTS: usize = 16;
}

impl Default for Relay {
    fn default() -> Self {
        Relay { queue: RetransmitQueue::new(Relay::CAPACITY), outgoing: None }
    }
}

// Where `peers` is a `u32`, it is the number of peers in the cluster.
impl Spread {
    /// Handles a new event, received from `from` or published locally. Appends to `out` the peers
    /// to send it to immediately.
    pub(crate) fn on_new(
        &mut self,
        stamp: Stamp,
        from: Option<PeerId>,
        me: PeerId,
        peers: &dyn Peers,
        rng: &mut Rng,
        out: &mut Vec<PeerId>,
    ) {
        match self {
            Spread::Relay(Relay { queue, .. }) => {
                targets(peers, rng, me, Relay::RANDOM, from, out);
                let recipients: Vec<PeerId> = out.iter().copied().chain(from).collect();
                let copies = recipients.len() as u32;
                queue.put(stamp, Piggyback { stamp, recipients });
                queue.count(&stamp, copies, transmit_limit(Relay::MULT, peers.cluster_size()));
            }
            Spread::Carried(carried) if from.is_none() => carried.outgoing.push(stamp),
            Spread::Carried(_) => {}
        }
        self.note_for_carrier(stamp);
    }

    /// Records a new event for the carrier, if there is one. This is all that an event needs if it
    /// arrived by IP multicast or is sent in a batch.
    pub(crate) fn note_for_carrier(&mut self, stamp: Stamp) {
        match self {
            Spread::Relay(Relay { outgoing: Some(outgoing), .. }) => outgoing.push(stamp),
            Spread::Relay(_) => {}
            Spread::Carried(carried) => _ = carried.in_flight.insert(stamp),
        }
    }

    /// Returns whether [`Events`](crate::Events) may bypass the strategy under load, and forward
    /// events in batches itself.
    pub(crate) fn allows_batching(&self) -> bool {
        matches!(self, Spread::Relay(_))
    }

    /// Handles a duplicate from `from`. It counts towards the transmit limit, and shows that this
    /// peer needs no copy.
    pub(crate) fn on_duplicate(&mut self, stamp: Stamp, from: Option<PeerId>, peers: u32) {
        let Spread::Relay(Relay { queue, .. }) = self else { return };
        if let Some(queued) = queue.get_mut(&stamp)
            && queued.recipients.len() < Relay::MAX_RECIPIENTS
        {
            queued.recipients.extend(from);
        }
        queue.count(&stamp, 1, transmit_limit(Relay::MULT, peers));
    }

    /// Selects events to piggyback on a packet to `to`, by calling `offer` until it returns
    /// `false`.
    pub(crate) fn fill(&mut self, to: PeerId, peers: u32, offer: &mut dyn FnMut(Stamp) -> bool) {
        let Spread::Relay(Relay { queue, .. }) = self else { return };
        queue.offer(transmit_limit(Relay::MULT, peers), |queued| {
            if queued.recipients.contains(&to) {
                Offered::Skipped
            } else if offer(queued.stamp) {
                Offered::Taken
            } else {
                Offered::Full
            }
        });
    }

    /// Returns whether the event is still being disseminated.
    pub(crate) fn is_spreading(&self, stamp: &Stamp, peers: u32) -> bool {
        match self {
            Spread::Relay(_) => self.left(stamp, peers) > Some(0),
            Spread::Carried(carried) => carried.in_flight.contains(stamp),
        }
    }

    /// Stops disseminating an event that was evicted from the window.
    pub(crate) fn forget(&mut self, stamp: &Stamp) {
        match self {
            Spread::Relay(relay) => _ = relay.queue.remove(stamp),
            Spread::Carried(carried) => _ = carried.in_flight.remove(stamp),
        }
    }

    /// Returns the number of copies of an event that are left to send, if that is known in advance.
    pub(crate) fn left(&self, stamp: &Stamp, peers: u32) -> Option<u32> {
        let Spread::Relay(Relay { queue, .. }) = self else { return None };
        if queue.get(stamp).is_none_or(|queued| queued.recipients.len() >= peers as usize) {
            return Some(0);
        }
        let limit = transmit_limit(Relay::MULT, peers);
        Some(queue.sent(stamp).map_or(0, |sent| limit.saturating_sub(sent)))
    }

    /// Returns whether nothing is left to send.
    pub(crate) fn is_quiet(&self) -> bool {
        match self {
            Spread::Relay(relay) => relay.queue.is_empty(),
            Spread::Carried(carried) => carried.in_flight.is_empty(),
        }
    }

    /// Returns the total number of events dropped because a queue was full.
    pub(crate) fn dropped(&self) -> u64 {
        match self {
            Spread::Relay(relay) => relay.queue.dropped(),
            Spread::Carried(_) => 0,
        }
    }
}
