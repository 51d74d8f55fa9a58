//! A test cluster whose nodes run `Events` next to a heartbeat protocol. The heartbeats stand in
//! for the packets of `swim`, on which digests and events are piggybacked.

#![allow(dead_code, unreachable_pub)]

pub mod story;

use bruit_events::{Config, Counters, Covered, Delivered, Event, EventId, Events, Filter, Refused};
use bruit_proto::harness::{Beat, Harness, Links, Pulse};
use bruit_proto::{
    Change, Composition, Context, Duration, Origin, Outlet, Part, PeerId, PeerRange, Peers,
    PersistError, Protocol, Receipt, Restored, Rng, Room, StreamEvent, StreamId, Wiring,
};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq)]
pub enum Message {
    Beat(Pulse),
    Events(bruit_events::Message),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Timer {
    Beat,
    Events(bruit_events::Timer),
}

pub enum InBeat {}
pub enum InEvents {}

impl Part for InBeat {
    type Outer = Node;
    type Inner = Beat;
    type PartEvent = Event;
    const INDEX: u8 = 0;
    fn message(message: Pulse) -> Message {
        Message::Beat(message)
    }
    fn unwrap_message(message: Message) -> Option<Pulse> {
        if let Message::Beat(message) = message { Some(message) } else { None }
    }
    fn timer((): ()) -> Timer {
        Timer::Beat
    }
    fn event((): ()) -> Event {
        unreachable!("the heartbeat protocol emits no events")
    }
}

impl Part for InEvents {
    type Outer = Node;
    type Inner = Events;
    type PartEvent = Event;
    const INDEX: u8 = 1;
    fn message(message: bruit_events::Message) -> Message {
        Message::Events(message)
    }
    fn unwrap_message(message: Message) -> Option<bruit_events::Message> {
        if let Message::Events(message) = message { Some(message) } else { None }
    }
    fn timer(timer: bruit_events::Timer) -> Timer {
        Timer::Events(timer)
    }
    fn event(event: Event) -> Event {
        event
    }
}

/// A partial view of a larger membership.
struct View<'a> {
    near: PeerRange,
    all: &'a dyn Peers,
}

impl Peers for View<'_> {
    fn len(&self) -> u32 {
        self.near.len()
    }
    fn get(&self, i: u32) -> PeerId {
        self.near.get(i)
    }
    fn contains(&self, peer: PeerId) -> bool {
        self.near.contains(peer)
    }
    fn next(&self, peer: PeerId) -> Option<PeerId> {
        self.near.next(peer)
    }
    fn previous(&self, peer: PeerId) -> Option<PeerId> {
        self.near.previous(peer)
    }
    fn cluster_size(&self) -> u32 {
        self.all.len()
    }
    fn is_member(&self, peer: PeerId) -> bool {
        self.all.contains(peer)
    }
}

/// A protocol stack that consists of heartbeats and events.
pub struct Node {
    pub beat: Beat,
    pub events: Events,
    /// If set, the member list contains only this many nodes, those with the lowest ids.
    pub member_limit: Option<u32>,
    /// If set, all nodes are members, but only this many are in the partial view.
    pub view_size: Option<u32>,
    /// If set, the node takes its peers for nodes of release 0.8.0, because their current digests
    /// are lost. Holds those that it has met.
    pub old_peers: Option<Vec<PeerId>>,
    me: PeerId,
    rngs: (Rng, Rng),
    wiring: Wiring<Event>,
}

impl Node {
    pub fn new(me: PeerId, seed: u64, session: u64, config: Config) -> Node {
        let mut events = Events::new(me, session, config);
        events.set_name(&format!("n{}", me.0));
        Node {
            beat: Beat::default(),
            events,
            member_limit: None,
            view_size: None,
            old_peers: None,
            me,
            rngs: (Rng::named(seed, me, "beat"), Rng::named(seed, me, "events")),
            wiring: Wiring::default(),
        }
    }

    fn in_beat<R>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Beat, &mut Context<'_, Beat>) -> R,
    ) -> R {
        let peers = cx.peers;
        cx.with_part::<InBeat, _>(&mut self.wiring, &mut self.rngs.0, peers, |cx| {
            f(&mut self.beat, cx)
        })
    }

    pub fn in_events<R>(
        &mut self,
        cx: &mut Context<'_, Self>,
        f: impl FnOnce(&mut Events, &mut Context<'_, Events>) -> R,
    ) -> R {
        let some = self.member_limit.map(|n| PeerRange { n, me: self.me });
        let view =
            self.view_size.map(|n| View { near: PeerRange { n, me: self.me }, all: cx.peers });
        let view = view.as_ref().map(|view| view as &dyn Peers);
        let peers = some.as_ref().map(|some| some as &dyn Peers).or(view).unwrap_or(cx.peers);
        let result = cx.with_part::<InEvents, _>(&mut self.wiring, &mut self.rngs.1, peers, |cx| {
            f(&mut self.events, cx)
        });
        while let Some(event) = self.wiring.next_event() {
            cx.notify(event);
        }
        result
    }
}

