//! Multicast along a spanning tree, with repair by ACK or NAK.
//!
//! 1. Each node has a parent and children (`edges`), which it computes from its peer table or
//!    obtains by joining the tree.
//! 2. The origin gives an item the next sequence number ([`Tree::publish`]). Each node that
//!    receives a new item passes it on along the tree (`on_item`, `forward`).
//! 3. One lost message leaves a whole subtree without the item. There are two ways to repair that:
//!    * **ACK**, in `tree/ack.rs`: a child periodically reports the numbers that it has
//!      (`on_ack_timer`), and its parent retransmits the others (`on_report`).
//!    * **NAK**, in `tree/nak.rs`: a node that finds a gap in the numbers requests the item
//!      (`request_gaps`), and any node that has it may retransmit it (`on_nak`, `repair`). Both
//!      wait for a random delay, and hold back if another node sends first. The origin announces
//!      its latest number, so that the loss of the last item shows too.

mod ack;
mod config;
mod join;
mod message;
mod nak;
mod stream;

use crate::config::{Build, Repair, Root, Scope};
use crate::counters::Counters;
use bruit_kit::{Edges, Invalid, Set, SpanningTree};
use bruit_proto::{Change, Context, Origin, PeerId, Peers, Protocol};
use join::Joined;
use nak::Naks;
use std::collections::VecDeque;
use std::sync::Arc;
use stream::Stream;

pub use config::Config;
pub use message::Message;
pub use stream::{Key, Report};

/// The timers of [`Tree`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    /// Sends the next burst.
    Pace,
    /// Sends acknowledgements and polls unresponsive neighbours.
    Beat,
    /// Sends the next repair request, repair or session message.
    Delay,
    /// Retries a join that no parent has accepted.
    Join,
}

/// The events that [`Tree`] emits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event<Item> {
    /// An item was received for the first time.
    News {
        /// The item.
        item: Item,
        /// The peer that sent the item, or `None` if its id is unknown.
        via: Option<PeerId>,
        /// The hop count, starting at 1. The value 255 means at least 255, or unknown.
        hop: u8,
    },
}

/// A queued transmission of one item to one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Transmission {
    to: PeerId,
    key: Key,
    seq: u64,
    /// For a repair, the number of further hops to forward it. `None` for a first transmission.
    repair_hops: Option<u8>,
}

/// The maximum number of hops for any message, even if peer tables disagree along its path.
const MAX_HOPS: u8 = 64;
/// The maximum distance by which a sequence number may exceed the highest known one.
const MAX_SEQ_JUMP: u64 = 1 << 20;
/// A repaired item among this many newest ones is assumed to have been lost on a link.
const RECENT_ITEMS: u64 = 8;

/// Multicast of the items of `S` along a spanning tree.
#[derive(Debug)]
pub struct Tree<S: Set> {
    config: Arc<Config>,
    me: PeerId,
    set: S,
    /// The generation of the local stream. Zero until the node first publishes.
    life: u32,
    /// The known streams, oldest first.
    streams: Vec<Stream<S::Id>>,
    outbox: VecDeque<Transmission>,
    pacing: bool,
    ack_timer_set: bool,
    naks: Naks,
    joined: Joined,
    counters: Counters,
}

type Cx<'a, 'b, S> = &'a mut Context<'b, Tree<S>>;

impl<S: Set> Tree<S> {
    /// Creates the node `me`, which initially holds the items in `set`.
    ///
    /// # Errors
    /// If `config` is invalid.
    pub fn new(me: PeerId, config: Arc<Config>, set: S) -> Result<Self, Invalid> {
        config.check()?;
        let naks = Naks::default();
        let joined = Joined::default();
        let counters = Counters::default();
        let streams = Vec::new();
        let outbox = VecDeque::new();
        Ok(Tree {
            config,
            me,
            set,
            life: 0,
            streams,
            outbox,
            pacing: false,
            ack_timer_set: false,
            naks,
            joined,
            counters,
        })
    }

    /// Stores an item and starts multicasting it. Returns its sequence number in the local stream.
    pub fn publish(&mut self, cx: &mut Context<'_, Self>, item: S::Item) -> u64 {
        if self.life == 0 {
            self.life = cx.rng.bits() as u32 | 1;
        }
        let key = Key { origin: self.me, life: self.life };
        let id = S::id(&item);
        self.set.insert(item);
        let i = self.open(key);
        let stream = &mut self.streams[i];
        let seq = stream.highest() + 1;
        stream.advance(seq, self.config.window);
        stream.put(seq, id);
        stream.hop = 0;
        stream.dirty = true;
        self.forward(cx, key, seq, None);
        self.begin_sessions(cx);
        self.schedule_acks(cx);
        seq
    }

    /// Returns the node's items.
    pub fn set(&self) -> &S {
        &self.set
    }

