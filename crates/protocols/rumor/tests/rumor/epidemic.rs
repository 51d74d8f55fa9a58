//! Rumor spreading in virtual time, with independent timers and link latency.

use crate::common::{self, Message, Number, cluster, known, until_quiet};
use bruit_proto::{Duration, Origin, Path, PeerId, Protocol};
use bruit_rumor::{Config, Event, Exchange, Message as Msg, Stop};

fn counter(k: u32) -> Stop {
    Stop::Counter { feedback: true, k }
}

#[test]
fn rumor_reaches_nearly_all_nodes_and_dies_out() {
    let configs = [
        Config { stop: counter(5), ..Config::default() },
        Config { stop: Stop::Counter { feedback: false, k: 8 }, ..Config::default() },
        Config { exchange: Exchange::Pull, ..Config::default() },
        Config { exchange: Exchange::PushPull, ..Config::default() },
        Config { exchange: Exchange::PushPull, minimize: true, ..Config::default() },
        Config { connections: Some(1), hunt: 4, stop: counter(5), ..Config::default() },
        Config { contacts: 3, ..Config::default() },
        Config {
            contacts: 2,
            connections: Some(2),
            hunt: 4,
            stop: counter(5),
            ..Config::default()
        },
        Config {
            exchange: Exchange::PushThenPull { copies: 6, hops: 1 },
            minimize: true,
            ..Config::default()
        },
    ];
    for (seed, config) in (0..20).flat_map(|seed| configs.iter().map(move |config| (seed, config)))
    {
        let mut net = cluster(64, seed, config);
        until_quiet(&mut net, 64);
        assert!(
            known(&net, 64) >= 60,
            "seed {seed}: {} nodes have the rumor with {config:?}",
            known(&net, 64)
        );
    }
}

#[test]
fn push_sends_nothing_after_rumors_die_out() {
    let mut net = cluster(32, 1, &Config::default());
    until_quiet(&mut net, 32);
    net.run(Duration::from_secs(2));
    let trace = net.trace();
    net.run(Duration::from_secs(60));
    assert_eq!((net.trace(), net.timers(1)), (trace, 0));
}

#[test]
fn undeliverable_rumor_is_eventually_removed() {
    for stop in [counter(3), Stop::Coin { feedback: true, k: 4 }, Stop::Linked] {
        let mut net = cluster(4, 1, &Config { stop, ..Config::default() });
        (2..=4).for_each(|peer| net.kill(peer));
        net.run(Duration::from_secs(60));
        assert!(net.site(1).is_quiet() && net.site(1).counters().told <= 65, "{stop:?}");
    }
}

/// Models a steady flow of new rumors over a path that drops them all, for example because they
/// exceed its MTU.
#[test]
fn node_sends_less_without_replies() {
    let sent = |dead: bool| {
        let mut net = cluster(4, 1, &Config::default());
        if dead {
            (2..=4).for_each(|peer| net.kill(peer));
        }
        for number in 1_000..1_300 {
            net.turn(1, |rumor, cx| rumor.start(cx, Number(number)));
        }
        net.run(Duration::from_secs(10));
        let sent = net.site(1).counters().told;
        net.run(Duration::from_secs(90));
        assert!(net.site(1).is_quiet(), "the rumors never died out");
        sent
    };
    assert!(sent(false) >= 300, "every rumor is sent when peers reply");
    let unanswered = sent(true);
    assert!(unanswered <= 500, "{unanswered} unanswered copies in ten seconds");
}

/// A node that stops only once all its peers have the rumor misses none of them, and sends to each
/// at most once.
#[test]
fn linked_rule_reaches_all_nodes_with_one_message_per_link() {
    for seed in 0..50 {
        let n = 12;
        let mut net = cluster(n, seed, &Config { stop: Stop::Linked, ..Config::default() });
        until_quiet(&mut net, n);
        assert_eq!(known(&net, n), n as usize, "seed {seed}");
        let max_sent = (1..=n).map(|i| net.site(i).counters().told).max();
        assert!(
            max_sent <= Some(u64::from(n) + 1),
            "seed {seed}: {max_sent:?} messages at a node with {} peers",
            n - 1
        );
    }
}

