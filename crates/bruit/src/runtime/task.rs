//! The node's task, which connects a sans-IO [`bruit_node::Node`] to sockets, the clock and the
//! disk. It works with any protocol.
//!
//! Each iteration, or turn, waits for a packet, a command, a connection event, a disk outcome, an
//! incoming connection or the next deadline. It handles a bounded amount of that input, runs the
//! timers that are due, and executes the node's outputs. Nothing else wakes the task.

mod control;

pub(crate) use self::control::ControlMessage;

use crate::runtime::clock::Clock;
use crate::runtime::connection::{Connection, ConnectionContext, ConnectionEvent, EVENT_CAPACITY};
use crate::runtime::disk::{Disk, Outcome};
use crate::runtime::driver::{MapEvent, MapMismatch, Stack, SubscriberEvent};
use crate::runtime::failures::{self, FailureContext};
use crate::runtime::faults::{Direction, InjectedFaults};
use crate::runtime::platform::Platform;
use crate::runtime::subscribers::Subscribers;
use crate::runtime::traffic::Meter;
use crate::runtime::transport::{SocketKind, Stream, Transport};
use crate::runtime::watch;
use crate::runtime::write_ahead::WriteAhead;
use bruit_node::{Node, Now, Output};
use bruit_proto::{PeerId, StreamId, Time};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, Sleep, sleep_until};
use tracing::trace;

/// The target of the driver's log lines.
pub(crate) const LOG_TARGET: &str = "bruit::driver";
/// The maximum number of packets read from a socket in one turn, after which timers and other tasks
/// can run.
const MAX_PACKETS_PER_TURN: usize = 64;
/// A turn handles connection events until they have carried this many bytes, or a full queue of
/// them. With one event per turn, a seed that is busy with datagrams would starve its joiners.
const MAX_STREAM_BYTES_PER_TURN: usize = 4 << 10;
/// The task yields after a turn of this length. By its end the next input is often ready, as in the
/// steps of a purge, so the runtime would otherwise not get to poll for I/O.
const LONG_TURN: Duration = Duration::from_millis(1);
/// The shortest time between two reports of a tick, which bounds their cost on a busy node.
pub(crate) const TICK_PRECISION: Duration = Duration::from_millis(250);
/// The number of input sources: the unicast socket, commands, connection events, the disk, the
/// multicast socket, the listener.
const SOURCES: u8 = 6;
/// The size of the receive buffer, which holds any UDP payload.
const RECEIVE_BUFFER_SIZE: usize = 65_536;
/// The pause after `accept` fails, which usually means that the process is out of file descriptors.
const ACCEPT_RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The errors of a send for which the machine has no route, or no source address.
const NO_ROUTE: [ErrorKind; 3] =
    [ErrorKind::NetworkUnreachable, ErrorKind::HostUnreachable, ErrorKind::AddrNotAvailable];

