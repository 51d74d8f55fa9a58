//! Runs N instances of a protocol or composition in virtual time, without a node and without
//! encoding messages.
//!
//! The messages that one turn sends to one peer form one packet, which is delivered or lost as a
//! whole. Streams are ordered and fail if their link is cut. Each instance runs at a *site*. Sites
//! are numbered `1..=n` and use their number as their id, so their peer table is a [`PeerRange`].

mod beat;
mod disk;
mod effect_sink;
mod pipes;
mod trace_line;

use crate::context::{Batch, Context, Receipt};
use crate::mix;
use crate::peer::{Change, PeerId, PeerRange, PeerRangeExcept};
use crate::protocol::Protocol;
use crate::rng::Rng;
use crate::room::{FillSink, Offer, Room};
use crate::stream::{CloseReason, Origin, Outlet, Path, StreamEvent};
use crate::time::{Time, Wall};
use disk::Disk;
use effect_sink::EffectSink;
use pipes::{End, Pipes};
use std::collections::BTreeMap;
use std::time::Duration;
use trace_line::Line;

pub use beat::{Beat, Pulse};
pub(crate) use trace_line::Note;

/// The behaviour of the simulated links between sites.
#[derive(Clone, Copy, Debug)]
pub struct Links {
    /// The minimum and maximum packet delay.
    pub delay: (Duration, Duration),
    /// The packet loss rate, in parts per million. It does not affect streams.
    pub loss_ppm: u32,
    /// The number of messages that fit in a packet, including piggybacked ones.
    pub packet: usize,
}

impl Default for Links {
    fn default() -> Self {
        Links {
            delay: (Duration::from_micros(500), Duration::from_millis(2)),
            loss_ppm: 0,
            packet: 40,
        }
    }
}

struct Site<P: Protocol> {
    protocol: P,
    effects: EffectSink<P>,
    rng: Rng,
    up: bool,
    /// How far the site's wall clock is ahead of virtual time.
    clock_ahead: Duration,
}

fn wall(now: Time, ahead: Duration) -> Wall {
    Wall((now + ahead).0 / 1000)
}

/// A scheduled simulation event.
enum Due<P: Protocol> {
    Packet { from: PeerId, to: PeerId, messages: Vec<P::Message> },
    Written { to: End, message: P::Message },
    Connect { from: End, to: PeerId },
    Notify { to: End, event: StreamEvent },
    HalfClose { to: End },
    Deadline { end: End, idle_timeout: Option<Duration> },
    Stored { site: PeerId, receipt: Receipt, batch: Batch },
}

/// A deterministic simulation of N instances of a protocol.
pub struct Harness<P: Protocol> {
    sites: Vec<Site<P>>,
    disks: Vec<Disk>,
    index: BTreeMap<PeerId, u32>,
    due: BTreeMap<(Time, u64), Due<P>>,
    sequence: u64,
    pipes: Pipes,
    links: Links,
    cuts: Vec<(PeerId, PeerId)>,
    /// The sites that were declared down and removed from all peer tables, sorted.
    gone: Vec<PeerId>,
    link_rng: Rng,
    now: Time,
    /// `None` if the hash is not computed.
    trace: Option<u64>,
    trace_lines: Option<Vec<String>>,
    notation: Option<Note<P::Message>>,
}

impl<P: Protocol> Harness<P> {
    /// Creates `n` instances and starts them at time zero. Site `i` has the id `i`.
    pub fn new(n: u32, seed: u64, links: Links, make: impl FnMut(PeerId) -> P) -> Self {
        Harness::with_ids((1..=u64::from(n)).map(PeerId).collect(), seed, links, make)
    }

    /// Creates and starts one instance for each of the distinct `ids`, for protocols that derive
    /// their own ids. Site `i` has the `i`-th id, and [`PeerId::contact`]`(i)` also reaches it.
    pub fn with_ids(
        ids: Vec<PeerId>,
        seed: u64,
        links: Links,
        mut make: impl FnMut(PeerId) -> P,
    ) -> Self {
        let n = ids.len() as u32;
        let site = |i: u32| {
            let me = ids[i as usize - 1];
            Site {
                protocol: make(me),
                effects: EffectSink::new(me),
                rng: Rng::named(seed, me, "root"),
                up: true,
                clock_ahead: Duration::ZERO,
            }
        };
        let mut harness = Harness {
            sites: (1..=n).map(site).collect(),
            disks: (1..=n).map(|_| Disk::default()).collect(),
            index: ids.iter().zip(1..).map(|(id, i)| (*id, i)).collect(),
            due: BTreeMap::new(),
            sequence: 0,
            pipes: Pipes::default(),
            links,
            cuts: Vec::new(),
            gone: Vec::new(),
            link_rng: Rng::named(seed, PeerId::NONE, "links"),
            now: Time::ZERO,
            trace: Some(0),
            trace_lines: None,
            notation: None,
        };
        for i in 1..=n {
            harness.turn(i, |p, cx| p.on_start(cx));
        }
        harness
    }

