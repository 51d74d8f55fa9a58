//! Synchronous cycles, the model used by analyses in the literature. In each cycle, all due timers
//! fire first. Messages are then delivered in waves, with replies in the following wave, until none
//! is left in flight.
//!
//! The engine runs the production protocols. The messages of a wave depend only on their senders'
//! state before that wave.

mod effect_sink;
mod spatial;
mod streams;

use crate::PREFETCH_GROUP;
use crate::crash_mid_send::CrashMidSend;
use crate::overlay::Tap;
use bruit_proto::{
    CloseReason, Context, FillSink, Origin, Outlet, Path, PeerId, Peers, Protocol, Rng, Room,
    StreamEvent, Time, Timers, Wall, Wire,
};
use effect_sink::{EffectSink, InFlight};
use std::slice::from_ref;
use std::time::Duration;
use streams::{Due, Step, Streams, Unbounded};

pub use crate::overlay::{Complete, Isolated, Overlay};
pub use spatial::{FromSite, FromSubnet, Line, Subnets};

/// The length of a cycle on the nodes' clocks. Protocols under test use it as their period.
pub const CYCLE: Duration = Duration::from_secs(1);
/// The maximum number of waves per cycle. A contact takes at most four, and hunting two more for
/// each peer tried. A full exchange of a million items, sent in bursts, takes a few hundred.
const MAX_WAVES: u32 = 4096;
/// The number of nodes that fit in the CPU cache. A wave is delivered to one group of this size at
/// a time.
const CACHE_GROUP: usize = 1 << 13;

struct Host<P: Protocol> {
    protocol: P,
    rng: Rng,
    timers: Timers<P::Timer>,
    up: bool,
}

/// N nodes that run one protocol in synchronous cycles. The overlay defines their
/// [ids](Overlay::ids).
pub struct Cycles<P: Protocol, O = Complete> {
    hosts: Vec<Host<P>>,
    overlay: O,
    outbox: Vec<InFlight<P::Message>>,
    wave: Vec<InFlight<P::Message>>,
    streams: Streams<P::Message>,
    /// The order in which nodes act. If empty, they act in index order.
    order: Vec<u32>,
    seed: u64,
    rng: Rng,
    /// The RNG for each node's outgoing links. Empty until loss is enabled.
    links: Vec<Rng>,
    loss_ppm: u32,
    /// Returns the size of a message, if bytes are being counted.
    size: Option<fn(&P::Message) -> usize>,
    /// The partition boundary: nodes with a lower index cannot communicate with the rest.
    split: Option<u32>,
    /// Whether each message takes a full cycle to arrive.
    hop_by_hop: bool,
    /// Whether each node waits for the previous node's exchange to finish.
    sequential: bool,
    cycle: u64,
    waves: u64,
    /// The last wave that carried a message of non-zero size.
    last_nonempty_wave: u64,
    stats: MessageStats,
    tap: Option<Tap<P::Message>>,
    mid_send: Option<CrashMidSend<P::Message>>,
    /// The wall-clock time before the first cycle.
    wall_start: Wall,
}

/// Cumulative message counts of a [`Cycles`] run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MessageStats {
    /// Messages delivered.
    pub delivered: u64,
    /// Messages sent to nodes that were down.
    pub wasted: u64,
    /// Bytes sent since [`Cycles::measure_bytes`] was called: encoded messages, without envelopes.
    pub bytes: u64,
    /// The part of `bytes` that was sent to nodes that were down.
    pub wasted_bytes: u64,
}