impl Protocol for Node {
    type Message = Message;
    type Timer = Timer;
    type Event = Event;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.in_beat(cx, |beat, cx| beat.on_start(cx));
        self.in_events(cx, |events, cx| events.on_start(cx));
    }
    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, message: Message) {
        match message {
            Message::Beat(message) => {
                self.wiring.claim(from.path, InBeat::INDEX);
                self.in_beat(cx, |beat, cx| beat.on_message(cx, from, message));
            }
            Message::Events(mut message) => {
                if let (Some(met), Some(peer), bruit_events::Message::Digest { .. }) =
                    (&mut self.old_peers, from.peer, &message)
                {
                    if met.contains(&peer) {
                        return;
                    }
                    met.push(peer);
                    message = bruit_events::Message::Legacy(bruit_events::LegacyMessage::Digest(0));
                }
                self.wiring.claim(from.path, InEvents::INDEX);
                self.in_events(cx, |events, cx| events.on_message(cx, from, message));
            }
        }
    }
    fn on_timer(&mut self, cx: &mut Context<'_, Self>, timer: Timer) {
        match timer {
            Timer::Beat => self.in_beat(cx, |beat, cx| beat.on_timer(cx, ())),
            Timer::Events(timer) => self.in_events(cx, |events, cx| events.on_timer(cx, timer)),
        }
    }
    fn on_peer(&mut self, cx: &mut Context<'_, Self>, peer: PeerId, change: Change) {
        self.in_beat(cx, |beat, cx| beat.on_peer(cx, peer, change));
        self.in_events(cx, |events, cx| events.on_peer(cx, peer, change));
    }
    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        match self.wiring.stream(stream, event) {
            Some(InBeat::INDEX) => self.in_beat(cx, |beat, cx| beat.on_stream(cx, stream, event)),
            Some(_) => self.in_events(cx, |events, cx| events.on_stream(cx, stream, event)),
            None => {}
        }
    }
    fn on_stored(
        &mut self,
        cx: &mut Context<'_, Self>,
        receipt: Receipt,
        outcome: Result<(), PersistError>,
    ) {
        match self.wiring.receipt(receipt) {
            Some(InBeat::INDEX) => {
                self.in_beat(cx, |beat, cx| beat.on_stored(cx, receipt, outcome))
            }
            Some(_) => self.in_events(cx, |events, cx| events.on_stored(cx, receipt, outcome)),
            None => {}
        }
    }
    fn on_pause(&mut self, cx: &mut Context<'_, Self>, lost: Duration) {
        self.in_beat(cx, |beat, cx| beat.on_pause(cx, lost));
        self.in_events(cx, |events, cx| events.on_pause(cx, lost));
    }
    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Message>) {
        let owner = if let Outlet::Stream(stream) = to { self.wiring.owner(stream) } else { None };
        if owner != Some(InBeat::INDEX) {
            room.with_part::<InEvents, _>(|room| {
                self.in_events(cx, |events, cx| events.fill(cx, to, room))
            });
        }
        if owner != Some(InEvents::INDEX) {
            room.with_part::<InBeat, _>(|room| {
                self.in_beat(cx, |beat, cx| beat.fill(cx, to, room))
            });
        }
    }
}

impl Composition for Node {
    const PARTS: u8 = 2;
    fn reached(&mut self) -> u32 {
        self.wiring.take_reached()
    }
    fn drained(&self) -> bool {
        self.wiring.is_drained()
    }
}

/// A simulated cluster of `n` nodes. The constructors take the packet loss in percent.
pub struct Cluster {
    pub net: Harness<Node>,
    pub n: u32,
    seed: u64,
    config: Config,
}

impl Cluster {
    pub fn new(n: u32, seed: u64, loss: u32) -> Cluster {
        Cluster::with(n, seed, loss, Config::default())
    }

    pub fn with(n: u32, seed: u64, loss: u32, config: Config) -> Cluster {
        let links = Links { loss_ppm: loss * 10_000, ..Links::default() };
        let net = Harness::new(n, seed, links, |me| Node::new(me, seed, me.0, config.clone()))
            .without_trace_hash();
        Cluster { net, n, seed, config }
    }

    /// Creates members that have disks and a window of 64 events, and have all joined.
    pub fn with_disks(n: u32, seed: u64) -> Cluster {
        let mut cluster = Cluster::with(n, seed, 0, Config { window: 64, ..Config::default() });
        (1..=n).for_each(|i| cluster.restart_from_disk(i, u64::from(i)));
        cluster.run(3);
        cluster
    }

