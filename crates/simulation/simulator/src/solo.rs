//! An event-driven engine for a single protocol on up to ten million nodes, without encoding,
//! address book or streams.
//!
//! It runs the same state machine on the same event queue and [`Links`] as a
//! [`World`](crate::World), with simplifications: connections are refused immediately, nothing is
//! duplicated, and a packet holds any number of messages. A bucket is no wider than the minimum
//! latency, so nodes cannot affect each other within it. The order in which they run, even on
//! several threads, is therefore irrelevant, which tests verify with
//! [`state_hash`](Solo::state_hash).

mod alarms;
mod effect_sink;
mod index;
mod meter;
mod observer;
mod shard;
mod stall;

use crate::crash_mid_send::CrashMidSend;
use crate::links::{LinkModel, Links};
use crate::overlay::{Isolated, Overlay, Tap};
use crate::runner::in_parallel;
use bruit_data_structures::Roster;
use bruit_proto::{Context, Protocol, Rng, Time, Wall, Wire, mix};
use index::Index;
use meter::Meter;
use shard::{Host, Shard};
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

pub use meter::SentTraffic;
pub use observer::Observer;
pub use shard::Order;
pub use stall::Stalls;

/// The maximum bucket width, in microseconds.
const MAX_BUCKET_WIDTH: u32 = 1_000;

/// A callback that receives the time, the node and the event for every protocol event.
type Listener<E> = Box<dyn FnMut(Time, u32, E)>;

/// The read-only state shared by all nodes.
struct Common<O> {
    seed: u64,
    overlay: O,
    index: Index,
    model: LinkModel,
    /// The bucket width, in microseconds.
    width: u64,
    order: Order,
    /// The partition boundary: nodes with a lower index cannot communicate with the rest.
    split: Option<u32>,
    stalls: Option<Stalls>,
    /// The wall-clock time at virtual time zero.
    wall_start: Wall,
}

impl<O> Common<O> {
    /// Returns the wall-clock time at `now`, which is in microseconds of virtual time.
    fn wall(&self, now: u64) -> Wall {
        Wall(self.wall_start.0 + now / 1000)
    }

    /// Returns `true` if two nodes are on the same side of the partition, or there is no partition.
    fn passes(&self, from: u32, to: u32) -> bool {
        self.split.is_none_or(|at| (from < at) == (to < at))
    }

    /// Returns the RNG for one packet, derived from the sender's index and its packet count.
    fn packet_rng(&self, from: u32, count: u32) -> Rng {
        Rng::seeded(self.seed ^ mix(u64::from(from) << 32 | u64::from(count)))
    }
}

/// N nodes that run one protocol, with peers defined by the overlay `O`.
pub struct Solo<P: Protocol, O = Isolated> {
    shards: Vec<Shard<P>>,
    common: Common<O>,
    tap: Option<Tap<P::Message>>,
    listener: Option<Listener<P::Event>>,
    now: u64,
}

impl<P: Protocol> Solo<P> {
    /// Creates nodes that maintain their own membership and starts them at time zero. Node `i` has
    /// the id `i + 1`.
    pub fn new(seed: u64, nodes: Vec<P>) -> Self {
        Solo::build(
            seed,
            Links::default(),
            Isolated(nodes.len() as u32),
            Index::Dense,
            1,
            nodes.into_iter(),
        )
    }

    /// Like [`new`](Solo::new), for nodes whose ids are hashes. Node `i` has the `i`-th id of the
    /// roster.
    ///
    /// # Panics
    /// If the number of nodes differs from the number of ids.
    pub fn with_roster(seed: u64, links: Links, roster: Arc<Roster>, nodes: Vec<P>) -> Self {
        Solo::sharded(seed, links, roster, 1, nodes)
    }

