//! Multicast along a spanning tree.
//!
//! 1. The origin numbers its items consecutively ([`Tree::publish`]). They form its *stream*.
//! 2. Each node that receives a new item passes it on to its children (`on_data`, `forward`). Every
//!    node computes the same tree from the member list (`edges`).
//! 3. One lost message leaves a whole subtree without the item. A tree repairs that in one of two
//!    ways, each of which is a type in a file of its own:
//!    * **ACK** (`tree/ack.rs`): a child periodically acknowledges the numbers that it has, and its
//!      parent retransmits the others.
//!    * **NAK** (`tree/nak.rs`): a node that finds a gap in the numbers requests the item, and any
//!      node that has it may retransmit it.

mod ack;
mod config;
mod join;
mod message;
mod nak;
mod outbox;
mod state;
mod stream;

use crate::config::{Build, Root};
use crate::counters::Counters;
use ack::AckRepair;
use bruit_data_structures::{Edges, Set, SpanningTree};
use bruit_proto::{Change, Context, Origin, PeerId, Peers, Protocol};
use join::Joined;
use message::{POLL_HOP, POLL_ROUND};
use nak::{Nak, NakRepair, Session};
use outbox::Transmission;
use std::collections::VecDeque;
use std::sync::Arc;
use stream::Stream;

pub use config::Config;
pub use message::{Event, Message, Timer};
pub use stream::{Key, Report};

/// Multicast of the items of `S` along a spanning tree.
#[derive(Debug)]
pub struct Tree<S: Set> {
    node: Node<S>,
    repair: Repairer,
}

/// The state of the configured method of repair.
#[derive(Debug)]
enum Repairer {
    None,
    Ack(AckRepair),
    Nak(Box<NakRepair>),
}

/// What a node needs with any method of repair: its items, and its position in the tree.
#[derive(Debug)]
struct Node<S: Set> {
    config: Arc<Config>,
    me: PeerId,
    /// The items that this node has.
    set: S,
    /// Distinguishes the local stream from those before a restart. Zero until the node publishes.
    generation: u32,
    /// The known streams, oldest first. Each has a slot for every recent number of one origin,
    /// which is empty until the item arrives. Messages name a stream by its `Key`.
    streams: Vec<Stream<S::Id>>,
    /// The items to send. `enqueue` adds one, and `burst` sends them at a limited rate.
    outbox: VecDeque<Transmission>,
    /// Whether the next burst must wait for `Timer::Pace`.
    pacing: bool,
    /// The parent and children, if the tree is built by joining instead of computed.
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
}

/// An item that has just been received.
#[derive(Clone, Copy)]
struct Arrival {
    /// The index of its stream in `Node::streams`.
    stream: usize,
    key: Key,
    seq: u64,
    sender: Option<PeerId>,
    is_new: bool,
}

type Cx<'a, 'b, S> = &'a mut Context<'b, Tree<S>>;

impl<S: Set> Tree<S> {
    /// Stores an item and starts multicasting it. Returns its sequence number in the local stream.
    pub fn publish(&mut self, cx: &mut Context<'_, Self>, item: S::Item) -> u64 {
        let i = self.open_own_stream(cx.rng);
        let node = &mut self.node;
        let seq = node.streams[i].append(S::id(&item), node.config.window);
        node.set.insert(item);
        node.forward(cx, node.own_key(), seq, None);
        match &mut self.repair {
            Repairer::None => {}
            Repairer::Ack(ack) => ack.on_publish(node, cx),
            Repairer::Nak(nak) => nak.schedule_sessions(node, cx),
        }
        seq
    }

    /// Handles the first transmission of an item. A new item is passed on.
    fn on_data(&mut self, cx: Cx<'_, '_, S>, from: Origin, header: Header, item: S::Item) {
        let Some(arrival) = self.receive(cx, from, header, item) else { return };
        let node = &mut self.node;
        if header.key.origin != node.me {
            node.streams[arrival.stream].hop = header.hop;
        }
        if arrival.is_new {
            node.forward(cx, header.key, header.seq, from.peer);
        }
        match &mut self.repair {
            Repairer::None => {}
            Repairer::Ack(ack) => ack.on_item(node, cx, arrival),
            Repairer::Nak(nak) => nak.on_item(node, cx, arrival),
        }
    }

    /// Stores an item, and delivers it if it is new. Returns `None` if its number is implausible.
    fn receive(
        &mut self,
        cx: Cx<'_, '_, S>,
        from: Origin,
        Header { key, seq, hop }: Header,
        item: S::Item,
    ) -> Option<Arrival> {
        // The stream gets an empty slot for each new number up to `seq`. Those left empty are gaps.
        let i = self.extend_stream(cx, from, key, seq)?;
        let is_new = !self.node.streams[i].has(seq);
        if is_new {
            self.node.streams[i].put(seq, S::id(&item));
            if self.node.set.insert(item.clone()) {
                cx.notify(Event::News { item, via: from.peer, hop });
            }
        }
        Some(Arrival { stream: i, key, seq, sender: from.peer, is_new })
    }

