//! Repair by NAK, after Scalable Reliable Multicast (SRM; Floyd et al. 1997).
//!
//! 1. A node that finds a gap in the numbers requests the item (`request_gaps`, `send_nak`).
//! 2. Any node that has the item may retransmit it (`on_nak`, `send_repair`).
//! 3. Many nodes lack or have the same item, so each waits for a random delay, and holds back if
//!    another sends first (`back_off`, `on_repair`).
//! 4. A lost last item leaves no gap, so the origin announces its highest number in *session
//!    messages* (`send_session`, `on_session`).
//!
//! The [`Scope`] decides whether NAKs and repairs go to the neighbours in the tree, or to the whole
//! group.

mod pending;
mod scope;

use super::{Arrival, Cx, Key, Message, Node, Stream, Timer, Transmission};
use crate::config::Scope;
use bruit_data_structures::{Backoff, Set};
use bruit_proto::{Change, Duration, Origin, PeerId, Rng, Time};
use pending::{Pending, PendingRequest};
use std::collections::BTreeMap;

/// The number of rounds after which a request is abandoned, until another message reveals the gap
/// again.
const MAX_REQUEST_ROUNDS: u32 = 12;
/// The maximum number of hops for any message, even if peer tables disagree along its path.
const MAX_HOPS: u8 = 64;
/// For this many hop latencies after a repair, NAKs are ignored, because they probably predate it.
const QUIET_HOPS: u32 = 3;

/// One node's state of repair by NAK.
#[derive(Debug)]
pub(super) struct NakRepair {
    settings: Settings,
    /// The NAKs and repairs that wait for their random delay.
    pending: Pending,
    next_session: Option<NextSession>,
    /// For each stream, the round of the last session message that this node has sent or passed on.
    session_rounds: BTreeMap<Key, u32>,
}

/// The settings of [`Repair::Nak`](crate::Repair::Nak), which describes them.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) nak_delay: [u32; 2],
    pub(super) repair_delay: [u32; 2],
    pub(super) hop_latency: Duration,
    pub(super) scope: Scope,
    pub(super) session_delay: Duration,
    pub(super) max_sessions: u32,
}

/// The next session message of the local stream.
#[derive(Clone, Copy, Debug)]
struct NextSession {
    key: Key,
    due: Time,
    /// The number of session messages since the last item.
    sent: u32,
}

/// A received [`Message::Nak`].
#[derive(Clone, Copy)]
pub(super) struct Nak {
    pub(super) key: Key,
    pub(super) seq: u64,
    pub(super) hop: u8,
    pub(super) hops_left: u8,
}

/// A received [`Message::Session`].
#[derive(Clone, Copy)]
pub(super) struct Session {
    /// Whether it has raised the highest known number of its stream.
    pub(super) is_new: bool,
    pub(super) round: u32,
    pub(super) hop: u8,
}

// Step 1: a node requests what it lacks.
impl NakRepair {
    /// Cancels the NAK for an item that has arrived, and requests the gaps that it reveals.
    pub(super) fn on_item<S: Set>(&mut self, node: &Node<S>, cx: Cx<'_, '_, S>, item: Arrival) {
        self.pending.cancel_request((item.key, item.seq));
        self.request_gaps(cx, &node.streams[item.stream]);
    }

    /// Schedules a NAK for each gap in a stream. The random delay grows with the distance to the
    /// origin, so nodes near the origin tend to be first.
    fn request_gaps<S: Set>(&mut self, cx: Cx<'_, '_, S>, stream: &Stream<S::Id>) {
        for seq in stream.missing() {
            if self.pending.has_room_for_request() {
                let delay = self.random_delay(cx.rng, self.settings.nak_delay, stream.hop);
                self.pending.schedule_request((stream.key, seq), cx.now + delay);
            }
        }
        self.set_timer(cx);
    }

    /// Requests an item that is still missing, and schedules the next attempt.
    fn send_nak<S: Set>(&mut self, node: &mut Node<S>, cx: Cx<'_, '_, S>, key: Key, seq: u64) {
        let Some(i) = node.find(key) else { return self.pending.cancel_request((key, seq)) };
        if node.streams[i].has(seq) || !self.pending.has_rounds_left((key, seq)) {
            return self.pending.cancel_request((key, seq));
        }
        node.counters.requests += 1;
        let scope = self.settings.scope;
        for to in scope.recipients(node, cx, key) {
            node.send_control(cx, to, Message::Nak { key, seq, hop: 1, hops_left: scope.relays() });
        }
        self.back_off(cx, &node.streams[i], seq);
    }
}