    /// Like [`with_roster`](Solo::with_roster), split into shards that
    /// [`run_on_threads`](Solo::run_on_threads) runs in parallel.
    ///
    /// # Panics
    /// If the number of nodes differs from the number of ids, or `shards` is zero.
    pub fn sharded(
        seed: u64,
        links: Links,
        roster: Arc<Roster>,
        shards: u32,
        nodes: Vec<P>,
    ) -> Self {
        assert_eq!(roster.len(), nodes.len(), "the roster must have one id per node");
        Solo::build(
            seed,
            links,
            Isolated(nodes.len() as u32),
            Index::Roster(roster),
            shards,
            nodes.into_iter(),
        )
    }
}

impl<P: Protocol, O: Overlay> Solo<P, O> {
    /// Creates a node for each index of `overlay` and starts all of them at time zero. The nodes
    /// are split into shards that [`run_on_threads`](Solo::run_on_threads) runs in parallel.
    ///
    /// # Panics
    /// If `shards` is zero, or the minimum latency is below 100 µs.
    pub fn with_overlay(
        seed: u64,
        links: Links,
        overlay: O,
        shards: u32,
        make: impl FnMut(u32) -> P,
    ) -> Self {
        let n = overlay.len();
        let index = Index::new(overlay.ids());
        Solo::build(seed, links, overlay, index, shards, (0..n).map(make))
    }

    fn build(
        seed: u64,
        links: Links,
        overlay: O,
        index: Index,
        shards: u32,
        mut nodes: impl Iterator<Item = P>,
    ) -> Self {
        assert!(
            links.floor_us >= 100,
            "the minimum latency must be at least 100 µs, or buckets become too narrow"
        );
        let n = overlay.len();
        let width = u64::from(links.floor_us.min(MAX_BUCKET_WIDTH));
        let common = Common {
            seed: mix(seed),
            overlay,
            index,
            model: LinkModel::new(links),
            width,
            order: Order::Nodes,
            split: None,
            stalls: None,
            wall_start: Wall(0),
        };
        let size = n.div_ceil(shards).max(1);
        let shard = |k: u32| {
            let first = (k * size).min(n);
            let end = (k * size + size).min(n);
            let mut hosts = Vec::with_capacity((end - first) as usize);
            for i in first..end {
                let rng = Rng::named(seed, common.index.id(i), "root");
                hosts.push(Host::new(nodes.next().expect("there is one protocol per node"), rng));
            }
            Shard::new(first, size, hosts, &common)
        };
        let shards = (0..shards).map(shard).collect();
        let mut solo = Solo { shards, common, tap: None, listener: None, now: 0 };
        for i in 0..n {
            solo.command(i, |p, cx| p.on_start(cx));
        }
        solo
    }

    /// Sets the wall-clock time that corresponds to virtual time zero. The default is the epoch.
    pub fn set_wall_start(&mut self, wall: Wall) {
        self.common.wall_start = wall;
    }

    /// Returns the number of message deliveries and timer wake-ups so far.
    pub fn events(&self) -> u64 {
        self.shards.iter().map(|shard| shard.events).sum()
    }

    /// Returns the protocol of every node.
    pub fn protocols(&self) -> impl Iterator<Item = &P> {
        self.shards.iter().flat_map(|shard| shard.hosts.iter().map(|host| &host.protocol))
    }

    /// Returns the protocol of node `i`.
    pub fn protocol(&self, i: u32) -> &P {
        let shard = &self.shards[self.shard_of(i)];
        &shard.hosts[(i - shard.first) as usize].protocol
    }

    /// Sets the order in which nodes run within a bucket. It must not affect the outcome, which a
    /// test verifies.
    pub fn set_order(&mut self, order: Order) {
        self.common.order = order;
    }

    /// Returns a hash of every node's state: its protocol, RNG, timers and packet count.
    pub fn state_hash(&self) -> u64
    where
        P: Debug,
    {
        self.shards.iter().flat_map(|shard| &shard.hosts).fold(0, |hash, host| {
            let text = format!("{host:?}");
            text.bytes().fold(mix(hash), |hash, byte| mix(hash ^ u64::from(byte)))
        })
    }

