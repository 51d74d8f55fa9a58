//! A difference that repair fails to close is reported with its cause, and nothing else is.

use crate::agent_world::send;
use crate::cluster::SECOND;
use crate::cluster::world::{Hosts, lossy_udp};
use crate::effort;
use crate::service_world::{services, settled, start, web};
use bruit_proto::{Origin, Path, Protocol, StreamId};
use bruit_sim::{Bandwidth, World, name};
use bruit_stacks::events::{Filter, Message, Standing, Step};
use bruit_stacks::kv::{self, Mutation};
use bruit_stacks::progress::{DataSet, StallCause, StalledRepair};
use bruit_stacks::service::DEFAULT_STALE_FOR;
use bruit_stacks::state::{self, Detector};
use bruit_stacks::{Membership, Stack, lifecycle};
use std::sync::Arc;

const VICTIM: u32 = 2;
const LARGE: usize = 20_000;

#[derive(Clone, Copy, Debug, PartialEq)]
enum Setup {
    Default,
    Phi,
    Partial,
    /// The victim has neither endpoint state nor a store.
    BareVictim,
    SmallVictim,
}

fn cluster(n: u32, seed: u64, setup: Setup) -> World<Stack> {
    settled(Hosts::plaintext(n, seed).build(move |process| {
        let mut config = lifecycle::Config::default();
        config.has_seeds = process.index != 0;
        let membership =
            if setup == Setup::Partial { Membership::Partial } else { Membership::Full };
        let stack = process
            .full()
            .with_membership(membership, Arc::default())
            .with_lifecycle(config, Box::new(drop));
        let mut state = state::Config::default();
        let mut store = kv::Config::default();
        match (setup, process.index) {
            (Setup::Partial, _) | (Setup::BareVictim, VICTIM) => return stack,
            (Setup::SmallVictim, VICTIM) => store.max = 1 << 20,
            (Setup::Phi, _) => state.detector = Detector::Phi,
            _ => {}
        }
        stack
            .with_state(Arc::new(state), &process.restored)
            .with_services(services(1), DEFAULT_STALE_FOR, Box::new(|_| {}))
            .with_kv(process.kv(store), Box::new(drop))
    }))
}

fn put(world: &mut World<Stack>, i: u32, key: &str, size: usize) {
    let write = Mutation { key: key.into(), value: Some(vec![7; size]), ttl: None, only_if: None };
    world.command(i, |stack, cx| stack.write(cx, &[write], None)).unwrap().unwrap();
}

/// Changes data on node 1 in a way that does not pass an MTU of 576.
fn write_large(world: &mut World<Stack>, data: DataSet) {
    match data {
        DataSet::Keys => put(world, 1, "large", LARGE),
        DataSet::Services => {
            let service = web().with_tag("padding", "x".repeat(700)).unwrap();
            world.command(1, |stack, cx| stack.register_service(cx, &service)).unwrap();
        }
        _ => {
            let name = "large".repeat(8);
            world.command(1, |stack, cx| stack.event(cx, &name, &[7; 512], Filter::all())).unwrap();
        }
    }
}

/// Runs for a second, in which node 0 makes six small changes to each kind of data.
fn busy_second(world: &mut World<Stack>) {
    for _ in 0..6 {
        send(world, 0, "small");
        if world.protocol(0).kv().is_some() {
            let text = world.now().as_millis().to_string();
            put(world, 0, "hot", 8);
            put(world, 0, &text, 8);
            let service = web().with_tag("at", text).unwrap();
            world.command(0, |stack, cx| stack.register_service(cx, &service)).unwrap();
        }
        world.run(SECOND / 6);
    }
}

fn idle_second(world: &mut World<Stack>) {
    world.run(SECOND);
}

fn stalls(world: &mut World<Stack>, i: u32) -> Vec<StalledRepair> {
    world.command(i, |stack, cx| stack.stalled_repairs(cx.now))
}

fn cause(world: &mut World<Stack>, i: u32, data: DataSet) -> Option<StallCause> {
    stalls(world, i).iter().find(|stall| stall.data == data).map(|stall| stall.cause)
}

#[track_caller]
fn assert_healthy(world: &mut World<Stack>) {
    for i in 0..world.len() {
        if world.is_up(i) {
            assert_eq!(stalls(world, i), [], "node {i} at {:?}", world.now());
        }
    }
}

/// Checks that the victim reports `data` within a minute, and then without a break until
/// the network is healed.
#[track_caller]
fn assert_stalls(
    world: &mut World<Stack>,
    second: fn(&mut World<Stack>),
    data: DataSet,
    expected: StallCause,
) {
    let mut elapsed = 0;
    while cause(world, VICTIM, data).is_none() {
        assert!(elapsed < 60, "no report on {data:?} among {} nodes", world.len());
        second(world);
        elapsed += 1;
    }
    for _ in 0..15 {
        second(world);
        assert_eq!(cause(world, VICTIM, data), Some(expected), "{data:?}");
    }
    world.heal();
    world.run(30 * SECOND);
    assert_healthy(world);
}

