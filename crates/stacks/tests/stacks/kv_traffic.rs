//! The latency and traffic of the key-value store in clusters of encrypted agents, and its
//! guarantees in clusters that are too large for a handshake between every pair.

use crate::effort;
use bruit_cluster::{Cluster, MS, SECOND, lossy_udp};
use bruit_node::KeyRing;
use bruit_proto::{Duration, Protocol, Reader, Wire};
use bruit_sim::{Direction, Traffic};
use bruit_stacks::Message;
use bruit_stacks::Stack;
use bruit_stacks::kv::{Ack, HandoverState, Kv, MAX_VALUE, Mutation, SyncState};
use bruit_wire::{Unsealed, length_size, take_message, unseal};
use std::ops::Range;
use std::sync::mpsc::channel;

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

/// Returns `n` idle agents with an empty database.
fn idle(n: u32, seed: u64) -> Cluster {
    let mut cluster = Cluster::builder(n).seed(seed).build();
    cluster.start_all(0..n, 0);
    until_synced(&mut cluster, 0..n, 10 * SECOND);
    cluster.run(20 * SECOND);
    cluster
}

/// Starts `nodes` with the same seed, which includes that node itself. Unlike a node without seeds,
/// it then does not create the database at once.
fn start_together(cluster: &mut Cluster, nodes: Range<u32>, seed: u32) {
    for i in nodes {
        cluster.start_with(i, [seed]);
    }
}

/// Starts a write of `size` bytes that waits for `nodes` copies.
fn put(cluster: &mut Cluster, i: u32, key: &str, size: usize, nodes: u32) {
    let put = Mutation { key: key.into(), value: Some(vec![7; size]), ttl: None, only_if: None };
    cluster.write(i, &[put], Some(Ack { nodes, within: 5 * SECOND }));
}

#[track_caller]
fn until_synced(cluster: &mut Cluster, nodes: Range<u32>, timeout: Duration) {
    let others = nodes.len() - 1;
    let is_synced = |kv: &Kv| kv.state() == SyncState::Synced && kv.replicas().len() >= others;
    cluster.until(nodes.clone(), timeout, replica(is_synced));
    assert!(nodes.clone().all(|i| cluster.kv(i).id() == cluster.kv(nodes.start).id()));
}

/// Runs `action`, which must restart no node, and the rest of ten seconds. Returns the bytes of the
/// store's datagrams, and the traffic of all protocols.
fn measure(cluster: &mut Cluster, action: impl FnOnce(&mut Cluster)) -> (u64, Traffic) {
    let (before, end) = (cluster.total_traffic(), cluster.now() + 10 * SECOND);
    let (sender, datagrams) = channel();
    cluster.tap(move |_, _, to, datagram| _ = sender.send((to, datagram.to_vec())));
    action(cluster);
    let rest = end - cluster.now();
    cluster.run(rest);
    let keys = bruit_cluster::keys();
    let session = |i| cluster.protocol(i).swim().me().record.session();
    let sizes =
        datagrams.try_iter().map(|(to, datagram)| store_bytes(&keys, session(to), &datagram));
    (sizes.sum::<usize>() as u64, cluster.total_traffic() - before)
}

/// Turns a condition on a replica into one on its node.
fn replica(holds: impl Fn(&Kv) -> bool) -> impl Fn(&Cluster, u32) -> bool {
    move |cluster, i| holds(cluster.kv(i))
}

fn has(key: &str) -> impl Fn(&Kv) -> bool {
    move |kv| kv.table().row(key).is_some()
}

#[test]
fn a_cold_start_and_a_join_cost_a_few_handshakes_per_node() {
    for (n, is_seedless) in effort::sample([(64, false), (64, true), (128, false)]) {
        let mut cluster = Cluster::builder(n + 1).build();
        let (start, _) = measure(&mut cluster, |cluster| {
            cluster.start_with(0, (!is_seedless).then_some(0));
            cluster.start_all(1..n, 0);
            until_synced(cluster, 0..n, 8 * SECOND);
        });
        put(&mut cluster, 0, "key", 10, 1);
        cluster.run(15 * SECOND);
        let (join, _) = measure(&mut cluster, |cluster| {
            cluster.start_all(n..n + 1, 0);
            cluster.until(
                n..n + 1,
                SECOND,
                replica(|kv| kv.get("key").is_ok_and(|row| row.is_some())),
            );
        });
        assert!(start < 2500 * u64::from(n) && join < 6000, "{start} and {join} bytes");
        assert_eq!(cluster.kv(n).repair().counters().opened, 1);
    }
}

