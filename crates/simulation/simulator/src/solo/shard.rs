use super::alarms::Alarms;
use super::effect_sink::{self, EffectSink, Piggyback, To};
use super::meter::Meter;
use super::{Common, Observer, Stalls};
use crate::PREFETCH_GROUP;
use crate::crash_mid_send::CrashMidSend;
use crate::links::Uplink;
use crate::overlay::Overlay;
use crate::sort_by_key;
use crate::wheel::{Entry, Wheel};
use bruit_proto::{
    CloseReason, Context, FillSink, Origin, Outlet, Path, Protocol, Rng, Room, StreamEvent,
    StreamId, Time, Timers,
};
use smallvec::SmallVec;
use std::ops::Range;

/// The messages sent to one peer in one turn.
pub(super) type Packet<M> = SmallVec<[M; 1]>;

/// The order in which the packets of a bucket are delivered. Each node always receives its own
/// packets in time order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// By ascending node index.
    Nodes,
    /// By descending node index.
    NodesReversed,
    /// By arrival time.
    Time,
}

/// A node's protocol, RNG, timers and count of sent packets.
#[derive(Debug)]
pub(super) struct Host<P: Protocol> {
    pub(super) protocol: P,
    rng: Rng,
    timers: Timers<P::Timer>,
    count: u32,
    pub(super) up: bool,
}

impl<P: Protocol> Host<P> {
    pub(super) fn new(protocol: P, rng: Rng) -> Self {
        Host { protocol, rng, timers: Timers::default(), count: 0, up: true }
    }
}

/// The nodes that one thread runs, with their pending packets and alarms.
pub(super) struct Shard<P: Protocol> {
    /// The index of the shard's first node.
    pub(super) first: u32,
    /// The number of nodes in every shard but the last.
    size: u32,
    pub(super) hosts: Vec<Host<P>>,
    /// The uplink of each node. Empty if the link model is stateless.
    uplinks: Vec<Uplink>,
    /// For each node, the time until which it is blocked in a send. Empty if no stalls are
    /// configured.
    blocked_until: Vec<u64>,
    wheel: Wheel<Packet<P::Message>>,
    alarms: Alarms,
    outbox: Vec<(To, Packet<P::Message>)>,
    connects: Vec<StreamId>,
    ids: u64,
    bucket: Vec<Entry<Packet<P::Message>>>,
    due: Vec<u32>,
    /// Outbound packets, indexed by destination shard.
    out: Vec<Vec<Entry<Packet<P::Message>>>>,
    /// Protocol events with their time and node, if there is a listener.
    pub(super) emitted: Option<Vec<(Time, u32, P::Event)>>,
    pub(super) meter: Option<Meter<P::Message>>,
    /// The crash fault armed for one of the shard's nodes.
    pub(super) mid_send: Option<CrashMidSend<P::Message>>,
    pub(super) events: u64,
}

impl<P: Protocol> Shard<P> {
    pub(super) fn new<O: Overlay>(
        first: u32,
        size: u32,
        hosts: Vec<Host<P>>,
        common: &Common<O>,
    ) -> Self {
        let shards = common.overlay.len().div_ceil(size);
        let mut shard = Shard {
            first,
            size,
            uplinks: Vec::new(),
            blocked_until: Vec::new(),
            wheel: Wheel::new(common.width),
            alarms: Alarms::new(hosts.len(), common.width),
            hosts,
            outbox: Vec::new(),
            connects: Vec::new(),
            ids: 0,
            bucket: Vec::new(),
            due: Vec::new(),
            out: (0..shards).map(|_| Vec::new()).collect(),
            emitted: None,
            meter: None,
            mid_send: None,
            events: 0,
        };
        shard.set_stateful_links(common.model.is_stateful());
        shard
    }

    /// Allocates or frees the per-node uplink state.
    pub(super) fn set_stateful_links(&mut self, stateful: bool) {
        self.uplinks.resize(if stateful { self.hosts.len() } else { 0 }, Uplink::default());
    }

    /// Allocates the per-node state for stalls.
    pub(super) fn enable_stalls(&mut self) {
        self.blocked_until.resize(self.hosts.len(), 0);
    }

    pub(super) fn set_up(&mut self, now: u64, i: u32, up: bool) {
        let i = i - self.first;
        let host = &mut self.hosts[i as usize];
        host.up = up;
        if let Some((at, _)) = host.timers.next()
            && up
        {
            self.alarms.set(i, at.0.max(now));
        }
    }

    /// Replaces node `i` and returns the old protocol. The new node is up, has no timers, and
    /// inherits the RNG.
    pub(super) fn replace(&mut self, i: u32, protocol: P) -> P {
        let host = &mut self.hosts[(i - self.first) as usize];
        host.timers = Timers::default();
        host.up = true;
        if let Some(mid_send) = &mut self.mid_send {
            mid_send.replaced(i);
        }
        std::mem::replace(&mut host.protocol, protocol)
    }

    /// Takes the packets addressed to another shard.
    pub(super) fn take_for(&mut self, shard: usize) -> Vec<Entry<Packet<P::Message>>> {
        self.out.get_mut(shard).map(std::mem::take).unwrap_or_default()
    }