    /// Handles a session message or a poll. Both reveal the end of a stream, and the receiver's
    /// kind of repair decides its answer.
    fn on_stream_end(
        &mut self,
        cx: Cx<'_, '_, S>,
        from: Origin,
        key: Key,
        highest: u64,
        round: u32,
        hop: u8,
    ) {
        let is_new = highest > self.node.highest_known(key);
        let Some(i) = self.extend_stream(cx, from, key, highest) else { return };
        match &mut self.repair {
            Repairer::None => {}
            Repairer::Ack(ack) => ack.on_poll(&mut self.node, cx, from, i),
            Repairer::Nak(nak) => {
                nak.on_session(&mut self.node, cx, from, i, Session { is_new, round, hop })
            }
        }
    }
}

impl<S: Set> Node<S> {
    /// Sends an item to the children, except to the peer `via` that it came from. If all origins
    /// share one tree, the item also travels up to the parent.
    fn forward(&mut self, cx: Cx<'_, '_, S>, key: Key, seq: u64, via: Option<PeerId>) {
        let Edges { parent, children } = self.edges(cx.peers, key.origin);
        let parent = if self.is_shared() { parent } else { None };
        for to in parent.into_iter().chain(children).filter(|to| Some(*to) != via) {
            self.enqueue(Transmission::data(to, key, seq));
        }
        self.burst(cx);
    }

    /// Returns this node's parent and children in the tree that carries the items of `origin`.
    fn edges(&self, peers: &dyn Peers, origin: PeerId) -> Edges {
        let root = match self.config.build {
            Build::Computed(Root::Origin) => origin,
            Build::Computed(Root::Given(root)) => root,
            Build::Joined(_) => return self.joined.edges(),
        };
        // The sorted ids are split into `fan_out` ranges. The first node of each is a child of the
        // root, and splits its range in turn. Nodes with the same peers thus agree on the tree.
        SpanningTree { peers, me: self.me, root, fan_out: self.config.fan_out }.edges()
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
        if !matches!(message, Message::Data { .. } | Message::Repair { .. }) {
            self.node.counters.heard += 1;
        }
        match message {
            Message::Data { key, seq, hop, item } => {
                self.detach_from_non_neighbour(cx, from);
                self.on_data(cx, from, Header { key, seq, hop }, item);
            }

            // Repair.
            Message::Ack { key, received, is_reply } => match &mut self.repair {
                Repairer::Ack(ack) => {
                    ack.on_ack(&mut self.node, cx, from, key, &received, is_reply)
                }
                _ => cx.reject(from, "ACK received, but ACK repair is off"),
            },
            Message::Nak { key, seq, hop, hops_left } => match &mut self.repair {
                Repairer::Nak(nak) => {
                    nak.on_nak(&mut self.node, cx, from, Nak { key, seq, hop, hops_left })
                }
                _ => cx.reject(from, "NAK received, but NAK repair is off"),
            },
            Message::Repair { key, seq, hop, item, hops_left } => {
                let header = Header { key, seq, hop };
                let Some(arrival) = self.receive(cx, from, header, item) else { return };
                match &mut self.repair {
                    Repairer::None if arrival.is_new => self.node.forward(cx, key, seq, from.peer),
                    Repairer::None => {}
                    Repairer::Ack(ack) => ack.on_repair(&mut self.node, cx, arrival),
                    Repairer::Nak(nak) => nak.on_repair(&mut self.node, cx, arrival, hops_left),
                }
            }
            Message::Session { key, highest, round, hop } => {
                self.on_stream_end(cx, from, key, highest, round, hop)
            }
            Message::Poll { key, highest } => {
                self.on_stream_end(cx, from, key, highest, POLL_ROUND, POLL_HOP)
            }

            // A tree that is built by joining (`tree/join.rs`).
            Message::Join => self.on_join(cx, from),
            Message::Welcome { ancestors } => self.on_welcome(cx, from, ancestors),
            Message::Redirect { to } => self.on_redirect(cx, from, to),
            Message::Detach => self.on_detach(cx, from),
        }
    }

    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match (timer, &mut self.repair) {
            (Timer::Pace, _) => {
                self.node.pacing = false;
                self.node.burst(cx);
            }
            (Timer::Ack, Repairer::Ack(ack)) => ack.on_timer(&mut self.node, cx),
            (Timer::Nak, Repairer::Nak(nak)) => nak.on_timer(&mut self.node, cx),
            (Timer::Ack | Timer::Nak, _) => {}
            (Timer::JoinTimeout, _) => self.join(cx),
        }
    }

    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        self.adapt_to_peer_change(cx, peer, change);
    }
}
