//! Tests of [`World`] itself, using a deliberately chatty protocol.

use super::*;
use crate::links::Direction;
use bruit_node::Settings;
use bruit_proto::{
    Class, Malformed, NoPeers, Origin, Outlet, PersistError, Reader, Receipt, Record, Room,
    StreamEvent, StreamId, Tags, put_varint,
};
use std::sync::Arc;

/// Sends a number to every peer every 50 to 100 ms, and streams a countdown on command.
struct Chat {
    me: PeerId,
    all: Vec<Arc<Record>>,
    sent: u64,
    received: Vec<u64>,
    /// The count of numbers still to be written to the stream.
    remaining: u64,
    log: Vec<String>,
}

#[derive(Clone, Debug, PartialEq)]
struct Number(u64);

impl Wire for Number {
    fn encode(&self, out: &mut Vec<u8>) {
        out.push(128);
        put_varint(out, self.0);
    }
    fn decode(input: &mut Reader<'_>) -> Result<Self, Malformed> {
        (input.u8()? == 128).then_some(()).ok_or(Malformed("no number"))?;
        Ok(Number(input.varint()?))
    }
}

const INTERVAL: Duration = Duration::from_millis(100);

impl Protocol for Chat {
    type Message = Number;
    type Timer = ();
    type Event = u64;

    fn on_start(&mut self, cx: &mut Context<'_, Self>) {
        self.all.iter().for_each(|record| cx.set_peer_record(record.id(), Some(record)));
        let first = cx.rng.between(Duration::ZERO, INTERVAL);
        cx.set((), first);
        cx.persist(vec![(b"started".to_vec(), Some(vec![1]))]);
    }
    fn on_message(&mut self, cx: &mut Context<'_, Self>, from: Origin, Number(n): Number) {
        self.received.push(n);
        if from.path.stream().is_some() {
            cx.notify(n);
        }
        if let Some(stream) = from.path.stream().filter(|_| n == 0) {
            cx.close(stream);
        }
    }
    fn on_timer(&mut self, cx: &mut Context<'_, Self>, (): ()) {
        self.sent += 1;
        for record in self.all.iter().filter(|r| r.id() != self.me) {
            cx.send(record.id(), Number(self.sent));
        }
        let next = cx.rng.between(INTERVAL / 2, INTERVAL);
        cx.set((), next);
    }
    fn on_stream(&mut self, cx: &mut Context<'_, Self>, stream: StreamId, event: StreamEvent) {
        self.log.push(format!("{event:?}"));
        if event == StreamEvent::Opened {
            cx.wake(stream);
        }
    }
    fn on_stored(
        &mut self,
        _: &mut Context<'_, Self>,
        _: Receipt,
        outcome: Result<(), PersistError>,
    ) {
        self.log.push(format!("stored {outcome:?}"));
    }
    fn on_pause(&mut self, _: &mut Context<'_, Self>, lost: Duration) {
        self.log.push(format!("paused for {} s", lost.as_secs()));
    }
    fn fill(&mut self, cx: &mut Context<'_, Self>, to: Outlet, room: &mut Room<'_, Number>) {
        let Outlet::Stream(_) = to else { return };
        while self.remaining > 0 && room.offer(Number(self.remaining - 1)).is_ok() {
            self.remaining -= 1;
        }
        cx.notify(self.remaining);
    }
}

fn record(i: u32, session: u64, address: SocketAddr) -> Arc<Record> {
    Arc::new(Record::new(&format!("node-{i}"), session, vec![address], Tags::default()).unwrap())
}

fn world(n: u32, seed: u64, links: Links) -> World<Chat> {
    let network = Network { ports: vec![PORT; n as usize], ..Network::default() };
    let all: Vec<_> = (0..n).map(|i| record(i, 0, network.address(i))).collect();
    let mut world = World::new(n, seed, links, move |start| {
        let me = all[start.node as usize].id();
        let chat =
            Chat { me, all: all.clone(), sent: 0, received: vec![], remaining: 0, log: vec![] };
        Node::new(Settings::new(me, start.seed), chat, Box::new(NoPeers))
    });
    (0..n).for_each(|i| world.start(i));
    world
}

/// Makes node 0 stream `length` numbers to node 1.
fn stream_numbers(world: &mut World<Chat>, length: u64, class: Class, deadline: Duration) {
    let to = PeerId::named("node-1");
    world.command(0, |chat, cx| {
        chat.remaining = length;
        cx.open(to, class, deadline);
    });
}