#[test]
fn values_of_any_size_reach_all_nodes_promptly_and_once() {
    let mut cluster = idle(64, 2);
    // Each writer is the root of another tree, whose handshakes and streams are new. The sizes lie
    // on both sides of the limits of a packet and of a piece.
    for (writer, size) in
        (0..).zip([1085, 1100, 2000, 32_720, 32_730, MAX_VALUE]).step_by(effort::sample_or(2, 1))
    {
        let key = format!("{size:024}");
        let (datagram_bytes, traffic) = measure(&mut cluster, |cluster| {
            put(cluster, writer, &key, size, 1);
            cluster.until(0..64, 30 * MS, replica(has(&key)));
        });
        let bytes_per_node = (datagram_bytes + traffic.stream_bytes) as usize / 64;
        assert!(bytes_per_node < size + size / 100 + 700, "{bytes_per_node} bytes for {size}");
        assert!((0..64).all(|i| cluster.kv(i).table().row(&key).unwrap().value() == vec![7; size]));
    }
}

#[test]
fn a_second_node_acknowledges_a_write_within_milliseconds() {
    for (n, size) in [(3, 10), (3, 1100), (3, MAX_VALUE), (16, 10), (16, 2000)] {
        let mut cluster = idle(n, 3);
        let mut times = [(); 9].map(|()| {
            cluster.run(200 * MS);
            let (ack, took) = cluster.put_with_ack(1, "key", vec![7; size], 2);
            assert!(ack.is_done && took <= 120 * MS, "{ack:?} after {took:?}");
            took
        });
        // The simulated disks take 1 ms, but a quarter of their writes take 20 ms or more.
        times.sort_unstable();
        assert!(times[3] <= 8 * MS, "{times:?} for {size} bytes among {n} nodes");
    }
}

#[test]
fn many_large_writes_share_a_bounded_number_of_streams() {
    let n = 40;
    let mut cluster = idle(n, 4);
    let before = cluster.total_traffic();
    for (writer, round) in (0..n).flat_map(|writer| (0..3).map(move |round| (writer, round))) {
        put(&mut cluster, writer, &format!("{writer}/{round}"), 2000, 1);
    }
    cluster.until(0..n, 100 * MS, replica(|kv| kv.table().len() == 3 * n as usize));
    let dials = (cluster.total_traffic() - before).dials;
    assert!(dials < 32 * u64::from(n), "{dials} connections");
    cluster.run(8 * SECOND);
    assert!((0..n).all(|i| cluster.streams(i) <= 1), "idle streams are closed");
}

#[test]
fn large_values_bypass_failed_nodes() {
    let mut cluster = Cluster::builder(40).seed(5).build();
    cluster.start_all(0..40, 0);
    cluster.until(0..40, 30 * SECOND, replica(|kv| kv.state() == SyncState::Synced));
    cluster.run(20 * SECOND);
    (34..40).for_each(|i| cluster.kill(i));
    put(&mut cluster, 1, "new", 50_000, 1);
    cluster.until(0..34, 50 * MS, replica(has("new")));
}

#[test]
fn updates_pass_through_nodes_that_have_restarted_unnoticed() {
    let mut cluster = idle(40, 6);
    put(&mut cluster, 0, "before", 10, 1);
    cluster.run(SECOND);
    for i in 1..20 {
        cluster.kill(i);
        cluster.start_all(i..i + 1, 0);
        cluster.until(i..i + 1, 3 * SECOND, replica(|kv| kv.state() == SyncState::Synced));
    }
    cluster.run(SECOND);
    put(&mut cluster, 0, "after", 10, 1);
    cluster.until(0..40, 30 * MS, replica(has("after")));
}

#[test]
fn new_nodes_are_never_readable_without_the_data_of_a_single_member() {
    for seed in effort::sample(0..6) {
        let mut cluster = Cluster::builder(40).seed(seed).build();
        let holder = 1 + seed as u32;
        cluster.start_all(holder..holder + 1, holder);
        until_synced(&mut cluster, holder..holder + 1, 5 * SECOND);
        put(&mut cluster, holder, "key", 10, 1);
        cluster.run(SECOND);
        cluster.start_all(10..40, holder);
        let is_synced = |kv: &Kv| {
            assert!(!kv.state().is_readable() || has("key")(kv));
            kv.state() == SyncState::Synced
        };
        while (10..40).filter(|i| is_synced(cluster.kv(*i))).count() < 30 {
            assert!(cluster.now() < 10 * SECOND);
            cluster.run(MS);
        }
    }
}