#[test]
fn a_node_is_susceptible_then_infective_then_removed() {
    let mut net = cluster(8, 3, &Config::default());
    assert!(net.site(1).is_hot(Number(1)) && !net.site(2).set().contains(&Number(1)));
    until_quiet(&mut net, 8);
    for i in (1..=8).filter(|i| net.site(*i).set().contains(&Number(1))).collect::<Vec<_>>() {
        let mut events = net.events(i);
        assert_eq!(events.pop(), Some(Event::Removed(Number(1))), "node {i}");
        assert!(
            i == 1
                || matches!(
                    events.pop(),
                    Some(Event::News { item: Number(1), via: Some(_), hop: 1.. })
                ),
            "node {i}"
        );
        assert_eq!(events, [], "node {i}");
    }
}

/// Delivers a message from node `from` to node 1.
fn deliver(net: &mut bruit_proto::harness::Harness<common::Node>, from: u64, message: Message) {
    let from = Origin { peer: Some(PeerId(from)), path: Path::new(from, None) };
    net.turn(1, |node, cx| node.on_message(cx, from, message));
}

/// A node contacts the configured number of distinct peers per cycle, and replaces a peer that
/// refuses with another.
#[test]
fn node_contacts_the_configured_number_of_peers() {
    for (contacts, connections) in [(1, None), (3, None), (3, Some(1))] {
        let config = Config { contacts, connections, hunt: 2, ..Config::default() };
        let mut net = cluster(16, 5, &config);
        net.run(config.every + Duration::from_millis(20));
        assert_eq!(
            (net.site(1).counters().told, known(&net, 16)),
            (contacts.into(), contacts as usize + 1)
        );
    }
}

#[test]
fn oldest_rumor_is_dropped_at_capacity() {
    let mut net = cluster(2, 1, &Config { capacity: 2, ..Config::default() });
    deliver(&mut net, 2, Msg::Rumor { item: Number(2), hop: 1 });
    deliver(&mut net, 2, Msg::Rumor { item: Number(3), hop: 1 });
    let node = net.site(1);
    assert_eq!([1, 2, 3].map(|id| node.is_hot(Number(id))), [false, true, true]);
    assert_eq!((node.set().len(), node.counters().dropped), (3, 1));
}

#[test]
fn invalid_settings_are_rejected() {
    let bad = [
        Config { stop: counter(0), ..Config::default() },
        Config { every: Duration::ZERO, ..Config::default() },
        Config { connections: Some(0), ..Config::default() },
        Config { contacts: 0, ..Config::default() },
        Config { contacts: 65, ..Config::default() },
        Config { minimize: true, stop: Stop::Linked, ..Config::default() },
        Config { exchange: Exchange::PushThenPull { copies: 4, hops: 2 }, ..Config::default() },
        Config { capacity: 0, ..Config::default() },
    ];
    bad.iter().for_each(|config| assert!(config.check().is_err(), "{config:?}"));
}

/// With more hot rumors than one turn may send, flooding and removal are spread over several
/// cycles.
#[test]
fn eleven_thousand_hot_rumors_stay_within_the_turn_limit() {
    let exchange = Exchange::PushThenPull { copies: 1, hops: 1 };
    let config = Config { exchange, minimize: true, capacity: 20_000, ..Config::default() };
    let mut net = cluster(2, 1, &config);
    for number in 2..=11_000 {
        net.turn(1, |node, cx| node.start(cx, Number(number)));
    }
    net.run(Duration::from_secs(3));
    assert!((1..=11_000).all(|number| net.site(2).set().contains(&Number(number))));
}
