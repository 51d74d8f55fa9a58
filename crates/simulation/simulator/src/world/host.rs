//! A simulated host: its clocks, disk, connections and process. This is the simulator's driver for
//! a [`Node`], the counterpart of the tokio driver for real sockets.

use super::disk::Disk;
use super::net::{End, Input, NetContext, Segment};
use super::slow::Slow;
use super::streams::{StreamEvent, Streams, refuse, send_syn_ack};
use super::traffic::Traffic;
use super::writer::{Progress, Writer};
use super::{NodeEvent, OutputFilter, Shared};
use crate::clock::Clock;
use crate::links::{GROUP, HostStatus, Uplink};
use crate::wheel::Entry;
use bruit_node::{Node, Now, Output};
use bruit_proto::{Flush, PeerId, Protocol, Rng, Time, Wire, mix, mutant};
use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// The datagrams buffered for a paused process: Linux's default socket buffer of 212,992 bytes, at
/// 832 per small datagram.
const SOCKET_BUFFER: usize = 256;
/// The number of inputs that a driver processes before it checks its timers.
pub(super) const BATCH: usize = 64;
/// The maximum number of consecutive ticks at one instant. Reaching it means that the node is in a
/// busy loop.
const MAX_TICKS: u32 = 10_000;

pub(crate) struct Host<P: Protocol> {
    me: u32,
    /// Boxed, so that a host without a process is small.
    pub(crate) node: Option<Box<Node<P>>>,
    pub(crate) clock: Clock,
    pub(crate) disk: Disk,
    writer: Writer,
    pub(crate) streams: Streams,
    pub(crate) traffic: Traffic,
    /// The number of processes that this host has started.
    pub(crate) generation: u32,
    /// The end of the current pause, in microseconds.
    pub(crate) paused: Option<u64>,
    /// The node's time at the start of the current suspend.
    pub(super) suspended_at: Option<Time>,
    /// The CPU model, while the host is slowed.
    pub(super) slow: Option<Slow>,
    /// Selects the outputs of the current process that take effect.
    pub(super) output_filter: Option<OutputFilter<P::Event>>,
    rng: Rng,
    uplink: Uplink,
    count: u32,
    /// The time of the current wake-up. Any other scheduled wake-up is stale.
    wake: Option<u64>,
    held: VecDeque<Entry<Input>>,
    held_packets: usize,
    /// A hash of every input delivered to the host's processes.
    pub(crate) trace: u64,
}