// Step 2: a node that has the item retransmits it.
impl NakRepair {
    /// Handles a NAK: schedules a repair, or holds back the local NAK for the same item.
    pub(super) fn on_nak<S: Set>(
        &mut self,
        node: &mut Node<S>,
        cx: Cx<'_, '_, S>,
        from: Origin,
        nak: Nak,
    ) {
        let Nak { key, seq, hop, .. } = nak;
        let on_evict = |evicted| self.forget(evicted);
        let Some(i) = node.extend_stream(cx, from, key, seq, on_evict) else { return };
        let scope = self.settings.scope;
        scope.relay_nak(node, cx, from, nak);

        let stream = &node.streams[i];
        if stream.get(seq).is_none() {
            self.request_gaps(cx, stream);
            // The repair that the other node has requested will serve this one too. That is not so
            // if a child has asked only its neighbours: the item must come from this node's parent.
            if scope == Scope::Group || from.peer == node.edges(cx.peers, key.origin).parent {
                self.back_off(cx, stream, seq);
            }
        } else if self.pending.may_schedule_repair((key, seq), cx.now) {
            let delay = self.random_delay(cx.rng, self.settings.repair_delay, hop.min(MAX_HOPS));
            self.pending.schedule_repair((key, seq), cx.now + delay);
        }
        self.set_timer(cx);
    }

    /// Retransmits an item, and briefly ignores NAKs for it.
    fn send_repair<S: Set>(&mut self, node: &mut Node<S>, cx: Cx<'_, '_, S>, key: Key, seq: u64) {
        let Settings { scope, hop_latency, .. } = self.settings;
        self.pending.suppress_repair((key, seq), cx.now + hop_latency * QUIET_HOPS);
        for to in scope.recipients(node, cx, key) {
            node.enqueue(Transmission::repair(to, key, seq, scope.relays()));
        }
        node.burst(cx);
    }
}

// Step 3: random delays suppress duplicate NAKs and repairs.
impl NakRepair {
    /// Draws a delay from U[from d, (from + spread) d], where d is the latency of `hops` hops.
    fn random_delay(&self, rng: &mut Rng, [from, spread]: [u32; 2], hops: u8) -> Duration {
        let d = self.settings.hop_latency * u32::from(hops.max(1));
        rng.between(d * from, d * (from + spread))
    }

    /// Postpones the local NAK for an item, after this node or another one has requested the item.
    /// Each such *round* doubles the random delay, which leaves time for the repair to arrive.
    fn back_off<S: Set>(&mut self, cx: Cx<'_, '_, S>, stream: &Stream<S::Id>, seq: u64) {
        // NAKs that several nodes send at about the same time count as one round.
        let Some(round) = self.pending.next_round((stream.key, seq), cx.now) else { return };
        let base = self.random_delay(cx.rng, self.settings.nak_delay, stream.hop);
        let delay = Backoff::with_doublings(base, MAX_REQUEST_ROUNDS).delay(round);
        let request =
            PendingRequest { due: cx.now + delay, round, same_round_until: cx.now + delay / 2 };
        self.pending.reschedule_request((stream.key, seq), request);
    }

    /// Handles a retransmitted item. Another node has answered first, so this one drops any repair
    /// that it has scheduled itself.
    pub(super) fn on_repair<S: Set>(
        &mut self,
        node: &mut Node<S>,
        cx: Cx<'_, '_, S>,
        item: Arrival,
        hops_left: u8,
    ) {
        let Settings { scope, hop_latency, .. } = self.settings;
        if self.pending.has_room_for_repair((item.key, item.seq), cx.now) {
            self.pending.suppress_repair((item.key, item.seq), cx.now + hop_latency * QUIET_HOPS);
        }
        scope.relay_repair(node, cx, item, hops_left);
        self.on_item(node, cx, item);
    }

    /// Sends the messages whose delay has passed.
    pub(super) fn on_timer<S: Set>(&mut self, node: &mut Node<S>, cx: Cx<'_, '_, S>) {
        for (key, seq) in self.pending.due_requests(cx.now) {
            self.send_nak(node, cx, key, seq);
        }
        for (key, seq) in self.pending.due_repairs(cx.now) {
            self.send_repair(node, cx, key, seq);
        }
        if let Some(session) = self.next_session.take_if(|session| session.due <= cx.now) {
            self.send_session(node, cx, session);
        }
        self.set_timer(cx);
    }