    /// Returns the node's items for modification by their owner. Items inserted this way are not
    /// forwarded.
    pub fn set_mut(&mut self) -> &mut S {
        &mut self.set
    }

    /// Returns the ids of the items queued for neighbours, in order, once for each queued
    /// transmission.
    pub fn sending(&self) -> impl Iterator<Item = S::Id> {
        self.outbox.iter().filter_map(|send| self.streams[self.find(send.key)?].get(send.seq))
    }

    /// Returns the cumulative counters.
    pub fn counters(&self) -> Counters {
        self.counters
    }

    /// Returns the local node's parent in the tree for `origin`, according to the peer table
    /// `peers`.
    pub fn parent(&self, peers: &dyn Peers, origin: PeerId) -> Option<PeerId> {
        self.edges(peers, origin).parent
    }

    /// Returns the local node's children in the tree for `origin`, according to the peer table
    /// `peers`.
    pub fn children(&self, peers: &dyn Peers, origin: PeerId) -> Vec<PeerId> {
        self.edges(peers, origin).children
    }

    /// Returns `true` if nothing is waiting to be sent, requested or acknowledged.
    pub fn is_quiet(&self) -> bool {
        self.outbox.is_empty()
            && !self.ack_timer_set
            && self.naks.is_empty()
            && self.streams.iter().all(|s| s.session.is_none())
    }

    /// Returns the number of entries held in memory: window slots, neighbours, queued transmissions
    /// and requests.
    pub fn tracked_entries(&self) -> usize {
        self.streams.iter().map(Stream::tracked_entries).sum::<usize>()
            + self.outbox.len()
            + self.naks.len()
            + self.joined.children.len()
    }

    fn edges(&self, peers: &dyn Peers, origin: PeerId) -> Edges {
        let root = match self.config.build {
            Build::Computed(Root::Origin) => origin,
            Build::Computed(Root::Given(root)) => root,
            Build::Joined(_) => {
                return Edges {
                    parent: self.joined.parent(),
                    children: self.joined.children.clone(),
                };
            }
        };
        SpanningTree { peers, me: self.me, root, fan_out: self.config.fan_out }.edges()
    }

    /// Returns the parent and children in the tree for `origin`, other than `except`.
    fn neighbours(&self, cx: Cx<'_, '_, S>, origin: PeerId, except: Option<PeerId>) -> Vec<PeerId> {
        let Edges { parent, children } = self.edges(cx.peers, origin);
        parent.into_iter().chain(children).filter(|peer| Some(*peer) != except).collect()
    }

    /// Returns `true` if all origins share one tree, in which items travel up as well as down.
    fn is_shared(&self) -> bool {
        self.config.build != Build::Computed(Root::Origin)
    }

    fn own(&self) -> Key {
        Key { origin: self.me, life: self.life }
    }

    fn find(&self, key: Key) -> Option<usize> {
        self.streams.iter().position(|stream| stream.key == key)
    }

    /// Returns the index of a stream, creating the stream if necessary.
    fn open(&mut self, key: Key) -> usize {
        if let Some(i) = self.find(key) {
            return i;
        }
        if self.streams.len() == self.config.streams {
            let own = self.own();
            // Evict the oldest remote stream. The local stream is evicted only if the limit is a
            // single stream.
            let oldest = self.streams.iter().position(|stream| stream.key != own).unwrap_or(0);
            let gone = self.streams.remove(oldest).key;
            self.naks.forget(gone);
            self.outbox.retain(|send| send.key != gone);
        }
        self.streams.push(Stream::new(key));
        self.streams.len() - 1
    }

    /// Records that a stream extends to `highest`. Returns the stream's index and whether it grew,
    /// or `None` if the sequence number is rejected as implausible.
    fn observe_seq(
        &mut self,
        cx: Cx<'_, '_, S>,
        from: Origin,
        key: Key,
        highest: u64,
    ) -> Option<(usize, bool)> {
        let known = self.find(key).map_or(0, |i| self.streams[i].highest());
        if key == self.own() && highest > known {
            cx.reject(from, "a number of mine that I did not give");
            return None;
        }
        if known > 0 && highest > known.saturating_add(MAX_SEQ_JUMP) {
            cx.reject(from, "a number too far ahead");
            return None;
        }
        let i = self.open(key);
        self.counters.dropped += self.streams[i].advance(highest.max(known), self.config.window);
        Some((i, highest > known))
    }

