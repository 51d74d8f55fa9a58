//! Events under load, on complete nodes with real encodings, frame limits and disks.

use crate::effort;
use crate::harness::bare;
use bruit_cluster::{Cluster, MS, Process, SECOND, lossy_udp};
use bruit_proto::Duration;
use bruit_sim::Links;
use bruit_stacks::events::{Counters, Filter, MaxRate, Refused, UserEvent};
use bruit_stacks::{CoreConfig, Event, Spread, Stack};

fn rate(per_second: u32) -> MaxRate {
    MaxRate::new(per_second).expect("the rate is valid")
}

/// A cluster, and the events that it has published and delivered.
struct Load {
    cluster: Cluster,
    /// When each event was published. Its payload starts with its index in this list.
    published: Vec<Duration>,
    /// Which events each node has delivered.
    delivered: Vec<Vec<bool>>,
    latencies: Vec<Duration>,
}

fn core(mut process: Process, rate: MaxRate) -> Stack {
    process.config.events.max_rate = Some(rate);
    bare(process)
}

impl Load {
    /// Returns `n` unencrypted library nodes.
    fn new(n: u32, rate: MaxRate) -> Load {
        Load::with_rates(n, move |_| rate)
    }

    fn with_rates(n: u32, rate: impl Fn(u32) -> MaxRate + 'static) -> Load {
        let node = move |process: Process| {
            let rate = rate(process.host);
            core(process, rate)
        };
        Load::on(Cluster::builder(n).encrypted(false).nodes(node).settled())
    }

    fn on(cluster: Cluster) -> Load {
        let delivered = vec![Vec::new(); cluster.len() as usize];
        Load { cluster, published: Vec::new(), delivered, latencies: Vec::new() }
    }

    fn set_loss(&mut self, percent: u32) {
        self.cluster.set_links(Links { loss_ppm: percent * 10_000, ..Links::default() });
    }

    /// Publishes an event with a 64-byte payload, which must not be throttled.
    fn publish(&mut self, origin: u32) {
        let mut payload = [0; 64];
        payload[..4].copy_from_slice(&(self.published.len() as u32).to_be_bytes());
        self.published.push(self.cluster.now());
        self.cluster.command(origin, |core, cx| {
            assert_eq!(core.events().throttle_delay(cx.now, 1), None, "node {origin} is throttled");
            core.event(cx, "x", &payload, Filter::all()).unwrap();
        });
    }

    /// Publishes `per_ms` events in each of `millis` milliseconds, from the first `origins` nodes
    /// in turn.
    fn publish_for(&mut self, origins: u32, per_ms: u32, millis: u32) {
        for _ in 0..millis {
            (0..per_ms).for_each(|_| self.publish(self.published.len() as u32 % origins));
            self.run(MS);
        }
    }