impl<P: Protocol, O: Overlay> Cycles<P, O> {
    /// Creates a node for each index of `overlay` and starts all of them before the first cycle.
    pub fn new(seed: u64, overlay: O, mut make: impl FnMut(u32) -> P) -> Self {
        let host = |i: u32| {
            let id = overlay.ids().id(i);
            Host {
                protocol: make(i),
                rng: Rng::named(seed, id, "root"),
                timers: Timers::default(),
                up: true,
            }
        };
        let hosts: Vec<Host<P>> = (0..overlay.len()).map(host).collect();
        let mut cycles = Cycles {
            hosts,
            overlay,
            outbox: Vec::new(),
            wave: Vec::new(),
            streams: Streams::default(),
            order: Vec::new(),
            seed,
            rng: Rng::named(seed, PeerId::NONE, "order"),
            links: Vec::new(),
            loss_ppm: 0,
            split: None,
            size: None,
            hop_by_hop: false,
            sequential: false,
            cycle: 0,
            waves: 0,
            last_nonempty_wave: 0,
            stats: MessageStats::default(),
            tap: None,
            mid_send: None,
            wall_start: Wall(0),
        };
        for i in 0..cycles.hosts.len() as u32 {
            cycles.turn(i, |p, cx| p.on_start(cx));
        }
        cycles
    }

    /// Sets the wall-clock time before the first cycle. The default is the epoch.
    pub fn set_wall_start(&mut self, wall: Wall) {
        self.wall_start = wall;
    }

    /// Sets the message loss rate, in parts per million.
    pub fn set_loss(&mut self, ppm: u32) {
        if ppm > 0 && self.links.is_empty() {
            let rng = |i: u32| Rng::named(self.seed, PeerId(u64::from(i) + 1), "links");
            self.links = (0..self.overlay.len()).map(rng).collect();
        }
        self.loss_ppm = ppm;
    }

    /// Makes nodes act in a new random order each cycle, so that none is always served first under
    /// a connection limit. Without a limit, the order only affects which of a node's coin flips
    /// applies to which peer.
    pub fn shuffle(&mut self) {
        self.order = (0..self.overlay.len()).collect();
    }

    /// Partitions the nodes with an index below `at` from the rest. `None` heals the partition.
    pub fn split(&mut self, at: Option<u32>) {
        self.split = at;
    }

    /// Makes every message, including replies, take one cycle: it is delivered at the start of the
    /// next.
    pub fn hop_by_hop(&mut self) {
        self.hop_by_hop = true;
    }

    /// Makes nodes act one at a time within a cycle. Each starts once the previous node's exchange
    /// has finished, so contacts never overlap.
    pub fn sequential(&mut self) {
        self.sequential = true;
    }

    /// Returns the overlay, which defines each node's peers.
    pub fn overlay(&mut self) -> &mut O {
        &mut self.overlay
    }

    /// Returns `true` if any message is undelivered. Between cycles, this happens only in
    /// [`hop_by_hop`](Cycles::hop_by_hop) mode.
    pub fn has_in_flight(&self) -> bool {
        !self.outbox.is_empty() || self.streams.has_in_flight()
    }

    /// Takes a node down or brings it back up. A node that is down receives nothing and runs no
    /// timers, but keeps its state. Overdue timers fire when it comes back up.
    pub fn set_up(&mut self, i: u32, up: bool) {
        self.hosts[i as usize].up = up;
    }

    /// Returns `true` if node `i` is up.
    pub fn is_up(&self, i: u32) -> bool {
        self.hosts[i as usize].up
    }

    /// Replaces node `i` and returns the old protocol. The new node is up, has just started, and
    /// inherits the RNG.
    pub fn replace(&mut self, i: u32, protocol: P) -> P {
        let host = &mut self.hosts[i as usize];
        host.timers = Timers::default();
        host.up = true;
        let old = std::mem::replace(&mut host.protocol, protocol);
        if let Some(mid_send) = &mut self.mid_send {
            mid_send.replaced(i);
        }
        self.turn(i, |p, cx| p.on_start(cx));
        old
    }

    /// Arms a fault that crashes a node partway through a send loop.
    pub fn arm(&mut self, mid_send: CrashMidSend<P::Message>) {
        self.mid_send = Some(mid_send);
    }

    /// Returns the armed crash fault, if any.
    pub fn mid_send(&self) -> Option<&CrashMidSend<P::Message>> {
        self.mid_send.as_ref()
    }

    /// Returns the number of cycles run so far.
    pub fn cycle(&self) -> u64 {
        self.cycle
    }

    /// Returns the number of messages delivered so far.
    pub fn delivered(&self) -> u64 {
        self.stats.delivered
    }