    /// Queues packets from another shard.
    pub(super) fn receive(&mut self, entries: Vec<Entry<Packet<P::Message>>>) {
        for entry in entries {
            self.wheel.push(entry);
        }
    }

    pub(super) fn command<O: Overlay, R>(
        &mut self,
        common: &Common<O>,
        now: u64,
        i: u32,
        observer: &mut impl Observer<P>,
        f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R,
    ) -> R {
        let result = self.turn(common, now, (i - self.first, None), observer, f);
        self.set_alarm(i - self.first);
        result
    }

    /// Runs the bucket that begins at `start`. All packets are delivered before the alarms are
    /// checked, but a node's timers still fire before any packet that arrives after their deadline.
    pub(super) fn bucket<O: Overlay>(
        &mut self,
        common: &Common<O>,
        start: u64,
        observer: &mut impl Observer<P>,
    ) {
        let edge = start + common.width;
        let mut bucket = std::mem::take(&mut self.bucket);
        self.wheel.take(edge, &mut bucket);
        match common.order {
            Order::Nodes => {}
            Order::NodesReversed => sort_by_key(&mut bucket, |entry| u64::from(!entry.to)),
            Order::Time => sort_by_key(&mut bucket, |entry| entry.at),
        }
        let mut packets = bucket.drain(..);
        while !packets.as_slice().is_empty() {
            self.prefetch(
                packets.as_slice().iter().take(PREFETCH_GROUP).map(|packet| packet.to - self.first),
            );
            for packet in packets.by_ref().take(PREFETCH_GROUP) {
                self.deliver(common, start, packet, observer);
            }
        }
        drop(packets);
        self.bucket = bucket;
        let mut due = std::mem::take(&mut self.due);
        self.alarms.take(start, &mut due);
        for group in due.chunks(PREFETCH_GROUP) {
            self.prefetch(group.iter().copied());
            for i in group.iter() {
                self.wake(common, *i, start..edge, observer);
            }
        }
        due.clear();
        self.due = due;
    }

    /// Loads the state of several nodes into the cache together, so that the CPU waits for memory
    /// once rather than for each.
    fn prefetch(&self, nodes: impl Iterator<Item = u32>) {
        let load = |sum: u64, i: u32| {
            let Host { timers, count, up, .. } = &self.hosts[i as usize];
            sum ^ u64::from(*count) ^ u64::from(*up) ^ u64::from(timers.is_empty())
        };
        std::hint::black_box(nodes.fold(0, load));
    }

    fn wake<O: Overlay>(
        &mut self,
        common: &Common<O>,
        i: u32,
        bucket: Range<u64>,
        observer: &mut impl Observer<P>,
    ) {
        if !self.hosts[i as usize].up {
            return;
        }
        if let Some(stalls) = &common.stalls {
            if self.is_blocked(i, bucket.start) {
                return self.alarms.set(i, self.blocked_until[i as usize]);
            }
            self.report_pause(common, stalls, i, bucket.start, observer);
        }
        if self.hosts[i as usize].timers.next().is_some_and(|next| next.0.0 < bucket.end) {
            self.events += 1;
            self.fire_timers(common, i, bucket, observer);
        }
        self.set_alarm(i);
    }

    fn deliver<O: Overlay>(
        &mut self,
        common: &Common<O>,
        start: u64,
        packet: Entry<Packet<P::Message>>,
        observer: &mut impl Observer<P>,
    ) {
        let Entry { at, to, from, item, .. } = packet;
        let i = to - self.first;
        if !self.hosts[i as usize].up {
            return observer.wasted(item.len() as u64);
        }
        if let Some(stalls) = &common.stalls {
            self.report_pause(common, stalls, i, start, observer);
        }
        self.fire_timers(common, i, start..at, observer);
        let origin =
            Origin { peer: Some(common.index.id(from)), path: Path::new(u64::from(from), None) };
        for message in item {
            self.events += 1;
            observer.delivered(from, to, &message);
            self.turn(common, at, (i, Some(from)), observer, |p, cx| {
                p.on_message(cx, origin, message)
            });
        }
        self.set_alarm(i);
    }

    /// Returns `true` if a node is blocked in a send.
    fn is_blocked(&self, i: u32, now: u64) -> bool {
        self.blocked_until.get(i as usize).is_some_and(|until| *until > now)
    }

    /// If a node was stalled and detects it, reports the pause to its protocol, so that its
    /// deadlines are no longer overdue.
    fn report_pause<O: Overlay>(
        &mut self,
        common: &Common<O>,
        stalls: &Stalls,
        i: u32,
        now: u64,
        observer: &mut impl Observer<P>,
    ) {
        let Some((due, _)) = self.hosts[i as usize].timers.next() else { return };
        if let Some(lost) = stalls.detected_pause(self.first + i, due, now) {
            self.turn(common, now, (i, None), observer, |p, cx| p.on_pause(cx, lost));
            self.fire_timers(common, i, now..now, observer);
        }
    }