fn seconds(s: u64) -> Duration {
    Duration::from_secs(s)
}

fn lossy_links() -> Links {
    Links { loss_ppm: 100_000, duplicate_ppm: 50_000, reorder_ppm: 100_000, ..Links::default() }
}

/// Runs a scenario that combines many faults, and returns its trace hash and traffic.
fn run_with_faults(seed: u64, reversed: bool) -> (u64, Traffic) {
    let mut world = world(7, seed, lossy_links());
    world.reversed = reversed;
    world.run(seconds(1));
    stream_numbers(&mut world, 5_000, Class::Bulk, seconds(5));
    world.pause(2, seconds(3));
    world.drift(3, 400);
    world.slow(6, Duration::from_millis(30), 256, seconds(4));
    world.run(seconds(2));
    world.partition(&[1, 4]);
    world.kill(5);
    world.run(seconds(4));
    world.heal();
    world.start(5);
    stream_numbers(&mut world, 100, Class::Ask, seconds(5));
    world.run(seconds(4));
    (world.trace(), world.total_traffic())
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 0..5 {
        assert_eq!(run_with_faults(seed, false), run_with_faults(seed, false));
    }
    assert_ne!(run_with_faults(1, false).0, run_with_faults(2, false).0);
}

#[test]
fn the_order_of_nodes_in_a_bucket_does_not_matter() {
    for seed in 0..5 {
        assert_eq!(run_with_faults(seed, false), run_with_faults(seed, true));
    }
}

#[test]
fn links_lose_and_duplicate_at_the_configured_rates() {
    let mut world =
        world(5, 1, Links { loss_ppm: 100_000, duplicate_ppm: 100_000, ..Links::default() });
    world.run(seconds(100));
    let total = world.total_traffic();
    let share = |part: u64| part as f64 / total.packets as f64;
    assert!((0.09..0.11).contains(&share(total.lost)), "{total:?}");
    assert!((0.97..1.01).contains(&share(total.heard)), "{total:?}");
}

#[test]
fn datagram_above_the_mtu_is_dropped() {
    let mut world = world(2, 1, Links { mtu: 10, ..Links::default() });
    world.run(seconds(1));
    assert!(world.traffic(0).oversized > 0 && world.traffic(1).heard == 0);
}

#[test]
fn cut_affects_only_one_direction() {
    let mut world = world(2, 1, Links::default());
    world.cut(0, 1);
    world.run(seconds(1));
    assert!(world.traffic(0).heard > 0 && world.traffic(1).heard == 0);
    world.heal();
    world.run(seconds(1));
    assert!(world.traffic(1).heard > 0);
}

/// 20,000 numbers are 60 kB, or 42 segments. At 10% loss about four are lost, each costing 200 ms,
/// and order is preserved.
#[test]
fn loss_delays_a_stream_but_preserves_order() {
    let mut quiet = world(2, 1, Links::default());
    stream_numbers(&mut quiet, 20_000, Class::Bulk, seconds(10));
    let all = |world: &mut World<Chat>| world.protocol(1).received.last() == Some(&0);
    assert!(quiet.run_until(seconds(10), all).unwrap() < Duration::from_millis(200));
    let mut lossy = world(2, 1, Links { loss_ppm: 100_000, ..Links::default() });
    stream_numbers(&mut lossy, 20_000, Class::Bulk, seconds(10));
    assert!(lossy.run_until(seconds(10), all).unwrap() > Duration::from_millis(400));
    for world in [&mut quiet, &mut lossy] {
        let on_stream = world.take_events().into_iter().filter(|t| t.node == 1).map(|t| t.event);
        assert!(on_stream.eq((0..20_000).rev()));
    }
}

#[test]
fn connect_is_refused_or_times_out() {
    let ends = |fault: fn(&mut World<Chat>), deadline: u64| {
        let mut world = world(2, 1, Links::default());
        fault(&mut world);
        stream_numbers(&mut world, 10, Class::Bulk, seconds(deadline));
        world.run(seconds(60));
        world.protocol(0).log.iter().find(|n| n.contains("Closed")).cloned()
    };
    assert_eq!(ends(|w| w.kill(1), 5).as_deref(), Some("Closed(Refused)"));
    assert_eq!(ends(|w| w.unplug(1), 5).as_deref(), Some("Closed(Late)"));
    assert_eq!(ends(|w| w.partition(&[1]), 100).as_deref(), Some("Closed(Late)"));
}