impl<P: Protocol> Host<P>
where
    P::Message: Wire,
{
    pub(crate) fn new(me: u32, seed: u64) -> Self {
        Host {
            me,
            node: None,
            clock: Clock::new(0, 0),
            disk: Disk::default(),
            writer: Writer::new(Rng::named(seed, PeerId(u64::from(me)), "disk")),
            streams: Streams::default(),
            traffic: Traffic::default(),
            generation: 0,
            paused: None,
            suspended_at: None,
            slow: None,
            output_filter: None,
            rng: Rng::named(seed, PeerId(u64::from(me)), "link"),
            uplink: Uplink::default(),
            count: 0,
            wake: None,
            held: VecDeque::new(),
            held_packets: 0,
            trace: 0,
        }
    }

    /// Starts a new process.
    pub(crate) fn start(&mut self, at: u64, node: Node<P>, shared: &mut Shared<P::Event>) {
        self.generation += 1;
        self.node = Some(Box::new(node));
        self.turn(at, shared, Node::start);
        self.set_alarm(shared);
    }

    /// Ends the process. The kernel resets its connections, unless the host itself went down.
    pub(crate) fn stop(&mut self, at: u64, shared: &mut Shared<P::Event>) {
        self.node = None;
        self.output_filter = None;
        self.suspended_at = None;
        self.writer.abort(&mut self.disk);
        self.paused = None;
        self.wake = None;
        self.held_packets = 0;
        let held = std::mem::take(&mut self.held);
        let is_host_up = shared.network.hosts[self.me as usize] == HostStatus::Down;
        let (mut net, streams) = self.net(at, shared);
        streams.end(&mut net);
        if !is_host_up {
            return;
        }
        // The connections that the kernel has accepted for a paused process are reset too.
        for entry in &held {
            if let Input::Segment(end, Segment::Syn) = entry.item {
                refuse(&mut net, entry.from, end, &Segment::Syn);
            }
        }
    }

    /// Ends the process after its pending writes, and returns its node.
    pub(crate) fn exit(&mut self, at: u64, shared: &mut Shared<P::Event>) -> Option<Node<P>> {
        self.writer.finish(&mut self.disk);
        let node = self.node.take().map(|node| *node);
        self.stop(at, shared);
        node
    }

    /// Cuts the power to the disk, after the process has ended.
    pub(crate) fn cut_power(&mut self) {
        self.writer.cut_power(&mut self.disk);
    }

    /// Runs a command in the process, which must be running.
    pub(crate) fn command<R>(
        &mut self,
        at: u64,
        shared: &mut Shared<P::Event>,
        f: impl FnOnce(&mut Node<P>, Now) -> R,
    ) -> R {
        let now = self.clock.read(at);
        let node = self.node.as_mut().expect("a command needs a running process");
        let result = f(node, now);
        self.perform(at, shared);
        self.set_alarm(shared);
        result
    }

    /// Continues the process after a suspend that began at its time `suspended_at`.
    pub(super) fn end_suspend(&mut self, suspended_at: Time, shared: &mut Shared<P::Event>) {
        let at = shared.now;
        if mutant("suspend is not downtime") {
            self.clock.restart(at, suspended_at.0);
        }
        self.turn(at, shared, |node, now| node.resume(now, now.mono.since(suspended_at)));
        match &mut self.slow {
            Some(slow) => slow.resume_at(at),
            None if self.paused.is_none() => self.catch_up(at, shared),
            None => {}
        }
        self.set_alarm(shared);
    }

    /// Runs one bucket: processes the inputs in order, interleaved with the timers that become due.
    pub(crate) fn run_bucket(
        &mut self,
        start: u64,
        inputs: impl Iterator<Item = Entry<Input>>,
        shared: &mut Shared<P::Event>,
    ) {
        let end = start + shared.wheel.width();
        if self.wake.is_some_and(|w| w < end) {
            self.wake = None;
        }
        if self.node.is_none() {
            for entry in inputs {
                self.handle_without_process(entry, shared);
            }
            return;
        }
        if self.suspended_at.is_some() {
            for entry in inputs {
                self.handle_while_suspended(entry);
            }
            return;
        }
        if self.paused.is_some_and(|until| until >= end) {
            for entry in inputs {
                self.hold(entry, shared);
            }
            return self.set_alarm(shared);
        }
        let was_paused = self.paused.take().is_some();
        let slowdown_ended = self.slow.take_if(|slow| slow.until < end).is_some();
        if let Some(mut slow) = self.slow {
            if was_paused {
                slow.resume_at(start);
            }
            self.slow = Some(self.run_slow_bucket(slow, start, inputs, shared));
            return self.set_alarm(shared);
        }
        if was_paused || slowdown_ended {
            self.catch_up(start, shared);
        }
        let mut inputs = inputs.peekable();
        loop {
            let due = self.due().map(|due| due.max(start)).filter(|due| *due < end);
            match inputs.peek() {
                // Inputs take priority over timers.
                Some(input) if due.is_none_or(|due| input.at <= due) => {
                    let entry = inputs.next().expect("the input was just peeked");
                    self.deliver(entry.at, entry, shared);
                }
                _ => match due {
                    Some(due) => self.fire_timers(due, shared),
                    None => break,
                },
            }
        }
        self.set_alarm(shared);
    }

    /// Runs one bucket on a slow CPU, where inputs and timers queue for service.
    fn run_slow_bucket(
        &mut self,
        mut slow: Slow,
        start: u64,
        inputs: impl Iterator<Item = Entry<Input>>,
        shared: &mut Shared<P::Event>,
    ) -> Slow {
        let end = start + shared.wheel.width();
        let mut inputs = inputs.peekable();
        loop {
            let job = slow.next(self.held.front().map(|entry| entry.at), self.due());
            // A timer that was moved earlier may already be overdue.
            let done = job.map(|job| job.done.max(start)).filter(|done| *done < end);
            match (job, done) {
                (Some(job), Some(done)) if inputs.peek().is_none_or(|input| input.at > done) => {
                    slow.finish(job, done);
                    if job.input {
                        self.deliver_held(done, shared)
                    } else {
                        self.tick(done, shared)
                    }
                }
                _ => match inputs.next() {
                    Some(entry) => self.hold(entry, shared),
                    None => return slow,
                },
            }
        }
    }

    /// Processes the inputs that the kernel buffered during a pause or slowdown, and then the
    /// overdue timers.
    fn catch_up(&mut self, at: u64, shared: &mut Shared<P::Event>) {
        while !self.held.is_empty() {
            for _ in 0..BATCH {
                self.deliver_held(at, shared);
            }
            self.fire_timers(at, shared);
        }
        self.fire_timers(at, shared);
    }

    fn fire_timers(&mut self, at: u64, shared: &mut Shared<P::Event>) {
        let mut ticks = 0;
        while self.due().is_some_and(|due| due <= at) {
            self.tick(at, shared);
            ticks += 1;
            assert!(
                ticks < MAX_TICKS,
                "node {} is in a busy loop: its timer keeps firing at {at} µs",
                self.me
            );
        }
    }

    fn tick(&mut self, at: u64, shared: &mut Shared<P::Event>) {
        self.add_to_trace(at, 1, 0);
        self.turn(at, shared, Node::tick);
    }

    /// Handles an input on a host that has no process.
    fn handle_without_process(&mut self, entry: Entry<Input>, shared: &mut Shared<P::Event>) {
        match entry.item {
            Input::Packet(_) | Input::Group(_) => self.traffic.unheard += 1,
            Input::Segment(end, segment)
                if shared.network.hosts[self.me as usize] == HostStatus::Down =>
            {
                let (mut net, _) = self.net(entry.at, shared);
                refuse(&mut net, entry.from, end, &segment);
            }
            _ => {}
        }
    }

    /// Handles an input on a suspended host. Segments that were in flight are kept, since their
    /// sender would retransmit them.
    fn handle_while_suspended(&mut self, entry: Entry<Input>) {
        match entry.item {
            Input::Packet(_) | Input::Group(_) => self.traffic.unheard += 1,
            Input::Wake | Input::Segment(_, Segment::Syn) => {}
            Input::Segment(..) | Input::Retry(_) | Input::Stored { .. } | Input::Flush { .. } => {
                self.held.push_back(entry)
            }
        }
    }

    /// Handles an input while the process is paused or busy: the kernel accepts connections and
    /// buffers the input.
    fn hold(&mut self, entry: Entry<Input>, shared: &mut Shared<P::Event>) {
        match entry.item {
            Input::Wake => return,
            Input::Packet(_) | Input::Group(_) if self.held_packets >= self.buffer_capacity() => {
                self.traffic.overflown += 1;
                return self.traffic.overrun += u64::from(self.paused.is_none());
            }
            Input::Packet(_) | Input::Group(_) => self.held_packets += 1,
            Input::Segment(end, Segment::Syn) => {
                let (mut net, _) = self.net(entry.at, shared);
                send_syn_ack(&mut net, entry.from, end);
            }
            _ => {}
        }
        self.held.push_back(entry);
    }

    /// Returns the capacity of the socket buffer, in datagrams.
    fn buffer_capacity(&self) -> usize {
        self.slow.map_or(SOCKET_BUFFER, |slow| slow.queue)
    }

    /// Delivers the oldest buffered input to the process.
    fn deliver_held(&mut self, at: u64, shared: &mut Shared<P::Event>) {
        let Some(entry) = self.held.pop_front() else { return };
        if matches!(entry.item, Input::Packet(_) | Input::Group(_)) {
            self.held_packets -= 1;
        }
        self.deliver(at, entry, shared);
    }

    /// Delivers one input to the process.
    fn deliver(&mut self, at: u64, entry: Entry<Input>, shared: &mut Shared<P::Event>) {
        let from = entry.from;
        match entry.item {
            Input::Wake => {}
            Input::Packet(bytes) => {
                self.traffic.heard += 1;
                self.add_to_trace(at, 2 + (u64::from(from) << 8), digest(&bytes));
                let address = shared.network.address(from);
                if let Some(tap) = &mut shared.tap {
                    tap(Duration::from_micros(at), from, self.me, &bytes);
                }
                if shared.packets {
                    shared.log_at(at, || format!("{} <- {from}: {} B", self.me, bytes.len()));
                }
                self.turn(at, shared, |node, now| node.receive(now, address, &bytes));
            }
            Input::Group(bytes) => {
                self.traffic.heard += 1;
                self.add_to_trace(at, 10 + (u64::from(from) << 8), digest(&bytes));
                let address = shared.network.address(from);
                if shared.packets {
                    shared
                        .log_at(at, || format!("{} <- {from}, to all: {} B", self.me, bytes.len()));
                }
                self.turn(at, shared, |node, now| node.receive_group(now, address, &bytes));
            }
            Input::Segment(end, Segment::Syn) => {
                self.add_to_trace(at, 3 + (u64::from(from) << 8), u64::from(end.number));
                self.accept(at, entry.at, from, end, shared);
            }
            Input::Segment(end, segment) => {
                let (mut net, streams) = self.net(at, shared);
                let event = streams.receive(&mut net, from, end, segment);
                self.deliver_stream_event(at, event, shared);
            }
            Input::Retry(end) => {
                let (mut net, streams) = self.net(at, shared);
                let event = streams.retry(&mut net, end, entry.at);
                self.deliver_stream_event(at, event, shared);
            }
            Input::Stored { generation } if generation == self.generation => {
                let progress = self.writer.write_next(&mut self.disk);
                self.on_disk(at, progress, shared);
            }
            Input::Flush { generation } if generation == self.generation => {
                let progress = self.writer.flush(&mut self.disk);
                self.on_disk(at, progress, shared);
            }
            Input::Stored { .. } | Input::Flush { .. } => {}
        }
    }

    fn accept(
        &mut self,
        at: u64,
        arrived: u64,
        from: u32,
        end: End,
        shared: &mut Shared<P::Event>,
    ) {
        if self.streams.contains(end) {
            return;
        }
        // A SYN that was buffered has already been answered by the kernel.
        if arrived == at {
            let (mut net, _) = self.net(at, shared);
            send_syn_ack(&mut net, from, end);
        }
        let address = ephemeral(shared.network.address(from).ip(), end);
        let now = self.clock.read(at);
        match self.node.as_mut().and_then(|node| node.stream_accepted(now, address)) {
            Some(stream) => self.streams.accepted(end, from, stream),
            None => {
                let (mut net, _) = self.net(at, shared);
                refuse(&mut net, from, end, &Segment::Syn);
            }
        }
        self.perform(at, shared);
    }

    fn deliver_stream_event(
        &mut self,
        at: u64,
        event: Option<StreamEvent>,
        shared: &mut Shared<P::Event>,
    ) {
        let Some(event) = event else { return };
        match event {
            StreamEvent::Opened(stream) => {
                self.add_to_trace(at, 5, stream.0);
                self.turn(at, shared, |node, now| node.stream_opened(now, stream));
            }
            StreamEvent::Received(stream, bytes) => {
                self.add_to_trace(at, 6 + (stream.0 << 8), digest(&bytes));
                self.turn(at, shared, |node, now| node.stream_receive(now, stream, &bytes));
            }
            StreamEvent::Sent(stream, bytes) => {
                self.add_to_trace(at, 7 + (stream.0 << 8), bytes as u64);
                self.turn(at, shared, |node, now| node.stream_sent(now, stream, bytes));
            }
            StreamEvent::Ended(stream) => {
                self.add_to_trace(at, 8, stream.0);
                self.turn(at, shared, |node, now| node.stream_ended(now, stream));
            }
            StreamEvent::Failed(stream, reason) => {
                self.add_to_trace(at, 9 + (stream.0 << 8), reason as u64);
                self.turn(at, shared, |node, now| node.stream_failed(now, stream, reason));
            }
        }
    }

    fn turn(&mut self, at: u64, shared: &mut Shared<P::Event>, f: impl FnOnce(&mut Node<P>, Now)) {
        let now = self.clock.read(at);
        if let Some(node) = &mut self.node {
            f(node, now);
            self.perform(at, shared);
        }
    }

    /// Carries out the node's pending outputs.
    fn perform(&mut self, at: u64, shared: &mut Shared<P::Event>) {
        let me = self.me;
        while let Some(output) = self.node.as_deref_mut().and_then(Node::poll) {
            if self.output_filter.as_mut().is_some_and(|filter| !filter(&output)) {
                continue;
            }
            let (mut net, streams) = self.net(at, shared);
            let event = match output {
                Output::Packet { to: GROUP, bytes } => {
                    net.group(&bytes);
                    None
                }
                Output::Packet { to, bytes } => {
                    let to = net.network.node_at(to);
                    net.packet(to, bytes);
                    None
                }
                Output::Dial { stream, to } => {
                    let to = net.network.node_at(to);
                    streams.connect(&mut net, stream, to);
                    None
                }
                Output::Write { stream, bytes } => streams.write(&mut net, stream, bytes),
                Output::Shut { stream } => streams.shut(&mut net, stream),
                Output::Drop { stream } => {
                    streams.drop(&mut net, stream);
                    None
                }
                Output::Persist { receipt, batch, flush } => {
                    let after = self.writer.push(at, receipt, batch, flush);
                    let generation = self.generation;
                    self.net(at, shared).0.later(after, Input::Stored { generation });
                    None
                }
                Output::WriteAhead(key) => {
                    self.disk.write_ahead(key);
                    None
                }
                Output::Event(event) => {
                    let at = Duration::from_micros(at);
                    shared.events.push(NodeEvent { at, node: me, event });
                    None
                }
            };
            if let Some(StreamEvent::Sent(stream, bytes)) = event {
                let now = self.clock.read(at);
                let node = self.node.as_mut().expect("the node was just polled");
                node.stream_sent(now, stream, bytes);
            }
        }
    }

    fn on_disk(&mut self, at: u64, progress: Progress, shared: &mut Shared<P::Event>) {
        match progress {
            Progress::Ended(receipts, outcome) => {
                for receipt in receipts {
                    self.add_to_trace(at, 4, receipt.0);
                    self.turn(at, shared, |node, now| node.stored(now, receipt, outcome));
                }
            }
            Progress::NeedsFlush => {
                let flush = Input::Flush { generation: self.generation };
                self.net(at, shared).0.later(Flush::DELAY.as_micros() as u64, flush);
            }
            Progress::Appended => {}
        }
    }

    /// Returns the node's next deadline, in virtual time.
    fn due(&self) -> Option<u64> {
        let (mono, _) = self.node.as_ref()?.deadline()?;
        Some(self.clock.when(mono))
    }

    /// Returns when the process next runs if no further input arrives. On a slow CPU, that is when
    /// the next job completes.
    fn next(&self) -> Option<u64> {
        let Some(slow) = &self.slow else { return self.due() };
        let job = slow.next(self.held.front().map(|entry| entry.at), self.due())?;
        Some(job.done.min(slow.until))
    }

    /// Schedules a wake-up for the node's next deadline, unless an earlier one is pending.
    /// Superseded wake-ups become stale.
    pub(crate) fn set_alarm(&mut self, shared: &mut Shared<P::Event>) {
        let Some(due) = self.paused.or_else(|| self.next()) else { return };
        let due = due.max(shared.wheel.edge());
        if self.wake.is_none_or(|wake| due < wake) {
            self.wake = Some(due);
            let (mut net, _) = self.net(due, shared);
            net.at(due, net.me, Input::Wake);
        }
    }

    fn net<'a>(
        &'a mut self,
        at: u64,
        shared: &'a mut Shared<P::Event>,
    ) -> (NetContext<'a>, &'a mut Streams) {
        let net = NetContext {
            me: self.me,
            at,
            network: &shared.network,
            bottlenecks: &mut shared.bottlenecks,
            wheel: &mut shared.wheel,
            rng: &mut self.rng,
            uplink: &mut self.uplink,
            count: &mut self.count,
            traffic: &mut self.traffic,
            send_tap: &mut shared.send_tap,
        };
        (net, &mut self.streams)
    }

    fn add_to_trace(&mut self, at: u64, kind: u64, detail: u64) {
        self.trace = mix(mix(self.trace ^ at) ^ kind) ^ detail;
    }
}

/// Returns the source address of a connection, with a port in the initiator's ephemeral range
/// (Linux: 32,768 to 60,999).
fn ephemeral(ip: IpAddr, end: End) -> SocketAddr {
    SocketAddr::new(ip, 32_768 + (end.number % 28_232) as u16)
}

fn digest(bytes: &[u8]) -> u64 {
    bytes.chunks(8).fold(bytes.len() as u64, |hash, chunk| {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        mix(hash ^ u64::from_le_bytes(word))
    })
}