    /// Fires a node's timers that are due before the end of `span`. Those that became due earlier,
    /// while the node was down, fire at its start.
    fn fire_timers<O: Overlay>(
        &mut self,
        common: &Common<O>,
        i: u32,
        span: Range<u64>,
        observer: &mut impl Observer<P>,
    ) {
        loop {
            let blocked = self.is_blocked(i, span.start);
            let timers = &mut self.hosts[i as usize].timers;
            let Some((at, _)) = timers.next().filter(|next| next.0.0 < span.end && !blocked) else {
                return;
            };
            let timer = timers.take_due(at).expect("the timer was just peeked");
            self.turn(common, at.0.max(span.start), (i, None), observer, |p, cx| {
                p.on_timer(cx, timer)
            });
        }
    }

    fn set_alarm(&mut self, i: u32) {
        if let Some((at, _)) = self.hosts[i as usize].timers.next() {
            self.alarms.set(i, at.0);
        }
    }

    /// Runs one turn of node `i`. `sender` is the source of the message that triggered it, if any.
    fn turn<O: Overlay, R>(
        &mut self,
        common: &Common<O>,
        now: u64,
        (i, sender): (u32, Option<u32>),
        observer: &mut impl Observer<P>,
        f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R,
    ) -> R {
        let time = Time(now);
        let me = self.first + i;
        let Host { protocol, rng, timers, .. } = &mut self.hosts[i as usize];
        let outbox = &mut self.outbox;
        let connects = &mut self.connects;
        let emitted = &mut self.emitted;
        let ids = &mut self.ids;
        let mut effects =
            EffectSink { now: time, effects: 0, timers, outbox, connects, emitted, me, ids };
        let result = f(
            protocol,
            &mut Context::new(time, common.wall(now), rng, &common.overlay.view(me), &mut effects),
        );
        self.flush_outbox(common, now, (i, sender), observer);
        result
    }

    /// Sends the packets of a turn. It is separate from `turn` so that it is compiled once per
    /// protocol, not once per command.
    fn flush_outbox<O: Overlay>(
        &mut self,
        common: &Common<O>,
        now: u64,
        (i, sender): (u32, Option<u32>),
        observer: &mut impl Observer<P>,
    ) {
        let time = Time(now);
        let wall = common.wall(now);
        let me = self.first + i;
        let view = common.overlay.view(me);
        let Host { protocol, rng, timers, count, up } = &mut self.hosts[i as usize];
        let outbox = &mut self.outbox;
        let connects = &mut self.connects;
        let emitted = &mut self.emitted;
        let ids = &mut self.ids;
        let mut effects =
            EffectSink { now: time, effects: 0, timers, outbox, connects, emitted, me, ids };
        while let Some(refused) = effects.connects.pop() {
            let mut cx = Context::new(time, wall, rng, &view, &mut effects);
            protocol.on_stream(&mut cx, refused, StreamEvent::Closed(CloseReason::Refused));
        }
        let mid_send = self.mid_send.as_mut().filter(|mid_send| mid_send.node == me);
        let crashed = mid_send.is_some_and(|mid_send| {
            let kept = mid_send.let_through(effects.outbox.iter().map(|(_, packet)| &**packet));
            effects.outbox.truncate(kept);
            mid_send.has_crashed()
        });
        let leaves = common.stalls.map_or(now, |stalls| stalls.passes(me, now));
        if leaves > now && !effects.outbox.is_empty() {
            self.blocked_until[i as usize] = leaves;
        }
        while let Some((to, mut packet)) = effects.outbox.pop() {
            let (node, peer) = to.resolve(&common.index, common.overlay.len());
            let mut sink = FillSink(&mut effects);
            let mut cx = Context::new(time, wall, rng, &view, &mut sink);
            protocol.fill(
                &mut cx,
                Outlet::Packet(peer),
                &mut Room::new(&mut Piggyback(&mut packet)),
            );
            let bytes = self
                .meter
                .as_mut()
                .map_or(packet.len() * effect_sink::MESSAGE_SIZE, |meter| meter.record(&packet));
            let Some(to) = node else { continue };
            *count = count.wrapping_add(1);
            let mut packet_rng = common.packet_rng(me, *count);
            let mut none = Uplink::default();
            let uplink = self.uplinks.get_mut(i as usize).unwrap_or(&mut none);
            let transmitted =
                common.model.transmit((me, to), leaves, bytes, uplink, &mut packet_rng);
            let arrives = match transmitted {
                Some((at, _)) if common.passes(me, to) => {
                    Some(common.stalls.map_or(at, |stalls| stalls.passes(to, at)))
                }
                _ => None,
            };
            observer.sending(&packet);
            observer.sent(time, me, to, arrives.map(Time));
            let Some(at) = arrives else { continue };
            let entry = Entry { at, to, from: me, count: *count, item: packet };
            if to / self.size == self.first / self.size {
                self.wheel.push(entry);
            } else {
                self.out[(to / self.size) as usize].push(entry);
            }
        }
        observer.turn_ended(time, me, sender, protocol);
        if crashed {
            *up = false;
            observer.crashed(time, me);
        }
    }
}
