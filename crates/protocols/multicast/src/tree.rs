//! Multicast along a spanning tree, with repair by ACK or NAK.
//!
//! 1. The origin numbers its items consecutively ([`Tree::publish`]). They form its *stream*.
//! 2. Each node that receives a new item passes it on to its children (`on_item`, `forward`).
//! 3. One lost message leaves a whole subtree without the item. There are two ways to repair that:
//!    * **ACK:** a child periodically reports the numbers that it has (`on_ack_timer`), and its
//!      parent retransmits the others (`on_report`).
//!    * **NAK:** a node that finds a gap in the numbers requests the item (`request_gaps`,
//!      `send_nak`), and any node that has it may retransmit it (`on_nak`, `repair`). Both wait for
//!      a random delay, and hold back if another node sends first (`back_off`, `cancel_pending`).
//!      The origin's *session messages* give its highest number, so a lost last item shows too
//!      (`on_session`).
//!
//! This file takes the tree as given: [`SpanningTree`] computes it, or `join.rs` negotiates it.

// The modules hold the bookkeeping that this file calls.
mod ack; // `schedule_acks`, `poll_silent_neighbours`, `retransmit`.
mod config;
mod join; // Extension: a negotiated tree.
mod message;
mod nak; // The table `Naks` and its timer, the recipients of a NAK, and session messages.
mod outbox; // `enqueue`, `burst`, `send_control`.
mod state; // The table of streams: `find`, `open_own_stream`, `extend_stream`, `note_arrival`.
mod stream; // The slots of one stream, and the `Report` that lists the filled ones.

use crate::config::{Build, Repair, Root};
use crate::counters::Counters;
use bruit_data_structures::{Backoff, Edges, Set, SpanningTree};
use bruit_proto::{Change, Context, Origin, PeerId, Peers, Protocol};
use join::Joined;
use nak::{MAX_HOPS, MAX_REQUEST_ROUNDS, Nak, Naks, random_delay};
use outbox::Transmission;
use std::collections::VecDeque;
use std::sync::Arc;
use stream::Stream;

pub use config::Config;
pub use message::{Event, Message, Timer};
pub use stream::{Key, Report};

/// A repaired item among this many newest ones is assumed to have been lost on a link.
const RECENT_ITEMS: u64 = 8;
/// For this many hop latencies after a repair, NAKs are ignored, because they probably predate it.
const QUIET_HOPS: u32 = 3;

/// Multicast of the items of `S` along a spanning tree.
#[derive(Debug)]
pub struct Tree<S: Set> {
    config: Arc<Config>,
    me: PeerId,
    /// The items that this node has.
    set: S,
    /// Distinguishes the local stream from those before a restart. Zero until the node publishes.
    generation: u32,
    /// The known streams, oldest first. Each has a slot for every recent number of one origin,
    /// which is empty until the item arrives. Messages name a stream by its `Key`: the origin's id
    /// and generation.
    streams: Vec<Stream<S::Id>>,
    /// The items to send. `enqueue` adds one, and `burst` sends them at a limited rate.
    outbox: VecDeque<Transmission>,
    /// Whether the next burst must wait for `Timer::Pace`.
    pacing: bool,
    ack_timer_set: bool,
    /// The requests (NAKs) and repairs (retransmissions) that wait for their random delay.
    naks: Naks,
    /// The parent and children, if the tree is negotiated instead of computed.
    joined: Joined,
    counters: Counters,
}

/// The fields that accompany an item.
#[derive(Clone, Copy)]
struct Header {
    key: Key,
    seq: u64,
    /// The number of hops from the origin.
    hop: u8,
    /// `None` for a first transmission, and `Some(0)` for an ordinary repair. Extension: a higher
    /// number is that of the further hops to relay the repair.
    repair_hops: Option<u8>,
}

type Cx<'a, 'b, S> = &'a mut Context<'b, Tree<S>>;

