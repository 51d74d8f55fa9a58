//! The latency and traffic of the key-value store in clusters of encrypted agents, and its
//! guarantees in clusters that are too large for a handshake between every pair.

use crate::cluster::world::{self, Hosts};
use crate::cluster::{MS, Process, SECOND};
use crate::effort;
use bruit_node::KeyRing;
use bruit_proto::{Duration, Protocol, Reader, Wire};
use bruit_sim::{Direction, Traffic, World};
use bruit_stacks::Message;
use bruit_stacks::Stack;
use bruit_stacks::kv::{self, Ack, HandoverState, Kv, MAX_VALUE, Mutation, SyncState};
use bruit_wire::{Unsealed, length_size, take_message, unseal};
use std::cell::{Cell, RefCell};
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// The configuration of a node.
#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Agent,
    /// An agent that creates a database as soon as it starts, because it has no seeds.
    Seedless,
}

struct Cluster {
    world: World<Stack>,
    /// The number of writes that have been acknowledged as requested.
    acknowledged: Arc<AtomicU64>,
    /// The encryption session of each host.
    sessions: Rc<RefCell<Vec<u64>>>,
}

/// Returns the bytes that the store's messages take in a datagram, including the envelope unless
/// they are piggybacked.
fn store_bytes(keys: &KeyRing, session: u64, datagram: &[u8]) -> usize {
    let Ok(Some(Unsealed { body, .. })) = unseal(keys, "", session, datagram) else { return 0 };
    let (mut input, mut envelope, mut bytes) = (Reader::new(&body), datagram.len() - body.len(), 0);
    while !input.is_empty() {
        let envelope = std::mem::take(&mut envelope);
        if let Some(Message::Kv(message)) =
            take_message::<<Stack as Protocol>::Message>(&mut input).unwrap()
        {
            bytes += envelope + length_size(message.size()) + message.size();
        }
    }
    bytes
}

fn node(process: &Process, kind: Kind, acknowledged: Arc<AtomicU64>) -> Stack {
    let stack = process.stateful();
    let alone = if kind == Kind::Seedless { Duration::ZERO } else { kv::Config::default().alone };
    let watcher = move |event| {
        acknowledged.fetch_add(
            matches!(event, kv::Event::Written { done: true, .. }).into(),
            Ordering::Relaxed,
        );
    };
    stack.with_kv(process.kv(kv::Config { alone, ..kv::Config::default() }), Box::new(watcher))
}

impl Cluster {
    fn new(hosts: u32, seed: u64, kind: impl Fn(u32) -> Kind + 'static) -> Cluster {
        let acknowledged = Arc::<AtomicU64>::default();
        let sessions = Rc::new(RefCell::new(vec![0; hosts as usize]));
        let shared = (Arc::clone(&acknowledged), Rc::clone(&sessions));
        let world = Hosts::encrypted(hosts, seed).build(move |process| {
            shared.1.borrow_mut()[process.index as usize] = process.session;
            node(&process, kind(process.index), Arc::clone(&shared.0))
        });
        Cluster { world, acknowledged, sessions }
    }

    /// Returns `n` idle agents with an empty database.
    fn idle(n: u32, seed: u64) -> Cluster {
        let mut cluster = Cluster::new(n, seed, |_| Kind::Agent);
        world::start_all(&mut cluster.world, 0..n, 0);
        cluster.until_synced(0..n, 10 * SECOND);
        cluster.world.run(20 * SECOND);
        cluster
    }

    fn kv(&self, i: u32) -> &Kv {
        self.world.protocol(i).kv().unwrap()
    }

    fn put(&mut self, i: u32, key: &str, size: usize, nodes: u32) {
        let mutation =
            Mutation { key: key.into(), value: Some(vec![7; size]), ttl: None, only_if: None };
        let ack = Some(Ack { nodes, within: 5 * SECOND });
        self.world.command(i, |stack, cx| stack.write(cx, &[mutation], ack)).unwrap().unwrap();
    }