#[test]
fn independent_databases_stay_separate_until_they_are_merged() {
    let mut cluster = Cluster::builder(32).seed(7).build();
    for (nodes, key) in [(0..28, "large"), (28..32, "small")] {
        start_together(&mut cluster, nodes.clone(), nodes.start);
        until_synced(&mut cluster, nodes.clone(), 10 * SECOND);
        put(&mut cluster, nodes.start, key, 10, 1);
    }
    cluster.run(61 * SECOND);
    cluster.join(28, &[0]);
    for i in 0..200 {
        put(
            &mut cluster,
            i % 32,
            &format!("{}/{}", i % 32 < 28, i % 2),
            [10, 2000][i as usize % 2],
            1,
        );
        cluster.run(5 * MS);
    }
    cluster.until(0..28, 20 * SECOND, replica(|kv| kv.links().conflicting_peers().count() == 4));
    cluster.until(28..32, 20 * SECOND, replica(|kv| kv.links().conflicting_peers().count() == 28));
    cluster.run(10 * SECOND);
    assert!((0..32).all(|i| cluster.kv(i).table().len() == 3));
    cluster.command(5, |stack, cx| stack.in_kv(cx, |kv, cx| kv.merge(cx)));
    cluster.until(0..32, 20 * SECOND, replica(|kv| kv.table().len() == 6));
    until_synced(&mut cluster, 0..32, 20 * SECOND);
}

#[test]
fn a_handover_finds_the_only_node_that_stays() {
    let mut cluster = idle(24, 8);
    cluster.partition(&[1]);
    put(&mut cluster, 1, "key", 10, 1);
    cluster.run(100 * MS);
    cluster.heal();
    (1..24).for_each(|i| cluster.command(i, |stack, cx| stack.hand_over_kv(cx, 20 * SECOND)));
    cluster.until(
        1..24,
        20 * SECOND,
        replica(|kv| kv.handover().state() == Some(HandoverState::Complete)),
    );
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
        let mut cluster = Cluster::builder(n).seed(9).build();
        cluster.block_udp(blocked, direction);
        start_together(&mut cluster, 0..n, 0);
        cluster.until(0..n, 30 * SECOND, replica(|kv| kv.state() == SyncState::Synced));
        put(&mut cluster, blocked, "outward", 10, 2);
        put(&mut cluster, 1, "inward", 10, 1);
        cluster.until(0..n, 10 * SECOND, replica(|kv| has("outward")(kv) && has("inward")(kv)));

        cluster.heal();
        cluster.run(60 * SECOND);
        let before = cluster.total_traffic();
        put(&mut cluster, blocked, "large", 1000, 2);
        cluster.run(SECOND);
        assert!(
            (cluster.total_traffic() - before).stream_bytes_heard < 1000,
            "the store is back on UDP"
        );
    }
}

#[test]
fn a_replica_whose_udp_is_blocked_later_keeps_up_and_hands_over() {
    for (n, direction) in [(2, Direction::Inbound), (5, Direction::Both), (20, Direction::Inbound)]
    {
        let mut cluster = idle(n, 11);
        cluster.block_udp(1, direction);
        put(&mut cluster, 0, "inward", 10, 1);
        put(&mut cluster, 1, "outward", 10, 1);
        cluster.until(0..n, 20 * SECOND, replica(|kv| has("outward")(kv) && has("inward")(kv)));
        put(&mut cluster, 1, "last", 10, 1);
        cluster.command(1, |stack, cx| stack.hand_over_kv(cx, 8 * SECOND));
        cluster.until(
            1..2,
            8 * SECOND,
            replica(|kv| kv.handover().state() == Some(HandoverState::Complete)),
        );
        cluster.until(0..n, 10 * SECOND, replica(has("last")));
    }
}

