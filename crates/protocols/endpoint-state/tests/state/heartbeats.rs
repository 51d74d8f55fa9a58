//! Tests of joins, restarts and failures with heartbeats and phi.

use crate::common::{Cluster, World, id, secs};
use bruit_proto::{Change, Duration, Origin, Path, PeerId, Protocol};
use bruit_state::{Ack, Config, Delta, Event, Message, Refused, Status};

#[test]
fn all_are_alive_everywhere_after_a_join() {
    let mut cluster = Cluster::new(16, 1);
    let took = cluster.until(secs(60), Cluster::all_alive).expect("all nodes join");
    assert!(took < secs(15), "{took:?}");
    let events = cluster.events(2);
    let of = |event: fn(PeerId) -> Event| events.iter().filter(|e| **e == event(id(9))).count();
    assert_eq!((of(Event::Joined), of(Event::Alive), of(Event::Dead)), (1, 1, 0));
}

/// A threshold of 8 corresponds to 18.42 mean intervals. Heartbeats arrive through any peer, so the
/// mean is only roughly a second.
#[test]
fn failure_is_detected_after_18_42_intervals() {
    let mut cluster = Cluster::joined(8, 2);
    cluster.run(120);
    cluster.net.kill(5);
    let took = cluster.until(secs(60), |c| c.all_dead(5)).expect("the node is declared dead");
    assert!((secs(14)..secs(28)).contains(&took), "{took:?}");
    let phi = cluster.state(1).phi(id(5), cluster.net.now()).unwrap();
    assert!(phi > 8.0, "{phi}");
    assert!((1..=8).filter(|i| *i != 5).all(|i| cluster.sees(1, i)), "all other nodes are alive");
}

#[test]
fn value_replicates_by_exchange_and_faster_by_push() {
    for spread in [false, true] {
        let mut cluster = Cluster::with(32, 3, Config { spread, ..Config::phi() });
        cluster.until(secs(60), Cluster::all_alive).expect("all nodes join");
        cluster.set(7, "load", "0.5");
        let took = cluster
            .until(secs(30), |c| c.all_have(7, "load", "0.5"))
            .expect("all nodes receive the value");
        assert!(
            if spread {
                took <= Duration::from_millis(200)
            } else {
                took > secs(1) && took < secs(12)
            },
            "{spread} {took:?}"
        );
    }
}

/// Node 1 is partitioned from node 3, but receives its heartbeats through node 2, which keeps phi
/// low.
#[test]
fn state_arrives_indirectly_across_a_cut_link() {
    let mut cluster = Cluster::joined(3, 4);
    cluster.partition(1, 3);
    let before = cluster.state(1).endpoint(id(3)).unwrap().max_version();
    cluster.set(3, "load", "0.7");
    cluster.run(120);
    assert_eq!(cluster.value(1, 3, "load").as_deref(), Some("0.7"));
    assert!(cluster.state(1).endpoint(id(3)).unwrap().max_version() > before + 100);
    assert!(cluster.sees(1, 3));
}

#[test]
fn restart_increments_generation_and_drops_values() {
    let mut cluster = Cluster::joined(5, 5);
    cluster.set(3, "load", "0.9");
    cluster.run(5);
    let old = cluster.generation(1, 3).unwrap();
    cluster.forget_events();
    cluster.restart(3, None);
    cluster
        .until(secs(20), |c| c.all_alive() && c.generation(1, 3) > Some(old))
        .expect("the node rejoins");
    assert_eq!(
        cluster.generation(1, 3),
        Some(old + 1),
        "the shadow round found the previous generation"
    );
    assert_eq!(cluster.value(1, 3, "load"), None);
    let events = cluster.events(1);
    assert!(
        events.contains(&Event::Restarted(id(3))) && !events.contains(&Event::Joined(id(3))),
        "{events:?}"
    );
}

/// scylladb#5801: a shutdown must not leave a version that the next generation cannot supersede.
#[test]
fn shutdown_propagates_immediately_and_restart_rejoins() {
    let mut cluster = Cluster::joined(6, 6);
    cluster.turn(4, |state, cx| state.shutdown(cx));
    let took = cluster.until(secs(5), |c| c.all_dead(4)).expect("all nodes see the shutdown");
    assert!(took <= Duration::from_millis(200), "{took:?}");
    cluster.run(30);
    assert!(cluster.all_dead(4));
    assert_eq!(cluster.state(1).endpoint(id(4)).unwrap().status, Status::Shutdown);
    assert_eq!(cluster.turn(4, |state, cx| state.set(cx, "k", "v")), Err(Refused::Stopped));
    cluster.restart(4, None);
    cluster.until(secs(20), Cluster::all_alive).expect("the node rejoins");
}