    /// Returns the time until `test` holds on all of `nodes`.
    #[track_caller]
    fn until(
        &mut self,
        nodes: Range<u32>,
        timeout: Duration,
        test: impl Fn(&Kv) -> bool,
    ) -> Duration {
        let failing =
            |world: &World<Stack>| nodes.clone().find(|i| !test(world.protocol(*i).kv().unwrap()));
        let step = (timeout / 200).max(Duration::from_micros(500));
        let Some(took) =
            world::until(&mut self.world, step, timeout, |world| failing(world).is_none())
        else {
            let i = failing(&self.world).unwrap();
            panic!("node {i} after {timeout:?}: {:?}", self.kv(i).sync_status(Default::default()));
        };
        took
    }

    #[track_caller]
    fn until_synced(&mut self, nodes: Range<u32>, timeout: Duration) -> Duration {
        let others = nodes.len() - 1;
        let took = self.until(nodes.clone(), timeout, |kv| {
            kv.state() == SyncState::Synced && kv.replicas().len() >= others
        });
        assert!(nodes.clone().all(|i| self.kv(i).id() == self.kv(nodes.start).id()));
        took
    }

    /// Runs `action` and the rest of ten seconds. Returns the bytes of the store's datagrams, and
    /// the traffic of all protocols.
    fn measure(&mut self, action: impl FnOnce(&mut Cluster)) -> (u64, Traffic) {
        let (before, end, bytes) =
            (self.world.total_traffic(), self.world.now() + 10 * SECOND, Rc::new(Cell::new(0)));
        let (keys, sessions, sum) = (world::keys(), Rc::clone(&self.sessions), Rc::clone(&bytes));
        self.world.tap(move |_, _, to, datagram| {
            sum.set(sum.get() + store_bytes(&keys, sessions.borrow()[to as usize], datagram))
        });
        action(self);
        self.world.run(end - self.world.now());
        (bytes.get() as u64, self.world.total_traffic() - before)
    }
}

fn has(key: &str) -> impl Fn(&Kv) -> bool {
    move |kv| kv.table().row(key).is_some()
}

#[test]
fn a_cold_start_and_a_join_cost_a_few_handshakes_per_node() {
    for (n, seed_kind) in
        effort::sample([(64, Kind::Agent), (64, Kind::Seedless), (128, Kind::Agent)])
    {
        let mut cluster =
            Cluster::new(n + 1, 1, move |i| if i == 0 { seed_kind } else { Kind::Agent });
        let (start, _) = cluster.measure(|cluster| {
            world::start_all(&mut cluster.world, 0..n, 0);
            cluster.until_synced(0..n, 8 * SECOND);
        });
        cluster.put(0, "key", 10, 1);
        cluster.world.run(15 * SECOND);
        let (join, _) = cluster.measure(|cluster| {
            world::start_all(&mut cluster.world, n..n + 1, 0);
            cluster.until(n..n + 1, SECOND, |kv| kv.get("key").is_ok_and(|row| row.is_some()));
        });
        assert!(start < 2500 * u64::from(n) && join < 6000, "{start} and {join} bytes");
        assert_eq!(cluster.kv(n).repairs().opened, 1);
    }
}

#[test]
fn values_of_any_size_reach_all_nodes_promptly_and_once() {
    let mut cluster = Cluster::idle(64, 2);
    // Each writer is the root of another tree, whose handshakes and streams are new. The sizes lie
    // on both sides of the limits of a packet and of a piece.
    for (writer, size) in
        (0..).zip([1085, 1100, 2000, 32_720, 32_730, MAX_VALUE]).step_by(effort::sample_or(2, 1))
    {
        let key = format!("{size:024}");
        let (datagram_bytes, traffic) = cluster.measure(|cluster| {
            cluster.put(writer, &key, size, 1);
            cluster.until(0..64, 30 * MS, has(&key));
        });
        let bytes_per_node = (datagram_bytes + traffic.stream_bytes) as usize / 64;
        assert!(bytes_per_node < size + size / 100 + 700, "{bytes_per_node} bytes for {size}");
        assert!((0..64).all(|i| cluster.kv(i).table().row(&key).unwrap().value() == vec![7; size]));
    }
}