#[test]
fn the_only_data_is_found_behind_a_udp_firewall() {
    let mut cluster = Cluster::builder(4).seed(10).build();
    cluster.start_all(0..1, 0);
    until_synced(&mut cluster, 0..1, 5 * SECOND);
    put(&mut cluster, 0, "key", 10, 1);
    cluster.block_udp(0, Direction::Both);
    cluster.start_all(1..4, 0);
    cluster.until(1..4, 30 * SECOND, replica(|kv| kv.state().is_readable()));
    assert!((1..4).all(|i| has("key")(cluster.kv(i))));
}

#[test]
fn a_young_cluster_keeps_its_values_when_a_younger_one_joins() {
    for seed in effort::sample(0..4) {
        let mut cluster = Cluster::builder(16).seed(seed).build();
        for (nodes, size) in [(0..12, 1), (12..16, 2)] {
            start_together(&mut cluster, nodes.clone(), nodes.start);
            until_synced(&mut cluster, nodes.clone(), 10 * SECOND);
            put(&mut cluster, nodes.start, "config", size, 2);
            put(&mut cluster, nodes.start, &format!("only/{size}"), size, 2);
            cluster.run(SECOND);
        }
        cluster.join(12, &[0]);
        let is_established =
            |kv: &Kv| kv.table().row("config").is_some_and(|row| row.value().len() == 1);
        cluster.until(
            0..16,
            20 * SECOND,
            replica(|kv| is_established(kv) && has("only/1")(kv) && has("only/2")(kv)),
        );
        until_synced(&mut cluster, 0..16, 20 * SECOND);
        assert!((0..16).all(|i| is_established(cluster.kv(i))
            && cluster.kv(i).table().lost().len() == usize::from(i >= 12)));
    }
}

#[test]
fn lost_updates_are_repeated_within_a_few_round_trips() {
    let mut cluster = idle(64, 4);
    cluster.set_links(lossy_udp(5));
    for size in [100, 2000] {
        let mut times: Vec<Duration> = (0..21)
            .map(|writer| {
                let key = format!("{size}/{writer}");
                put(&mut cluster, writer, &key, size, 1);
                cluster.until(0..64, 500 * MS, replica(has(&key)))
            })
            .collect();
        times.sort_unstable();
        assert!(times[10] <= 80 * MS, "{times:?} for {size} bytes");
    }
}

#[test]
fn a_paused_relay_does_not_delay_its_subtree() {
    let mut cluster = idle(64, 5);
    put(&mut cluster, 0, "first", 100, 1);
    cluster.until(0..64, SECOND, replica(has("first")));
    for i in 32..64 {
        cluster.pause(i, 5 * SECOND);
    }
    put(&mut cluster, 0, "second", 100, 1);
    cluster.until(0..32, 400 * MS, replica(has("second")));
}

#[test]
fn lost_pushes_of_endpoint_state_are_repeated() {
    let mut cluster = idle(64, 6);
    cluster.set_links(lossy_udp(5));
    let mut late = Vec::new();
    for round in 0..400 {
        let writer = round % 64;
        let value = round.to_string();
        cluster.set_state(writer, "round", &value);
        let has_value = |stack: &Stack| {
            stack
                .state()
                .unwrap()
                .get(bruit_sim::id(writer), "round")
                .is_some_and(|it| *it.value == *value)
        };
        let took = cluster
            .poll(5 * MS, 3 * SECOND, |cluster| (0..64).all(|i| has_value(cluster.protocol(i))));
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
        let mut cluster = idle(32, 7);
        cluster.set_links(bruit_sim::Links { floor_us, ..Default::default() });
        cluster.run(10 * SECOND);
        let before = cluster.offered_bytes();
        put(&mut cluster, 0, "key", 800, 1);
        cluster.run(SECOND);
        assert!((0..32).all(|i| has("key")(cluster.kv(i))));
        cluster.offered_bytes() - before
    };
    let near = bytes_with(100);
    let far = bytes_with(60_000);
    assert!(far * 10 <= near * 12, "{far} bytes at 120 ms, {near} on a LAN");
}

#[test]
fn an_update_that_no_datagram_delivers_goes_by_stream() {
    let mut cluster = idle(2, 8);
    put(&mut cluster, 0, "first", 100, 1);
    cluster.until(0..2, SECOND, replica(has("first")));
    cluster.set_links(lossy_udp(100));
    put(&mut cluster, 0, "second", 2000, 1);
    cluster.until(0..2, 400 * MS, replica(has("second")));
}
