//! Repair by ACK, after the Reliable Multicast Transport Protocol (RMTP; Lin, Paul 1996).
//!
//! 1. A node notes that an item has arrived (`on_item`).
//! 2. At the end of the interval, it sends its parent an ACK that lists its items (`on_timer`).
//! 3. The parent retransmits the others (`on_ack`), and the child passes them on (`on_repair`).
//! 4. Unlike in RMTP, a node that has received nothing sends no ACK, so an idle tree is silent. A
//!    parent therefore polls a child whose ACK is overdue (`poll_silent_neighbours`, `on_poll`).

mod neighbours;

use super::{Arrival, Cx, Key, Message, Node, Report, Stream, Timer, Transmission};
use crate::config::Build;
use bruit_data_structures::{Edges, Set};
use bruit_proto::{Duration, Origin, PeerId};
use neighbours::Neighbours;
use std::collections::BTreeMap;

/// A repaired item among this many newest ones is assumed to have been lost on a link.
const RECENT_ITEMS: u64 = 8;

/// One node's state of repair by ACK.
#[derive(Debug)]
pub(super) struct AckRepair {
    interval: Duration,
    /// The number of consecutive times that a silent child is polled.
    tries: u32,
    is_timer_set: bool,
    streams: BTreeMap<Key, StreamAcks>,
}

/// The ACKs that this node owes and expects for one stream.
#[derive(Debug, Default)]
struct StreamAcks {
    /// Whether an item has arrived since this node's last ACK.
    is_due: bool,
    neighbours: Neighbours,
}

// Step 1: an item makes an ACK due.
impl AckRepair {
    /// Handles an item that this node has published.
    pub(super) fn on_publish<S: Set>(&mut self, node: &Node<S>, cx: Cx<'_, '_, S>) {
        self.acks(node.own_key()).is_due = true;
        self.start_timer(node, cx);
    }

    /// Handles an item that this node has received.
    pub(super) fn on_item<S: Set>(&mut self, node: &Node<S>, cx: Cx<'_, '_, S>, item: Arrival) {
        let acks = self.acks(item.key);
        acks.is_due = true;
        acks.neighbours.note_sender(item.sender, item.seq);
        self.start_timer(node, cx);
    }

    fn start_timer<S: Set>(&mut self, node: &Node<S>, cx: Cx<'_, '_, S>) {
        if !self.is_timer_set && !node.streams.is_empty() {
            self.is_timer_set = true;
            cx.set(Timer::Ack, self.interval);
        }
    }
}

// Steps 2 and 3: the child acknowledges, and the parent retransmits.
impl AckRepair {
    /// Acknowledges new items to the parent, and polls the children that have not done so.
    pub(super) fn on_timer<S: Set>(&mut self, node: &mut Node<S>, cx: Cx<'_, '_, S>) {
        self.is_timer_set = false;
        let mut awaits_acks = false;
        for i in 0..node.streams.len() {
            let stream = &node.streams[i];
            let acks = self.acks(stream.key);
            let is_due = std::mem::take(&mut acks.is_due);
            if !is_due && acks.neighbours.have_all(stream.highest()) {
                continue; // Computing the node's position in the tree is the most expensive step.
            }
            let edges = node.edges(cx.peers, stream.key.origin);
            if is_due && let Some(parent) = edges.parent {
                node.send_control(cx, parent, ack_for(stream));
            }
            awaits_acks |= self.poll_silent_neighbours(node, cx, i, edges);
        }
        if awaits_acks {
            self.start_timer(node, cx);
        }
    }

    /// Handles a child's ACK, and retransmits the items that it has not `received`.
    pub(super) fn on_ack<S: Set>(
        &mut self,
        node: &mut Node<S>,
        cx: Cx<'_, '_, S>,
        from: Origin,
        key: Key,
        received: &Report,
        is_reply: bool,
    ) {
        // Items are sent only to members, regardless of the source of the request.
        let Some(child) = from.peer.filter(|peer| cx.peers.is_member(*peer)) else { return };
        let on_evict = |evicted| self.forget(evicted);
        let Some(i) = node.extend_stream(cx, from, key, received.highest(), on_evict) else {
            return;
        };
        let stream = &node.streams[i];
        let lost = stream.present().filter(|seq| !received.has(*seq));
        let neighbour = self.acks(key).neighbours.entry(child);
        let repairs = neighbour.repairs_within_credit(received, lost, stream.highest());
        if !is_reply && let Some(ack) = reverse_ack(stream, received) {
            node.reply_control(cx, from, ack);
        }
        for seq in node.not_queued(child, key, repairs) {
            node.enqueue(Transmission::repair(child, key, seq, 0));
        }
        node.burst(cx);
        self.start_timer(node, cx);
    }