#[test]
fn crash_resets_a_stream_and_partition_times_it_out() {
    let ends = |fault: fn(&mut World<Chat>), at_least: u64| {
        let mut world = world(2, 1, Links::default());
        stream_numbers(&mut world, 1_000_000, Class::Bulk, seconds(100));
        world.run(Duration::from_millis(3));
        fault(&mut world);
        let closed = |w: &mut World<Chat>| w.protocol(0).log.iter().any(|n| n == "Closed(Reset)");
        let took = world.run_until(seconds(60), closed);
        assert!(
            took.is_some_and(|t| t >= seconds(at_least)),
            "{took:?} {:?}",
            world.protocol(0).log
        );
    };
    ends(|w| w.kill(1), 0);
    ends(|w| w.partition(&[1]), 20);
}

#[test]
fn paused_node_detects_the_pause_and_receives_buffered_input() {
    let mut world = world(2, 1, Links::default());
    world.run(seconds(1));
    let before = world.protocol(1).received.len();
    world.pause(1, seconds(5));
    stream_numbers(&mut world, 10, Class::Bulk, seconds(60));
    world.run(Duration::from_millis(4_900));
    assert_eq!(world.protocol(1).received.len(), before);
    assert_eq!(
        world.protocol(0).log.last().map(String::as_str),
        Some("Opened"),
        "the kernel accepts while paused"
    );
    world.run(Duration::from_millis(200));
    assert!(
        world.protocol(1).log.iter().any(|n| n == "paused for 4 s"),
        "{:?}",
        world.protocol(1).log
    );
    assert!(
        world.protocol(1).received.len() > before + 50 && world.protocol(1).received.contains(&0)
    );
}

#[test]
fn suspended_host_is_silent_and_wakes_as_from_a_pause() {
    let mut world = world(2, 1, Links::default());
    world.run(seconds(1));
    let before = world.traffic(1);
    let suspended_at = world.monotonic(1);
    world.suspend(1);
    stream_numbers(&mut world, 10, Class::Bulk, seconds(60));
    world.run(Duration::from_millis(30_500));
    assert_eq!(world.traffic(1).packets, before.packets);
    assert!(!world.protocol(0).log.iter().any(|line| line == "Opened"));
    world.wake(1);
    assert_eq!(world.traffic(1).heard, before.heard, "no datagram was buffered");
    assert_eq!(world.monotonic(1).since(suspended_at).as_secs(), 30);
    assert!(
        world.protocol(1).log.iter().any(|line| line == "paused for 30 s"),
        "{:?}",
        world.protocol(1).log
    );
    world.run(seconds(1));
    assert!(world.traffic(1).heard > before.heard && world.traffic(1).packets > before.packets + 1);
}

#[test]
fn restart_recovers_from_a_torn_write() {
    let (mut torn, mut intact) = (0, 0);
    for seed in 0..40 {
        let mut world = world(1, seed, Links::default());
        world.run(seconds(1));
        for restart in 1..5 {
            world.kill(0);
            world.start(0);
            world.kill(0);
            world.start(0);
            let rows = world.disk(0).rows().len();
            assert_eq!(rows, 1, "seed {seed}, restart {restart}: persisted rows survive");
            world.run(seconds(1));
        }
        let damaged = world.disk(0).damaged();
        torn += damaged;
        intact += 8 - damaged;
    }
    assert!(torn > 50 && intact > 5, "{torn} torn, {intact} intact");
}

#[test]
fn a_disk_outlives_its_process_unless_it_is_wiped() {
    let mut world = world(1, 1, Links::default());
    assert_eq!(world.disk(0).rows().len(), 0);
    world.kill(0);
    world.start(0);
    assert_eq!(world.disk(0).rows().len(), 0, "killed before the write completed");
    world.run(Duration::from_millis(200));
    world.kill(0);
    assert_eq!(world.disk(0).rows().len(), 1);
    world.wipe(0);
    world.disk(0).set_full(true);
    world.start(0);
    world.run(Duration::from_millis(200));
    assert_eq!(world.protocol(0).log, ["stored Err(PersistError)"]);
}