#[test]
fn a_second_node_acknowledges_a_write_within_milliseconds() {
    for (n, size) in [(3, 10), (3, 1100), (3, MAX_VALUE), (16, 10), (16, 2000)] {
        let mut cluster = Cluster::idle(n, 3);
        let acknowledged = Arc::clone(&cluster.acknowledged);
        let mut times = [1, 2, 3, 4, 5, 6, 7, 8, 9].map(|count| {
            cluster.world.run(200 * MS);
            cluster.put(1, "key", size, 2);
            cluster.until(1..2, 120 * MS, |_| acknowledged.load(Ordering::Relaxed) == count)
        });
        // The simulated disks take 1 ms, but a quarter of their writes take 20 ms or more.
        times.sort_unstable();
        assert!(times[3] <= 8 * MS, "{times:?} for {size} bytes among {n} nodes");
    }
}

#[test]
fn many_large_writes_share_a_bounded_number_of_streams() {
    let n = 40;
    let mut cluster = Cluster::idle(n, 4);
    let before = cluster.world.total_traffic();
    for (writer, round) in (0..n).flat_map(|writer| (0..3).map(move |round| (writer, round))) {
        cluster.put(writer, &format!("{writer}/{round}"), 2000, 1);
    }
    cluster.until(0..n, 100 * MS, |kv| kv.table().len() == 3 * n as usize);
    let dials = (cluster.world.total_traffic() - before).dials;
    assert!(dials < 32 * u64::from(n), "{dials} connections");
    cluster.world.run(8 * SECOND);
    assert!((0..n).all(|i| cluster.world.streams(i) <= 1), "idle streams are closed");
}

#[test]
fn large_values_bypass_failed_nodes() {
    let mut cluster = Cluster::new(40, 5, |_| Kind::Agent);
    world::start_all(&mut cluster.world, 0..40, 0);
    cluster.until(0..40, 30 * SECOND, |kv| kv.state() == SyncState::Synced);
    cluster.world.run(20 * SECOND);
    (34..40).for_each(|i| cluster.world.kill(i));
    cluster.put(1, "new", 50_000, 1);
    cluster.until(0..34, 50 * MS, has("new"));
}

#[test]
fn updates_pass_through_nodes_that_have_restarted_unnoticed() {
    let mut cluster = Cluster::idle(40, 6);
    cluster.put(0, "before", 10, 1);
    cluster.world.run(SECOND);
    for i in 1..20 {
        cluster.world.kill(i);
        world::start_all(&mut cluster.world, i..i + 1, 0);
        cluster.until(i..i + 1, 3 * SECOND, |kv| kv.state() == SyncState::Synced);
    }
    cluster.world.run(SECOND);
    cluster.put(0, "after", 10, 1);
    cluster.until(0..40, 30 * MS, has("after"));
}

#[test]
fn new_nodes_are_never_readable_without_the_data_of_a_single_member() {
    for seed in effort::sample(0..6) {
        let mut cluster = Cluster::new(40, seed, |_| Kind::Agent);
        let holder = 1 + seed as u32;
        world::start_all(&mut cluster.world, holder..holder + 1, holder);
        cluster.until_synced(holder..holder + 1, 5 * SECOND);
        cluster.put(holder, "key", 10, 1);
        cluster.world.run(SECOND);
        world::start_all(&mut cluster.world, 10..40, holder);
        let is_synced = |kv: &Kv| {
            assert!(!kv.state().is_readable() || has("key")(kv));
            kv.state() == SyncState::Synced
        };
        while (10..40).filter(|i| is_synced(cluster.kv(*i))).count() < 30 {
            assert!(cluster.world.now() < 10 * SECOND);
            cluster.world.run(MS);
        }
    }
}

#[test]
fn independent_databases_stay_separate_until_they_are_merged() {
    let mut cluster = Cluster::new(32, 7, |_| Kind::Agent);
    for (nodes, key) in [(0..28, "large"), (28..32, "small")] {
        world::start_all(&mut cluster.world, nodes.clone(), nodes.start);
        cluster.until_synced(nodes.clone(), 10 * SECOND);
        cluster.put(nodes.start, key, 10, 1);
    }
    cluster.world.run(61 * SECOND);
    world::join(&mut cluster.world, 28, 0);
    for i in 0..200 {
        cluster.put(i % 32, &format!("{}/{}", i % 32 < 28, i % 2), [10, 2000][i as usize % 2], 1);
        cluster.world.run(5 * MS);
    }
    cluster.until(0..28, 20 * SECOND, |kv| kv.conflicting_peers().count() == 4);
    cluster.until(28..32, 20 * SECOND, |kv| kv.conflicting_peers().count() == 28);
    cluster.world.run(10 * SECOND);
    assert!((0..32).all(|i| cluster.kv(i).table().len() == 3));
    cluster.world.command(5, |stack, cx| stack.in_kv(cx, |kv, cx| kv.merge(cx)));
    cluster.until(0..32, 20 * SECOND, |kv| kv.table().len() == 6);
    cluster.until_synced(0..32, 20 * SECOND);
}

