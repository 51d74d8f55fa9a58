//! The claims of Demers et al. 1987 about anti-entropy, tested with unsynchronised cycles, latency
//! and packet loss.

use crate::common::{self, ALL, Node, Number, cluster, equal, item, node, sum, timestamp, write};
use bruit_antientropy::{Compare, Config, Counters, Entry, Event, Exchange};
use bruit_data_structures::{Ledger, Order, Set, Span};
use bruit_proto::Duration;
use bruit_proto::harness::{Harness, Links};

const SECOND: Duration = Duration::from_secs(1);

fn config_for(compare: Compare) -> Config {
    Config { compare, every: SECOND, ..Config::default() }
}

/// Runs until all nodes hold the same `items` items.
fn until_equal(net: &mut Harness<Node>, n: u32, items: u64, context: &dyn std::fmt::Debug) {
    let done = net.run_until(120 * SECOND, |net| equal(net, n) && sum(net, 1).count == items);
    assert!(done.is_some(), "{context:?}: {:?}", (1..=n).map(|i| sum(net, i)).collect::<Vec<_>>());
}

/// Section 1.3: the residue is zero for every method and direction, even at 20% packet loss.
#[test]
fn every_method_converges_under_loss() {
    let links = Links { loss_ppm: 200_000, ..Links::default() };
    for (compare, exchange) in ALL
        .into_iter()
        .flat_map(|c| [Exchange::Push, Exchange::Pull, Exchange::PushPull].map(|e| (c, e)))
    {
        let config = Config { exchange, ..config_for(compare) };
        let mut net = Harness::new(8, 1, links, |me| node(me, &config));
        (1..=8).for_each(|site| {
            write(&mut net, site, (0..50).map(|i| item(100 * u64::from(site) + i)))
        });
        until_equal(&mut net, 8, 400, &(compare, exchange));
    }
}

/// Reconciles pairs of data sets with a few hundred items and varying overlap, using small packets
/// and bursts.
#[test]
fn any_two_data_sets_converge() {
    for (case, compare) in (0..24).flat_map(|case| ALL.map(|compare| (case, compare))) {
        let config = Config { packet: 256, burst: 1024, ..config_for(compare) };
        let mut net = cluster(2, case, &config);
        let size = [0, 1, 40, 700][(case % 4) as usize];
        write(&mut net, 1, (0..size).map(item));
        write(&mut net, 2, (0..600).map(|i| item(i * (case / 4 + 1))));
        let mut all: Vec<u64> = (0..size).chain((0..600).map(|i| i * (case / 4 + 1))).collect();
        all.sort_unstable();
        all.dedup();
        until_equal(&mut net, 2, all.len() as u64, &(case, compare));
    }
}

/// The later version of an item wins on all nodes, and a node emits an event for each new item that
/// it receives.
#[test]
fn later_version_wins() {
    for compare in ALL {
        let mut net = cluster(3, 7, &config_for(compare));
        write(
            &mut net,
            1,
            [
                Entry::value(Number(1), timestamp(10), Number(1)),
                Entry::value(Number(2), timestamp(20), Number(1)),
            ],
        );
        write(
            &mut net,
            2,
            [
                Entry::value(Number(1), timestamp(11), Number(2)),
                Entry::value(Number(2), timestamp(19), Number(2)),
            ],
        );
        until_equal(&mut net, 3, 2, &compare);
        let values = [1, 2].map(|key| net.site(3).ledger().value(Number(key)).copied());
        assert_eq!(values, [Some(Number(2)), Some(Number(1))], "{compare:?}");
        assert_eq!(
            net.events(1),
            [Event::NewItem(Entry::value(Number(1), timestamp(11), Number(2)))],
            "{compare:?}"
        );
    }
}

/// Returns the bytes that two nodes with `old` common items send per idle cycle, and in ten cycles
/// after `new` items are written.
fn cost(compare: Compare, old: u64, new: u64) -> (u64, u64) {
    let mut net = cluster(2, 1, &config_for(compare));
    (1..=2).for_each(|site| write(&mut net, site, (0..old).map(item)));
    let sent = |net: &Harness<Node>| (1..=2).map(|i| net.site(i).counters().bytes).sum::<u64>();
    // Let the items age beyond the one-minute window of recent updates.
    net.run(100 * SECOND);
    let before = sent(&net);
    net.run(10 * SECOND);
    let idle = (sent(&net) - before) / 10;
    let now = net.now().0 / 1000;
    write(
        &mut net,
        1,
        (0..new).map(|i| Entry::value(Number(1_000_000 + i), timestamp(now + i), Number(i))),
    );
    let before = sent(&net);
    net.run(10 * SECOND);
    assert!(equal(&net, 2), "{compare:?}");
    (idle, sent(&net) - before)
}

/// Section 1.3: a full exchange always costs as much as listing the data. The others cost a
/// checksum plus the difference.
#[test]
fn checksums_avoid_listing_matching_data() {
    let [full, recent, peel, merkle, sketch] = ALL.map(|compare| cost(compare, 1_000, 3));
    assert!(full.0 > 2 * 1_000 * 10, "{full:?}");
    for (name, (idle, differing)) in [("recent", recent), ("peel back", peel), ("merkle", merkle)] {
        assert!((10..80).contains(&idle), "{name}: two idle nodes sent {idle} B per cycle");
        assert!(
            differing < full.0 / 4,
            "{name}: 3 new items cost {differing} B, a full exchange {full:?}"
        );
    }
    // Every exchange carries the start of the sketch: 24 cells of 16 bytes and 128 counts.
    assert!((2 * 500..2 * 550).contains(&sketch.0) && sketch.1 < 10 * sketch.0 + 200, "{sketch:?}");
}

