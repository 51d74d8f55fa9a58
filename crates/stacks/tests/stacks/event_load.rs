//! Events under load, on complete nodes with real encodings, frame limits and disks.

use crate::cluster::world::{self, Hosts, lossy_udp};
use crate::cluster::{MS, Process, SECOND};
use crate::effort;
use bruit_proto::Duration;
use bruit_sim::{Links, World};
use bruit_stacks::events::{Counters, Filter, MaxRate, Refused, UserEvent};
use bruit_stacks::{CoreConfig, Event, Spread, Stack};
use std::cell::Cell;
use std::rc::Rc;

fn rate(per_second: u32) -> MaxRate {
    MaxRate::new(per_second).expect("the rate is valid")
}

struct Cluster {
    world: World<Stack>,
    /// When each event was published. Its payload starts with its index in this list.
    published: Vec<Duration>,
    /// Which events each node has delivered.
    delivered: Vec<Vec<bool>>,
    latencies: Vec<Duration>,
}

fn core(mut process: Process, rate: MaxRate) -> Stack {
    process.config.events.max_rate = Some(rate);
    process.full()
}

impl Cluster {
    /// Returns `n` unencrypted nodes without disks.
    fn new(n: u32, rate: MaxRate) -> Cluster {
        Cluster::of(Hosts::plaintext(n, 1).build(move |process| core(process, rate)))
    }

    fn of(mut world: World<Stack>) -> Cluster {
        let n = world.len();
        world::start_all(&mut world, 0..n, 0);
        world.run(10 * SECOND);
        Cluster {
            world,
            published: Vec::new(),
            delivered: vec![Vec::new(); n as usize],
            latencies: Vec::new(),
        }
    }

    fn set_loss(&mut self, percent: u32) {
        self.world.set_links(Links { loss_ppm: percent * 10_000, ..Links::default() });
    }

    /// Publishes an event with a 64-byte payload, which must not be throttled.
    fn publish(&mut self, origin: u32) {
        let mut payload = [0; 64];
        payload[..4].copy_from_slice(&(self.published.len() as u32).to_be_bytes());
        self.published.push(self.world.now());
        self.world.command(origin, |core, cx| {
            assert_eq!(core.events().throttle_delay(cx.now, 1), None, "node {origin} is throttled");
            core.event(cx, "x", &payload, Filter::all()).unwrap();
        });
    }

    /// Publishes `per_ms` events in each of `millis` milliseconds, from the first `origins` nodes
    /// in turn.
    fn load(&mut self, origins: u32, per_ms: u32, millis: u32) {
        for _ in 0..millis {
            (0..per_ms).for_each(|_| self.publish(self.published.len() as u32 % origins));
            self.run(MS);
        }
    }

    fn run(&mut self, span: Duration) {
        self.world.run(span);
        for emitted in self.world.take_events() {
            let Event::Delivered(event) = emitted.event else { continue };
            let index = u32::from_be_bytes(event.payload[..4].try_into().unwrap()) as usize;
            let delivered = &mut self.delivered[emitted.node as usize];
            delivered.resize(self.published.len(), false);
            assert!(
                !std::mem::replace(&mut delivered[index], true),
                "node {} delivered event {index} twice",
                emitted.node
            );
            self.latencies.push(emitted.at - self.published[index]);
        }
    }

    /// Returns the number of events that node `i` has not delivered, and the number that it has
    /// counted as missed.
    fn undelivered(&self, i: u32) -> (usize, u64) {
        let delivered = self.delivered[i as usize].iter().filter(|delivered| **delivered).count();
        (self.published.len() - delivered, self.world.protocol(i).events().missed())
    }

    fn assert_all_delivered(&mut self) {
        self.run(5 * SECOND);
        (0..self.world.len()).for_each(|i| assert_eq!(self.undelivered(i), (0, 0), "node {i}"));
    }

