//! A difference that repair fails to close is reported with its cause, and nothing else is.

use crate::effort;
use crate::fixtures::{services, web};
use bruit_cluster::{Cluster, Process, SECOND, lossy_udp, name};
use bruit_proto::{Origin, Path, Protocol, StreamId};
use bruit_sim::Bandwidth;
use bruit_stacks::events::{Filter, Message, Standing, Step};
use bruit_stacks::parts::ServicesPart;
use bruit_stacks::progress::{DataSet, StallCause, StalledRepair};
use bruit_stacks::state::{self, Detector};
use bruit_stacks::{Membership, Stack};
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

fn settled(n: u32, seed: u64, setup: Setup) -> Cluster {
    let node = move |mut process: Process| {
        let mut state = state::Config::default();
        match (setup, process.host) {
            (Setup::Partial, _) => {
                process.membership = Membership::Partial;
                return process.agent(|_| {});
            }
            (Setup::BareVictim, VICTIM) => return process.library(|_| {}),
            (Setup::SmallVictim, VICTIM) => process.kv.max = 1 << 20,
            (Setup::Phi, _) => state.detector = Detector::Phi,
            _ => {}
        }
        process.agent(|parts| {
            parts.state = Some(Arc::new(state));
            parts.services = Some(ServicesPart::new(services(1)));
        })
    };
    Cluster::builder(n).seed(seed).encrypted(false).nodes(node).settled()
}

/// Changes data on node 1 in a way that does not pass an MTU of 576.
fn write_large(cluster: &mut Cluster, data: DataSet) {
    match data {
        DataSet::Keys => _ = cluster.put(1, "large", vec![7; LARGE]),
        DataSet::Services => {
            let service = web().with_tag("padding", "x".repeat(700)).unwrap();
            cluster.command(1, |stack, cx| stack.register_service(cx, &service)).unwrap();
        }
        _ => {
            let name = "large".repeat(8);
            cluster
                .command(1, |stack, cx| stack.event(cx, &name, &[7; 512], Filter::all()))
                .unwrap();
        }
    }
}

/// Runs for a second, in which node 0 makes six small changes to each kind of data.
fn busy_second(cluster: &mut Cluster) {
    for _ in 0..6 {
        cluster.send(0, "small");
        if cluster.protocol(0).kv().is_some() {
            let text = cluster.now().as_millis().to_string();
            cluster.put(0, "hot", vec![7; 8]);
            cluster.put(0, &text, vec![7; 8]);
            let service = web().with_tag("at", text).unwrap();
            cluster.command(0, |stack, cx| stack.register_service(cx, &service)).unwrap();
        }
        cluster.run(SECOND / 6);
    }
}

fn idle_second(cluster: &mut Cluster) {
    cluster.run(SECOND);
}

fn stalls(cluster: &mut Cluster, i: u32) -> Vec<StalledRepair> {
    cluster.command(i, |stack, cx| stack.stalled_repairs(cx.now))
}

fn cause(cluster: &mut Cluster, i: u32, data: DataSet) -> Option<StallCause> {
    stalls(cluster, i).iter().find(|stall| stall.data == data).map(|stall| stall.cause)
}

#[track_caller]
fn assert_healthy(cluster: &mut Cluster) {
    for i in 0..cluster.len() {
        if cluster.is_up(i) {
            assert_eq!(stalls(cluster, i), [], "node {i} at {:?}", cluster.now());
        }
    }
}

/// Checks that the victim reports `data` within a minute, and then without a break until
/// the network is healed.
#[track_caller]
fn assert_stalls(
    cluster: &mut Cluster,
    second: fn(&mut Cluster),
    data: DataSet,
    expected: StallCause,
) {
    let mut elapsed = 0;
    while cause(cluster, VICTIM, data).is_none() {
        assert!(elapsed < 60, "no report on {data:?} among {} nodes", cluster.len());
        second(cluster);
        elapsed += 1;
    }
    for _ in 0..15 {
        second(cluster);
        assert_eq!(cause(cluster, VICTIM, data), Some(expected), "{data:?}");
    }
    cluster.heal();
    cluster.run(30 * SECOND);
    assert_healthy(cluster);
}