    /// Returns the current virtual time.
    pub fn now(&self) -> Time {
        self.now
    }

    /// Returns the protocol instance at site `i`, counted from 1.
    pub fn site(&self, i: u32) -> &P {
        &self.sites[i as usize - 1].protocol
    }

    /// Returns the events that site `i` emitted since the last call.
    pub fn events(&mut self, i: u32) -> Vec<P::Event> {
        std::mem::take(&mut self.sites[i as usize - 1].effects.events)
    }

    /// Returns the reasons for which site `i` rejected messages.
    pub fn rejected(&self, i: u32) -> &[&'static str] {
        &self.sites[i as usize - 1].effects.rejected
    }

    /// Returns the number of active timers at site `i`.
    pub fn timers(&self, i: u32) -> usize {
        self.sites[i as usize - 1].effects.timers.len()
    }

    /// Returns an order-sensitive hash of all events so far.
    ///
    /// # Panics
    /// After [`without_trace_hash`](Harness::without_trace_hash).
    pub fn trace(&self) -> u64 {
        self.trace.expect("the trace hash is switched off")
    }

    /// Stops computing the hash that [`trace`](Harness::trace) returns. It formats every message,
    /// which takes most of the time of a test with large messages.
    #[must_use]
    pub fn without_trace_hash(mut self) -> Self {
        self.trace = None;
        self
    }

    /// Returns whether site `i` is running.
    pub fn is_up(&self, i: u32) -> bool {
        self.sites[i as usize - 1].up
    }

    /// Starts recording one trace line for each timer, packet, stream write and stream event.
    pub fn record(&mut self) {
        self.trace_lines = Some(Vec::new());
    }

    /// Starts recording trace lines in a readable form. With
    /// [`Notation::note`](crate::Notation::note) as `notation`, messages appear as `bruit decode`
    /// prints them.
    pub fn record_with_notation(&mut self, notation: Note<P::Message>) {
        self.notation = Some(notation);
        self.record();
    }

    /// Returns the trace lines recorded since the last call.
    pub fn take_trace_lines(&mut self) -> Vec<String> {
        self.trace_lines.as_mut().map(std::mem::take).unwrap_or_default()
    }

    /// Returns the rows that site `i` has persisted, from which a restarted instance can be
    /// restored.
    pub fn disk(&self, i: u32) -> &BTreeMap<Vec<u8>, Vec<u8>> {
        &self.disks[i as usize - 1].data
    }

    /// Sets whether writes to the disk of site `i` fail.
    pub fn break_disk(&mut self, i: u32, broken: bool) {
        self.disks[i as usize - 1].broken = broken;
    }

    /// Sets the wall clock of site `i` this far ahead of virtual time. Restarts keep it.
    pub fn set_clock(&mut self, i: u32, ahead: Duration) {
        self.sites[i as usize - 1].clock_ahead = ahead;
    }

    /// Crashes site `i`. It stops sending and receiving, its timers no longer fire, and its pending
    /// disk writes are lost.
    pub fn kill(&mut self, i: u32) {
        self.sites[i as usize - 1].up = false;
        let me = self.id(i);
        self.due.retain(|_, due| !matches!(due, Due::Stored { site, .. } if *site == me));
        for (end, other) in self.pipes.at_site(self.id(i)) {
            self.pipes.forget(end);
            self.schedule(
                Duration::from_millis(1),
                Due::Notify { to: other, event: StreamEvent::Closed(CloseReason::Reset) },
            );
        }
    }

    /// Replaces the instance at site `i` with `protocol` and starts it.
    pub fn restart(&mut self, i: u32, protocol: P) {
        self.kill(i);
        let me = self.id(i);
        let site = &mut self.sites[i as usize - 1];
        let streams = site.effects.last_stream();
        *site = Site {
            protocol,
            effects: EffectSink::new(me),
            rng: site.rng.clone(),
            up: true,
            clock_ahead: site.clock_ahead,
        };
        site.effects.skip_streams(streams);
        self.turn(i, |p, cx| p.on_start(cx));
    }