    /// Changes the link properties.
    ///
    /// # Panics
    /// If the minimum latency changes, because it determines the bucket width.
    pub fn set_links(&mut self, links: Links) {
        assert_eq!(links.floor_us, self.common.model.floor_us, "the minimum latency cannot change");
        let model = LinkModel::new(links);
        for shard in self.shards.iter_mut() {
            shard.set_stateful_links(model.is_stateful());
        }
        self.common.model = model;
    }

    /// Sets the packet loss rate, in parts per million.
    pub fn set_loss(&mut self, loss_ppm: u32) {
        self.set_links(Links { loss_ppm, ..Links::clone(&self.common.model) });
    }

    /// Partitions the nodes with an index below `at` from the rest, for packets sent from now on.
    /// `None` heals the partition.
    pub fn split(&mut self, at: Option<u32>) {
        self.common.split = at;
    }

    /// Takes a node down or brings it back up. A node that is down receives nothing and runs no
    /// timers, but keeps its state. Overdue timers fire when it comes back up.
    pub fn set_up(&mut self, i: u32, up: bool) {
        let shard = self.shard_of(i);
        self.shards[shard].set_up(self.now, i, up);
    }

    /// Replaces node `i` and returns the old protocol. The new node is up and inherits the RNG. Its
    /// start is reported to `observer`.
    pub fn replace(&mut self, observer: &mut impl Observer<P>, i: u32, protocol: P) -> P {
        let shard = self.shard_of(i);
        let old = self.shards[shard].replace(i, protocol);
        self.command_observed(observer, i, |p, cx| p.on_start(cx));
        old
    }

    /// Arms a fault that crashes a node partway through a send loop.
    pub fn arm(&mut self, mid_send: CrashMidSend<P::Message>) {
        let shard = self.shard_of(mid_send.node);
        self.shards[shard].mid_send = Some(mid_send);
    }

    /// Returns the armed crash fault, if any.
    pub fn mid_send(&self) -> Option<&CrashMidSend<P::Message>> {
        self.shards.iter().find_map(|shard| shard.mid_send.as_ref())
    }

    /// Schedules periodic I/O stalls on some nodes.
    ///
    /// # Panics
    /// If the stalls do not begin and end on bucket boundaries.
    pub fn stall(&mut self, stalls: Stalls) {
        assert!(
            stalls.fits(self.common.width),
            "stalls must align with buckets of {} us",
            self.common.width
        );
        for shard in &mut self.shards {
            shard.enable_stalls();
        }
        self.common.stalls = Some(stalls);
    }

    /// Returns `true` if node `i` is up.
    pub fn is_up(&self, i: u32) -> bool {
        let shard = &self.shards[self.shard_of(i)];
        shard.hosts[(i - shard.first) as usize].up
    }

    /// Returns the current virtual time.
    pub fn now(&self) -> Time {
        Time(self.now)
    }

    /// Returns the overlay, which defines each node's peers.
    pub fn overlay(&mut self) -> &mut O {
        &mut self.common.overlay
    }

    /// Starts counting the encoded size of sent messages, for a protocol whose tags are outside the
    /// range of the core stack. Until this is called, bandwidth limits count each message as 30
    /// bytes.
    pub fn measure_bytes(&mut self)
    where
        P::Message: Wire,
    {
        for shard in self.shards.iter_mut() {
            shard.meter = Some(Meter::new());
        }
    }

    /// Returns the traffic sent since [`measure_bytes`](Solo::measure_bytes) was called.
    pub fn sent_traffic(&self) -> SentTraffic {
        self.shards
            .iter()
            .filter_map(|shard| shard.meter.as_ref())
            .fold(SentTraffic::default(), |sum, meter| sum + meter.sent_traffic)
    }

    /// Calls `tap` with the sender, the receiver and the message for every message delivered from
    /// now on.
    pub fn tap(&mut self, tap: impl FnMut(u32, u32, &P::Message) + 'static) {
        self.tap = Some(Box::new(tap));
    }