// 1 and 2. Items travel along the tree.
impl<S: Set> Tree<S> {
    /// Stores an item and starts multicasting it. Returns its sequence number in the local stream.
    pub fn publish(&mut self, cx: &mut Context<'_, Self>, item: S::Item) -> u64 {
        let i = self.open_own_stream(cx.rng);
        let seq = self.streams[i].append(S::id(&item), self.config.window);
        self.set.insert(item);
        self.forward(cx, self.own(), seq, None);
        self.schedule_session_messages(cx); // Only with NAK: they will announce `seq`.
        self.schedule_acks(cx); // Only with ACK: starts the timer of `on_ack_timer`.
        seq
    }

    /// Handles an item, or its retransmission. A new item is delivered and passed on.
    fn on_item(&mut self, cx: Cx<'_, '_, S>, from: Origin, header: Header, item: S::Item) {
        let Header { key, seq, hop, repair_hops } = header;
        // Stream `i` gets an empty slot for each new number up to `seq`. Those left empty are gaps.
        let Some(i) = self.extend_stream(cx, from, key, seq) else { return };
        self.note_arrival(i, from.peer, header); // Records `hop`, and that a report is due.
        let is_new = !self.streams[i].has(seq);
        if is_new {
            self.streams[i].put(seq, S::id(&item));
            if self.set.insert(item.clone()) {
                cx.notify(Event::News { item, via: from.peer, hop });
            }
        }
        let is_repair = repair_hops.is_some();
        self.cancel_pending(cx, key, seq, is_repair); // Only with NAK.
        match repair_hops {
            // A first transmission goes on to the children.
            None if is_new => self.forward(cx, key, seq, from.peer),
            // So does an ordinary repair, if they have probably missed the item too.
            Some(0) if is_new && self.subtree_likely_lacks(i, seq) => {
                self.forward(cx, key, seq, from.peer)
            }
            // Extension: a repair can be configured to travel several hops in all directions.
            Some(left @ 1..) => self.relay_repair(cx, from, key, seq, left - 1),
            _ => {}
        }
        self.request_gaps(cx, i); // Only with NAK.
        self.schedule_acks(cx); // Only with ACK.
    }

    /// Sends an item to the children, except to the peer `via` that it came from. If all origins
    /// share one tree, the item also travels up to the parent.
    fn forward(&mut self, cx: Cx<'_, '_, S>, key: Key, seq: u64, via: Option<PeerId>) {
        let Edges { parent, children } = self.edges(cx.peers, key.origin);
        let parent = if self.is_shared() { parent } else { None };
        for to in parent.into_iter().chain(children).filter(|to| Some(*to) != via) {
            self.enqueue(Transmission { to, key, seq, repair_hops: None });
        }
        self.burst(cx);
    }

    /// Decides whether a repair that has just arrived should go on to the children.
    fn subtree_likely_lacks(&self, i: usize, seq: u64) -> bool {
        if matches!(self.config.repair, Repair::Ack { .. }) {
            // A recent item was lost on the link to this node, so it never reached the subtree. An
            // old one was missed while this node was down, so the subtree may have it already.
            return seq + RECENT_ITEMS > self.streams[i].highest();
        }
        // A repair sent to the whole group has already reached every node that needs it.
        !self.naks_go_to_group()
    }

    /// Returns this node's parent and children in the tree that carries the items of `origin`.
    fn edges(&self, peers: &dyn Peers, origin: PeerId) -> Edges {
        let root = match self.config.build {
            Build::Computed(Root::Origin) => origin,
            Build::Computed(Root::Given(root)) => root,
            // Extension: each node has asked a parent to accept it.
            Build::Joined(_) => return self.joined.edges(),
        };
        // The sorted ids are split into `fan_out` ranges. The first node of each is a child of the
        // root, and splits its range in turn. Nodes with the same peers thus agree on the tree.
        SpanningTree { peers, me: self.me, root, fan_out: self.config.fan_out }.edges()
    }
}