    /// Removes site `i` from all peer tables and delivers [`Change::Down`] to the other running
    /// sites.
    pub fn declare_down(&mut self, i: u32) {
        let id = PeerId(u64::from(i));
        if let Err(at) = self.gone.binary_search(&id) {
            self.gone.insert(at, id);
        }
        for other in (1..=self.sites.len() as u32).filter(|other| *other != i) {
            if self.is_up(other) {
                self.turn(other, |p, cx| p.on_peer(cx, id, Change::Down));
            }
        }
    }

    /// Drops all packets from `a` to `b` until [`heal`](Harness::heal) is called. Streams between
    /// them fail in both directions.
    pub fn cut(&mut self, a: u32, b: u32) {
        self.cuts.push((self.id(a), self.id(b)));
    }

    /// Restores all cut links.
    pub fn heal(&mut self) {
        self.cuts.clear();
    }

    /// Runs a command at site `i` as one turn and returns its result:
    /// `h.turn(1, |kv, cx| kv.put(cx, ..))`.
    pub fn turn<R>(&mut self, i: u32, f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R) -> R {
        let n = self.sites.len() as u32;
        let now = self.now;
        let Site { protocol, effects, rng, clock_ahead, .. } = &mut self.sites[i as usize - 1];
        let peers =
            PeerRangeExcept { all: PeerRange { n, me: PeerId(u64::from(i)) }, gone: &self.gone };
        effects.begin(now);
        let result =
            f(protocol, &mut Context::new(now, wall(now, *clock_ahead), rng, &peers, effects));
        let mut packets = Vec::new();
        for (to, messages) in std::mem::take(&mut effects.out) {
            let mut packet = Packet(messages, self.links.packet);
            let mut sink = FillSink(effects);
            let mut cx = Context::new(now, wall(now, *clock_ahead), rng, &peers, &mut sink);
            protocol.fill(&mut cx, Outlet::Packet(to), &mut Room::new(&mut packet));
            packets.push((to, packet.0));
        }
        let from = self.id(i);
        for (to, messages) in packets {
            self.emit(from, to, messages);
        }
        self.schedule_operations(i);
        result
    }

    /// Advances virtual time by `span`.
    pub fn run(&mut self, span: Duration) {
        let end = self.now + span;
        self.run_while(end, |_| true);
        self.now = end;
    }

    /// Advances virtual time until `done` returns `true`, for at most `span`. Returns the elapsed
    /// time, or `None` on timeout.
    pub fn run_until(&mut self, span: Duration, done: impl Fn(&Self) -> bool) -> Option<Duration> {
        let start = self.now;
        let end = self.now + span;
        self.run_while(end, |h| !done(h));
        done(self).then(|| self.now.since(start))
    }

    fn run_while(&mut self, end: Time, should_continue: impl Fn(&Self) -> bool) {
        while should_continue(self) {
            let timer = self
                .sites
                .iter()
                .enumerate()
                .filter(|(_, s)| s.up)
                .filter_map(|(i, s)| Some((s.effects.timers.next()?.0, i as u32 + 1)))
                .min();
            let event = self.due.keys().next().copied();
            let at = match (timer, event) {
                (None, None) => return,
                (t, e) => t.map_or(Time::MAX, |t| t.0).min(e.map_or(Time::MAX, |e| e.0)),
            };
            if at > end {
                return;
            }
            self.now = self.now.max(at);
            match event {
                Some(key) if key.0 <= at => {
                    let due = self.due.remove(&key).expect("the key was just read from the map");
                    self.process(due);
                }
                _ => {
                    let i = timer.expect("a timer is due if no event is").1;
                    let t = self.sites[i as usize - 1]
                        .effects
                        .timers
                        .take_due(self.now)
                        .expect("the earliest timer is due");
                    self.trace_event(i, &Line::Timer(&t));
                    self.turn(i, |p, cx| p.on_timer(cx, t));
                }
            }
        }
    }

    fn emit(&mut self, from: PeerId, to: PeerId, messages: Vec<P::Message>) {
        assert!(from != to, "a site sent messages to itself: {messages:?}");
        let known = self.index(to).is_some();
        let to = self.index(to).map_or(to, |i| self.id(i));
        let lost =
            self.link_rng.chance(self.links.loss_ppm) || self.cuts.contains(&(from, to)) || !known;
        let a = self.index(from).unwrap_or(0);
        let b = self.index(to).unwrap_or(0);
        self.trace_event(a, &Line::Packet(if lost { "-x" } else { "->" }, b, &messages));
        if !lost {
            let delay = self.link_rng.between(self.links.delay.0, self.links.delay.1);
            self.schedule(delay, Due::Packet { from, to, messages });
        }
    }

