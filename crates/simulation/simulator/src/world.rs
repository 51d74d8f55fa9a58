//! An engine that runs complete nodes over simulated links, in virtual time.
//!
//! Time advances bucket by bucket, and a bucket is no wider than the minimum latency. Within a
//! bucket, each node processes its inputs and timers in isolation, because whatever it sends
//! arrives in a later bucket. Faults and commands are applied between buckets. The order of nodes
//! within a bucket is therefore irrelevant, and the same seed gives the same
//! [`trace`](World::trace).

mod bottleneck;
mod disk;
mod host;
mod net;
mod network_faults;
mod slow;
mod streams;
#[cfg(test)]
mod tests;
mod traffic;
mod writer;

use crate::links::{GROUP, HostStatus, LinkModel, Links, Network, PORT};
use crate::sort_by_key;
use crate::wheel::{Entry, Wheel};
use bottleneck::Bottlenecks;
use bruit_node::{Node, Now, Output};
use bruit_proto::{Context, PeerId, Protocol, Rng, Time, Wire, mix};
use host::Host;
use net::Input;
use slow::Slow;
use std::net::SocketAddr;
use std::time::Duration;

pub use disk::Disk;
pub use traffic::Traffic;

/// The maximum bucket width, in microseconds. Wider buckets would make the timing of faults too
/// coarse.
const MAX_BUCKET_WIDTH: u32 = 1_000;
/// How often [`World::run_until`] checks its condition while no node emits events.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Returns the name of node `i`. The first thousand names are eight bytes long.
pub fn name(i: u32) -> String {
    format!("node-{i:03}")
}

/// Returns the id of node `i`.
pub fn id(i: u32) -> PeerId {
    PeerId::named(&name(i))
}

/// The parameters of a process that is being started.
#[derive(Debug)]
pub struct ProcessStart<'a> {
    /// The index of the host.
    pub node: u32,
    /// The number of processes that this host has started before.
    pub life: u32,
    /// A number unique to this process, used as its RNG seed and its session id.
    pub seed: u64,
    /// The address that the process listens on.
    pub address: SocketAddr,
    /// The multicast group address, if multicast is enabled.
    pub group: Option<SocketAddr>,
    /// The host's disk, with the data persisted by earlier processes.
    pub disk: &'a Disk,
}

/// An event that a node emitted to its application.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeEvent<E> {
    /// The virtual time of the event.
    pub at: Duration,
    /// The index of the node.
    pub node: u32,
    /// The event itself.
    pub event: E,
}

/// The state shared by all hosts: the event queue, the network and the emitted events.
pub(crate) struct Shared<E> {
    wheel: Wheel<Input>,
    network: Network,
    bottlenecks: Bottlenecks,
    events: Vec<NodeEvent<E>>,
    log: Option<Vec<(u64, String)>>,
    /// Whether the log includes packets.
    packets: bool,
    tap: Option<Tap>,
    send_tap: Option<SendTap>,
    now: u64,
}

impl<E> Shared<E> {
    fn log(&mut self, line: impl FnOnce() -> String) {
        self.log_at(self.now, line);
    }

    fn log_at(&mut self, at: u64, line: impl FnOnce() -> String) {
        if let Some(log) = &mut self.log {
            log.push((at, line()));
        }
    }
}