    fn on_item(
        &mut self,
        cx: Cx<'_, '_, S>,
        from: Origin,
        (key, seq, hop): (Key, u64, u8),
        item: S::Item,
        repair_hops: Option<u8>,
    ) {
        let Some((i, _)) = self.observe_seq(cx, from, key, seq) else { return };
        let stream = &mut self.streams[i];
        let is_new = !stream.has(seq);
        stream.dirty = true;
        if let Some(neighbour) = stream
            .neighbours
            .iter_mut()
            .find(|neighbour| Some(neighbour.peer) == from.peer && neighbour.next == seq)
        {
            neighbour.next += 1;
        }
        if repair_hops.is_none() && key.origin != self.me {
            stream.hop = hop;
        }
        if is_new {
            stream.put(seq, S::id(&item));
            if self.set.insert(item.clone()) {
                cx.notify(Event::News { item, via: from.peer, hop });
            }
        }
        self.on_item_received(cx, key, seq, repair_hops.is_some());
        match repair_hops.filter(|left| *left > 0) {
            Some(left) => {
                let to = self.neighbours(cx, key.origin, from.peer);
                for to in to {
                    self.enqueue(Transmission { to, key, seq, repair_hops: Some(left - 1) });
                }
                self.burst(cx);
            }
            None if is_new && (repair_hops.is_none() || self.should_forward_repair(i, seq)) => {
                self.forward(cx, key, seq, from.peer)
            }
            None => {}
        }
        self.request_gaps(cx, i);
        self.schedule_acks(cx);
    }

    fn repairs_group(&self) -> bool {
        matches!(self.config.repair, Repair::Nak { scope: Scope::Group, .. })
    }

    /// Returns `true` if an item that was just repaired should be forwarded immediately.
    fn should_forward_repair(&self, i: usize, seq: u64) -> bool {
        if matches!(self.config.repair, Repair::Ack { .. }) {
            // If a recent item was lost, the whole subtree lacks it. A node that lacks older items
            // was down, and its subtree may already have them, so the children are polled instead.
            return seq + RECENT_ITEMS > self.streams[i].highest();
        }
        // A repair sent to the whole group has already reached every node that needs it.
        !self.repairs_group()
    }

    /// Forwards an item to the children and, in a shared tree, to the parent, except to the peer
    /// that it came from.
    fn forward(&mut self, cx: Cx<'_, '_, S>, key: Key, seq: u64, via: Option<PeerId>) {
        let Edges { parent, children } = self.edges(cx.peers, key.origin);
        let parent = if self.is_shared() { parent } else { None };
        for to in parent.into_iter().chain(children).filter(|to| Some(*to) != via) {
            self.enqueue(Transmission { to, key, seq, repair_hops: None });
        }
        self.burst(cx);
    }

    fn enqueue(&mut self, send: Transmission) {
        if self.outbox.len() < self.config.queue {
            self.outbox.push_back(send);
        } else {
            self.counters.dropped += 1;
        }
    }

    fn burst(&mut self, cx: Cx<'_, '_, S>) {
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
            Some(left) => Message::Repair(key, seq, hop, item, left),
            None => Message::Data(key, seq, hop, item),
        };
        if repair_hops.is_some() {
            self.counters.repairs += 1;
        } else {
            self.counters.data += 1;
        }
        cx.send(to, message);
    }

    /// Sends a control message.
    fn send_control(&mut self, cx: Cx<'_, '_, S>, to: PeerId, message: Message<S::Item>) {
        self.counters.control += 1;
        cx.send(to, message);
    }
}

impl<S: Set> Protocol for Tree<S> {
    type Message = Message<S::Item>;
    type Timer = Timer;
    type Event = Event<S::Item>;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.join(cx);
    }

    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Self::Message) {
        self.counters.heard +=
            u64::from(!matches!(message, Message::Data(..) | Message::Repair(..)));
        match message {
            Message::Data(key, seq, hop, item) => {
                self.part_from_non_neighbour(cx, from);
                self.on_item(cx, from, (key, seq, hop), item, None);
            }
            Message::Repair(key, seq, hop, item, left) => {
                let left = left.min(self.reach().saturating_sub(1));
                self.on_item(cx, from, (key, seq, hop), item, Some(left));
            }
            Message::Session(key, highest, round, hop) => {
                self.on_session(cx, from, (key, highest, round), hop)
            }
            Message::Report(key, report, is_reply) => {
                self.on_report(cx, from, key, &report, is_reply)
            }
            Message::Nak(key, seq, hops, left) => self.on_nak(cx, from, (key, seq), hops, left),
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
        if matches!(change, Change::Changed | Change::Suspected) {
            return;
        }
        // Forget the peer's acknowledgements, because they may be from a previous generation.
        for stream in &mut self.streams {
            stream.neighbours.retain(|neighbour| neighbour.peer != peer);
            stream.neighbours_current = false;
        }
        if change != Change::Up {
            self.outbox.retain(|send| send.to != peer);
            self.on_peer_lost(cx, peer);
            self.announce_for_origin(cx, peer);
        } else if self.joined.parent().is_none() {
            self.join(cx);
        }
        self.begin_sessions(cx);
        self.schedule_acks(cx);
    }
}