thread_local! {
    /// The receive buffer. It is per thread rather than per node, because a process may run many
    /// nodes.
    static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Inspects the protocol after each turn, for a notification that its own event type has no variant
/// for.
pub(crate) type Inspect<P, E> = Box<dyn FnMut(&P) -> Option<E> + Send>;

/// The parts of the task that depend on the protocol.
pub(crate) struct Hooks<P: Stack, E> {
    pub(crate) map_event: MapEvent<P, E>,
    pub(crate) map_mismatch: MapMismatch<E>,
    pub(crate) is_user_event: fn(&E) -> bool,
    pub(crate) inspect: Inspect<P, E>,
    /// Informs the protocol that damaged records were dropped from its log and a marker row was
    /// added.
    pub(crate) on_damage: fn(&mut P, &mut bruit_proto::Context<'_, P>),
    /// Returns whether this node, or the given peer, has announced its leave.
    pub(crate) has_left: fn(&P, Option<PeerId>) -> bool,
    /// Returns whether the node must stop.
    pub(crate) must_stop: fn(&P) -> bool,
}

/// The input that starts a turn.
enum Wake<P: Stack> {
    Packets,
    Control(ControlMessage<P>),
    Report(Option<(StreamId, ConnectionEvent)>),
    Stored(Outcome),
    Damaged,
    WrittenAhead,
    Accepted(io::Result<(Stream, SocketAddr)>),
    Deadline,
}

/// What the task uses besides its sockets.
pub(crate) struct Resources<E: SubscriberEvent> {
    pub(crate) platform: Arc<dyn Platform>,
    pub(crate) faults: InjectedFaults,
    pub(crate) disk: Disk,
    pub(crate) write_ahead: WriteAhead<E>,
    pub(crate) subscribers: Arc<Subscribers<E>>,
    pub(crate) meter: Arc<Meter>,
}

pub(crate) struct Task<P: Stack, E: SubscriberEvent> {
    node: Node<P>,
    sockets: Box<dyn Transport>,
    connections: ConnectionContext,
    streams: BTreeMap<StreamId, Connection>,
    reports: mpsc::Receiver<(StreamId, ConnectionEvent)>,
    commands: mpsc::Receiver<ControlMessage<P>>,
    hooks: Hooks<P, E>,
    subscribers: Arc<Subscribers<E>>,
    faults: InjectedFaults,
    disk: Disk,
    write_ahead: WriteAhead<E>,
    pub(crate) clock: Arc<Clock>,
    /// When timers have last run, to within [`TICK_PRECISION`].
    pub(crate) ticks: watch::Sender<Instant>,
    /// The suspended time that has been reported to the node.
    suspended: Duration,
    /// The index of the input source to poll next.
    next_source: u8,
    timer: Pin<Box<Sleep>>,
    armed: Option<Instant>,
    accept_at: Option<Instant>,
}

impl<P: Stack, E: SubscriberEvent> Task<P, E> {
    pub(crate) fn new(
        sockets: Box<dyn Transport>,
        node: Node<P>,
        commands: mpsc::Receiver<ControlMessage<P>>,
        hooks: Hooks<P, E>,
        resources: Resources<E>,
    ) -> Task<P, E> {
        let Resources { platform, faults, disk, write_ahead, subscribers, meter } = resources;
        let (report_sender, reports) = mpsc::channel(EVENT_CAPACITY);
        let clock = Arc::new(Clock::start(Arc::clone(&platform)));
        let connections = ConnectionContext { reports: report_sender, meter, platform };
        Task {
            node,
            sockets,
            connections,
            streams: BTreeMap::new(),
            reports,
            commands,
            hooks,
            subscribers,
            faults,
            disk,
            write_ahead,
            clock,
            ticks: watch::Sender::new(Instant::now()),
            suspended: Duration::ZERO,
            next_source: 0,
            timer: Box::pin(sleep_until(Instant::now())),
            armed: None,
            accept_at: None,
        }
    }

    /// Runs the node from the signal `start` until the last handle is dropped.
    pub(crate) async fn run(mut self, start: oneshot::Receiver<()>) {
        let Ok(()) = start.await else { return };
        poll_fn(|cx| self.sockets.poll_writable(cx)).await;
        let now = self.now();
        self.node.report_failures();
        self.node.start(now);
        let mut more = false;
        loop {
            self.execute_outputs();
            self.publish_mismatches();
            self.log_failures();
            if self.must_stop() {
                return self.write_ahead.settle().await;
            }
            let is_due = self.is_due();
            if more || is_due {
                tokio::task::yield_now().await;
            }
            let wake = poll_fn(|cx| self.poll_wake(cx, is_due)).await;
            let started = Instant::now();
            more = match wake {
                // Read multicast first, so that gossip copies of the same events are recognised as
                // duplicates.
                Wake::Packets => {
                    self.receive_packets(SocketKind::Multicast)
                        | self.receive_packets(SocketKind::Unicast)
                }
                Wake::Control(first) => match self.handle_controls(first, started) {
                    Some(ControlMessage::Finish) => return self.write_ahead.settle().await,
                    Some(ControlMessage::Pause { paused, until }) => {
                        let _ = paused.send(());
                        let _ = until.await;
                        self.receive_packets(SocketKind::Unicast)
                    }
                    _ => false,
                },
                Wake::Report(report) => report.is_some_and(|first| self.handle_reports(first)),
                Wake::Stored((receipt, outcome)) => {
                    let now = self.now();
                    self.node.stored(now, receipt, outcome);
                    false
                }
                Wake::Damaged => {
                    let now = self.now();
                    self.node.command(now, self.hooks.on_damage);
                    false
                }
                Wake::Accepted(result) => self.accept(result),
                Wake::WrittenAhead => false,
                Wake::Deadline => {
                    // Timers may have become due during a suspend.
                    self.now();
                    false
                }
            };
            if self.is_due() {
                let now = self.now();
                self.node.tick(now);
                if started >= *self.ticks.borrow() + TICK_PRECISION {
                    self.ticks.send_replace(started);
                }
            }
            more |= started.elapsed() >= LONG_TURN;
        }
    }

    fn must_stop(&self) -> bool {
        (self.hooks.must_stop)(self.node.protocol())
    }

    /// Returns whether the node's deadline has come.
    fn is_due(&self) -> bool {
        self.node.deadline().is_some_and(|(at, _)| self.clock.reach(at, self.suspended))
    }

    /// Polls the inputs before the timer, so that a reply that arrived in time is handled before
    /// its timeout even if the task runs late. The inputs are polled round-robin, so that a flood
    /// on one cannot starve the others.
    fn poll_wake(&mut self, cx: &mut Context<'_>, is_due: bool) -> Poll<Wake<P>> {
        if self.write_ahead.poll_progress(cx).is_ready() {
            return Poll::Ready(Wake::WrittenAhead);
        }
        for _ in 0..SOURCES {
            let wake = match self.next_source {
                0 => self.poll_packets(cx, SocketKind::Unicast),
                1 => (self.commands.poll_recv(cx))
                    .map(|control| Wake::Control(control.unwrap_or(ControlMessage::Finish))),
                2 => self.reports.poll_recv(cx).map(Wake::Report),
                3 if self.disk.poll_marked(cx).is_ready() => Poll::Ready(Wake::Damaged),
                3 => self.disk.poll_outcome(cx).map(Wake::Stored),
                4 => self.poll_packets(cx, SocketKind::Multicast),
                _ => self.poll_accept(cx).map(Wake::Accepted),
            };
            self.next_source = (self.next_source + 1) % SOURCES;
            if wake.is_ready() {
                return wake;
            }
        }
        if is_due {
            return Poll::Ready(Wake::Deadline);
        }
        self.arm();
        match self.armed {
            Some(_) if self.timer.as_mut().poll(cx).is_ready() => {
                self.armed = None;
                Poll::Ready(Wake::Deadline)
            }
            _ => Poll::Pending,
        }
    }

    fn poll_packets(&mut self, cx: &mut Context<'_>, kind: SocketKind) -> Poll<Wake<P>> {
        self.sockets.poll_readable(cx, kind).map(|()| Wake::Packets)
    }

    fn poll_accept(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<(Stream, SocketAddr)>> {
        self.accept_at = self.accept_at.filter(|at| Instant::now() < *at);
        if self.accept_at.is_none() && self.faults.accepts_connections() {
            self.sockets.poll_accept(cx)
        } else {
            Poll::Pending
        }
    }

    /// Reads a batch of packets. Returns whether more may be waiting.
    fn receive_packets(&mut self, kind: SocketKind) -> bool {
        let now = self.now();
        BUFFER.with_borrow_mut(|buffer| {
            buffer.resize(RECEIVE_BUFFER_SIZE, 0);
            for _ in 0..MAX_PACKETS_PER_TURN {
                match self.sockets.receive(kind, buffer) {
                    Ok((n, from)) => self.receive_packet(now, kind, from, &buffer[..n]),
                    Err(e) if e.kind() == ErrorKind::WouldBlock => return false,
                    // An ICMP error for an earlier send. The socket itself still works.
                    Err(_) => self.connections.meter.receive_errors.add(1),
                }
            }
            true
        })
    }

    fn receive_packet(&mut self, now: Now, kind: SocketKind, from: SocketAddr, bytes: &[u8]) {
        if self.faults.drops(from, Direction::In) {
            return self.connections.meter.packets_faulted.add(1);
        }
        trace!(target: LOG_TARGET, %from, bytes = bytes.len(), "packet received");
        self.connections.meter.packets_in.add(1);
        self.connections.meter.packet_bytes_in.add(bytes.len());
        match kind {
            SocketKind::Unicast => self.node.receive(now, from, bytes),
            SocketKind::Multicast => self.node.receive_group(now, from, bytes),
        }
    }

    /// Handles a batch of connection events, starting with `first`.
    ///
    /// Returns whether to yield. During a fast transfer this task and its connection are always
    /// runnable, so the runtime would rarely poll for I/O, and probes would time out while their
    /// replies wait unseen in the UDP socket.
    fn handle_reports(&mut self, first: (StreamId, ConnectionEvent)) -> bool {
        let mut bytes = self.handle_connection_event(first.0, first.1);
        for _ in 1..EVENT_CAPACITY {
            if bytes >= MAX_STREAM_BYTES_PER_TURN {
                break;
            }
            let Ok((stream, report)) = self.reports.try_recv() else { break };
            self.execute_outputs();
            bytes += self.handle_connection_event(stream, report);
        }
        bytes >= MAX_STREAM_BYTES_PER_TURN
    }

    /// Returns the number of bytes that the connection has received or sent.
    fn handle_connection_event(&mut self, stream: StreamId, report: ConnectionEvent) -> usize {
        // Events may still be queued for a stream that the node has dropped.
        if !self.streams.contains_key(&stream) {
            return 0;
        }
        let now = self.now();
        let transferred = match &report {
            ConnectionEvent::Received(bytes) => bytes.len(),
            ConnectionEvent::Sent(n) => *n,
            _ => 0,
        };
        match report {
            ConnectionEvent::Opened => self.node.stream_opened(now, stream),
            ConnectionEvent::Received(bytes) => self.node.stream_receive(now, stream, &bytes),
            ConnectionEvent::Sent(n) => self.node.stream_sent(now, stream, n),
            ConnectionEvent::Ended => self.node.stream_ended(now, stream),
            ConnectionEvent::Failed(why) => self.node.stream_failed(now, stream, why),
        }
        transferred
    }

    fn accept(&mut self, accepted: io::Result<(Stream, SocketAddr)>) -> bool {
        let now = self.now();
        match accepted {
            Ok((socket, from)) => match self.node.stream_accepted(now, from) {
                Some(stream) => {
                    let connection = self.connections.accepted(stream, socket, from);
                    self.streams.insert(stream, connection);
                }
                None => self.connections.meter.streams_refused.add(1),
            },
            Err(_) => {
                self.connections.meter.accept_errors.add(1);
                self.accept_at = Some(Instant::now() + ACCEPT_RETRY_INTERVAL);
            }
        }
        false
    }

    /// Executes the node's pending outputs.
    fn execute_outputs(&mut self) {
        // Without a disk, a batch completes at once. If time advanced here, each completion could
        // start the next step of a long job, and the loop would last until that job ends.
        let mut completed_at = None;
        while let Some(output) = self.node.poll() {
            match output {
                Output::Packet { to, bytes } => {
                    trace!(target: LOG_TARGET, %to, bytes = bytes.len(), "packet sent");
                    self.send(to, &bytes);
                }
                Output::Dial { stream, to } => {
                    // Across an injected partition the attempt hangs until the node times it out.
                    let is_blocked = self.faults.blocks_connections(to);
                    let attempt = if is_blocked {
                        Box::pin(std::future::pending())
                    } else {
                        self.sockets.connect(to)
                    };
                    let connection = self.connections.connect(stream, to, attempt);
                    self.streams.insert(stream, connection);
                }
                Output::Write { stream, bytes } => {
                    if let Some(connection) = self.streams.get(&stream) {
                        connection.write(&bytes);
                    }
                }
                Output::Shut { stream } => {
                    if let Some(connection) = self.streams.get(&stream) {
                        connection.shut();
                    }
                }
                Output::Drop { stream } => drop(self.streams.remove(&stream)),
                Output::Persist { receipt, batch, flush } => {
                    if let Some(outcome) = self.disk.persist(receipt, batch, flush) {
                        let now = *completed_at.get_or_insert_with(|| self.now());
                        self.node.stored(now, receipt, outcome);
                    }
                }
                Output::WriteAhead(key) => self.write_ahead.write(&key),
                Output::Event(event) => {
                    if let Some(event) = (self.hooks.map_event)(self.node.protocol(), event) {
                        self.publish(event);
                    }
                }
            }
        }
        if let Some(event) = (self.hooks.inspect)(self.node.protocol()) {
            self.publish(event);
        }
        self.publish_held();
    }

    fn publish(&mut self, event: E) {
        if let Some(event) = self.write_ahead.admit(event) {
            self.subscribers.publish(&event);
        }
    }

    /// Publishes the events whose write-ahead keys have been written.
    fn publish_held(&mut self) {
        while let Some(event) = self.write_ahead.release() {
            self.subscribers.publish(&event);
        }
    }

    fn log_failures(&mut self) {
        while let Some(failure) = self.node.next_failure() {
            let peer_name = failure.peer.and_then(|peer| self.node.name(peer));
            let has_left = (self.hooks.has_left)(self.node.protocol(), failure.peer);
            failures::log(
                &failure,
                &FailureContext { peer_name, has_left, uptime: self.clock.now().since(Time::ZERO) },
            );
        }
    }

    /// Publishes the configuration mismatches that the node has detected.
    fn publish_mismatches(&mut self) {
        while let Some((address, why)) = self.node.next_mismatch() {
            if let Some(event) = (self.hooks.map_mismatch)(address, why) {
                self.subscribers.publish(&event);
            }
        }
    }

    /// Sends a datagram. If the operating system refuses it, that is counted and treated as packet
    /// loss.
    fn send(&mut self, to: SocketAddr, bytes: &[u8]) {
        let meter = &self.connections.meter;
        if self.faults.drops(to, Direction::Out) {
            return meter.packets_faulted.add(1);
        }
        match self.sockets.send(bytes, to) {
            Ok(n) => {
                meter.packets_out.add(1);
                meter.packet_bytes_out.add(n);
            }
            Err(e) if is_too_large(&e) => {
                meter.packets_too_large.add(1);
                self.node.packet_too_large(to, bytes.len());
            }
            Err(e) => {
                meter.packets_refused.add(1);
                if NO_ROUTE.contains(&e.kind()) {
                    self.node.packet_unroutable(to);
                }
            }
        }
    }

    /// Sets the timer to the earliest of the node's deadline, the next `accept` retry and the
    /// write-ahead deadline.
    fn arm(&mut self) {
        let due = self.node.deadline().map(|(at, _)| self.clock.instant_with(at, self.suspended));
        let at = due.into_iter().chain(self.accept_at).chain(self.write_ahead.deadline()).min();
        if let Some(at) = at
            && self.armed != Some(at)
        {
            // After a `reset` to a later time, tokio would still wake the thread at the earlier
            // one, such as the timeout of every answered probe.
            self.timer.set(sleep_until(at));
        }
        self.armed = at;
    }

    /// Reads the clocks. A suspend is reported to the node at once, so that not even a read sees
    /// the state from before it.
    fn now(&mut self) -> Now {
        let suspended = self.clock.suspended();
        let now = Now {
            mono: self.clock.now_with(suspended),
            wall: self.connections.platform.wall_clock(),
        };
        if suspended > self.suspended {
            self.node.resume(now, suspended - self.suspended);
            self.suspended = suspended;
        }
        now
    }
}

impl<P: Stack, E: SubscriberEvent> Drop for Task<P, E> {
    fn drop(&mut self) {
        self.publish_held();
        self.subscribers.close();
    }
}

/// The error code for an oversized datagram, which has no [`ErrorKind`].
#[cfg(unix)]
const EMSGSIZE: i32 = libc::EMSGSIZE;
#[cfg(not(unix))]
const EMSGSIZE: i32 = 10_040;

fn is_too_large(error: &io::Error) -> bool {
    error.raw_os_error() == Some(EMSGSIZE)
}