    fn process(&mut self, due: Due<P>) {
        match due {
            Due::Packet { from, to, messages } => {
                let Some(i) = self.live(to) else { return };
                let contact =
                    self.index(from).map_or(PeerId::NONE, |site| PeerId::contact(site.into()));
                for message in messages {
                    let origin = Origin {
                        peer: Some(from),
                        path: Path::new(from.0, None).via_contact(contact),
                    };
                    self.turn(i, |p, cx| p.on_message(cx, origin, message));
                }
            }
            Due::Connect { from, to } => self.connect(from, to),
            Due::Written { to, message } => self.deliver_written(to, message),
            Due::Notify { to, event } => self.notify_stream(to, event),
            Due::HalfClose { to } => {
                if self.pipes.half_close(to) {
                    let other = self.pipes.other(to);
                    self.notify_stream(to, StreamEvent::Closed(CloseReason::Done));
                    if let Some(end) = other {
                        self.notify_stream(end, StreamEvent::Closed(CloseReason::Done));
                    }
                }
            }
            Due::Deadline { end, idle_timeout } => self.check_deadline(end, idle_timeout),
            Due::Stored { site, receipt, batch } => {
                if let Some(i) = self.live(site) {
                    let outcome = self.disks[i as usize - 1].write(batch);
                    self.turn(i, |p, cx| p.on_stored(cx, receipt, outcome));
                }
            }
        }
    }

    fn live(&self, peer: PeerId) -> Option<u32> {
        self.index(peer).filter(|i| self.sites[*i as usize - 1].up)
    }

    fn id(&self, i: u32) -> PeerId {
        self.sites[i as usize - 1].effects.me
    }

    fn index(&self, peer: PeerId) -> Option<u32> {
        let contact = peer.is_contact().then_some(PeerId::contact(0).0 ^ peer.0);
        let site = contact.filter(|i| (1..=self.sites.len() as u64).contains(i)).map(|i| i as u32);
        site.or_else(|| self.index.get(&peer).copied())
    }

    fn schedule(&mut self, after: Duration, due: Due<P>) {
        self.sequence += 1;
        self.due.insert((self.now + after, self.sequence), due);
    }

    fn trace_event(&mut self, site: u32, line: &Line<'_, P>) {
        if self.trace.is_none() && self.trace_lines.is_none() {
            return;
        }
        let exact = format!("{:?} {site} {}", self.now, line.exact());
        self.trace = self.trace.map(|hash| exact.bytes().fold(hash, |h, b| mix(h ^ u64::from(b))));
        let name = |id| self.index(id).map_or_else(|| format!("{id:?}"), |i| i.to_string());
        let text = self
            .notation
            .map_or(exact, |note| format!("{:?} {site} {}", self.now, line.readable(note, &name)));
        if let Some(lines) = &mut self.trace_lines {
            lines.push(text);
        }
    }

    fn stream_delay(&mut self) -> Duration {
        // A constant delay preserves the order of a stream's messages.
        self.links.delay.1
    }

    /// Schedules the stream and storage operations of the last turn of site `i`.
    fn schedule_operations(&mut self, i: u32) {
        let me = self.id(i);
        let operations = self.sites[i as usize - 1].effects.take_operations();
        let delay = self.stream_delay();
        for (stream, to, class, deadline) in operations.opened {
            let end = End { site: me, stream };
            self.pipes.open(end, self.now);
            self.schedule(delay, Due::Connect { from: end, to });
            let idle_timeout = (class == crate::Class::Bulk).then_some(deadline);
            self.schedule(deadline, Due::Deadline { end, idle_timeout });
        }
        for (stream, message) in operations.written {
            let end = End { site: me, stream };
            self.trace_event(i, &Line::Written(stream, &message));
            self.pipes.touch(end, self.now);
            self.schedule(delay * 2, Due::Written { to: end, message });
        }
        for stream in operations.closed {
            self.schedule(delay * 2, Due::HalfClose { to: End { site: me, stream } });
        }
        for stream in operations.woken {
            self.fill_stream(End { site: me, stream });
        }
        for (receipt, batch) in operations.stored {
            self.schedule(Duration::from_millis(1), Due::Stored { site: me, receipt, batch });
        }
    }