    /// Returns the cumulative message counts.
    pub fn stats(&self) -> MessageStats {
        self.stats
    }

    /// Returns the number of non-empty waves so far: the half round trips of each cycle's longest
    /// exchange, summed.
    pub fn waves(&self) -> u64 {
        self.waves
    }

    /// Returns the number of the last wave that carried a message of non-zero size.
    pub fn last_nonempty_wave(&self) -> u64 {
        self.last_nonempty_wave
    }

    /// Starts counting the encoded size of messages.
    pub fn measure_bytes(&mut self)
    where
        P::Message: Wire,
    {
        self.measure_bytes_with(P::Message::size);
    }

    /// Starts counting bytes with a custom size function, for messages that have no wire encoding.
    pub fn measure_bytes_with(&mut self, size: fn(&P::Message) -> usize) {
        self.size = Some(size);
    }

    /// Calls `tap` with the sender, the receiver and the message for every message delivered from
    /// now on.
    pub fn tap(&mut self, tap: impl FnMut(u32, u32, &P::Message) + 'static) {
        self.tap = Some(Box::new(tap));
    }

    /// Returns the protocol of every node.
    pub fn protocols(&self) -> impl Iterator<Item = &P> {
        self.hosts.iter().map(|host| &host.protocol)
    }

    /// Returns the protocol of every node that is up.
    pub fn live(&self) -> impl Iterator<Item = &P> {
        self.hosts.iter().filter(|host| host.up).map(|host| &host.protocol)
    }

    /// Runs a command on node `i` and returns its result. The messages it sends are delivered in
    /// the next cycle, or by [`settle`](Cycles::settle).
    pub fn command<R>(&mut self, i: u32, f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R) -> R {
        self.turn(i, f)
    }

    /// Runs one cycle.
    ///
    /// # Panics
    /// If messages are still in flight after 4,096 waves, which means that the protocol replies to
    /// replies indefinitely.
    pub fn step(&mut self) {
        self.cycle += 1;
        if self.hop_by_hop {
            self.deliver_wave();
            return self.fire_timers();
        }
        self.fire_timers();
        self.settle();
    }

    /// Delivers all messages in flight, and the replies to them, until none is left.
    ///
    /// # Panics
    /// If messages are still in flight after 4,096 waves.
    pub fn settle(&mut self) {
        for _ in 0..MAX_WAVES {
            if self.deliver_wave() {
                return;
            }
        }
        panic!("messages are still in flight after {MAX_WAVES} waves");
    }

    /// Fires the due timers of every node.
    fn fire_timers(&mut self) {
        let now = self.now();
        // Fisher-Yates shuffle.
        for at in (1..self.order.len()).rev() {
            self.order.swap(at, self.rng.below(at as u32 + 1) as usize);
        }
        for at in 0..self.hosts.len() {
            if at.is_multiple_of(PREFETCH_GROUP) {
                self.prefetch_peers(at);
            }
            let i = self.order.get(at).copied().unwrap_or(at as u32);
            while self.hosts[i as usize].up
                && let Some(timer) = self.hosts[i as usize].timers.take_due(now)
            {
                self.turn(i, |p, cx| p.on_timer(cx, timer));
            }
            if self.sequential {
                self.settle();
            }
        }
    }

    /// Loads the peers of the nodes that act next, from position `at` of a random order, so that
    /// the cache misses overlap.
    fn prefetch_peers(&self, at: usize) {
        let views = self.order.iter().skip(at).take(PREFETCH_GROUP).map(|i| self.overlay.view(*i));
        std::hint::black_box(
            views.filter(|view| !view.is_empty()).fold(0, |sum, view| sum ^ view.get(0).0),
        );
    }

