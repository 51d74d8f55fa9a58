//! Membership on a shared link that is too slow for the traffic that failures can trigger. All
//! times are virtual.

use bruit_lab::cluster::{agents, join};
use bruit_proto::Change;
use bruit_sim::{Bandwidth, Links, World};
use bruit_stacks::{Event, Stack};
use bruit_swim::Status;
use std::time::Duration;

const NODES: u32 = 40;
/// The time after an overload by which the cluster must be idle again.
const RECOVERY: Duration = Duration::from_secs(30);
/// Forty idle agents need 63 kbit/s, headers included.
const IDLE_KBIT: u64 = 80;

/// Returns a link whose queue holds one second of traffic.
fn link(kbit: u32) -> Option<Bandwidth> {
    Some(Bandwidth { kbit, queue: kbit * 125 })
}

/// Starts all agents within two seconds.
fn start(seed: u64, bottleneck: Option<Bandwidth>) -> World<Stack> {
    let mut world = agents(NODES, seed, Links::default());
    world.set_bottleneck(bottleneck);
    world.start(0);
    for i in 1..NODES {
        world.start(i);
        join(&mut world, i, &[0]);
        world.run(Duration::from_millis(50));
    }
    world
}

fn formed(seed: u64) -> World<Stack> {
    let mut world = start(seed, None);
    world.run(Duration::from_secs(10));
    world
}

/// Runs for `span`. Returns the offered load in kbit/s, and how often a node reported a member
/// dead.
fn observe(world: &mut World<Stack>, span: Duration) -> (u64, usize) {
    world.take_events();
    let before = world.offered_bytes();
    world.run(span);
    let is_death = |event: &Event| matches!(event, Event::Member { change: Change::Down, .. });
    let deaths = world.take_events().iter().filter(|emitted| is_death(&emitted.event)).count();
    ((world.offered_bytes() - before) * 8 / span.as_millis() as u64, deaths)
}

#[track_caller]
fn assert_recovers(world: &mut World<Stack>) {
    let step = Duration::from_secs(3);
    let history: Vec<_> = (0..RECOVERY.as_secs() / 3).map(|_| observe(world, step)).collect();
    let history = format!("kbit/s and deaths, every {step:?}: {history:?}");
    for i in 0..NODES {
        let alive = world
            .protocol(i)
            .swim()
            .members()
            .filter(|member| member.status == Status::Alive)
            .count();
        assert_eq!(alive, NODES as usize, "members alive at node {i}; {history}");
    }
    let (kbit, deaths) = observe(world, Duration::from_secs(10));
    assert!(kbit <= IDLE_KBIT && deaths == 0, "{kbit} kbit/s and {deaths} deaths; {history}");
}

#[test]
fn a_cold_start_on_a_slow_link_settles() {
    let mut world = start(1, link(1_000));
    // Congestion prolongs a suspicion. A node that has missed the refutation asks only at its end.
    world.run(Duration::from_secs(15));
    assert_recovers(&mut world);
}

#[test]
fn a_short_partition_on_a_slow_link_settles() {
    let mut world = formed(2);
    world.set_bottleneck(link(1_000));
    world.partition(&Vec::from_iter(0..NODES / 2));
    world.run(Duration::from_secs(6));
    world.heal();
    assert_recovers(&mut world);
}

#[test]
fn a_long_partition_on_a_slow_link_settles() {
    let mut world = formed(3);
    world.set_bottleneck(link(1_000));
    world.partition(&Vec::from_iter(0..NODES / 2));
    world.run(Duration::from_secs(40));
    world.heal();
    assert_recovers(&mut world);
}

/// For a minute the link carries less than the idle traffic.
#[test]
fn the_cluster_recovers_from_a_starved_link() {
    let mut world = formed(4);
    world.set_bottleneck(link(32));
    world.run(Duration::from_secs(60));
    world.set_bottleneck(link(1_000));
    assert_recovers(&mut world);
}

/// The late acks of paused peers look like slow round trips.
#[test]
fn peers_that_were_paused_leave_no_slowdown_behind() {
    let mut world = agents(3, 6, Links::default());
    (0..3).for_each(|i| world.start(i));
    (1..3).for_each(|i| join(&mut world, i, &[0]));
    world.run(Duration::from_secs(10));
    (0..2).for_each(|i| world.pause(i, Duration::from_secs(14)));
    world.run(Duration::from_secs(15));
    let swim = world.protocol(2).swim();
    assert_eq!((swim.slowdown(), swim.is_isolated()), (1.0, false));
}

/// A round trip of two seconds is twice the probe period.
#[test]
fn high_latency_causes_no_false_deaths_and_a_crash_is_still_detected() {
    let mut world = formed(5);
    world.set_links(Links { floor_us: 1_000_000, ..Links::default() });
    assert_eq!(observe(&mut world, Duration::from_secs(60)).1, 0);
    world.kill(7);
    assert_eq!(observe(&mut world, Duration::from_secs(90)).1, NODES as usize - 1);
}
