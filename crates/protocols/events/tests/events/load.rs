//! Continuous load: the work per callback stays bounded, and no node misses an event.

use crate::common::{Cluster, Node};
use crate::effort;
use bruit_events::{Config, Event, Filter};
use bruit_proto::Duration;
use bruit_proto::harness::{Harness, Links};

/// Links so slow that each event is published before the previous one is confirmed.
const SLOW: Links = Links {
    delay: (Duration::from_millis(1_100), Duration::from_millis(1_200)),
    loss_ppm: 0,
    packet: 40,
};

/// At one event per second, the neighbour check never runs, so events stay infective until they are
/// evicted or the load stops.
#[test]
fn day_of_continuous_events_on_slow_links_is_delivered() {
    // Repair sessions are kept rare: there is nothing to repair, and they would dominate the run
    // time.
    let (quiet, hour) = (Duration::from_secs(2), Duration::from_secs(3_600));
    let config = Config { quiet, every: hour, every_max: hour, ..Config::default() };
    let mut net =
        Harness::new(3, 1, SLOW, |me| Node::new(me, 1, me.0, config.clone())).without_trace_hash();
    (1..=3).for_each(|i| net.turn(i, |node, _| node.beat.off = true));
    let mut delivered = [0; 3];
    let published = effort::sample_or(2, 24) * 60 * 60;
    for second in 0..published + 10 {
        if second < published {
            net.turn(1, |node, cx| {
                node.in_events(cx, |events, cx| events.event(cx, "tick", b"", Filter::all()))
            })
            .expect("valid");
        }
        net.run(Duration::from_secs(1));
        for (i, sum) in (1..).zip(&mut delivered) {
            *sum +=
                net.events(i).iter().filter(|event| matches!(event, Event::Delivered(_))).count();
        }
    }
    assert_eq!(delivered, [published; 3]);
}

/// Two nodes receive nothing for three seconds, as if starved of CPU, while the others publish 500
/// events per second.
#[test]
fn node_that_stalls_under_load_misses_nothing() {
    let mut cluster = Cluster::new(5, 2, 1);
    cluster.run(3);
    for k in 0..10_000 {
        match k {
            3_000 => [2, 4].into_iter().for_each(|i| cluster.isolate(i)),
            4_500 => cluster.net.heal(),
            _ => {}
        }
        cluster.publish([1, 3, 5][k % 3], "x");
        cluster.net.run(Duration::from_millis(2));
    }
    cluster.run(10);
    (1..=5).for_each(|i| {
        assert_eq!(
            (cluster.delivered(i).len(), cluster.events(i).missed()),
            (10_000, 0),
            "node {i}"
        )
    });
}

/// Above the rate limit, the origin is advised to wait. If it does not, receivers count the events
/// that they lose.
#[test]
fn overload_throttles_the_origin_and_receivers_count_losses() {
    let mut cluster = Cluster::new(3, 3, 0);
    cluster.run(3);
    let throttle_delay = |cluster: &Cluster| cluster.events(1).throttle_delay(cluster.net.now(), 2);
    let mut published = 0;
    while throttle_delay(&cluster).is_none() {
        cluster.publish(1, "x");
        published += 1;
    }
    assert_eq!(published, 512, "the burst limit is an eighth of the window");
    assert_eq!(throttle_delay(&cluster), Some(Duration::from_millis(250)));
    assert_eq!(
        cluster.events(1).throttle_delay(cluster.net.now(), 0),
        None,
        "a node without peers is not throttled"
    );
    cluster.net.run(Duration::from_millis(250));
    assert_eq!(throttle_delay(&cluster), None);

    cluster.isolate(3);
    for _ in 0..20_000 {
        while cluster.try_publish(1, "x", Filter::all()).is_err() {
            cluster.net.run(Duration::from_millis(1));
        }
        cluster.net.run(Duration::from_micros(100));
    }
    cluster.net.heal();
    cluster.run(5);
    for _ in 0..5_000 {
        cluster.publish(1, "x");
        cluster.net.run(Duration::from_millis(1));
    }
    cluster.run(5);
    let (all, received) = (512 + 20_000 + 5_000, cluster.delivered(3).len());
    assert!(received < all - 10_000, "{received}");
    assert_eq!(cluster.events(3).missed(), (all - received) as u64);
    assert_eq!((cluster.delivered(2).len(), cluster.events(2).missed()), (all, 0));
}

/// Most nodes miss the same event, so their digests match each other's, and new events leave no
/// quiet period.
#[test]
fn event_missed_by_most_nodes_is_repaired_under_load() {
    for seed in effort::sample(0..10) {
        let mut cluster = Cluster::new(12, seed, 0);
        cluster.run(3);
        let isolated: Vec<u32> = (4..=12).collect();
        isolated.iter().for_each(|i| cluster.isolate(*i));
        cluster.publish(1, "once");
        cluster.net.run(Duration::from_millis(100));
        cluster.net.heal();
        for _ in 0..100 {
            cluster.publish(2, "steady");
            cluster.net.run(Duration::from_millis(50));
        }
        for i in isolated {
            assert!(
                cluster.delivered(i).iter().any(|name| name == "once"),
                "seed {seed}: node {i} was not repaired within 5 seconds"
            );
        }
    }
}

/// Adjacent nodes on the ring miss the same event. The load pauses just long enough for neighbour
/// checks, whose digests match. The session backoff is a minute, so only a persistent mismatch can
/// trigger the repair.
#[test]
fn event_missed_by_adjacent_nodes_is_repaired_despite_matching_checks() {
    let minute = Duration::from_secs(60);
    let config = Config { every: minute, every_max: minute, ..Config::default() };
    let links =
        Links { delay: (Duration::from_millis(20), Duration::from_millis(21)), ..Links::default() };
    for seed in effort::sample(0..10) {
        let mut cluster = Cluster::new(28, seed, 0);
        cluster.net = Harness::new(28, seed, links, |me| Node::new(me, seed, me.0, config.clone()))
            .without_trace_hash();
        // Publishing before the clock is synced starts a session, which puts every node into
        // backoff.
        (1..=28).for_each(|i| cluster.publish(i, "first"));
        cluster.run(5);
        assert!((1..=28).all(|i| cluster.events(i).counters().asked > 0) && cluster.all_equal());
        (10..=17).for_each(|i| cluster.isolate(i));
        cluster.publish(1, "once");
        cluster.net.run(Duration::from_millis(150));
        cluster.net.heal();
        // The burst exceeds one packet, so a push cannot include the missing event.
        (0..20).for_each(|_| cluster.publish(2, "burst"));
        for _ in 0..20 {
            cluster.net.run(Duration::from_millis(239));
            cluster.publish(2, "steady");
        }
        for i in 10..=17 {
            let found = cluster.delivered(i).iter().any(|name| name == "once");
            assert!(found, "seed {seed}: node {i} was not repaired within 5 seconds");
        }
    }
}