    /// Handles a retransmitted item, and passes it on if the children probably lack it too.
    pub(super) fn on_repair<S: Set>(
        &mut self,
        node: &mut Node<S>,
        cx: Cx<'_, '_, S>,
        item: Arrival,
    ) {
        // A recent item was lost on the link to this node, so it never reached the subtree. An old
        // one was missed while this node was down, so the subtree may have it already.
        let is_recent = item.seq + RECENT_ITEMS > node.streams[item.stream].highest();
        if item.is_new && is_recent {
            node.forward(cx, item.key, item.seq, item.sender);
        }
        self.on_item(node, cx, item);
    }
}

// Step 4: a child that has lost the last item sends no ACK, so its parent asks for one.
impl AckRepair {
    /// Polls the silent neighbours that lack items of stream `i`: children and, in a shared tree,
    /// the parent. Returns `true` if it still waits for any of them.
    fn poll_silent_neighbours<S: Set>(
        &mut self,
        node: &mut Node<S>,
        cx: Cx<'_, '_, S>,
        i: usize,
        Edges { parent, children }: Edges,
    ) -> bool {
        let key = node.streams[i].key;
        let highest = node.streams[i].highest();
        let tries = self.tries;
        let parent = if node.is_shared() { parent } else { None };
        let neighbours = &mut self.acks(key).neighbours;
        neighbours.set(children.into_iter().chain(parent), highest, tries);
        // A computed tree changes only with the membership.
        neighbours.is_current = matches!(node.config.build, Build::Computed(_));

        let mut is_waiting = false;
        for neighbour in &mut neighbours.entries {
            if neighbour.has_acked(highest) || neighbour.is_unresponsive(tries) {
                continue;
            }
            neighbour.note_silent_interval();
            is_waiting = true;
            if neighbour.needs_poll() {
                node.send_control(cx, neighbour.peer, Message::Poll { key, highest });
            }
        }
        is_waiting
    }

    /// Answers a poll for stream `i` with an ACK.
    pub(super) fn on_poll<S: Set>(
        &mut self,
        node: &mut Node<S>,
        cx: Cx<'_, '_, S>,
        from: Origin,
        i: usize,
    ) {
        self.acks(node.streams[i].key).is_due = false;
        node.reply_control(cx, from, ack_for(&node.streams[i]));
        self.start_timer(node, cx);
    }

    /// Starts polling the neighbours in the new tree, after `peer` has come or gone.
    pub(super) fn on_peer<S: Set>(&mut self, node: &Node<S>, cx: Cx<'_, '_, S>, peer: PeerId) {
        for acks in self.streams.values_mut() {
            acks.neighbours.forget(peer);
        }
        self.start_timer(node, cx);
    }
}

/// Returns an ACK that lists the items received of `stream`.
pub(super) fn ack_for<Id: Copy, Item>(stream: &Stream<Id>) -> Message<Item> {
    Message::Ack { key: stream.key, received: stream.report(), is_reply: false }
}

/// Returns an ACK from parent to child, if the child has `received` items that the parent lacks,
/// as it may after the tree has changed. The child then retransmits them.
fn reverse_ack<Id: Copy, Item>(stream: &Stream<Id>, received: &Report) -> Option<Message<Item>> {
    let child_has_more = stream.missing().any(|seq| received.has(seq));
    child_has_more.then(|| Message::Ack {
        key: stream.key,
        received: stream.report(),
        is_reply: true,
    })
}

// Construction and accessors.
impl AckRepair {
    pub(super) fn new(interval: Duration, tries: u32) -> AckRepair {
        AckRepair { interval, tries, is_timer_set: false, streams: BTreeMap::new() }
    }

    fn acks(&mut self, key: Key) -> &mut StreamAcks {
        self.streams.entry(key).or_default()
    }

    /// Drops the state of a stream that the node has evicted.
    pub(super) fn forget(&mut self, key: Key) {
        self.streams.remove(&key);
    }

    pub(super) fn is_quiet(&self) -> bool {
        !self.is_timer_set
    }

    pub(super) fn tracked_entries(&self) -> usize {
        self.streams.values().map(|acks| acks.neighbours.entries.len()).sum()
    }
}