#[test]
fn assassinated_node_stays_removed_until_it_restarts() {
    let mut cluster = Cluster::joined(6, 7);
    assert_eq!(
        cluster.turn(1, |state, cx| state.assassinate(cx, id(4))),
        Err(Refused::Alive(id(4)))
    );
    assert_eq!(
        cluster.turn(1, |state, cx| state.assassinate(cx, id(9))),
        Err(Refused::Unknown(id(9)))
    );
    assert_eq!(cluster.turn(1, |state, cx| state.assassinate(cx, id(1))), Err(Refused::Own));
    cluster.net.kill(4);
    cluster.until(secs(60), |c| c.all_dead(4)).expect("the node is declared dead");
    cluster.forget_events();
    cluster.turn(1, |state, cx| state.assassinate(cx, id(4))).unwrap();
    let removed = |c: &Cluster| {
        c.up().into_iter().all(|i| c.state(i).endpoint(id(4)).unwrap().status == Status::Removed)
    };
    cluster.until(secs(5), removed).expect("the node is removed everywhere");
    assert!(
        (1..=6).filter(|i| *i != 4).all(|i| cluster.events(i).contains(&Event::Removed(id(4))))
    );
    cluster.run(200);
    assert!(removed(&cluster) && cluster.all_dead(4));
    cluster.restart(4, None);
    cluster.until(secs(20), Cluster::all_alive).expect("the next generation rejoins");
}

/// A node that was removed during a partition stops when it receives the removal, and does not
/// refute it.
#[test]
fn a_node_that_was_removed_alive_stops() {
    let mut cluster = Cluster::joined(5, 8);
    cluster.isolate(5);
    cluster.until(secs(60), |c| (1..=4).all(|i| !c.sees(i, 5))).expect("the node is declared dead");
    cluster.turn(1, |state, cx| state.assassinate(cx, id(5))).unwrap();
    cluster.run(5);
    cluster.net.heal();
    cluster.until(secs(60), |c| !c.state(5).is_running()).expect("the node receives its removal");
    assert!(cluster.events(5).contains(&Event::Removed(id(5))));
    cluster.run(60);
    assert!((1..=4).all(|i| cluster.state(i).endpoint(id(5)).unwrap().status == Status::Removed));
}

/// The quarantine rejects copies of a dropped node at first, and their age does so later. Only a
/// running node can return.
#[test]
fn a_silent_node_expires_everywhere_and_comes_back_after_quarantine() {
    let config = Config { expire: secs(60), quarantine: secs(20), ..Config::phi() };
    let mut cluster = Cluster::with(6, 9, config);
    cluster.until(secs(60), Cluster::all_alive).expect("all nodes join");
    cluster.net.kill(6);
    let unknown = |c: &Cluster| (1..=5).all(|i| c.state(i).endpoint(id(6)).is_none());
    let took = cluster.until(secs(120), unknown).expect("the node is dropped");
    assert!(took > secs(60), "{took:?}");
    cluster.run(120);
    assert!(unknown(&cluster), "the node stays dropped");
    assert!(cluster.events(1).contains(&Event::Removed(id(6))));
    cluster.restart(6, None);
    cluster.until(secs(60), Cluster::all_alive).expect("the node rejoins");
}

/// CASSANDRA-12653: a response that arrives after the shadow round must not change the node's own
/// state.
#[test]
fn a_late_shadow_answer_is_never_applied() {
    let mut cluster = Cluster::joined(4, 10);
    cluster.set(2, "load", "new");
    let own = cluster.state(2).endpoint(id(2)).unwrap().clone();
    let mut old = cluster.state(3).endpoint(id(2)).unwrap().clone();
    old.heart_beat.generation -= 1;
    let late = Delta {
        node: id(2),
        generation: own.heart_beat.generation - 1,
        status: Status::Running,
        above: 0,
        heartbeat: 999,
        end: 0,
        age: 0,
        values: vec![(
            bruit_state::Key::own("load"),
            bruit_state::Value { value: "old".into(), version: 998, stamp: None },
        )],
    };
    let from = Origin { peer: Some(id(1)), path: Path::new(1, None) };
    cluster.turn(2, |state, cx| {
        state.on_message(cx, from, Message::Ack(Ack { deltas: vec![late], ..Ack::default() }))
    });
    assert_eq!(cluster.state(2).endpoint(id(2)).unwrap(), &own);
}