    /// Calls `listener` with the time, the node and the event for every protocol event from now on.
    pub fn listen(&mut self, listener: impl FnMut(Time, u32, P::Event) + 'static) {
        self.listener = Some(Box::new(listener));
        for shard in self.shards.iter_mut() {
            shard.emitted = Some(Vec::new());
        }
    }

    /// Runs a command on node `i` and returns its result.
    pub fn command<R>(&mut self, i: u32, f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R) -> R {
        self.command_observed(&mut (), i, f)
    }

    /// Like [`command`](Solo::command), but reports to `observer`.
    pub fn command_observed<R>(
        &mut self,
        observer: &mut impl Observer<P>,
        i: u32,
        f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R,
    ) -> R {
        let shard = self.shard_of(i);
        let result = self.shards[shard].command(&self.common, self.now, i, observer, f);
        self.flush_events();
        self.exchange();
        result
    }

    /// Advances virtual time by whole buckets. A bucket is as wide as the minimum latency, up to a
    /// millisecond.
    pub fn run(&mut self, span: Duration) {
        let mut tap = self.tap.take();
        self.run_observed(&mut tap, span);
        self.tap = tap;
    }

    /// Like [`run`](Solo::run), but reports to `observer` instead of the tap.
    pub fn run_observed(&mut self, observer: &mut impl Observer<P>, span: Duration) {
        for _ in 0..span.as_micros() as u64 / self.common.width {
            for shard in &mut self.shards {
                shard.bucket(&self.common, self.now, observer);
            }
            self.flush_events();
            self.exchange();
            self.now += self.common.width;
        }
    }

    /// Like [`run`](Solo::run), with one thread per shard. The tap is not called, and the listener
    /// receives all events at the end, shard by shard.
    ///
    /// After each bucket, every shard sends its outbound packets to the other shards and waits for
    /// theirs.
    pub fn run_on_threads(&mut self, span: Duration)
    where
        P: Send,
        P::Message: Send,
        P::Timer: Send,
        P::Event: Send,
        O: Sync,
    {
        let common = &self.common;
        let first = self.now;
        let buckets = span.as_micros() as u64 / common.width;
        let n = self.shards.len();
        let mut channels: Vec<_> = (0..n).map(|_| (Vec::new(), Vec::new())).collect();
        for (from, to) in
            (0..n).flat_map(|from| (0..n).map(move |to| (from, to))).filter(|(from, to)| from != to)
        {
            let (sender, receiver) = sync_channel(1);
            channels[from].0.push((to, sender));
            channels[to].1.push(receiver);
        }
        in_parallel(self.shards.iter_mut().zip(channels), |(shard, (senders, receivers))| {
            for start in (0..buckets).map(|k| first + k * common.width) {
                shard.bucket(common, start, &mut ());
                for (to, sender) in &senders {
                    sender.send(shard.take_for(*to)).expect("every shard runs every bucket");
                }
                for receiver in &receivers {
                    shard.receive(receiver.recv().expect("every shard runs every bucket"));
                }
            }
        });
        self.now += buckets * self.common.width;
        self.flush_events();
    }

    /// Passes buffered protocol events to the listener.
    fn flush_events(&mut self) {
        let Some(listener) = &mut self.listener else { return };
        let emitted = self
            .shards
            .iter_mut()
            .flat_map(|shard| shard.emitted.iter_mut().flat_map(|emitted| emitted.drain(..)));
        for (at, i, event) in emitted {
            listener(at, i, event);
        }
    }

    /// Moves packets between shards.
    fn exchange(&mut self) {
        let n = self.shards.len();
        for (from, to) in
            (0..n).flat_map(|from| (0..n).map(move |to| (from, to))).filter(|(from, to)| from != to)
        {
            let entries = self.shards[from].take_for(to);
            self.shards[to].receive(entries);
        }
    }

    fn shard_of(&self, i: u32) -> usize {
        self.shards.partition_point(|shard| shard.first <= i) - 1
    }
}