#[test]
fn a_handover_finds_the_only_node_that_stays() {
    let mut cluster = Cluster::idle(24, 8);
    cluster.world.partition(&[1]);
    cluster.put(1, "key", 10, 1);
    cluster.world.run(100 * MS);
    cluster.world.heal();
    (1..24).for_each(|i| cluster.world.command(i, |stack, cx| stack.hand_over_kv(cx, 20 * SECOND)));
    cluster.until(1..24, 20 * SECOND, |kv| kv.handover() == Some(HandoverState::Complete));
    assert!(has("key")(cluster.kv(0)));
}

#[test]
fn a_member_without_udp_neither_blocks_a_new_cluster_nor_stays_stale() {
    for (n, blocked, direction) in [
        (5, 4, Direction::Inbound),
        (5, 4, Direction::Both),
        (2, 0, Direction::Both),
        (20, 7, Direction::Both),
    ] {
        let mut cluster = Cluster::new(n, 9, |_| Kind::Agent);
        cluster.world.block_udp(blocked, direction);
        world::start_all(&mut cluster.world, 0..n, 0);
        cluster.until(0..n, 30 * SECOND, |kv| kv.state() == SyncState::Synced);
        cluster.put(blocked, "outward", 10, 2);
        cluster.put(1, "inward", 10, 1);
        cluster.until(0..n, 10 * SECOND, |kv| has("outward")(kv) && has("inward")(kv));

        cluster.world.heal();
        cluster.world.run(60 * SECOND);
        let before = cluster.world.total_traffic();
        cluster.put(blocked, "large", 1000, 2);
        cluster.world.run(SECOND);
        assert!(
            (cluster.world.total_traffic() - before).stream_bytes_heard < 1000,
            "the store is back on UDP"
        );
    }
}

#[test]
fn a_replica_whose_udp_is_blocked_later_keeps_up_and_hands_over() {
    for (n, direction) in [(2, Direction::Inbound), (5, Direction::Both), (20, Direction::Inbound)]
    {
        let mut cluster = Cluster::idle(n, 11);
        cluster.world.block_udp(1, direction);
        cluster.put(0, "inward", 10, 1);
        cluster.put(1, "outward", 10, 1);
        cluster.until(0..n, 20 * SECOND, |kv| has("outward")(kv) && has("inward")(kv));
        cluster.put(1, "last", 10, 1);
        cluster.world.command(1, |stack, cx| stack.hand_over_kv(cx, 8 * SECOND));
        cluster.until(1..2, 8 * SECOND, |kv| kv.handover() == Some(HandoverState::Complete));
        cluster.until(0..n, 10 * SECOND, has("last"));
    }
}

#[test]
fn the_only_data_is_found_behind_a_udp_firewall() {
    let mut cluster = Cluster::new(4, 10, |i| if i == 0 { Kind::Seedless } else { Kind::Agent });
    world::start_all(&mut cluster.world, 0..1, 0);
    cluster.until_synced(0..1, 5 * SECOND);
    cluster.put(0, "key", 10, 1);
    cluster.world.block_udp(0, Direction::Both);
    world::start_all(&mut cluster.world, 1..4, 0);
    cluster.until(1..4, 30 * SECOND, |kv| kv.state().is_readable());
    assert!((1..4).all(|i| has("key")(cluster.kv(i))));
}

