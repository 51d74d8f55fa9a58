//! Forwards events in batches while many are being sent.
//!
//! A lone event is relayed at once, and each of its copies takes a datagram. Under load, a node
//! collects new events for a few milliseconds and sends them together. The delay also saves copies,
//! because duplicates arrive in the meantime:
//!
//! * A ring neighbour is sent only the events that it has not sent itself. Each link of the ring is
//!   still crossed in at least one direction, so an event reaches all nodes if no packet is lost.
//! * One random peer is sent the events that have arrived only once. A duplicate indicates that
//!   most nodes have the event, as in rumor mongering with feedback (Demers et al. 1987, section
//!   1.4).
//!
//! Lost events are [requested](crate::retransmission) or fetched by a repair session, and join the
//! next batch, because the nodes nearby probably lack them too. Both nodes that take part in such a
//! repair then send more copies and start sessions more often for a while.

use crate::events::{Event, Events, Timer};
use crate::id::Stamp;
use crate::spread::Relay;
use bruit_data_structures::targets;
use bruit_proto::{Context, Duration, PeerId, Time};
use std::collections::BTreeMap;

/// How long events are collected. At 1,000 events per second, a datagram then holds about four.
const BATCH_DELAY: Duration = Duration::from_millis(6);
/// A batch of this many events is sent without further delay. It takes 8 to 256 datagrams for each
/// peer.
const MAX_BATCH: usize = 256;
/// The number of random peers that are sent a local event. With both ring neighbours, all five
/// copies are lost for one event in three million at 5% packet loss.
const ORIGIN_RANDOM: u32 = 3;
/// Events that follow each other more closely than this add to the load. The threshold is thus 250
/// events per second.
const LOAD_INTERVAL: Duration = Duration::from_millis(4);
/// The backlog above which events are batched, equal to a burst of 32. Batching also ends within
/// this time after the load does.
const LOAD_THRESHOLD: Duration = Duration::from_millis(128);
/// How long a node assumes packet loss after it has seen a lost event.
const LOSS_MEMORY: Duration = Duration::from_secs(10);

/// The events that wait to be forwarded, and the load that decides whether they do.
#[derive(Debug, Default)]
pub(crate) struct Batch {
    /// A leaky bucket: each new event adds [`LOAD_INTERVAL`], and the bucket is empty at this time.
    drained_at: Time,
    /// Packet loss is assumed until this time.
    lossy_until: Time,
    /// Whether the node is leaving, and so may exit before a batch is due.
    is_closed: bool,
    events: BTreeMap<Stamp, Senders>,
}

/// The peers from which the copies of an event came.
#[derive(Clone, Copy, Debug)]
struct Senders {
    /// `None` for a local event.
    first: Option<PeerId>,
    /// The latest two other peers that are known to have the event.
    duplicates: [Option<PeerId>; 2],
}

impl Senders {
    fn contains(&self, peer: PeerId) -> bool {
        self.first == Some(peer) || self.duplicates.contains(&Some(peer))
    }

    /// Returns the number of random peers that are sent the event.
    fn random_copies(&self, is_lossy: bool) -> u32 {
        match self.first {
            None => ORIGIN_RANDOM,
            Some(_) if is_lossy => Relay::RANDOM,
            Some(_) => u32::from(self.duplicates[0].is_none()),
        }
    }
}

impl Batch {
    /// Counts a new event towards the load.
    pub(crate) fn add_load(&mut self, now: Time) {
        self.drained_at = (self.drained_at.max(now) + LOAD_INTERVAL).min(now + 2 * LOAD_THRESHOLD);
    }

    pub(crate) fn is_under_load(&self, now: Time) -> bool {
        self.drained_at > now + LOAD_THRESHOLD
    }

    /// Records that an event was lost on its way to the local node or a peer.
    pub(crate) fn on_loss(&mut self, now: Time) {
        if self.is_under_load(now) {
            self.lossy_until = now + LOSS_MEMORY;
        }
    }

    /// Returns whether events are being lost under load.
    pub(crate) fn is_lossy(&self, now: Time) -> bool {
        now < self.lossy_until && self.is_under_load(now)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    pub(crate) fn contains(&self, stamp: &Stamp) -> bool {
        self.events.contains_key(stamp)
    }

    /// Returns whether a repaired event may be added. The limit keeps a node that catches up from
    /// forwarding a whole window.
    pub(crate) fn has_room_for_repair(&self) -> bool {
        self.events.len() < MAX_BATCH / 2
    }

    /// Records the sender of a duplicate, if the event is waiting.
    pub(crate) fn on_duplicate(&mut self, stamp: &Stamp, from: Option<PeerId>) {
        if from.is_some()
            && let Some(senders) = self.events.get_mut(stamp)
        {
            senders.duplicates = [from, senders.duplicates[0]];
        }
    }
}

impl Events {
    /// Returns whether new events are forwarded in batches.
    pub(crate) fn is_batching(&self, now: Time) -> bool {
        self.joined
            && !self.batch.is_closed
            && self.batch.is_under_load(now)
            && self.spread.allows_batching()
    }

    /// Adds a new event to the batch. `from` is the peer that sent it, or `None` for a local event.
    pub(crate) fn add_to_batch(
        &mut self,
        cx: &mut Context<'_, Self>,
        stamp: Stamp,
        from: Option<PeerId>,
    ) {
        if self.batch.is_empty() {
            cx.set(Timer::Batch, BATCH_DELAY);
        }
        let mut senders = Senders { first: from, duplicates: [None; 2] };
        // The caller is told that a local event was sent, so a copy must exist elsewhere in case
        // this node stalls or crashes.
        if let (None, Some(successor), Some(stored)) =
            (from, cx.peers.next(self.me), self.store.get(&stamp))
        {
            self.counters.relayed += 1;
            cx.send(successor, stored.message(cx.now));
            senders.duplicates[0] = Some(successor);
        }
        self.batch.events.insert(stamp, senders);
        if self.batch.events.len() >= MAX_BATCH {
            self.send_batch(cx);
        }
    }

    /// Sends the waiting events, and all later ones without delay.
    pub(crate) fn stop_batching(&mut self, cx: &mut Context<'_, Self>) {
        self.batch.is_closed = true;
        self.send_batch(cx);
    }

    /// Sends the waiting events, which ends their dissemination by the local node.
    pub(crate) fn send_batch(&mut self, cx: &mut Context<'_, Self>) {
        let events = std::mem::take(&mut self.batch.events);
        let is_lossy = self.batch.is_lossy(cx.now);
        let Some(random) = events.values().map(|senders| senders.random_copies(is_lossy)).max()
        else {
            return;
        };
        let mut peers = Vec::new();
        targets(cx.peers, cx.rng, self.me, random, None, &mut peers);
        let neighbours = [cx.peers.next(self.me), cx.peers.previous(self.me)];
        // The neighbours come first and have rank 0. The random peers have ranks from 1.
        let mut rank = 0;
        for peer in peers {
            rank += u32::from(!neighbours.contains(&Some(peer)));
            let due = events.iter().filter(|(stamp, senders)| {
                rank <= senders.random_copies(is_lossy)
                    && !senders.contains(peer)
                    && stamp.id.origin != peer
            });
            for stored in due.filter_map(|(stamp, _)| self.store.get(stamp)) {
                self.counters.relayed += 1;
                cx.send(peer, stored.message(cx.now));
            }
        }
        for stamp in events
            .keys()
            .filter(|stamp| !self.delivery.order.contains(stamp) && self.infective.remove(stamp))
        {
            cx.notify(Event::Quiet(stamp.id));
        }
        self.request_missing(cx);
    }
}