#[test]
fn a_write_ahead_key_survives_a_power_cut_once_a_process_has_recovered_it() {
    let mut world = world(1, 1, Links::default());
    world.command(0, |_, cx| cx.write_ahead(b"recovered".to_vec()));
    world.kill(0);
    world.start(0);
    world.command(0, |_, cx| cx.write_ahead(b"unsynced".to_vec()));
    world.unplug(0);
    let restored = world.disk(0).restored();
    assert!(restored.get(b"recovered").is_some());
    assert!(restored.get(b"unsynced").is_none());
}

const SERVICE_TIME: Duration = Duration::from_millis(20);

/// Returns the times at which node 1 receives datagrams, in a two-node world where `fault` is
/// injected after one second.
fn receive_times(fault: impl FnOnce(&mut World<Chat>), span: Duration) -> Vec<Duration> {
    let times = std::rc::Rc::new(std::cell::RefCell::new(Vec::new()));
    let mut world = world(2, 1, Links::default());
    let received = times.clone();
    world.tap(move |at, _, to, _| {
        if to == 1 {
            received.borrow_mut().push(at)
        }
    });
    world.run(seconds(1));
    fault(&mut world);
    world.run(span);
    drop(world);
    std::rc::Rc::into_inner(times).unwrap().into_inner()
}

#[test]
fn slow_host_receives_late_and_serially() {
    let fast = receive_times(|_| (), seconds(10));
    let slow = receive_times(|world| world.slow(1, SERVICE_TIME, 256, seconds(60)), seconds(10));
    let fault_index = fast.iter().position(|at| *at > seconds(1)).unwrap();
    assert_eq!(fast[..fault_index], slow[..fault_index]);
    assert!(slow.len() - fault_index > 100, "{}", slow.len());
    // The host handles only one timer for every one or two datagrams, so no backlog builds up.
    let late: Vec<Duration> =
        fast.iter().zip(&slow).skip(fault_index).map(|(fast, slow)| *slow - *fast).collect();
    assert!(late.iter().all(|late| (SERVICE_TIME..5 * SERVICE_TIME).contains(late)), "{late:?}");
    assert!(slow[fault_index..].windows(2).all(|pair| pair[1] - pair[0] >= SERVICE_TIME));
}

#[test]
fn slow_host_sends_less_often() {
    let sent = |service: Duration| {
        let mut world = world(1, 1, Links::default());
        world.slow(0, service, 256, seconds(100));
        world.run(seconds(100));
        world.protocol(0).sent
    };
    // Each timer is set once the previous one has been served, with a mean delay of 75 ms.
    let (fast, slow) = (sent(Duration::from_micros(1)), sent(Duration::from_millis(75)));
    assert!((1_250..1_420).contains(&fast) && (630..710).contains(&slow), "{fast} {slow}");
}

#[test]
fn socket_buffer_overflow_is_dropped_and_counted() {
    let mut world = world(7, 1, Links::default());
    world.run(seconds(1));
    world.slow(1, seconds(1), 256, seconds(60));
    world.run(seconds(20));
    // Beyond the socket buffer, only packets within their two milliseconds of latency are
    // unaccounted for.
    let missing = |world: &World<Chat>| {
        let total = world.total_traffic();
        total.packets - total.heard - total.overflown
    };
    assert!((256..270).contains(&missing(&world)), "{}", missing(&world));
    let lost = world.traffic(1).overrun;
    assert!(
        lost > 800,
        "six hosts each send 13 datagrams per second, and the slow host handles one: {lost}"
    );
    assert_eq!((lost, world.total_traffic().overrun), (world.traffic(1).overflown, lost));
    world.resume(1);
    world.run(seconds(1));
    assert!(missing(&world) < 15, "the buffered datagrams were delivered");
    assert_eq!(world.total_traffic().overrun, lost);
    world.pause(1, seconds(20));
    world.run(seconds(20));
    assert!(
        world.traffic(1).overflown > lost && world.traffic(1).overrun == lost,
        "drops during a pause are not overruns"
    );
}

#[test]
fn host_returns_to_full_speed_after_a_slowdown() {
    let fast = receive_times(|_| (), seconds(20));
    let healed: [fn(&mut World<Chat>); 2] = [
        |world| world.slow(1, seconds(1), 256, seconds(5)),
        |world| {
            world.slow(1, seconds(1), 256, seconds(60));
            world.run(seconds(5));
            world.resume(1);
        },
    ];
    for heal in healed {
        let slow = receive_times(heal, seconds(20));
        let after = |times: &[Duration]| {
            times.iter().filter(|at| **at > seconds(7)).take(100).copied().collect::<Vec<_>>()
        };
        assert_eq!(after(&slow).len(), 100);
        assert_eq!(after(&slow), after(&fast));
        let at_once =
            slow.iter().filter(|at| (seconds(6)..seconds(6) + SERVICE_TIME).contains(*at)).count();
        assert!(at_once > 40, "the buffered datagrams arrive at once: {at_once}");
    }
}