#[test]
fn a_young_cluster_keeps_its_values_when_a_younger_one_joins() {
    for seed in effort::sample(0..4) {
        let mut cluster = Cluster::new(16, seed, |_| Kind::Agent);
        for (nodes, size) in [(0..12, 1), (12..16, 2)] {
            world::start_all(&mut cluster.world, nodes.clone(), nodes.start);
            cluster.until_synced(nodes.clone(), 10 * SECOND);
            cluster.put(nodes.start, "config", size, 2);
            cluster.put(nodes.start, &format!("only/{size}"), size, 2);
            cluster.world.run(SECOND);
        }
        world::join(&mut cluster.world, 12, 0);
        let is_established =
            |kv: &Kv| kv.table().row("config").is_some_and(|row| row.value().len() == 1);
        cluster.until(0..16, 20 * SECOND, |kv| {
            is_established(kv) && has("only/1")(kv) && has("only/2")(kv)
        });
        cluster.until_synced(0..16, 20 * SECOND);
        assert!(
            (0..16).all(|i| is_established(cluster.kv(i))
                && cluster.kv(i).lost().len() == usize::from(i >= 12))
        );
    }
}

#[test]
fn lost_updates_are_repeated_within_a_few_round_trips() {
    let mut cluster = Cluster::idle(64, 4);
    cluster.world.set_links(world::lossy_udp(5));
    for size in [100, 2000] {
        let mut times: Vec<Duration> = (0..21)
            .map(|writer| {
                let key = format!("{size}/{writer}");
                cluster.put(writer, &key, size, 1);
                cluster.until(0..64, 500 * MS, has(&key))
            })
            .collect();
        times.sort_unstable();
        assert!(times[10] <= 80 * MS, "{times:?} for {size} bytes");
    }
}

#[test]
fn a_paused_relay_does_not_delay_its_subtree() {
    let mut cluster = Cluster::idle(64, 5);
    cluster.put(0, "first", 100, 1);
    cluster.until(0..64, SECOND, has("first"));
    for i in 32..64 {
        cluster.world.pause(i, 5 * SECOND);
    }
    cluster.put(0, "second", 100, 1);
    cluster.until(0..32, 400 * MS, has("second"));
}

#[test]
fn lost_pushes_of_endpoint_state_are_repeated() {
    let mut cluster = Cluster::idle(64, 6);
    cluster.world.set_links(world::lossy_udp(5));
    let mut late = Vec::new();
    for round in 0..400 {
        let writer = round % 64;
        let value = round.to_string();
        cluster
            .world
            .command(writer, |stack, cx| {
                stack.in_state(cx, |state, cx| state.set(cx, "round", &value))
            })
            .unwrap()
            .unwrap();
        let has_value = |stack: &Stack| {
            stack
                .state()
                .unwrap()
                .get(bruit_sim::id(writer), "round")
                .is_some_and(|it| *it.value == *value)
        };
        let took = world::until(&mut cluster.world, 5 * MS, 3 * SECOND, |world| {
            (0..64).all(|i| has_value(world.protocol(i)))
        });
        if took.unwrap_or_else(|| panic!("round {round}")) > 50 * MS {
            late.push(round);
        }
    }
    // A push is repeated only once, so one round in 800 waits for the exchange. Without the
    // repetition, one in 40 does.
    assert!(late.len() <= 3, "rounds {late:?}");
}

#[test]
fn first_writes_on_a_slow_link_are_not_repeated() {
    let bytes_with = |floor_us: u32| {
        let mut cluster = Cluster::idle(32, 7);
        cluster.world.set_links(bruit_sim::Links { floor_us, ..Default::default() });
        cluster.world.run(10 * SECOND);
        let before = cluster.world.offered_bytes();
        cluster.put(0, "key", 800, 1);
        cluster.world.run(SECOND);
        assert!((0..32).all(|i| has("key")(cluster.kv(i))));
        cluster.world.offered_bytes() - before
    };
    let near = bytes_with(100);
    let far = bytes_with(60_000);
    assert!(far * 10 <= near * 12, "{far} bytes at 120 ms, {near} on a LAN");
}

#[test]
fn an_update_that_no_datagram_delivers_goes_by_stream() {
    let mut cluster = Cluster::idle(2, 8);
    cluster.put(0, "first", 100, 1);
    cluster.until(0..2, SECOND, has("first"));
    cluster.world.set_links(world::lossy_udp(100));
    cluster.put(0, "second", 2000, 1);
    cluster.until(0..2, 400 * MS, has("second"));
}