fn assert_wrong_mtu_stalls(data: DataSet, mtu: usize, setup: Setup, expected: StallCause) {
    for (seed, n) in (0..).zip([3, 4, 8]) {
        let second = if n == 4 { busy_second } else { idle_second };
        let mut world = cluster(n, seed, setup);
        // Two victims agree with each other.
        for i in VICTIM..n.min(VICTIM + 2) {
            world.set_path_mtu(i, mtu);
        }
        write_large(&mut world, data);
        assert_stalls(&mut world, second, data, expected);
    }
}

#[test]
fn wrong_mtu_stalls_keys() {
    for mtu in [1_400, 576] {
        assert_wrong_mtu_stalls(DataSet::Keys, mtu, Setup::Default, StallCause::TransfersStall);
    }
}

#[test]
fn wrong_mtu_stalls_services() {
    for setup in [Setup::Default, Setup::Phi] {
        assert_wrong_mtu_stalls(DataSet::Services, 576, setup, StallCause::DatagramsLost);
    }
}

#[test]
fn wrong_mtu_stalls_events() {
    for setup in [Setup::Default, Setup::Partial] {
        assert_wrong_mtu_stalls(DataSet::Events, 576, setup, StallCause::TransfersStall);
    }
}

#[test]
fn firewall_stalls_an_overwrite() {
    let mut world = cluster(5, 1, Setup::Default);
    put(&mut world, 1, "large", 1);
    world.run(60 * SECOND);
    world.block_tcp(VICTIM);
    write_large(&mut world, DataSet::Keys);
    assert_stalls(&mut world, idle_second, DataSet::Keys, StallCause::ConnectionsTimeOut);
}

#[test]
fn difference_too_large_to_list_is_reported() {
    let mut world = cluster(3, 1, Setup::Default);
    for (size, keys) in [(1, 1_000), (LARGE, 800)] {
        for key in 0..keys {
            put(&mut world, 1, &format!("k{key}"), size);
            world.run(SECOND / 1_000);
        }
        world.run(SECOND);
        world.set_path_mtu(VICTIM, 1_400);
    }
    assert_stalls(&mut world, idle_second, DataSet::Keys, StallCause::TransfersStall);
}

#[test]
fn comparison_whose_sketch_cannot_pass_is_reported() {
    for seed in effort::sample(1..=5) {
        let mut world = cluster(4, seed, Setup::Default);
        for (size, keys) in [(10, 1_000), (1_100, 400)] {
            for key in 0..keys {
                put(&mut world, 1, &format!("k{key}"), size);
            }
            world.run(5 * SECOND);
            world.set_path_mtu(VICTIM, 1_100);
        }
        assert_stalls(&mut world, idle_second, DataSet::Keys, StallCause::TransfersStall);
    }
}

#[test]
fn members_name_the_node_whose_write_cannot_leave_until_it_dies() {
    let mut world = cluster(4, 1, Setup::Default);
    world.set_path_mtu(VICTIM, 1_400);
    put(&mut world, VICTIM, "large", LARGE);
    world.run(60 * SECOND);
    for i in [0, 1, 3] {
        assert_eq!(stalls(&mut world, i)[0].peers, [name(VICTIM)]);
    }
    world.kill(VICTIM);
    world.run(15 * SECOND);
    assert_healthy(&mut world);
}

#[test]
fn stalled_events_are_not_blamed_on_a_dead_member() {
    let mut world = cluster(3, 1, Setup::Default);
    world.set_path_mtu(1, 576);
    write_large(&mut world, DataSet::Events);
    world.run(70 * SECOND);
    assert_eq!(stalls(&mut world, 0)[0].peers, [name(1)]);
    world.kill(1);
    world.run(15 * SECOND);
    assert_healthy(&mut world);
}

#[test]
fn replica_that_refuses_connections_fetches_the_value_itself() {
    let mut world = cluster(3, 1, Setup::Default);
    for i in 0..VICTIM {
        world.reject(i, VICTIM);
    }
    write_large(&mut world, DataSet::Keys);
    world.run(30 * SECOND);
    assert!(world.protocol(VICTIM).kv().unwrap().get("large").unwrap().is_some());

    for i in 0..VICTIM {
        world.reject(VICTIM, i);
    }
    write_large(&mut world, DataSet::Keys);
    assert_stalls(&mut world, idle_second, DataSet::Keys, StallCause::ConnectionsRefused);
}

#[test]
fn changing_tags_hide_no_stall() {
    fn second_with_new_tags(world: &mut World<Stack>) {
        let now = world.now().as_millis().to_string();
        for i in 0..world.len() {
            let tags = [("load", now.as_str())].into_iter().collect();
            world.command(i, |stack, cx| stack.set_tags(cx, tags)).unwrap();
        }
        world.run(SECOND);
    }
    let mut world = cluster(3, 1, Setup::Default);
    for i in 0..VICTIM {
        world.reject(i, VICTIM);
        world.reject(VICTIM, i);
    }
    second_with_new_tags(&mut world);
    write_large(&mut world, DataSet::Keys);
    assert_stalls(&mut world, second_with_new_tags, DataSet::Keys, StallCause::ConnectionsRefused);
}