    /// Delivers one wave of messages. Returns `true` if there was nothing to deliver.
    fn deliver_wave(&mut self) -> bool {
        let mut delivering = std::mem::replace(&mut self.outbox, std::mem::take(&mut self.wave));
        let due = self.streams.take_due();
        let over = delivering.is_empty() && due.is_empty();
        self.waves += u64::from(!over);
        if self.hosts.len() > CACHE_GROUP {
            delivering.sort_by_key(|sent| sent.to as usize / CACHE_GROUP);
        }
        for InFlight { from, to, message } in delivering.drain(..) {
            self.count(to, &message);
            if self.arrives(from, to) {
                self.stats.delivered += 1;
                if let Some(tap) = &mut self.tap {
                    tap(from, to, &message);
                }
                let origin = Origin {
                    peer: Some(self.overlay.ids().id(from)),
                    path: Path::new(u64::from(from), None),
                };
                self.turn(to, |p, cx| p.on_message(cx, origin, message));
            }
        }
        self.wave = delivering;
        for due in due {
            self.deliver_step(due);
        }
        over
    }

    /// Delivers one stream step. Streams are lossless. A node that is down refuses connections and
    /// ignores everything else.
    fn deliver_step(&mut self, Due { to, stream, step }: Due<P::Message>) {
        let up = self.hosts.get(to as usize).is_some_and(|host| host.up);
        match step {
            Step::Connect => {
                let event = if up {
                    StreamEvent::Opened
                } else {
                    StreamEvent::Closed(CloseReason::Refused)
                };
                self.streams.pass(to, stream, Step::Event(event));
            }
            Step::Event(event) if up => self.turn(to, |p, cx| p.on_stream(cx, stream, event)),
            Step::Message(message) if up => {
                self.count(to, &message);
                self.stats.delivered += 1;
                let from = self.streams.other(to, stream);
                let origin = Origin {
                    peer: Some(self.overlay.ids().id(from)),
                    path: Path::new(u64::from(from), Some(stream)),
                };
                self.turn(to, |p, cx| p.on_message(cx, origin, message));
            }
            _ => {}
        }
    }

    fn count(&mut self, to: u32, message: &P::Message) {
        let bytes = self.size.map_or(0, |size| size(message)) as u64;
        let off = u64::from(self.hosts.get(to as usize).is_none_or(|host| !host.up));
        self.last_nonempty_wave = if bytes > 0 { self.waves } else { self.last_nonempty_wave };
        self.stats.bytes += bytes;
        self.stats.wasted += off;
        self.stats.wasted_bytes += off * bytes;
    }

    fn arrives(&mut self, from: u32, to: u32) -> bool {
        let lost = self.loss_ppm > 0 && self.links[from as usize].chance(self.loss_ppm);
        let cut = self.split.is_some_and(|at| (from < at) != (to < at));
        !lost && !cut && self.hosts.get(to as usize).is_some_and(|host| host.up)
    }

    fn now(&self) -> Time {
        Time::ZERO + CYCLE * self.cycle as u32
    }

    fn turn<R>(&mut self, i: u32, f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R) -> R {
        let now = self.now();
        let before = self.outbox.len();
        let Host { protocol, rng, timers, up } = &mut self.hosts[i as usize];
        let ids = self.overlay.ids();
        let mut effects = EffectSink {
            me: i,
            ids,
            now,
            effects: 0,
            timers,
            outbox: &mut self.outbox,
            streams: &mut self.streams,
        };
        let view = self.overlay.view(i);
        let wall = Wall(self.wall_start.0 + now.0 / 1000);
        let result = f(protocol, &mut Context::new(now, wall, rng, &view, &mut effects));
        while let Some(stream) = effects.streams.next_woken() {
            let mut room = Unbounded(Vec::new());
            let mut sink = FillSink(&mut effects);
            let mut cx = Context::new(now, wall, rng, &view, &mut sink);
            protocol.fill(&mut cx, Outlet::Stream(stream), &mut Room::new(&mut room));
            for message in room.0 {
                effects.streams.send_message(i, stream, message);
            }
        }
        if let Some(mid_send) = self.mid_send.as_mut().filter(|mid_send| mid_send.node == i) {
            let kept = mid_send
                .let_through(self.outbox[before..].iter().map(|sent| from_ref(&sent.message)));
            self.outbox.truncate(before + kept);
            *up &= !mid_send.has_crashed();
        }
        result
    }
}