#[test]
fn shadow_round_ends_on_timeout_or_when_all_seeds_are_starting() {
    let mut cluster = Cluster::new(3, 11);
    cluster.net.kill(1);
    cluster.run(20);
    assert!(!cluster.state(2).is_running(), "the node is still waiting for its seed");
    cluster.run(20);
    assert!(
        cluster.state(2).is_running() && cluster.state(3).is_running(),
        "the nodes start alone after the timeout"
    );
    let mut both = Cluster::new(2, 12);
    both.turn(1, |state, _| state.set_seeds(&[id(2)]));
    both.restart(1, None);
    both.until(secs(20), Cluster::all_alive).expect("both nodes join");
}

/// Heartbeats that a node missed while it was paused do not count against its peers.
#[test]
fn paused_node_declares_no_peer_dead() {
    let mut cluster = Cluster::joined(5, 13);
    cluster.run(60);
    cluster.forget_events();
    // For a minute, node 2 receives nothing and is reported as paused.
    cluster.isolate(2);
    for _ in 0..60 {
        cluster.turn(2, |state, cx| state.on_pause(cx, secs(1)));
        cluster.run(1);
    }
    cluster.net.heal();
    cluster.turn(2, |state, cx| state.on_pause(cx, Duration::from_millis(600)));
    cluster.run(30);
    assert!(!cluster.events(2).iter().any(|e| matches!(e, Event::Dead(_))));
    cluster.until(secs(60), Cluster::all_alive).expect("the other nodes mark it as alive again");
}

/// CASSANDRA-3654, -8113, -10969, scylladb#5164: distant generations and clocks set back must not
/// lock a node out.
#[test]
fn long_uptime_and_clock_resets_do_not_lock_nodes_out() {
    let year = 366 * 24 * 3600;
    let now = 1_900_000_000;
    // The nodes started up to twenty years apart, or their clocks are wrong by years.
    let generations = |i: u32| Some(now + u64::from(i) * 5 * year);
    let mut cluster = Cluster::with_generations(5, 14, Config::phi(), generations);
    cluster.until(secs(60), Cluster::all_alive).expect("all nodes join");
    // Restart without a disk. The harness's clock is in 1970, so it is set back by more than a
    // year.
    for i in 2..=5 {
        cluster.restart(i, None);
        cluster.run(10);
    }
    cluster.until(secs(60), Cluster::all_alive).expect("all nodes rejoin");
    // Restart again while isolated, so that the node starts in a generation far below the one that
    // its peers have.
    let old = cluster.generation(2, 4).unwrap();
    cluster.isolate(4);
    cluster.restart(4, None);
    cluster.run(40);
    assert!(cluster.state(4).is_running() && cluster.generation(4, 4) < Some(now));
    cluster.net.heal();
    cluster
        .until(secs(120), |c| c.generation(2, 4) > Some(old) && c.all_alive())
        .expect("the node moves to a higher generation");
    assert!(cluster.state(4).counters().renewed > 0);
}

/// Membership decides liveness, even when phi contradicts it.
#[test]
fn with_both_detectors_every_disagreement_is_recorded() {
    let config = Config { detector: bruit_state::Detector::Both, ..Config::default() };
    let mut cluster = Cluster::with(4, 16, config);
    let up = |cluster: &mut Cluster, of: u32, change: Change| {
        let others: Vec<u32> = (1..=4).filter(|i| *i != of).collect();
        others
            .into_iter()
            .for_each(|i| cluster.turn(i, |state, cx| state.on_peer(cx, id(of), change)));
    };
    (1..=4).for_each(|i| up(&mut cluster, i, Change::Up));
    cluster.run(60);
    assert!(cluster.all_alive() && cluster.state(1).disagreements().count() == 0);
    up(&mut cluster, 3, Change::Down);
    cluster.run(5);
    let recorded: Vec<_> =
        cluster.state(1).disagreements().map(|d| (d.node, d.alive, d.phi < 8.0)).collect();
    assert_eq!(
        recorded,
        [(id(3), false, true)],
        "heartbeats arrive, but membership reports the node as dead"
    );
    up(&mut cluster, 3, Change::Up);
    cluster.net.kill(3);
    cluster.run(60);
    let last = cluster.state(1).disagreements().last().unwrap();
    assert!(last.alive && last.phi > 8.0 && cluster.sees(1, 3), "membership decides: {last:?}");
}