    /// In each round the senders send one event each, with the same Lamport time.
    pub fn send(&mut self, senders: &[u32], rounds: u32) {
        for _ in 0..rounds {
            senders.iter().for_each(|i| self.publish(*i, "x"));
            self.net.run(Duration::from_millis(20));
        }
    }

    /// Returns the number of events that a node has delivered since the last call, and the number
    /// that its process counts as missed.
    pub fn outcome(&mut self, i: u32) -> (usize, u64) {
        (self.delivered(i).len(), self.events(i).missed())
    }

    /// Advances virtual time by this many seconds.
    pub fn run(&mut self, seconds: u64) {
        self.net.run(Duration::from_secs(seconds));
    }

    pub fn publish(&mut self, i: u32, name: &str) {
        self.publish_to(i, name, Filter::all());
    }

    pub fn publish_to(&mut self, i: u32, name: &str, filter: Filter) {
        self.try_publish(i, name, filter).expect("the event is valid");
    }

    pub fn try_publish(&mut self, i: u32, name: &str, filter: Filter) -> Result<EventId, Refused> {
        self.net.turn(i, |node, cx| {
            node.in_events(cx, |events, cx| events.event(cx, name, &[7; 64], filter))
        })
    }

    /// Publishes an event on node `i` with coverage tracking.
    pub fn publish_covered(&mut self, i: u32, filter: Filter) -> EventId {
        self.net
            .turn(i, |node, cx| {
                node.in_events(cx, |events, cx| events.event_covered(cx, "x", &[7; 64], filter))
            })
            .expect("the event is valid")
    }

    /// Returns the number of nodes that have delivered an event, according to its origin.
    pub fn covered(&self, id: EventId) -> usize {
        match self.events(id.origin.0 as u32).covered(id) {
            Some(Covered::Named(ids)) => ids.len(),
            Some(Covered::Counted(count)) => count as usize,
            None => 0,
        }
    }

    /// Runs until the coverage at the origin reaches `count`. Returns the elapsed time, or `None`
    /// on timeout.
    pub fn until_covered(
        &mut self,
        id: EventId,
        count: usize,
        timeout: Duration,
    ) -> Option<Duration> {
        let known = |net: &Harness<Node>| match net.site(id.origin.0 as u32).events.covered(id) {
            Some(Covered::Named(ids)) => ids.len() == count,
            Some(Covered::Counted(n)) => n as usize == count,
            None => false,
        };
        self.net.run_until(timeout, known)
    }

    /// Drops all traffic to and from node `i`.
    pub fn isolate(&mut self, i: u32) {
        for other in (1..=self.n).filter(|other| *other != i) {
            self.net.cut(i, other);
            self.net.cut(other, i);
        }
    }

    pub fn restart(&mut self, i: u32, session: u64) {
        let node =
            Node::new(PeerId(u64::from(i)), self.seed ^ session, session, self.config.clone());
        self.net.restart(i, node);
    }

    /// Restarts node `i` with persistence enabled, from the contents of its disk.
    pub fn restart_from_disk(&mut self, i: u32, session: u64) {
        self.restart_with(i, session, self.net.disk(i).clone());
    }

    pub fn restart_with(&mut self, i: u32, session: u64, disk: BTreeMap<Vec<u8>, Vec<u8>>) {
        let restored = Restored::new(disk).part::<InEvents>();
        let mut node =
            Node::new(PeerId(u64::from(i)), self.seed ^ session, session, self.config.clone());
        node.events = node.events.with_persistence(&restored);
        self.net.restart(i, node);
    }

    /// Returns the names of the events delivered on node `i` since the last call.
    pub fn delivered(&mut self, i: u32) -> Vec<String> {
        self.deliveries(i).into_iter().map(|d| d.name.to_string()).collect()
    }

    pub fn deliveries(&mut self, i: u32) -> Vec<Delivered> {
        let delivered = |event| if let Event::Delivered(d) = event { Some(d) } else { None };
        self.net.events(i).into_iter().filter_map(delivered).collect()
    }

    pub fn events(&self, i: u32) -> &Events {
        &self.net.site(i).events
    }

    /// Returns the sum of a counter over all nodes.
    pub fn sum(&self, counter: impl Fn(Counters) -> u64) -> u64 {
        (1..=self.n).map(|i| counter(self.events(i).counters())).sum()
    }

    /// Runs until every node stores `count` events. Returns the elapsed time, or `None` on timeout.
    pub fn until_all_store(&mut self, count: usize, timeout: Duration) -> Option<Duration> {
        let n = self.n;
        self.net
            .run_until(timeout, |net| (1..=n).all(|i| net.site(i).events.store().len() == count))
    }

    pub fn all_equal(&self) -> bool {
        (1..=self.n).all(|i| self.events(i).store().digest() == self.events(1).store().digest())
    }
}