// 3a. Repair by ACK, after the Reliable Multicast Transport Protocol (RMTP): children report what
// they have, and the parent retransmits the rest. Unlike in RMTP, a node sends no report if it has
// received nothing since its last one.
impl<S: Set> Tree<S> {
    /// Periodically acknowledges new items to the parent, and polls the children that have not.
    fn on_ack_timer(&mut self, cx: Cx<'_, '_, S>) {
        self.ack_timer_set = false;
        let Repair::Ack { tries, .. } = self.config.repair else { return };
        let mut awaits_acks = false;
        for i in 0..self.streams.len() {
            if self.streams[i].is_fully_acknowledged() {
                continue; // Computing the node's position in the tree is the most expensive step.
            }
            let key = self.streams[i].key;
            let edges = self.edges(cx.peers, key.origin);
            let needs_report = std::mem::take(&mut self.streams[i].needs_report);
            if needs_report && let Some(parent) = edges.parent {
                let received = self.streams[i].report();
                let is_reply = false;
                self.send_control(cx, parent, Message::Report(key, received, is_reply));
            }
            // A child that has lost the last item sends no report, so it gets a session message.
            awaits_acks |= self.poll_silent_neighbours(cx, i, &edges, tries);
        }
        if awaits_acks {
            self.schedule_acks(cx);
        }
    }

    /// Handles a child's report, and retransmits the items that it lacks.
    fn on_report(
        &mut self,
        cx: Cx<'_, '_, S>,
        from: Origin,
        key: Key,
        report: &Report,
        is_reply: bool,
    ) {
        if !matches!(self.config.repair, Repair::Ack { .. }) {
            cx.reject(from, "ACK received, but ACK repair is off");
            return;
        }
        // Items are sent only to members, regardless of the source of the request.
        let Some(child) = from.peer.filter(|peer| cx.peers.is_member(*peer)) else { return };
        let Some(i) = self.extend_stream(cx, from, key, report.highest()) else { return };
        let stream = &mut self.streams[i];
        // Extension: flow control allows the child `credit` repairs now, and none up to the number
        // `resent_upto`, because those may still be on their way.
        let flow = stream.neighbour(child);
        let resent_upto = flow.note_report(report);
        let credit = flow.credit;

        let lost = stream.present().filter(|seq| !report.has(*seq));
        let repairs: Vec<u64> = lost.filter(|seq| *seq > resent_upto).take(credit).collect();
        self.retransmit(i, child, &repairs);
        if !is_reply {
            // Extension: if the child has items that this node lacks, reply with a report.
            self.report_back_if_behind(cx, from, i, report);
        }
        self.burst(cx);
        self.schedule_acks(cx);
    }
}

// 3b. Repair by NAK, after Scalable Reliable Multicast (SRM): a node requests what it lacks, and
// any node that has it may answer. Many nodes lack or have the same item, so each waits for a
// random delay, and holds back if another is first.
impl<S: Set> Tree<S> {
    /// Schedules a NAK for each gap in stream `i`. The delay is a random multiple, within
    /// `delay_range`, of the distance to the origin, so nodes near the origin tend to be first.
    fn request_gaps(&mut self, cx: Cx<'_, '_, S>, i: usize) {
        let Repair::Nak { ask: delay_range, hop: hop_latency, .. } = self.config.repair else {
            return;
        };
        let stream = &self.streams[i];
        let distance_to_origin = hop_latency * u32::from(stream.hop.max(1));
        for seq in stream.missing() {
            if self.naks.has_room_for_request() {
                let due = cx.now + random_delay(cx.rng, delay_range, distance_to_origin);
                self.naks.schedule_request((stream.key, seq), due);
            }
        }
        self.set_delay_timer(cx);
    }

    /// Sends the NAKs and repairs whose delay has passed. `set_delay_timer` schedules this call.
    fn on_delay(&mut self, cx: Cx<'_, '_, S>) {
        for (key, seq) in self.naks.due_requests(cx.now) {
            self.send_nak(cx, key, seq);
        }
        for (key, seq) in self.naks.due_repairs(cx.now) {
            self.repair(cx, key, seq);
        }
        // A lost last item leaves no gap, so the origin announces its highest number in a session
        // message. The receivers extend their streams to it, and call `request_gaps`.
        self.send_session_message(cx);
        self.set_delay_timer(cx);
    }

