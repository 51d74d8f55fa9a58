//! Tests of the [`Solo`] engine with real protocols.

use crate::effort;
use bruit_lab::epidemic::One;
use bruit_lab::members;
use bruit_rumor::{Config, Exchange, Rumor, Stop};
use bruit_sim::cycles::Complete;
use bruit_sim::{Bandwidth, Burst, Delay, Links, Order, Solo, Stalls};
use bruit_swim::Profile;
use std::sync::Arc;
use std::time::Duration;

const NODES: u32 = 3_000;

fn epidemic(links: &Links, shards: u32) -> Solo<Rumor<One>, Complete> {
    let stop = Stop::Counter { feedback: true, k: 4 };
    let config = Arc::new(Config { exchange: Exchange::PushPull, stop, ..Config::default() });
    let node = |_| Rumor::new(Arc::clone(&config), One::default()).expect("valid settings");
    let mut solo = Solo::with_overlay(7, links.clone(), Complete(NODES), shards, node);
    solo.command(0, |rumor, cx| rumor.start(cx, ()));
    solo
}

fn informed(solo: &Solo<Rumor<One>, Complete>) -> usize {
    solo.protocols().filter(|rumor| bruit_data_structures::Set::has(rumor.set(), ())).count()
}

/// Time order, node order, reverse node order, and two or three threads all produce the same state,
/// with every kind of link.
#[test]
fn result_is_independent_of_order_within_a_bucket() {
    let plain = Links { loss_ppm: 10_000, ..Links::default() };
    let burst = Some(Burst { loss_ppm: 500_000, length: 5, every: 50 });
    let bandwidth = Some(Bandwidth { kbit: 64, queue: 200 });
    let all = [
        plain.clone(),
        Links { delay: Delay::Exponential, ..plain.clone() },
        Links {
            delay: Delay::LogNormal { sigma_permille: 500 },
            spread_us: 20_000,
            ..plain.clone()
        },
        Links { delay: Delay::Regions, ..plain.clone() },
        Links { burst, bandwidth, ..plain },
    ];
    let span = Duration::from_secs(3);
    for links in effort::sample(all) {
        let run = |order, shards| {
            let mut solo = epidemic(&links, shards);
            solo.set_order(order);
            if shards == 1 {
                solo.run(span)
            } else {
                solo.run_on_threads(span)
            }
            (solo.state_hash(), solo.events(), informed(&solo))
        };
        let seen = run(Order::Nodes, 1);
        assert!(seen.2 > NODES as usize * 9 / 10, "{} nodes have the rumor", seen.2);
        for other in [
            run(Order::NodesReversed, 1),
            run(Order::Time, 1),
            run(Order::Nodes, 2),
            run(Order::Time, 3),
        ] {
            assert_eq!(seen, other, "{links:?}");
        }
    }
}

/// Shards that run sequentially on one thread behave like a single shard, and the tap sees all of
/// their messages.
#[test]
fn sharding_does_not_change_the_result() {
    let run = |shards| {
        let mut solo = epidemic(&Links::default(), shards);
        let (sender, count) = std::sync::mpsc::channel();
        solo.tap(move |_, _, _| sender.send(()).expect("the receiver is alive"));
        solo.run(Duration::from_secs(1));
        (solo.state_hash(), solo.events(), count.try_iter().count())
    };
    assert_eq!(run(1), run(5));
}

#[test]
fn state_hash_reflects_a_change_at_one_node() {
    let hash = |start| {
        let mut solo = epidemic(&Links::default(), 1);
        if start {
            solo.command(NODES - 1, |rumor, cx| rumor.start(cx, ()));
        }
        solo.state_hash()
    };
    assert_ne!(hash(true), hash(false));
}

/// A short uplink queue drops some replies when a node answers many peers.
#[test]
fn limited_uplink_slows_dissemination() {
    let wide = Links::default();
    let narrow = Links { bandwidth: Some(Bandwidth { kbit: 1, queue: 40 }), ..wide.clone() };
    let after = |links: &Links| {
        let mut solo = epidemic(links, 1);
        solo.run(Duration::from_secs(2));
        (informed(&solo), solo.events())
    };
    let (wide, narrow) = (after(&wide), after(&narrow));
    assert!(narrow.0 < wide.0 && narrow.1 < wide.1, "{narrow:?} {wide:?}");
}

/// A node that is down neither receives nor sends. Its overdue timers fire when it is up again.
#[test]
fn stopped_node_is_silent_and_resumes_when_restarted() {
    let mut solo = epidemic(&Links::default(), 1);
    solo.set_up(0, false);
    solo.run(Duration::from_secs(5));
    assert_eq!(
        informed(&solo),
        1,
        "the origin must not send while it is down, although its timer is set"
    );
    solo.set_up(0, true);
    solo.run(Duration::from_secs(60));
    assert!(informed(&solo) > NODES as usize * 9 / 10, "{} nodes have the rumor", informed(&solo));
}

/// A stalled process neither sends nor receives. Afterwards it suspects the member that it was
/// about to probe, unless it detects the stall.
#[test]
fn stalled_process_suspects_a_peer_unless_it_detects_the_stall() {
    for detected in [false, true] {
        let mut solo = bruit_lab::members::solo(
            8,
            3,
            bruit_swim::Config::memberlist(bruit_swim::Profile::Lan),
        );
        solo.run(Duration::from_secs(2));
        let second = Duration::from_secs(1);
        solo.stall(Stalls {
            nodes: 1,
            from: solo.now(),
            block: 3 * second,
            open: 3 * second,
            detected,
        });
        // Let the messages in flight arrive.
        solo.run(Duration::from_millis(3));
        let (sender, messages) = std::sync::mpsc::channel();
        solo.tap(move |from, to, _| {
            if from == 0 || to == 0 {
                sender.send(()).expect("the receiver is alive");
            }
        });
        let (suspects, suspected) = std::sync::mpsc::channel();
        solo.listen(move |_, by, event| {
            if matches!(event, bruit_swim::Event::Suspected { .. }) && by == 0 {
                suspects.send(()).expect("the receiver is alive");
            }
        });
        solo.run(Duration::from_millis(2_990));
        assert_eq!((messages.try_iter().count(), suspected.try_iter().count()), (0, 0));
        solo.run(Duration::from_millis(20));
        assert!(messages.try_iter().count() > 10);
        assert_eq!(suspected.try_iter().count(), usize::from(!detected));
    }
}

/// In a healthy cluster, each node wakes once per period and receives one ping and one ack (SWIM
/// section 3.1). The timeout of an answered probe causes no wake-up.
#[test]
fn idle_node_processes_three_events_per_period() {
    let nodes = 300;
    let periods = 20;
    let mut solo = members::solo(nodes, 1, bruit_swim::Config::of(Profile::Lan));
    solo.run(Duration::from_secs(2));
    let before = solo.events();
    solo.run(Duration::from_secs(periods));
    let events = solo.events() - before;
    // Each node may have one message in flight at the start or the end of the measurement.
    assert!(events.abs_diff(3 * u64::from(nodes) * periods) < u64::from(nodes), "{events}");
    assert!(solo.protocols().all(|swim| swim.counters().suspicions == 0));
}