#[test]
fn a_slow_host_is_slow_after_a_pause_too() {
    let received = |slow: bool| {
        let mut world = world(2, 1, Links::default());
        if slow {
            world.slow(1, Duration::from_millis(100), 256, seconds(60));
        }
        world.run(seconds(1));
        let before = world.traffic(1).heard;
        world.pause(1, seconds(10));
        world.run(Duration::from_millis(10_050));
        let at_once = world.traffic(1).heard - before;
        world.run(seconds(1));
        (at_once, world.traffic(1).heard - before - at_once)
    };
    assert!(received(false).0 > 100);
    assert_eq!(received(true), (0, 10));
}

/// The kernel answers both the SYN and its retransmission, because the process has not handled
/// either yet.
#[test]
fn connection_to_a_slow_host_opens_promptly_and_once() {
    let mut world = world(2, 1, Links::default());
    world.slow(1, Duration::from_millis(500), 256, seconds(20));
    world.run(seconds(5));
    world.clog(0, Duration::from_millis(1_500));
    stream_numbers(&mut world, 10, Class::Bulk, seconds(60));
    world.run(seconds(4));
    let opened =
        |world: &World<Chat>| world.protocol(0).log.iter().filter(|log| *log == "Opened").count();
    assert_eq!((opened(&world), world.protocol(1).received.contains(&0)), (1, false));
    world.run(seconds(20));
    assert_eq!((opened(&world), world.protocol(1).received.contains(&0)), (1, true));
}

#[test]
fn udp_block_drops_datagrams_only() {
    for (direction, is_heard) in [(Direction::Inbound, true), (Direction::Both, false)] {
        let mut world = world(2, 1, Links::default());
        world.block_udp(1, direction);
        stream_numbers(&mut world, 10, Class::Bulk, seconds(5));
        world.run(seconds(1));
        assert_eq!(world.traffic(1).heard, 0);
        assert_eq!(world.traffic(0).heard > 0, is_heard);
        assert_eq!(world.protocol(1).received.len(), 10);
        world.heal();
        world.run(seconds(1));
        assert!(world.traffic(0).heard > 0 && world.traffic(1).heard > 0);
    }
}

#[test]
fn tcp_block_stalls_streams_only() {
    for blocked in [0, 1] {
        let mut world = world(2, 1, Links::default());
        world.block_tcp(blocked);
        stream_numbers(&mut world, 10, Class::Bulk, seconds(20));
        world.run(seconds(2));
        assert!(world.traffic(1).heard > 0);
        assert_eq!(world.traffic(1).stream_bytes_heard, 0);
        world.heal();
        world.run(seconds(5));
        assert!(world.traffic(1).stream_bytes_heard > 0);
    }
}

#[test]
fn wrong_mtu_stalls_only_large_writes() {
    for host in [0, 1] {
        let mut world = world(2, 1, Links::default());
        world.set_path_mtu(host, 1_400);
        let received = |world: &mut World<Chat>| {
            world.run(seconds(5));
            world.take_events().iter().filter(|event| event.node == 1).count()
        };
        stream_numbers(&mut world, 10, Class::Bulk, seconds(20));
        assert_eq!(received(&mut world), 10);
        stream_numbers(&mut world, 5_000, Class::Bulk, seconds(20));
        assert_eq!(received(&mut world), 0);
        assert_eq!(world.total_traffic().cut, 0);
        world.heal();
        assert_eq!(received(&mut world), 5_000);
    }
}

#[test]
fn wrong_mtu_drops_large_datagrams_on_its_path_only() {
    for (from, to, arrives) in [(0, 1, false), (1, 0, false), (0, 2, true)] {
        let mut world = world(3, 1, Links::default());
        world.set_path_mtu(1, 200);
        world.command(from, |_, cx| {
            for _ in 0..30 {
                cx.send(PeerId::named(&format!("node-{to}")), Number(u64::MAX));
            }
        });
        world.run(seconds(1));
        let received = &world.protocol(to).received;
        assert!(received.contains(&1));
        assert_eq!(received.contains(&u64::MAX), arrives);
    }
}