    /// Returns the latency that this many thousandths of the deliveries do not exceed.
    fn latency(&mut self, permille: usize) -> Duration {
        self.latencies.sort_unstable();
        self.latencies[(self.latencies.len() - 1) * permille / 1_000]
    }

    /// Runs a load like [`load`](Cluster::load), and returns the bytes and datagrams per event.
    fn cost(&mut self, origins: u32, per_ms: u32, millis: u32) -> (u64, u64) {
        let before = self.world.total_traffic();
        self.load(origins, per_ms, millis);
        let (traffic, events) = (self.world.total_traffic() - before, u64::from(per_ms * millis));
        (traffic.bytes() / events, traffic.packets / events)
    }

    fn counters(&self, i: u32) -> Counters {
        self.world.protocol(i).events().counters()
    }
}

/// Without batching, an event takes 25 kB in 224 datagrams. The windows are full during the
/// measurement.
#[test]
#[ignore = "a benchmark"]
fn batching_halves_the_bytes_per_event() {
    let mut cluster = Cluster::new(64, MaxRate::DEFAULT);
    cluster.load(64, 1, 4_200);
    for origins in [64, 1] {
        let (bytes, datagrams) = cluster.cost(origins, 1, 1_000);
        assert!(
            bytes <= 12_000 && datagrams <= 30,
            "{origins} origins: {bytes} bytes in {datagrams} datagrams"
        );
    }
    assert!(cluster.latency(500) <= 20 * MS && cluster.latency(1_000) <= 80 * MS);
    cluster.assert_all_delivered();
}

#[test]
fn lone_event_after_a_load_is_relayed_at_once() {
    let mut cluster = Cluster::new(64, MaxRate::DEFAULT);
    cluster.load(64, 1, 200);
    cluster.run(200 * MS);
    cluster.latencies.clear();
    let relayed = cluster.counters(7).relayed;
    cluster.publish(7);
    assert_eq!(cluster.counters(7).relayed - relayed, 4);
    cluster.assert_all_delivered();
    assert!(cluster.latency(1_000) <= 8 * MS);
}

/// At the highest default rate, an event must be repaired within two seconds.
#[test]
#[ignore = "a benchmark"]
fn no_event_is_missed_under_load_and_packet_loss() {
    let mut cluster = Cluster::new(64, MaxRate::DEFAULT);
    cluster.set_loss(5);
    cluster.load(64, 2, 4_000);
    cluster.assert_all_delivered();
    assert!(cluster.latency(500) <= 17 * MS && cluster.latency(990) <= 36 * MS);
}

#[test]
fn leaving_node_sends_its_batch() {
    let mut cluster = Cluster::new(5, MaxRate::DEFAULT);
    (0..100).for_each(|_| cluster.publish(0));
    cluster.world.command(0, |core, cx| core.leave(cx));
    let relayed = cluster.counters(0).relayed;
    cluster.publish(0);
    assert!(cluster.counters(0).relayed - relayed > 1, "a later event is not batched");
    cluster.world.kill(0);
    cluster.run(SECOND);
    (1..5).for_each(|i| assert_eq!(cluster.undelivered(i), (0, 0), "node {i}"));
}

#[test]
fn accepted_events_survive_a_crash_of_their_origin() {
    let mut cluster = Cluster::new(5, MaxRate::DEFAULT);
    (0..100).for_each(|_| cluster.publish(0));
    cluster.world.kill(0);
    cluster.run(SECOND);
    (1..5).for_each(|i| assert_eq!(cluster.undelivered(i), (0, 0), "node {i}"));
}

#[test]
#[ignore = "a benchmark"]
fn raised_rate_is_sustained_despite_a_pause() {
    let mut cluster = Cluster::new(5, rate(20_000));
    cluster.load(5, 20, 2_200);
    cluster.world.pause(4, SECOND);
    cluster.load(4, 20, 2_500);
    cluster.assert_all_delivered();
}