#[test]
fn full_store_is_reported_only_by_its_node() {
    let mut world = cluster(3, 1, Setup::SmallVictim);
    for key in 0..8 {
        put(&mut world, 0, &format!("k{key}"), 500_000);
        world.run(SECOND);
    }
    world.run(60 * SECOND);
    for _ in 0..100 {
        world.run(SECOND);
        let causes = [0, 1, VICTIM].map(|i| cause(&mut world, i, DataSet::Keys));
        assert_eq!(causes, [None, None, Some(StallCause::Full)], "at {:?}", world.now());
    }
}

#[test]
fn busy_cluster_with_loss_suspends_and_crashes_stays_healthy() {
    for setup in effort::sample([Setup::Default, Setup::Phi, Setup::Partial, Setup::BareVictim]) {
        let mut world = cluster(5, 1, setup);
        // With this latency, some change is always in flight.
        world.set_links(bruit_sim::Links { floor_us: 100_000, ..lossy_udp(10) });
        for second in 0..125 {
            match second {
                50 => world.kill(4),
                55 => world.suspend(3),
                110 => world.wake(3),
                115 => start(&mut world, 4),
                _ => {}
            }
            busy_second(&mut world);
            if !(55..110).contains(&second) {
                assert_healthy(&mut world);
            }
        }
    }
}

/// The key `hot` keeps a range from ever matching, and each crash makes streams fail.
#[test]
fn large_busy_cluster_stays_healthy_beside_a_crashing_member() {
    let mut world = cluster(effort::sample_or(12, 30), 1, Setup::Default);
    world.set_links(bruit_sim::Links { floor_us: 200_000, ..lossy_udp(0) });
    for second in 0..150 {
        match second % 20 {
            5 => world.kill(4),
            8 => start(&mut world, 4),
            _ => {}
        }
        busy_second(&mut world);
        assert_healthy(&mut world);
    }
}

#[test]
fn refusals_by_a_busy_peer_under_steady_events_are_not_a_stall() {
    let mut world = cluster(2, 1, Setup::Default);
    world.set_links(bruit_sim::Links { floor_us: 200_000, ..lossy_udp(0) });
    let mut streams = (1_000_000..).map(StreamId);
    for _ in 0..700 {
        for i in 0..2 {
            // Other sessions take each inbound slot as soon as it is free.
            for stream in streams.by_ref().take(4) {
                let from = Origin { peer: None, path: Path::new(0, Some(stream)) };
                let standing = Standing { clock: 0, horizon: 0, joining_for: None };
                let summary = Step::Summary { standing, digests: vec![0] };
                world.command(i, |stack, cx| {
                    stack.in_events(cx, |events, cx| {
                        events.on_message(cx, from, Message::Sync(summary))
                    });
                });
            }
            send(&mut world, i, "small");
        }
        world.run(SECOND / 10);
        assert_healthy(&mut world);
    }
    assert!(world.protocol(0).events().counters().asked > 5);
}

#[test]
fn events_that_leave_the_window_are_not_progress() {
    fn publish(world: &mut World<Stack>, size: usize) {
        let (name, payload) = ("large".repeat(8), vec![7; size]);
        world.command(0, |stack, cx| stack.event(cx, &name, &payload, Filter::all())).unwrap();
    }
    let mut world = cluster(3, 1, Setup::Default);
    world.set_path_mtu(VICTIM, 576);
    while world.protocol(0).events().counters().evicted == 0 {
        publish(&mut world, 512);
        world.run(SECOND / 200);
    }
    let evicting_second = |world: &mut World<Stack>| {
        publish(world, 200);
        world.run(SECOND);
    };
    assert_stalls(&mut world, evicting_second, DataSet::Events, StallCause::TransfersStall);
}

#[test]
fn long_transfer_on_a_slow_link_stays_healthy() {
    let largest_value = (1..=20).map(|seed| (DataSet::Keys, 1, 1 << 20, 100, seed));
    for (data, count, size, kbit, seed) in largest_value.chain([
        (DataSet::Keys, 60, LARGE, 100, 1),
        (DataSet::Events, 1_800, 0, 100, 1),
        (DataSet::Events, 600, 0, 50, 1),
    ]) {
        let mut world = cluster(2, seed, Setup::Default);
        world.set_path_mtu(0, 576);
        for i in 0..count {
            match data {
                DataSet::Keys => put(&mut world, 1, &format!("k{i}"), size),
                _ => write_large(&mut world, data),
            }
            world.run(SECOND / 1_000);
        }
        world.set_bottleneck(Some(Bandwidth { kbit, queue: 16_000 }));
        world.heal();
        let digests = |stack: &Stack| {
            (stack.kv().unwrap().table().checksum(), stack.events().store().digest())
        };
        let mut seconds = 0;
        while digests(world.protocol(0)) != digests(world.protocol(1)) && seconds < 900 {
            world.run(SECOND);
            assert_healthy(&mut world);
            seconds += 1;
        }
        assert!((50..900).contains(&seconds), "{count} of {data:?} took {seconds} s");
    }
}