/// Section 1.3: a checksum with a recent-update list needs no full exchange while updates propagate
/// within the window.
#[test]
fn only_old_differences_cause_a_full_exchange() {
    let config = config_for(Compare::Recent { within: 60 * SECOND });
    // A constant delay prevents reordering. A checksum that overtook an item it covers would
    // differ.
    let links = Links { delay: (SECOND / 1000, SECOND / 1000), ..Links::default() };
    let mut net = Harness::new(8, 2, links, |me| node(me, &config));
    (1..=8).for_each(|site| write(&mut net, site, (0..300).map(item)));
    net.run(100 * SECOND);
    let full = |net: &Harness<Node>| (1..=8).map(|i| net.site(i).counters().full).sum::<u64>();
    assert_eq!(full(&net), 0, "the nodes are in sync");
    let now = net.now().0 / 1000;
    write(&mut net, 3, [Entry::value(Number(5), timestamp(now), Number(7))]);
    until_equal(&mut net, 8, 300, &"a new version of an old item");
    assert_eq!(full(&net), 0, "the update arrived within the window");
    write(&mut net, 4, [Entry::value(Number(1000), timestamp(1), Number(7))]);
    until_equal(&mut net, 8, 301, &"an old item on only one node");
    assert!(full(&net) > 0);
}

/// Section 1.3: peel-back lists back to the oldest difference, and at most about twice as far.
#[test]
fn peel_back_cost_grows_with_the_age_of_the_difference() {
    let ago = |ago: u64| {
        let mut net = cluster(2, 1, &config_for(Compare::PeelBack));
        write(&mut net, 1, (0..20_000).map(item));
        write(&mut net, 2, (0..20_000).filter(|i| *i != 20_000 - ago).map(item));
        until_equal(&mut net, 2, 20_000, &ago);
        (1..=2).map(|i| net.site(i).counters().bytes).sum::<u64>()
    };
    let (near, far, all) = (ago(10), ago(2_000), ago(20_000));
    // A version takes 10 to 12 bytes, and both nodes may start an exchange at once.
    assert!(near < 2 * bruit_proto::MAX_MESSAGE as u64 + 300, "{near}");
    assert!((2_000 * 10..2 * 3 * 2_000 * 12).contains(&far), "{far}");
    assert!(all > 20_000 * 10, "{all}");
}

#[test]
fn exchanges_continue_after_convergence() {
    for compare in ALL {
        let mut net = cluster(4, 1, &config_for(compare));
        write(&mut net, 1, (0..20).map(item));
        until_equal(&mut net, 4, 20, &compare);
        let sent = |net: &Harness<Node>| net.site(1).counters().messages;
        let before = sent(&net);
        net.run(20 * SECOND);
        assert!(sent(&net) > before, "{compare:?}");
    }
}

/// Turns and cycles stay within their budgets, and the nodes still converge.
#[test]
fn traffic_per_cycle_is_bounded() {
    for compare in ALL {
        let config = Config { packet: 256, burst: 1024, most: 4096, ..config_for(compare) };
        let mut net = cluster(2, 5, &config);
        write(&mut net, 1, (0..2_000).map(item));
        let mut before = 0;
        for cycle in 0..10 {
            net.run(SECOND);
            let sent = net.site(1).counters().bytes;
            assert!(sent - before <= 2 * 4096, "{compare:?}, cycle {cycle}: {}", sent - before);
            before = sent;
        }
        // A difference found by sketch is sent by stream, where flow control is the limit.
        let Counters { cut, streamed, .. } = net.site(1).counters();
        assert!(if compare == Compare::Sketch { streamed > 0 } else { cut > 0 }, "{compare:?}");
        until_equal(&mut net, 2, 2_000, &compare);
    }
}

#[test]
fn oversized_item_is_skipped_and_counted() {
    let config = Config { packet: 256, burst: 1024, item: 256, ..config_for(Compare::Merkle) };
    let mut net: Harness<
        bruit_antientropy::AntiEntropy<bruit_antientropy::Database<Number, common::Text>>,
    > = Harness::new(2, 1, Links::default(), |me| {
        let database = bruit_antientropy::Database::new(me, Default::default());
        bruit_antientropy::AntiEntropy::new(config.clone().into(), database)
            .expect("the config is valid")
    });
    net.turn(1, |node, _| {
        node.ledger_mut().insert(Entry::value(
            Number(1),
            timestamp(1),
            common::Text("x".repeat(300)),
        ));
        node.ledger_mut().insert(Entry::value(
            Number(2),
            timestamp(2),
            common::Text("x".repeat(200)),
        ));
    });
    net.run(5 * SECOND);
    assert!(net.site(1).counters().too_long > 0);
    assert_eq!(net.site(2).ledger().checksum(Order::KeyHash, Span::ALL).count, 1);
}

#[test]
fn out_of_range_settings_are_refused() {
    let good = Config::default();
    let bad = [
        Config { every: Duration::ZERO, ..good.clone() },
        Config { packet: 100, ..good.clone() },
        Config { burst: 2_000, ..good.clone() },
        Config { burst: 16 << 20, ..good.clone() },
        Config { most: 1, ..good.clone() },
        Config { leaf: 0, ..good.clone() },
    ];
    assert_eq!(good.check(), Ok(()));
    bad.iter().for_each(|config| assert!(config.check().is_err(), "{config:?}"));
}