/// A callback for every datagram delivered to a process: the time, the source host, the destination
/// host and the bytes.
type Tap = Box<dyn FnMut(Duration, u32, u32, &[u8])>;
/// A callback for every datagram sent to another host: the send time, the arrival time (`None` if
/// it is lost), the source host and the destination host. Times are in microseconds of virtual
/// time.
type SendTap = Box<dyn FnMut(u64, Option<u64>, u32, u32)>;
/// A callback that returns whether an output of a node takes effect.
type OutputFilter<E> = Box<dyn FnMut(&Output<E>) -> bool>;
type Make<P> = Box<dyn FnMut(ProcessStart<'_>) -> Node<P>>;

/// A simulated cluster: hosts, the links between them, and a virtual clock.
#[doc(alias = "simulator")]
pub struct World<P: Protocol> {
    seed: u64,
    hosts: Vec<Host<P>>,
    shared: Shared<P::Event>,
    make: Make<P>,
    bucket: Vec<Entry<Input>>,
    /// Whether the nodes of a bucket run in descending order. This must not affect the outcome,
    /// which a test verifies.
    pub reversed: bool,
}

impl<P: Protocol> World<P>
where
    P::Message: Wire,
{
    /// Creates a world of `n` hosts with no running processes. `make` builds the node for each
    /// process that is started.
    ///
    /// # Panics
    /// If the minimum latency is below 100 µs.
    pub fn new(
        n: u32,
        seed: u64,
        links: Links,
        make: impl FnMut(ProcessStart<'_>) -> Node<P> + 'static,
    ) -> Self {
        assert!(
            links.floor_us >= 100,
            "the minimum latency must be at least 100 µs, or buckets become too narrow"
        );
        let wheel = Wheel::new(u64::from(links.floor_us.min(MAX_BUCKET_WIDTH)));
        let network = Network { links: LinkModel::new(links), ..Network::default() };
        let shared = Shared {
            wheel,
            network,
            bottlenecks: Bottlenecks::default(),
            events: Vec::new(),
            log: None,
            packets: false,
            tap: None,
            send_tap: None,
            now: 0,
        };
        let mut world = World {
            seed,
            hosts: Vec::new(),
            shared,
            make: Box::new(make),
            bucket: Vec::new(),
            reversed: false,
        };
        for _ in 0..n {
            world.add();
        }
        world
    }

    /// Adds a host and returns its index.
    pub fn add(&mut self) -> u32 {
        let i = self.hosts.len() as u32;
        self.hosts.push(Host::new(i, self.seed));
        let network = &mut self.shared.network;
        network.hosts.push(HostStatus::Down);
        network.ports.push(PORT);
        network.clogs.push(0);
        network.cuts.grow(self.hosts.len());
        i
    }

    /// Returns the number of hosts.
    pub fn len(&self) -> u32 {
        self.hosts.len() as u32
    }

    /// Returns `true` if there are no hosts.
    pub fn is_empty(&self) -> bool {
        self.hosts.is_empty()
    }

    /// Returns the virtual time since the world was created.
    pub fn now(&self) -> Duration {
        Duration::from_micros(self.shared.now)
    }

    /// Returns the monotonic time of the process on host `i`.
    pub fn monotonic(&self, i: u32) -> Time {
        self.hosts[i as usize].clock.read(self.shared.now).mono
    }

    /// Returns `true` if host `i` has a process, even a paused one.
    pub fn is_up(&self, i: u32) -> bool {
        self.hosts[i as usize].node.is_some()
    }

    /// Returns `true` if the process on host `i` is paused.
    pub fn is_paused(&self, i: u32) -> bool {
        self.hosts[i as usize].paused.is_some()
    }

    /// Returns `true` if host `i` is [suspended](World::suspend).
    pub fn is_suspended(&self, i: u32) -> bool {
        self.hosts[i as usize].suspended_at.is_some()
    }

    /// Returns the number of processes that host `i` has started.
    pub fn start_count(&self, i: u32) -> u32 {
        self.hosts[i as usize].generation
    }

    /// Returns the node on host `i`.
    ///
    /// # Panics
    /// If no process is running on the host. The same applies to every method that needs a node.
    pub fn node(&self, i: u32) -> &Node<P> {
        self.hosts[i as usize]
            .node
            .as_ref()
            .unwrap_or_else(|| panic!("no process runs on host {i}"))
    }

    /// Returns the protocol of the node on host `i`.
    pub fn protocol(&self, i: u32) -> &P {
        self.node(i).protocol()
    }

    /// Returns the address of host `i`.
    pub fn address(&self, i: u32) -> SocketAddr {
        self.shared.network.address(i)
    }

    /// Returns the traffic counters of host `i`.
    pub fn traffic(&self, i: u32) -> Traffic {
        self.hosts[i as usize].traffic
    }

    /// Returns the traffic counters summed over all hosts.
    pub fn total_traffic(&self) -> Traffic {
        self.hosts.iter().fold(Traffic::default(), |sum, host| sum + host.traffic)
    }

    /// Returns the number of connections of host `i`.
    pub fn streams(&self, i: u32) -> usize {
        self.hosts[i as usize].streams.len()
    }

    /// Returns the disk of host `i`.
    ///
    /// A clone is a backup. To restore it, assign it here while the host has no process:
    /// `*world.disk(i) = backup`.
    pub fn disk(&mut self, i: u32) -> &mut Disk {
        &mut self.hosts[i as usize].disk
    }

    /// Returns a hash of every input delivered to any process so far.
    pub fn trace(&self) -> u64 {
        self.hosts.iter().fold(0, |hash, host| mix(hash ^ host.trace))
    }

    /// Starts a process on host `i`, unless one is already running.
    pub fn start(&mut self, i: u32) {
        if self.is_up(i) {
            return;
        }
        let now = self.shared.now;
        let host = &mut self.hosts[i as usize];
        host.disk.open();
        let life = host.generation;
        let mut rng = Rng::named(self.seed, PeerId(u64::from(i)), &format!("life {life}"));
        // Each process gets a random monotonic epoch, so that code that compares two nodes' times
        // cannot work by accident.
        host.clock.restart(now, rng.below(u32::MAX).into());
        let address = self.shared.network.address(i);
        let group = (self.shared.network.segments > 0).then_some(GROUP);
        let start =
            ProcessStart { node: i, life, seed: rng.bits(), address, group, disk: &host.disk };
        let node = (self.make)(start);
        self.shared.network.hosts[i as usize] = HostStatus::Up;
        self.shared.log(|| format!("{i} starts"));
        self.hosts[i as usize].start(now, node, &mut self.shared);
    }

    /// Kills the process on host `i` without a graceful leave. The host then refuses connections.
    pub fn kill(&mut self, i: u32) {
        self.shared.log(|| format!("{i} is killed"));
        self.shared.network.hosts[i as usize] = HostStatus::Down;
        self.hosts[i as usize].stop(self.shared.now, &mut self.shared);
    }

    /// Ends the process on host `i` in order: its pending writes reach the disk. Returns its node,
    /// if one was running.
    pub fn stop(&mut self, i: u32) -> Option<Node<P>> {
        self.shared.log(|| format!("{i} exits"));
        self.shared.network.hosts[i as usize] = HostStatus::Down;
        self.hosts[i as usize].exit(self.shared.now, &mut self.shared)
    }

    /// Cuts the power to host `i`. Its process ends and the host stops responding.
    pub fn unplug(&mut self, i: u32) {
        self.shared.log(|| format!("{i} is unplugged"));
        self.kill_silently(i);
        self.hosts[i as usize].cut_power();
        self.shared.network.hosts[i as usize] = HostStatus::Gone;
    }

    fn kill_silently(&mut self, i: u32) {
        self.hosts[i as usize].streams.forget();
        self.hosts[i as usize].stop(self.shared.now, &mut self.shared);
    }

    /// Erases the disk of host `i`.
    pub fn wipe(&mut self, i: u32) {
        self.hosts[i as usize].disk = Disk::default();
    }

    /// Pauses the process on host `i` for `span`. Inputs that arrive in the meantime are queued.
    pub fn pause(&mut self, i: u32, span: Duration) {
        let until = self.edge_after(span);
        self.shared.log(|| format!("{i} is paused for {span:?}"));
        let host = &mut self.hosts[i as usize];
        if host.node.is_some() {
            host.paused = Some(host.paused.map_or(until, |p| p.max(until)));
            host.set_alarm(&mut self.shared);
        }
    }

    /// Slows the CPU of host `i` for `span`: each datagram, stream segment or timer wake-up takes
    /// `service` to process. Inputs wait in the meantime, and the socket buffer drops datagrams
    /// beyond `queue`.
    pub fn slow(&mut self, i: u32, service: Duration, queue: u32, span: Duration) {
        let now = self.shared.now;
        let until = self.edge_after(span);
        self.shared.log(|| format!("{i} takes {service:?} for each event, for {span:?}"));
        let host = &mut self.hosts[i as usize];
        host.slow =
            Some(Slow::new(host.slow, now, service.as_micros() as u64, queue as usize, until));
        host.set_alarm(&mut self.shared);
    }

    /// Ends any pause or slowdown of host `i` immediately.
    pub fn resume(&mut self, i: u32) {
        let now = self.shared.now;
        let host = &mut self.hosts[i as usize];
        host.paused = host.paused.map(|_| now);
        if let Some(slow) = &mut host.slow {
            slow.until = now;
        }
        host.set_alarm(&mut self.shared);
    }

    /// Suspends host `i`, like a laptop, until it [wakes](World::wake) or its process ends. Does
    /// nothing if it has no process.
    ///
    /// The host runs nothing, and is silent: unlike in a pause, datagrams are lost and connections
    /// are not accepted.
    pub fn suspend(&mut self, i: u32) {
        if self.is_up(i) && !self.is_suspended(i) {
            self.shared.log(|| format!("{i} is suspended"));
            self.shared.network.hosts[i as usize] = HostStatus::Gone;
            self.hosts[i as usize].suspended_at = Some(self.monotonic(i));
        }
    }

    /// Wakes host `i` if it is suspended. Its wall clock is right, and its node's time includes the
    /// suspend, as with the real driver, which takes it from the boot clock.
    pub fn wake(&mut self, i: u32) {
        if let Some(suspended_at) = self.hosts[i as usize].suspended_at.take() {
            self.shared.log(|| format!("{i} wakes"));
            self.shared.network.hosts[i as usize] = HostStatus::Up;
            self.hosts[i as usize].end_suspend(suspended_at, &mut self.shared);
        }
    }

    /// Wakes host `i` like a virtual machine whose kernel has not noticed that it was frozen. Its
    /// wall clock is right, but no time has passed for its node.
    pub fn thaw(&mut self, i: u32) {
        let host = &mut self.hosts[i as usize];
        if let Some(suspended_at) = host.suspended_at {
            host.clock.restart(self.shared.now, suspended_at.0);
            self.wake(i);
        }
    }

    /// Changes the port of host `i`, so that its next process has a different address.
    pub fn move_to(&mut self, i: u32, port: u16) {
        self.shared.network.ports[i as usize] = port;
    }

    /// Makes the clocks of host `i` gain `ppm` microseconds per second.
    pub fn drift(&mut self, i: u32, ppm: i32) {
        let host = &mut self.hosts[i as usize];
        host.clock.drift(self.shared.now, ppm);
        host.set_alarm(&mut self.shared);
    }

    /// Steps the wall clock of host `i` by `milliseconds`.
    pub fn step(&mut self, i: u32, milliseconds: i64) {
        self.hosts[i as usize].clock.step(self.shared.now, milliseconds);
    }

    /// Sets the number of IP multicast segments for processes started afterwards. Host `i` is on
    /// segment `i % segments`, and zero disables multicast. Each host on the sender's segment
    /// receives or loses a multicast independently.
    pub fn set_segments(&mut self, segments: u32) {
        self.shared.network.segments = segments;
    }

    /// Runs a command on node `i`, as its application would.
    pub fn command<R>(&mut self, i: u32, f: impl FnOnce(&mut P, &mut Context<'_, P>) -> R) -> R {
        self.hosts[i as usize]
            .command(self.shared.now, &mut self.shared, |node, now| node.command(now, f))
    }

    /// Calls `f` on node `i`, as a driver would, to feed it an input or change a setting that the
    /// world does not model.
    pub fn entry<R>(&mut self, i: u32, f: impl FnOnce(&mut Node<P>, Now) -> R) -> R {
        self.hosts[i as usize].command(self.shared.now, &mut self.shared, f)
    }

    /// Registers the address of host `of` as a contact on node `i`, and returns the contact's id.
    pub fn contact(&mut self, i: u32, of: u32) -> PeerId {
        let address = self.address(of);
        self.hosts[i as usize]
            .command(self.shared.now, &mut self.shared, |node, _| node.contact(address))
    }

    /// Advances virtual time by `span`, rounded up to a bucket boundary.
    pub fn run(&mut self, span: Duration) {
        let end = self.edge_after(span);
        while self.bucket(end) {}
    }

    /// Runs until `done` returns `true`, for at most `span`. Returns the elapsed time, or `None` on
    /// timeout.
    ///
    /// `done` is called after each bucket in which a node emitted an event, and every 100 ms.
    pub fn run_until(
        &mut self,
        span: Duration,
        mut done: impl FnMut(&mut Self) -> bool,
    ) -> Option<Duration> {
        let start = self.shared.now;
        let end = self.edge_after(span);
        let since = |world: &Self| Duration::from_micros(world.shared.now - start);
        if done(self) {
            return Some(Duration::ZERO);
        }
        while self.shared.now < end {
            let next = self.edge_after(POLL_INTERVAL).min(end);
            let events = self.shared.events.len();
            while self.bucket(next) && self.shared.events.len() == events {}
            if done(self) {
                return Some(since(self));
            }
        }
        None
    }

    /// Takes the events emitted since the last call, sorted by time and then by node.
    pub fn take_events(&mut self) -> Vec<NodeEvent<P::Event>> {
        let mut events = std::mem::take(&mut self.shared.events);
        sort_by_key(&mut events, |t| (t.at, t.node));
        events
    }

    /// Calls `tap` for every datagram delivered from now on, with the time, the source host, the
    /// destination host and the bytes.
    pub fn tap(&mut self, tap: impl FnMut(Duration, u32, u32, &[u8]) + 'static) {
        self.shared.tap = Some(Box::new(tap));
    }

    /// Calls `tap` for every datagram sent to another host from now on, with the send time, the
    /// arrival time (`None` if it is lost), the source host and the destination host. Times are in
    /// microseconds of virtual time.
    pub fn tap_sends(&mut self, tap: impl FnMut(u64, Option<u64>, u32, u32) + 'static) {
        self.shared.send_tap = Some(Box::new(tap));
    }

    /// Discards the outputs of the current process on host `i` for which `filter` returns `false`.
    /// Followed by [`kill`](World::kill), this simulates a crash between two sends of one turn.
    pub fn filter_outputs(
        &mut self,
        i: u32,
        filter: impl FnMut(&Output<P::Event>) -> bool + 'static,
    ) {
        self.hosts[i as usize].output_filter = Some(Box::new(filter));
    }

    /// Starts logging process starts and faults. If `packets` is `true`, every received packet is
    /// logged too.
    pub fn record(&mut self, packets: bool) {
        self.shared.log = Some(Vec::new());
        self.shared.packets = packets;
    }

    /// Takes the lines logged since the last call, each with its time.
    pub fn take_log(&mut self) -> Vec<(Duration, String)> {
        let lines = self.shared.log.as_mut().map(std::mem::take).unwrap_or_default();
        lines.into_iter().map(|(at, line)| (Duration::from_micros(at), line)).collect()
    }

    fn edge_after(&self, span: Duration) -> u64 {
        let end = self.shared.now.saturating_add(span.as_micros() as u64);
        end.next_multiple_of(self.shared.wheel.width())
    }

    /// Runs the next non-empty bucket that starts before `end`. Returns `false` if there is none.
    fn bucket(&mut self, end: u64) -> bool {
        self.shared.bottlenecks.commit(self.shared.now);
        let mut bucket = std::mem::take(&mut self.bucket);
        let start = self.shared.wheel.take(end, &mut bucket);
        self.shared.now = start.map_or(end, |start| start + self.shared.wheel.width());
        if let Some(start) = start {
            if self.reversed {
                // The sort is stable, so each node's entries stay in order.
                sort_by_key(&mut bucket, |e| std::cmp::Reverse(e.to));
            }
            let mut entries = bucket.drain(..).peekable();
            while let Some(to) = entries.peek().map(|e| e.to) {
                let of_node = std::iter::from_fn(|| entries.next_if(|e| e.to == to));
                self.hosts[to as usize].run_bucket(start, of_node, &mut self.shared);
            }
            self.shared.bottlenecks.commit(start);
        }
        self.bucket = bucket;
        start.is_some()
    }
}
