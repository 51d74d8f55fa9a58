//! A refused connection shortens the suspicion of a killed process, but not of a member behind a
//! firewall.

use crate::common::secs;
use crate::effort;
use crate::simulated::{deaths, detection_time, idle, join, settle, started};
use bruit_proto::{Duration, Peers, Tags};
use bruit_sim::{Links, World, id};
use bruit_swim::{Profile, Swim};

const NODES: u32 = 64;
const VICTIM: u32 = 7;
/// The time between faults. It is not a multiple of the period, so that they meet the probes in
/// different phases.
const INTERVAL: Duration = Duration::from_millis(10_137);

/// Returns the mean time until all nodes have detected a crash, over ten crashes.
fn mean_detection_time(crash: fn(&mut World<Swim>, u32)) -> Duration {
    let mut world = idle(NODES, 1, Links::default());
    let times = (1..=10).map(|victim| {
        world.run(INTERVAL);
        crash(&mut world, victim);
        detection_time(&mut world, victim)
    });
    times.sum::<Duration>() / 10
}

/// Pauses the victim ten times for two seconds, and returns how often it was declared dead.
fn deaths_in_pauses(
    world: &mut World<Swim>,
    mut before_pause: impl FnMut(&mut World<Swim>),
) -> usize {
    let pause = |_| {
        before_pause(world);
        world.pause(VICTIM, secs(2));
        deaths(world, INTERVAL)
    };
    (0..10).map(pause).sum()
}

fn others(of: u32) -> impl Iterator<Item = u32> {
    (0..NODES).filter(move |i| *i != of)
}

/// Returns the node that watches the victim's port.
fn watcher(world: &World<Swim>) -> u32 {
    (0..world.len()).find(|i| world.protocol(*i).next(id(*i)) == Some(id(VICTIM))).unwrap()
}

#[test]
fn killed_process_is_detected_early() {
    let took = mean_detection_time(World::kill);
    assert!(took <= Duration::from_millis(1_500), "{took:?}");
}

#[test]
fn killed_process_is_detected_early_in_a_large_cluster() {
    let mut world = idle(300, 1, Links::default());
    world.kill(VICTIM);
    let took = detection_time(&mut world, VICTIM);
    assert!(took <= secs(2), "{took:?}");
}

#[test]
fn silent_host_gets_the_full_suspicion() {
    let took = mean_detection_time(World::unplug);
    assert!(took >= Duration::from_millis(2_200), "{took:?}");
}

#[test]
fn paused_process_survives() {
    assert_eq!(deaths_in_pauses(&mut idle(NODES, 2, Links::default()), |_| ()), 0);
}

#[test]
fn paused_process_survives_if_its_port_was_always_rejected() {
    let mut world = started(NODES, 3, Links::default(), Profile::Lan);
    others(VICTIM).for_each(|i| world.reject(i, VICTIM));
    settle(&mut world);
    assert_eq!(deaths_in_pauses(&mut world, |_| ()), 0);
}

#[test]
fn new_firewall_is_noticed_within_five_minutes() {
    let mut world = idle(NODES, 4, Links::default());
    others(VICTIM).for_each(|i| world.reject(i, VICTIM));
    assert_eq!(deaths(&mut world, secs(300)), 0);
    assert_eq!(deaths_in_pauses(&mut world, |_| ()), 0);
}

#[test]
fn paused_process_survives_if_its_watcher_cannot_connect_anywhere() {
    let mut world = idle(NODES, 5, Links::default());
    let watcher = watcher(&world);
    assert_eq!(
        deaths_in_pauses(&mut world, |world| others(watcher)
            .for_each(|i| world.reject(watcher, i))),
        0
    );
}

/// The firewall rejects all connections, and passes the datagrams of a single member.
#[test]
fn member_that_is_reachable_on_one_path_survives() {
    for seed in effort::sample(0..4) {
        let mut world = idle(NODES, 10 + seed, Links::default());
        let watcher = watcher(&world);
        let exempt = others(VICTIM).find(|i| *i != watcher).unwrap();
        for i in others(VICTIM) {
            world.reject(i, VICTIM);
            if i != exempt {
                world.cut(i, VICTIM);
                world.cut(VICTIM, i);
            }
        }
        world.run(secs(5));
        assert!(world.protocol(VICTIM).counters().refutations > 0, "seed {seed}");
        assert!(
            others(VICTIM).all(|i| world.protocol(i).counters().declared_dead == 0),
            "seed {seed}"
        );
    }
}

/// The firewall rejects all connections, and passes only the datagrams of the victim's zone.
#[test]
fn member_of_a_large_cluster_survives_if_its_zone_reaches_it() {
    const LARGE: u32 = 100;
    for seed in effort::sample(0..8) {
        let mut world = idle(LARGE, seed, Links::default());
        let watcher = watcher(&world);
        let zone = [VICTIM, if watcher == 0 { 1 } else { 0 }];
        for i in zone {
            let tags = Tags::from_iter([("zone", "edge")]);
            world.command(i, |swim, cx| swim.set_tags(cx, tags)).unwrap();
        }
        world.run(secs(2));
        for i in 0..LARGE {
            world.reject(i, VICTIM);
            if !zone.contains(&i) {
                world.cut(i, VICTIM);
                world.cut(VICTIM, i);
            }
        }
        world.run(secs(5));
        assert!(world.protocol(VICTIM).counters().refutations > 0, "seed {seed}");
        assert_eq!(world.protocol(watcher).counters().declared_dead, 0, "seed {seed}");
    }
}

#[test]
fn missing_visit_is_a_sign_of_nat_in_a_large_cluster() {
    let mut world = started(260, 8, Links::default(), Profile::Lan);
    for i in 0..world.len() {
        world.reject(i, VICTIM);
    }
    settle(&mut world);
    let watcher = id(watcher(&world));
    world.run(secs(80));
    assert_eq!(world.protocol(VICTIM).diagnostics().failed_visitor(), Some(watcher));
}

/// The new process starts before the old one can be declared dead, in any phase of the probe and
/// the confirmation.
#[test]
fn process_that_restarts_at_once_is_not_declared_dead() {
    let mut world = idle(NODES, 6, Links::default());
    for downtime in 0..16 {
        world.kill(VICTIM);
        world.run(Duration::from_millis(50 * downtime));
        world.start(VICTIM);
        join(&mut world, VICTIM);
        assert_eq!(deaths(&mut world, INTERVAL), 0, "down for {} ms", 50 * downtime);
    }
}

#[test]
fn idle_node_connects_once_in_five_minutes() {
    let mut world = idle(8, 7, Links::default());
    let before = world.total_traffic();
    world.run(secs(600));
    assert_eq!((world.total_traffic() - before).dials, 2 * 8);
    assert!((0..8).all(|i| world.streams(i) == 0));
}