    /// Requests an item, and again after twice the delay. The configured scope decides whether NAKs
    /// and repairs go to the neighbours in the tree, or to the whole group.
    fn send_nak(&mut self, cx: Cx<'_, '_, S>, key: Key, seq: u64) {
        let is_missing = self.find(key).is_some_and(|i| !self.streams[i].has(seq));
        if !is_missing || !self.naks.has_rounds_left((key, seq)) {
            self.naks.cancel_request((key, seq));
            return;
        }
        self.counters.requests += 1;
        let hops_travelled = 1;
        let hops_left = self.relay_hops(); // Zero by default: the recipients do not relay it.
        for to in self.neighbours_or_group(cx, key) {
            self.send_control(cx, to, Message::Nak(key, seq, hops_travelled, hops_left));
        }
        self.back_off(cx, key, seq);
    }

    /// Handles a NAK: schedules a repair, or holds back the local NAK for the same item.
    fn on_nak(&mut self, cx: Cx<'_, '_, S>, from: Origin, nak: Nak) {
        let Nak { key, seq, hops, .. } = nak;
        let Repair::Nak { answer: delay_range, hop: hop_latency, .. } = self.config.repair else {
            cx.reject(from, "NAK received, but NAK repair is off");
            return;
        };
        let Some(i) = self.extend_stream(cx, from, key, seq) else { return };
        // Extension: a NAK may travel more than one hop.
        self.relay_nak(cx, from, nak);
        let has_item = self.streams[i].get(seq).is_some();
        if !has_item {
            self.request_gaps(cx, i);
            // Suppression: the repair that the other node has requested will serve this one too.
            // A NAK that a child sent only to its neighbours is no substitute for the local one,
            // because it has not reached this node's parent, from which the item must come.
            if self.naks_go_to_group() || from.peer == self.edges(cx.peers, key.origin).parent {
                self.back_off(cx, key, seq);
            }
        } else if self.naks.may_schedule_repair((key, seq), cx.now) {
            // If another node's repair arrives during the delay, `cancel_pending` drops this one.
            let distance_to_requester = hop_latency * u32::from(hops.clamp(1, MAX_HOPS));
            let due = cx.now + random_delay(cx.rng, delay_range, distance_to_requester);
            self.naks.schedule_repair((key, seq), due);
        }
        self.set_delay_timer(cx);
    }

    /// Postpones the local NAK for an item, after this node or another one has requested the item.
    /// Each such *round* doubles the random delay, which leaves time for the repair to arrive.
    fn back_off(&mut self, cx: Cx<'_, '_, S>, key: Key, seq: u64) {
        let Repair::Nak { ask: delay_range, hop: hop_latency, .. } = self.config.repair else {
            return;
        };
        let hops_to_origin = self.find(key).map_or(1, |i| u32::from(self.streams[i].hop.max(1)));
        let Some(request) = self.naks.request_mut((key, seq)) else { return };
        if cx.now < request.same_round_until {
            return; // NAKs that several nodes send at about the same time count as one round.
        }
        request.round += 1;
        let base = random_delay(cx.rng, delay_range, hop_latency * hops_to_origin);
        let delay = Backoff::with_doublings(base, MAX_REQUEST_ROUNDS).delay(request.round);
        request.due = cx.now + delay;
        request.same_round_until = cx.now + delay / 2;
    }

    /// Retransmits an item to the neighbours or the whole group, and briefly ignores NAKs for it.
    fn repair(&mut self, cx: Cx<'_, '_, S>, key: Key, seq: u64) {
        let Repair::Nak { hop: hop_latency, .. } = self.config.repair else { return };
        self.naks.suppress_repair((key, seq), cx.now + hop_latency * QUIET_HOPS);
        let repair_hops = Some(self.relay_hops());
        for to in self.neighbours_or_group(cx, key) {
            self.enqueue(Transmission { to, key, seq, repair_hops });
        }
        self.burst(cx);
    }