#[test]
#[ignore = "a benchmark"]
fn raised_rate_is_sustained_despite_packet_loss() {
    let mut cluster = Cluster::new(5, rate(20_000));
    cluster.load(5, 20, 2_200);
    cluster.set_loss(5);
    cluster.load(5, 20, 4_000);
    cluster.assert_all_delivered();
}

/// The longest list of fingerprints must fit in a frame.
#[test]
fn gap_at_the_old_end_of_the_largest_window_is_repaired() {
    let mut cluster = Cluster::new(2, MaxRate::MAX);
    cluster.load(1, 25, 4);
    cluster.run(SECOND);
    cluster.world.set_links(lossy_udp(100));
    cluster.load(1, 25, 20);
    cluster.set_loss(0);
    cluster.load(1, 25, 2_000);
    cluster.assert_all_delivered();
    assert_eq!(cluster.world.protocol(1).events().store().len(), 50_600);
}

/// Windows converge to the smallest one, and the node that has it counts the events that it cannot
/// receive any more.
#[test]
fn node_with_a_small_window_catches_up_from_large_ones() {
    let mut cluster = Cluster::of(Hosts::plaintext(3, 1).build(|process| {
        let rate = if process.index == 2 { MaxRate::DEFAULT } else { rate(20_000) };
        core(process, rate)
    }));
    cluster.load(3, 1, 100);
    cluster.run(SECOND);
    cluster.world.partition(&[2]);
    cluster.load(2, 20, 500);
    cluster.world.heal();
    cluster.run(20 * SECOND);
    let (undelivered, missed) = cluster.undelivered(2);
    assert!(
        undelivered as u64 == missed && undelivered <= 10_000 - 4_096,
        "{undelivered} undelivered, {missed} missed"
    );
    let digests = [0, 1, 2].map(|i| cluster.world.protocol(i).events().store().digest());
    assert_eq!(digests, [digests[0]; 3]);
}

/// Restarts node 2 with each rate in turn, while its peers store events whose stamps it has
/// dropped.
#[test]
fn restart_with_any_rate_repeats_no_event_and_catches_up() {
    let own_rate = Rc::new(Cell::new(rate(5_000)));
    let shared = Rc::clone(&own_rate);
    let mut cluster = Cluster::of(Hosts::plaintext(3, 1).build(move |process| {
        let rate = if process.index == 2 { shared.get() } else { rate(20_000) };
        core(process, rate)
    }));
    for per_second in effort::sample([20_000, 20_000, 2_000, 20_000]) {
        cluster.load(2, 4, 3_000);
        cluster.world.kill(2);
        cluster.load(2, 4, 200);
        own_rate.set(rate(per_second));
        cluster.world.start(2);
        cluster.assert_all_delivered();
    }
}

#[test]
fn largest_event_fits_an_encrypted_datagram_with_every_protocol() {
    let every = 100 * MS;
    for spread in
        [Spread::default(), Spread::rumor(every), Spread::mail(every), Spread::tree(every)]
    {
        let mut config = CoreConfig { spread, ..CoreConfig::default() };
        config.events.payload = UserEvent::MAX_PAYLOAD;
        let core = move |process| Process { config: config.clone(), ..process }.full();
        let mut cluster = Cluster::of(Hosts::encrypted(8, 1).build(core));
        let name = "n".repeat(UserEvent::MAX_NAME);
        let mut publish = |payload: usize, glob: usize| {
            let filter = Filter::all().node(&"*".repeat(glob)).unwrap();
            cluster.world.command(0, |core, cx| core.event(cx, &name, &vec![0; payload], filter))
        };
        assert_eq!(publish(901, 1), Err(Refused::Payload { size: 901, limit: 900 }));
        assert_eq!(publish(900, 48), Err(Refused::Size(UserEvent::MAX_SIZE + 1)));
        publish(900, 47).unwrap();
        cluster.published.push(cluster.world.now());
        cluster.assert_all_delivered();
        assert!(cluster.world.total_traffic().largest <= 1_200);
        assert!((0..8).all(|i| cluster.world.node(i).counters().dropped().too_large == 0));
    }
}