fn assert_wrong_mtu_stalls(data: DataSet, mtu: usize, setup: Setup, expected: StallCause) {
    for (seed, n) in (0..).zip([3, 4, 8]) {
        let second = if n == 4 { busy_second } else { idle_second };
        let mut cluster = settled(n, seed, setup);
        // Two victims agree with each other.
        for i in VICTIM..n.min(VICTIM + 2) {
            cluster.set_path_mtu(i, mtu);
        }
        write_large(&mut cluster, data);
        assert_stalls(&mut cluster, second, data, expected);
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
    let mut cluster = settled(5, 1, Setup::Default);
    cluster.put(1, "large", vec![7; 1]);
    cluster.run(60 * SECOND);
    cluster.block_tcp(VICTIM);
    write_large(&mut cluster, DataSet::Keys);
    assert_stalls(&mut cluster, idle_second, DataSet::Keys, StallCause::ConnectionsTimeOut);
}

#[test]
fn difference_too_large_to_list_is_reported() {
    let mut cluster = settled(3, 1, Setup::Default);
    for (size, keys) in [(1, 1_000), (LARGE, 800)] {
        for key in 0..keys {
            cluster.put(1, &format!("k{key}"), vec![7; size]);
            cluster.run(SECOND / 1_000);
        }
        cluster.run(SECOND);
        cluster.set_path_mtu(VICTIM, 1_400);
    }
    assert_stalls(&mut cluster, idle_second, DataSet::Keys, StallCause::TransfersStall);
}

#[test]
fn comparison_whose_sketch_cannot_pass_is_reported() {
    for seed in effort::sample(1..=5) {
        let mut cluster = settled(4, seed, Setup::Default);
        for (size, keys) in [(10, 1_000), (1_100, 400)] {
            for key in 0..keys {
                cluster.put(1, &format!("k{key}"), vec![7; size]);
            }
            cluster.run(5 * SECOND);
            cluster.set_path_mtu(VICTIM, 1_100);
        }
        assert_stalls(&mut cluster, idle_second, DataSet::Keys, StallCause::TransfersStall);
    }
}

#[test]
fn members_name_the_node_whose_write_cannot_leave_until_it_dies() {
    let mut cluster = settled(4, 1, Setup::Default);
    cluster.set_path_mtu(VICTIM, 1_400);
    cluster.put(VICTIM, "large", vec![7; LARGE]);
    cluster.run(60 * SECOND);
    for i in [0, 1, 3] {
        assert_eq!(stalls(&mut cluster, i)[0].peers, [name(VICTIM)]);
    }
    cluster.kill(VICTIM);
    cluster.run(15 * SECOND);
    assert_healthy(&mut cluster);
}

#[test]
fn stalled_events_are_not_blamed_on_a_dead_member() {
    let mut cluster = settled(3, 1, Setup::Default);
    cluster.set_path_mtu(1, 576);
    write_large(&mut cluster, DataSet::Events);
    cluster.run(70 * SECOND);
    assert_eq!(stalls(&mut cluster, 0)[0].peers, [name(1)]);
    cluster.kill(1);
    cluster.run(15 * SECOND);
    assert_healthy(&mut cluster);
}

#[test]
fn replica_that_refuses_connections_fetches_the_value_itself() {
    let mut cluster = settled(3, 1, Setup::Default);
    for i in 0..VICTIM {
        cluster.reject(i, VICTIM);
    }
    write_large(&mut cluster, DataSet::Keys);
    cluster.run(30 * SECOND);
    assert!(cluster.kv(VICTIM).get("large").unwrap().is_some());

    for i in 0..VICTIM {
        cluster.reject(VICTIM, i);
    }
    write_large(&mut cluster, DataSet::Keys);
    assert_stalls(&mut cluster, idle_second, DataSet::Keys, StallCause::ConnectionsRefused);
}

#[test]
fn changing_tags_hide_no_stall() {
    fn second_with_new_tags(cluster: &mut Cluster) {
        let now = cluster.now().as_millis().to_string();
        for i in 0..cluster.len() {
            let tags = [("load", now.as_str())].into_iter().collect();
            cluster.command(i, |stack, cx| stack.set_tags(cx, tags)).unwrap();
        }
        cluster.run(SECOND);
    }
    let mut cluster = settled(3, 1, Setup::Default);
    for i in 0..VICTIM {
        cluster.reject(i, VICTIM);
        cluster.reject(VICTIM, i);
    }
    second_with_new_tags(&mut cluster);
    write_large(&mut cluster, DataSet::Keys);
    assert_stalls(
        &mut cluster,
        second_with_new_tags,
        DataSet::Keys,
        StallCause::ConnectionsRefused,
    );
}

#[test]
fn full_store_is_reported_only_by_its_node() {
    let mut cluster = settled(3, 1, Setup::SmallVictim);
    for key in 0..8 {
        cluster.put(0, &format!("k{key}"), vec![7; 500_000]);
        cluster.run(SECOND);
    }
    cluster.run(60 * SECOND);
    for _ in 0..100 {
        cluster.run(SECOND);
        let causes = [0, 1, VICTIM].map(|i| cause(&mut cluster, i, DataSet::Keys));
        assert_eq!(causes, [None, None, Some(StallCause::Full)], "at {:?}", cluster.now());
    }
}

#[test]
fn busy_cluster_with_loss_suspends_and_crashes_stays_healthy() {
    for setup in effort::sample([Setup::Default, Setup::Phi, Setup::Partial, Setup::BareVictim]) {
        let mut cluster = settled(5, 1, setup);
        // With this latency, some change is always in flight.
        cluster.set_links(bruit_sim::Links { floor_us: 100_000, ..lossy_udp(10) });
        for second in 0..125 {
            match second {
                50 => cluster.kill(4),
                55 => cluster.suspend(3),
                110 => cluster.wake(3),
                115 => cluster.start(4),
                _ => {}
            }
            busy_second(&mut cluster);
            if !(55..110).contains(&second) {
                assert_healthy(&mut cluster);
            }
        }
    }
}

/// The key `hot` keeps a range from ever matching, and each crash makes streams fail.
#[test]
fn large_busy_cluster_stays_healthy_beside_a_crashing_member() {
    let mut cluster = settled(effort::sample_or(12, 30), 1, Setup::Default);
    cluster.set_links(bruit_sim::Links { floor_us: 200_000, ..lossy_udp(0) });
    for second in 0..150 {
        match second % 20 {
            5 => cluster.kill(4),
            8 => cluster.start(4),
            _ => {}
        }
        busy_second(&mut cluster);
        assert_healthy(&mut cluster);
    }
}

#[test]
fn refusals_by_a_busy_peer_under_steady_events_are_not_a_stall() {
    let mut cluster = settled(2, 1, Setup::Default);
    cluster.set_links(bruit_sim::Links { floor_us: 200_000, ..lossy_udp(0) });
    let mut streams = (1_000_000..).map(StreamId);
    for _ in 0..700 {
        for i in 0..2 {
            // Other sessions take each inbound slot as soon as it is free.
            for stream in streams.by_ref().take(4) {
                let from = Origin { peer: None, path: Path::new(0, Some(stream)) };
                let standing = Standing { clock: 0, horizon: 0, joining_for: None };
                let summary = Step::Summary { standing, digests: vec![0] };
                cluster.command(i, |stack, cx| {
                    stack.in_events(cx, |events, cx| {
                        events.on_message(cx, from, Message::Sync(summary))
                    });
                });
            }
            cluster.send(i, "small");
        }
        cluster.run(SECOND / 10);
        assert_healthy(&mut cluster);
    }
    assert!(cluster.protocol(0).events().counters().asked > 5);
}

#[test]
fn events_that_leave_the_window_are_not_progress() {
    fn publish(cluster: &mut Cluster, size: usize) {
        let (name, payload) = ("large".repeat(8), vec![7; size]);
        cluster.command(0, |stack, cx| stack.event(cx, &name, &payload, Filter::all())).unwrap();
    }
    let mut cluster = settled(3, 1, Setup::Default);
    cluster.set_path_mtu(VICTIM, 576);
    while cluster.protocol(0).events().counters().evicted == 0 {
        publish(&mut cluster, 512);
        cluster.run(SECOND / 200);
    }
    let evicting_second = |cluster: &mut Cluster| {
        publish(cluster, 200);
        cluster.run(SECOND);
    };
    assert_stalls(&mut cluster, evicting_second, DataSet::Events, StallCause::TransfersStall);
}

#[test]
fn long_transfer_on_a_slow_link_stays_healthy() {
    let largest_value = (1..=20).map(|seed| (DataSet::Keys, 1, 1 << 20, 100, seed));
    for (data, count, size, kbit, seed) in largest_value.chain([
        (DataSet::Keys, 60, LARGE, 100, 1),
        (DataSet::Events, 1_800, 0, 100, 1),
        (DataSet::Events, 600, 0, 50, 1),
    ]) {
        let mut cluster = settled(2, seed, Setup::Default);
        cluster.set_path_mtu(0, 576);
        for i in 0..count {
            match data {
                DataSet::Keys => _ = cluster.put(1, &format!("k{i}"), vec![7; size]),
                _ => write_large(&mut cluster, data),
            }
            cluster.run(SECOND / 1_000);
        }
        cluster.set_bottleneck(Some(Bandwidth { kbit, queue: 16_000 }));
        cluster.heal();
        let digests = |stack: &Stack| {
            (stack.kv().unwrap().table().checksum(), stack.events().store().digest())
        };
        let mut seconds = 0;
        while digests(cluster.protocol(0)) != digests(cluster.protocol(1)) && seconds < 900 {
            cluster.run(SECOND);
            assert_healthy(&mut cluster);
            seconds += 1;
        }
        assert!((50..900).contains(&seconds), "{count} of {data:?} took {seconds} s");
    }
}
