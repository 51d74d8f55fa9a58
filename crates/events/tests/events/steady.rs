//! Events that never pause: every list that a turn walks has its bound, and nobody misses one.

use crate::common::{Cluster, Node};
use bruit_events::{Config, Event, Filter};
use bruit_proto::Duration;
use bruit_proto::harness::{Harness, Links};

/// Links so slow that the next event is said before the last is known to have come.
const SLOW: Links = Links { delay: (Duration::from_millis(1_100), Duration::from_millis(1_200)), loss_ppm: 0, packet: 40 };

/// An event a second, and no pause in which the last could be checked: all day, each node tells all of them. Then it pauses.
#[test]
fn a_day_of_steady_events_on_slow_links_ends_no_node() {
    // Conversations are rare: there is nothing to repair, and they would be most of the work.
    let (quiet, hour) = (Duration::from_secs(2), Duration::from_secs(3_600));
    let config = Config { quiet, every: hour, every_max: hour, ..Config::default() };
    let mut net = Harness::new(3, 1, SLOW, |me| Node::new(me, 1, me.0, config.clone()));
    (1..=3).for_each(|i| net.turn(i, |node, _| node.beat.off = true));
    let (mut delivered, said) = ([0; 3], 24 * 60 * 60);
    for second in 0..said + 10 {
        if second < said {
            net.turn(1, |node, cx| node.in_events(cx, |events, cx| events.event(cx, "tick", b"", Filter::all()))).expect("short");
        }
        net.run(Duration::from_secs(1));
        for (i, sum) in (1..).zip(&mut delivered) {
            *sum += net.events(i).iter().filter(|event| matches!(event, Event::Delivered(_))).count();
        }
    }
    assert_eq!(delivered, [said; 3]);
}

/// Two nodes hear nothing for three seconds, as processes do that get no processor: 500 events a second go on.
#[test]
fn who_stands_still_for_seconds_under_load_misses_nothing() {
    let mut cluster = Cluster::new(5, 2, 1);
    cluster.run(3);
    for k in 0..10_000 {
        match k {
            3_000 => [2, 4].into_iter().for_each(|i| cluster.isolate(i)),
            4_500 => cluster.net.heal(),
            _ => {}
        }
        cluster.say([1, 3, 5][k % 3], "x");
        cluster.net.run(Duration::from_millis(2));
    }
    cluster.run(10);
    (1..=5).for_each(|i| assert_eq!((cluster.delivered(i).len(), cluster.events(i).missed()), (10_000, 0), "node {i}"));
}

/// Faster than all can hear: whoever asks first is told to wait, and what was lost is counted where it is.
#[test]
fn an_origin_is_told_to_wait_and_a_receiver_knows_what_it_missed() {
    let mut cluster = Cluster::new(3, 3, 0);
    cluster.run(3);
    let pause = |cluster: &Cluster| cluster.events(1).pause(cluster.net.now(), 2);
    let mut said = 0;
    while pause(&cluster).is_none() {
        cluster.say(1, "x");
        said += 1;
    }
    assert_eq!(said, 512, "an eighth of the window at once");
    assert_eq!(pause(&cluster), Some(Duration::from_millis(250)));
    assert_eq!(cluster.events(1).pause(cluster.net.now(), 0), None, "who is alone need not wait");
    cluster.net.run(Duration::from_millis(250));
    assert_eq!(pause(&cluster), None);

    cluster.isolate(3);
    for _ in 0..20_000 {
        cluster.say(1, "x");
        cluster.net.run(Duration::from_micros(100));
    }
    cluster.net.heal();
    cluster.run(5);
    for _ in 0..5_000 {
        cluster.say(1, "x");
        cluster.net.run(Duration::from_millis(1));
    }
    cluster.run(5);
    let (all, came) = (512 + 20_000 + 5_000, cluster.delivered(3).len());
    assert!(came < all - 10_000, "{came}");
    assert_eq!(cluster.events(3).missed(), (all - came) as u64);
    assert_eq!((cluster.delivered(2).len(), cluster.events(2).missed()), (all, 0));
}

/// What most of them missed together is found by each, although another's news never pauses.
#[test]
fn who_lack_the_same_find_out_while_others_go_on_talking() {
    for seed in 0..10 {
        let mut cluster = Cluster::new(12, seed, 0);
        cluster.run(3);
        let away: Vec<u32> = (4..=12).collect();
        away.iter().for_each(|i| cluster.isolate(*i));
        cluster.say(1, "once");
        cluster.net.run(Duration::from_millis(100));
        cluster.net.heal();
        for _ in 0..100 {
            cluster.say(2, "steady");
            cluster.net.run(Duration::from_millis(50));
        }
        for i in away {
            assert!(
                cluster.delivered(i).iter().any(|name| name == "once"),
                "seed {seed}: node {i} has not found it in 5 seconds"
            );
        }
    }
}

/// Neighbours on the ring missed the same. Another's news pauses just long enough for a check, in which they find each other equal.
/// The next conversation must wait for a minute, unless a difference lasts.
#[test]
fn neighbours_who_lack_the_same_find_out_between_the_words_of_others() {
    let minute = Duration::from_secs(60);
    let config = Config { every: minute, every_max: minute, ..Config::default() };
    let links = Links { delay: (Duration::from_millis(20), Duration::from_millis(21)), ..Links::default() };
    for seed in 0..10 {
        let mut cluster = Cluster::new(28, seed, 0);
        cluster.net = Harness::new(28, seed, links, |me| Node::new(me, seed, me.0, config.clone()));
        // Who speaks before it has heard anybody asks for the clock: each has had its conversation.
        (1..=28).for_each(|i| cluster.say(i, "first"));
        cluster.run(5);
        assert!((1..=28).all(|i| cluster.events(i).counters().asked > 0) && cluster.all_equal());
        (10..=17).for_each(|i| cluster.isolate(i));
        cluster.say(1, "once");
        cluster.net.run(Duration::from_millis(150));
        cluster.net.heal();
        // More than the one packet with which a digest that differs is answered.
        (0..20).for_each(|_| cluster.say(2, "burst"));
        for _ in 0..20 {
            cluster.net.run(Duration::from_millis(239));
            cluster.say(2, "steady");
        }
        for i in 10..=17 {
            let found = cluster.delivered(i).iter().any(|name| name == "once");
            assert!(found, "seed {seed}: node {i} has not found it in 5 seconds");
        }
    }
}