    fn fill_stream(&mut self, end: End) {
        let Some(i) = self.live(end.site) else { return };
        if !self.pipes.is_open(end) {
            return;
        }
        let now = self.now;
        let n = self.sites.len() as u32;
        let Site { protocol, effects, rng, clock_ahead, .. } = &mut self.sites[i as usize - 1];
        let peers =
            PeerRangeExcept { all: PeerRange { n, me: PeerId(u64::from(i)) }, gone: &self.gone };
        let mut chunk = Packet(Vec::new(), 256);
        let mut sink = FillSink(effects);
        let mut cx = Context::new(now, wall(now, *clock_ahead), rng, &peers, &mut sink);
        protocol.fill(&mut cx, Outlet::Stream(end.stream), &mut Room::new(&mut chunk));
        let full = chunk.left() == 0;
        let delay = self.stream_delay() * 2;
        for message in chunk.0 {
            self.trace_event(i, &Line::Written(end.stream, &message));
            self.schedule(delay, Due::Written { to: end, message });
        }
        if full {
            self.fill_stream(end);
        }
    }

    fn connect(&mut self, from: End, to: PeerId) {
        let to = self.index(to).map_or(to, |i| self.id(i));
        let cut = self.cuts.contains(&(from.site, to)) || self.cuts.contains(&(to, from.site));
        let delay = self.stream_delay();
        if cut {
            return; // The attempt gets no response and ends at its deadline.
        }
        let Some(i) = self.live(to) else {
            return self.schedule(
                delay,
                Due::Notify { to: from, event: StreamEvent::Closed(CloseReason::Refused) },
            );
        };
        let stream = self.sites[i as usize - 1].effects.next_stream();
        let end = End { site: to, stream };
        self.pipes.join(from, end, self.now);
        self.schedule(delay, Due::Notify { to: from, event: StreamEvent::Opened });
        self.schedule(
            Duration::from_secs(10),
            Due::Deadline { end, idle_timeout: Some(Duration::from_secs(10)) },
        );
    }

    /// Delivers a message written at `from` to the other end of the stream.
    fn deliver_written(&mut self, from: End, message: P::Message) {
        let Some(to) = self.pipes.other(from) else { return };
        if self.cuts.contains(&(from.site, to.site)) || self.cuts.contains(&(to.site, from.site)) {
            return;
        }
        if let Some(i) = self.live(to.site) {
            self.pipes.touch(to, self.now);
            let origin =
                Origin { peer: Some(from.site), path: Path::new(from.site.0, Some(to.stream)) };
            self.turn(i, |p, cx| p.on_message(cx, origin, message));
        }
    }

    fn notify_stream(&mut self, to: End, event: StreamEvent) {
        if !self.pipes.contains(to) {
            return;
        }
        let Some(i) = self.live(to.site) else { return };
        if let StreamEvent::Closed(reason) = event {
            if reason != CloseReason::Done
                && let Some(other) = self.pipes.other(to)
            {
                self.schedule(
                    Duration::from_millis(1),
                    Due::Notify { to: other, event: StreamEvent::Closed(CloseReason::Reset) },
                );
            }
            self.pipes.forget(to);
        }
        self.trace_event(i, &Line::Stream(to.stream, event));
        self.turn(i, |p, cx| p.on_stream(cx, to.stream, event));
        if event == StreamEvent::Opened {
            self.fill_stream(to);
        }
    }

    fn check_deadline(&mut self, end: End, idle_timeout: Option<Duration>) {
        let Some(last) = self.pipes.last_activity(end) else { return };
        match idle_timeout {
            Some(span) if self.now.since(last) < span => {
                let wait = span - self.now.since(last);
                self.schedule(wait, Due::Deadline { end, idle_timeout });
            }
            _ => self.notify_stream(end, StreamEvent::Closed(CloseReason::Late)),
        }
    }
}

struct Packet<M>(Vec<M>, usize);

impl<M> Offer<M> for Packet<M> {
    fn offer(&mut self, message: M) -> Result<(), M> {
        if self.0.len() >= self.1 {
            return Err(message);
        }
        self.0.push(message);
        Ok(())
    }
    /// Counts 40 bytes for each free message slot, because the harness does not encode messages.
    fn left(&self) -> usize {
        self.1.saturating_sub(self.0.len()) * 40
    }
}