    /// Sets the timer to the end of the earliest delay.
    fn set_timer<S: Set>(&self, cx: Cx<'_, '_, S>) {
        let session = self.next_session.map(|session| session.due);
        match self.pending.next().into_iter().chain(session).min() {
            Some(due) => cx.set(Timer::Nak, due.since(cx.now)),
            None => cx.cancel(Timer::Nak),
        }
    }
}

// Step 4: session messages reveal a lost last item.
impl NakRepair {
    /// Restarts the session messages of the local stream, after a new item or a change to the tree.
    pub(super) fn schedule_sessions<S: Set>(&mut self, node: &Node<S>, cx: Cx<'_, '_, S>) {
        let key = node.own_key();
        if node.find(key).is_some() {
            let due = cx.now + self.settings.session_delay;
            self.next_session = Some(NextSession { key, due, sent: 0 });
            self.set_timer(cx);
        }
    }

    /// Sends a session message, and doubles the delay to the next (the variable heartbeat of
    /// Holbrook, Singhal, Cheriton 1995, "Log-based receiver-reliable multicast").
    fn send_session<S: Set>(&mut self, node: &mut Node<S>, cx: Cx<'_, '_, S>, next: NextSession) {
        let key = next.key;
        let Some(i) = node.find(key) else { return };
        let round = self.session_rounds.entry(key).or_default();
        *round = round.saturating_add(1);
        self.announce(node, cx, i, None);

        let sent = next.sent + 1;
        if sent < self.settings.max_sessions {
            let due = cx.now + self.settings.session_delay * (1 << sent);
            self.next_session = Some(NextSession { key, due, sent });
        }
    }

    /// Passes a session message for stream `i` on once, and requests the gaps that it reveals.
    pub(super) fn on_session<S: Set>(
        &mut self,
        node: &mut Node<S>,
        cx: Cx<'_, '_, S>,
        from: Origin,
        i: usize,
        Session { is_new, round, hop }: Session,
    ) {
        let key = node.streams[i].key;
        let last_round = self.session_rounds.entry(key).or_default();
        if (is_new || round > *last_round) && key != node.own_key() && hop < MAX_HOPS {
            *last_round = round.max(*last_round);
            node.streams[i].hop = hop;
            self.announce(node, cx, i, from.peer);
        }
        self.request_gaps(cx, &node.streams[i]);
    }

    /// Sends session messages through the new tree, after `peer` has come or gone. If it has gone,
    /// each node sends a last one on its behalf.
    pub(super) fn on_peer<S: Set>(
        &mut self,
        node: &mut Node<S>,
        cx: Cx<'_, '_, S>,
        peer: PeerId,
        change: Change,
    ) {
        for i in 0..node.streams.len() {
            if change != Change::Up && node.streams[i].key.origin == peer {
                self.announce(node, cx, i, None);
            }
        }
        self.schedule_sessions(node, cx);
    }

    /// Sends a session message for stream `i` to the neighbours, except to `via`.
    fn announce<S: Set>(
        &self,
        node: &mut Node<S>,
        cx: Cx<'_, '_, S>,
        i: usize,
        via: Option<PeerId>,
    ) {
        for to in node.neighbours(cx, node.streams[i].key.origin, via) {
            node.send_control(cx, to, self.session_for(&node.streams[i]));
        }
    }

    /// Returns a session message with the highest number of `stream`.
    pub(super) fn session_for<Id: Copy, Item>(&self, stream: &Stream<Id>) -> Message<Item> {
        let round = self.session_rounds.get(&stream.key).copied().unwrap_or(0);
        Message::session(stream.key, stream.highest(), round, stream.hop.saturating_add(1))
    }
}

// Construction and accessors.
impl NakRepair {
    pub(super) fn new(settings: Settings) -> NakRepair {
        NakRepair {
            settings,
            pending: Pending::default(),
            next_session: None,
            session_rounds: BTreeMap::new(),
        }
    }

    /// Drops the state of a stream that the node has evicted.
    pub(super) fn forget(&mut self, key: Key) {
        self.pending.forget(key);
        self.next_session.take_if(|session| session.key == key);
        self.session_rounds.remove(&key);
    }

    pub(super) fn is_quiet(&self) -> bool {
        self.pending.is_empty() && self.next_session.is_none()
    }

    pub(super) fn tracked_entries(&self) -> usize {
        self.pending.len()
    }
}