    /// Cancels the local NAK for an item that has arrived. If it came as a repair, another node has
    /// answered first, so this node also drops the repair that it has scheduled itself.
    fn cancel_pending(&mut self, cx: Cx<'_, '_, S>, key: Key, seq: u64, is_repair: bool) {
        let Repair::Nak { hop: hop_latency, .. } = self.config.repair else { return };
        self.naks.cancel_request((key, seq));
        // A suppression takes an entry in the bounded table of repairs.
        if is_repair && self.naks.has_room_for_repair((key, seq), cx.now) {
            self.naks.suppress_repair((key, seq), cx.now + hop_latency * QUIET_HOPS);
        }
    }
}

// 3c. A lost last item leaves no gap in the numbers, so both methods need one more message.
impl<S: Set> Tree<S> {
    /// Handles a session message, which gives the `highest` number of a stream. Its sender repeats
    /// it, and counts the repetitions in `repeat`.
    fn on_session(
        &mut self,
        cx: Cx<'_, '_, S>,
        from: Origin,
        (key, highest, repeat): (Key, u64, u32),
        hop: u8,
    ) {
        let is_own = key == self.own();
        let is_new = highest > self.highest_known(key);
        // The numbers up to `highest` that this node lacks are now gaps.
        let Some(i) = self.extend_stream(cx, from, key, highest) else { return };
        match self.config.repair {
            Repair::None => {}
            // A parent polls a silent child. The report makes it retransmit what is missing.
            Repair::Ack { .. } => {
                self.streams[i].needs_report = false;
                let report = self.streams[i].report();
                self.counters.control += 1;
                cx.reply(from.path, Message::Report(key, report, false));
                self.schedule_acks(cx);
            }
            // The origin's message travels down the tree, and each node requests its gaps.
            Repair::Nak { .. } => {
                let stream = &mut self.streams[i];
                if (is_new || repeat > stream.round) && !is_own && hop < MAX_HOPS {
                    stream.round = repeat.max(stream.round);
                    stream.hop = hop;
                    self.announce(cx, i, from.peer); // Passes the message on.
                }
                self.request_gaps(cx, i);
            }
        }
    }
}

impl<S: Set> Protocol for Tree<S> {
    type Message = Message<S::Item>;
    type Timer = Timer;
    type Event = Event<S::Item>;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.join(cx); // Only in a negotiated tree.
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Self::Message) {
        if !matches!(message, Message::Data(..) | Message::Repair(..)) {
            self.counters.heard += 1;
        }
        match message {
            Message::Data(key, seq, hop, item) => {
                // Extension: in a negotiated tree, ask a sender that is not a neighbour to stop.
                self.part_from_non_neighbour(cx, from);
                self.on_item(cx, from, Header { key, seq, hop, repair_hops: None }, item);
            }
            Message::Repair(key, seq, hop, item, left) => {
                let repair_hops = Some(left.min(self.relay_hops()));
                self.on_item(cx, from, Header { key, seq, hop, repair_hops }, item);
            }
            Message::Session(key, highest, round, hop) => {
                self.on_session(cx, from, (key, highest, round), hop)
            }
            Message::Report(key, report, is_reply) => {
                self.on_report(cx, from, key, &report, is_reply)
            }
            Message::Nak(key, seq, hops, left) => {
                self.on_nak(cx, from, Nak { key, seq, hops, left })
            }
            // Extension: the messages that negotiate a tree.
            Message::Join => self.on_join(cx, from),
            Message::Welcome(path) => self.on_welcome(cx, from, path),
            Message::Full(other) => self.on_full(cx, from, other),
            Message::Part => self.on_part(cx, from),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Pace => {
                self.pacing = false;
                self.burst(cx);
            }
            Timer::Beat => self.on_ack_timer(cx),
            Timer::Delay => self.on_delay(cx),
            Timer::Join => self.join(cx),
        }
    }

    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        self.adapt_to_peer_change(cx, peer, change); // Extension: peers come and go (`state.rs`).
    }
}
