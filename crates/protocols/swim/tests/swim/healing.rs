//! When a partition heals, the verdicts of one side do not become deaths on the other.

use crate::common::secs;
use crate::effort;
use crate::simulated::{detection_time, idle, tolerate_outages};
use bruit_proto::{Change, Duration, Peers, plant};
use bruit_sim::{Links, World, id};
use bruit_swim::{Event, Swim};

const MUTANT: &str = "verdict of a cut-off node spreads as a death";

/// Cuts off the first `side` nodes, heals the partition some time after the first death that they
/// declare, and calls `recover`. Returns how often a node has listed a member of its own side as
/// dead. The delays range from zero to eight seconds, and most are short.
fn false_deaths(
    mut world: World<Swim>,
    side: u32,
    seed: u64,
    recover: impl Fn(&mut World<Swim>),
) -> usize {
    let n = world.len();
    world.partition(&(0..side).collect::<Vec<_>>());
    world
        .run_until(secs(60), |world| (0..side).any(|i| world.protocol(i).len() < n - 1))
        .expect("a death is declared");
    world.run(Duration::from_millis((seed % 20).pow(3) + seed / 20));
    world.heal();
    recover(&mut world);
    world
        .run_until(secs(60), |world| (0..n).all(|i| world.protocol(i).len() == n - 1))
        .expect("the partition heals");
    let is_same_side = |node, peer| (0..side).any(|i| id(i) == peer) == (node < side);
    let events = world.take_events().into_iter();
    events
        .filter(|e| match e.event {
            Event::Peer { peer, change: Change::Down } => is_same_side(e.node, peer),
            _ => false,
        })
        .count()
}

/// Returns the seeds with a false death.
fn failing_seeds(n: u32, side: u32, seeds: u64) -> Vec<u64> {
    let deaths =
        |seed| false_deaths(idle(n, seed, Links::default()), side, seed, |it| it.run(secs(10)));
    (0..seeds).filter(|seed| deaths(*seed) > 0).collect()
}

#[test]
fn node_that_was_cut_off_kills_no_member() {
    for (n, seeds) in effort::sample([(3, 200), (4, 200), (8, 100), (32, 40)]) {
        assert_eq!(failing_seeds(n, 1, seeds), [], "{n} nodes");
    }
}

#[test]
fn no_side_of_a_partition_kills_a_member_of_the_other() {
    for (n, side, seeds) in effort::sample([
        (4, 2, 200),
        (5, 2, 200),
        (10, 5, 100),
        (24, 4, 60),
        (32, 16, 40),
        (64, 32, 20),
    ]) {
        assert_eq!(failing_seeds(n, side, seeds), [], "{side} of {n} nodes");
    }
}

/// Returns the seeds with a false death if, as the partition heals, one agent of each side receives
/// its packets up to `delay` late.
fn failing_seeds_with_delay(n: u32, delay: Duration) -> Vec<u64> {
    let recover = |world: &mut World<Swim>| {
        for _ in 0..secs(10).as_millis() / delay.as_millis() {
            for slow in [0, n - 1] {
                world.clog(slow, delay - Duration::from_millis(1));
            }
            world.run(delay);
        }
    };
    let fails = |seed: &u64| {
        let mut world = idle(n, *seed, Links::default());
        tolerate_outages(&mut world);
        false_deaths(world, n / 2, *seed, recover) > 0
    };
    (0..60).filter(fails).collect()
}

/// A gossiped verdict waits a whole probe timeout for the answer to a ping.
#[test]
fn healing_kills_a_member_only_if_it_answers_after_the_probe_timeout() {
    for n in effort::sample([12, 24]) {
        assert_eq!(failing_seeds_with_delay(n, Duration::from_millis(280)), [], "{n} nodes");
        assert_ne!(failing_seeds_with_delay(n, Duration::from_millis(600)), [], "{n} nodes");
    }
}

#[test]
fn unchecked_verdicts_are_detected() {
    plant(MUTANT);
    assert!(!failing_seeds(4, 1, 20).is_empty() && !failing_seeds(10, 5, 20).is_empty());
}

/// Returns the mean time until all nodes know that `victims` hosts have failed.
fn mean_detection_time(n: u32, victims: u32, loss_ppm: u32, is_unplugged: bool) -> Duration {
    let times = (0..20).map(|seed| {
        let mut world = idle(n, seed, Links::default());
        world.set_links(Links { loss_ppm, ..Links::default() });
        for i in 0..victims {
            if is_unplugged { world.unplug(i) } else { world.kill(i) }
        }
        (0..victims).map(|i| detection_time(&mut world, i)).sum::<Duration>()
    });
    times.sum::<Duration>() / 20
}

#[test]
fn checking_verdicts_does_not_delay_crash_detection() {
    for (n, victims, loss_ppm) in
        effort::sample([(3, 1, 0), (8, 1, 0), (32, 1, 0), (32, 1, 50_000), (48, 24, 0)])
    {
        for is_unplugged in [false, true] {
            plant(MUTANT);
            let unchecked = mean_detection_time(n, victims, loss_ppm, is_unplugged);
            plant("");
            let checked = mean_detection_time(n, victims, loss_ppm, is_unplugged);
            assert!(
                checked <= unchecked * 102 / 100,
                "{victims} of {n} nodes: {checked:?} against {unchecked:?}"
            );
        }
    }
}

/// Only the returning node sees digests that keep differing, so it initiates all syncs.
#[test]
fn node_that_was_cut_off_regains_all_members_within_seconds() {
    const NODES: u32 = 32;
    for seed in effort::sample(0..10) {
        let mut world = idle(NODES, seed, Links::default());
        world.partition(&[0]);
        world.run(secs(150));
        assert!(world.protocol(0).len() < NODES - 10);
        world.heal();
        let took = world.run_until(secs(60), |world| world.protocol(0).len() == NODES - 1);
        assert!(took.is_some_and(|took| took < secs(10)), "seed {seed}: {took:?}");
    }
}