    fn run(&mut self, span: Duration) {
        self.cluster.run(span);
        for emitted in self.cluster.take_events() {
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
        (self.published.len() - delivered, self.cluster.protocol(i).events().missed())
    }

    fn assert_all_delivered(&mut self) {
        self.run(5 * SECOND);
        (0..self.cluster.len()).for_each(|i| assert_eq!(self.undelivered(i), (0, 0), "node {i}"));
    }

    /// Returns the latency that this many thousandths of the deliveries do not exceed.
    fn latency(&mut self, permille: usize) -> Duration {
        self.latencies.sort_unstable();
        self.latencies[(self.latencies.len() - 1) * permille / 1_000]
    }

    /// Like [`publish_for`](Load::publish_for), but returns the bytes and datagrams per event.
    fn cost(&mut self, origins: u32, per_ms: u32, millis: u32) -> (u64, u64) {
        let before = self.cluster.total_traffic();
        self.publish_for(origins, per_ms, millis);
        let (traffic, events) = (self.cluster.total_traffic() - before, u64::from(per_ms * millis));
        (traffic.bytes() / events, traffic.packets / events)
    }

    fn counters(&self, i: u32) -> Counters {
        self.cluster.protocol(i).events().counters()
    }
}

/// Without batching, an event takes 25 kB in 224 datagrams. The windows are full during the
/// measurement.
#[test]
#[ignore = "a benchmark"]
fn batching_halves_the_bytes_per_event() {
    let mut load = Load::new(64, MaxRate::DEFAULT);
    load.publish_for(64, 1, 4_200);
    for origins in [64, 1] {
        let (bytes, datagrams) = load.cost(origins, 1, 1_000);
        assert!(
            bytes <= 12_000 && datagrams <= 30,
            "{origins} origins: {bytes} bytes in {datagrams} datagrams"
        );
    }
    assert!(load.latency(500) <= 20 * MS && load.latency(1_000) <= 80 * MS);
    load.assert_all_delivered();
}

#[test]
fn lone_event_after_a_load_is_relayed_at_once() {
    let mut load = Load::new(64, MaxRate::DEFAULT);
    load.publish_for(64, 1, 200);
    load.run(200 * MS);
    load.latencies.clear();
    let relayed = load.counters(7).relayed;
    load.publish(7);
    assert_eq!(load.counters(7).relayed - relayed, 4);
    load.assert_all_delivered();
    assert!(load.latency(1_000) <= 8 * MS);
}

/// At the highest default rate, an event must be repaired within two seconds.
#[test]
#[ignore = "a benchmark"]
fn no_event_is_missed_under_load_and_packet_loss() {
    let mut load = Load::new(64, MaxRate::DEFAULT);
    load.set_loss(5);
    load.publish_for(64, 2, 4_000);
    load.assert_all_delivered();
    assert!(load.latency(500) <= 17 * MS && load.latency(990) <= 36 * MS);
}

#[test]
fn leaving_node_sends_its_batch() {
    let mut load = Load::new(5, MaxRate::DEFAULT);
    (0..100).for_each(|_| load.publish(0));
    load.cluster.command(0, |core, cx| core.leave(cx));
    let relayed = load.counters(0).relayed;
    load.publish(0);
    assert!(load.counters(0).relayed - relayed > 1, "a later event is not batched");
    load.cluster.kill(0);
    load.run(SECOND);
    (1..5).for_each(|i| assert_eq!(load.undelivered(i), (0, 0), "node {i}"));
}

#[test]
fn accepted_events_survive_a_crash_of_their_origin() {
    let mut load = Load::new(5, MaxRate::DEFAULT);
    (0..100).for_each(|_| load.publish(0));
    load.cluster.kill(0);
    load.run(SECOND);
    (1..5).for_each(|i| assert_eq!(load.undelivered(i), (0, 0), "node {i}"));
}

#[test]
#[ignore = "a benchmark"]
fn raised_rate_is_sustained_despite_a_pause() {
    let mut load = Load::new(5, rate(20_000));
    load.publish_for(5, 20, 2_200);
    load.cluster.pause(4, SECOND);
    load.publish_for(4, 20, 2_500);
    load.assert_all_delivered();
}

#[test]
#[ignore = "a benchmark"]
fn raised_rate_is_sustained_despite_packet_loss() {
    let mut load = Load::new(5, rate(20_000));
    load.publish_for(5, 20, 2_200);
    load.set_loss(5);
    load.publish_for(5, 20, 4_000);
    load.assert_all_delivered();
}

/// The longest list of fingerprints must fit in a frame.
#[test]
fn gap_at_the_old_end_of_the_largest_window_is_repaired() {
    let mut load = Load::new(2, MaxRate::MAX);
    load.publish_for(1, 25, 4);
    load.run(SECOND);
    load.cluster.set_links(lossy_udp(100));
    load.publish_for(1, 25, 20);
    load.set_loss(0);
    load.publish_for(1, 25, 2_000);
    load.assert_all_delivered();
    assert_eq!(load.cluster.protocol(1).events().store().len(), 50_600);
}

/// Windows converge to the smallest one, and the node that has it counts the events that it cannot
/// receive any more.
#[test]
fn node_with_a_small_window_catches_up_from_large_ones() {
    let mut load = Load::with_rates(3, |i| if i == 2 { MaxRate::DEFAULT } else { rate(20_000) });
    load.publish_for(3, 1, 100);
    load.run(SECOND);
    load.cluster.partition(&[2]);
    load.publish_for(2, 20, 500);
    load.cluster.heal();
    load.run(20 * SECOND);
    let (undelivered, missed) = load.undelivered(2);
    assert!(
        undelivered as u64 == missed && undelivered <= 10_000 - 4_096,
        "{undelivered} undelivered, {missed} missed"
    );
    let digests = [0, 1, 2].map(|i| load.cluster.protocol(i).events().store().digest());
    assert_eq!(digests, [digests[0]; 3]);
}

/// Restarts node 2 with each rate in turn, while its peers store events whose stamps it has
/// dropped.
#[test]
fn restart_with_any_rate_repeats_no_event_and_catches_up() {
    let mut load = Load::with_rates(3, |i| rate(if i == 2 { 5_000 } else { 20_000 }));
    for per_second in effort::sample([20_000, 20_000, 2_000, 20_000]) {
        load.publish_for(2, 4, 3_000);
        load.cluster.kill(2);
        load.publish_for(2, 4, 200);
        load.cluster.set_nodes(move |process| core(process, rate(per_second)));
        load.cluster.start(2);
        load.assert_all_delivered();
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
        let node = move |mut process: Process| {
            process.config = config.clone();
            bare(process)
        };
        let mut load = Load::on(Cluster::builder(8).nodes(node).settled());
        let name = "n".repeat(UserEvent::MAX_NAME);
        let mut publish = |payload: usize, glob: usize| {
            let filter = Filter::all().node(&"*".repeat(glob)).unwrap();
            load.cluster.command(0, |core, cx| core.event(cx, &name, &vec![0; payload], filter))
        };
        assert_eq!(publish(901, 1), Err(Refused::Payload { size: 901, limit: 900 }));
        assert_eq!(publish(900, 48), Err(Refused::Size(UserEvent::MAX_SIZE + 1)));
        publish(900, 47).unwrap();
        load.published.push(load.cluster.now());
        load.assert_all_delivered();
        assert!(load.cluster.total_traffic().largest <= 1_200);
        assert!((0..8).all(|i| load.cluster.node(i).counters().dropped().too_large == 0));
    }
}
