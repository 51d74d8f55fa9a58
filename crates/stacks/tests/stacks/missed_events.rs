//! A new member delivers or counts exactly the events that follow its join.

use crate::agent_world::{WINDOW, cluster, receivers, send};
use crate::cluster::{MS, SECOND};
use crate::service_world::start;
use bruit_sim::World;
use bruit_stacks::Stack;

pub(crate) const JOINER: u32 = 3;
pub(crate) const BURST: u64 = 2 * WINDOW as u64;

/// Sends more events from node 0 than a window holds.
pub(crate) fn send_burst(world: &mut World<Stack>) {
    for _ in 0..BURST {
        send(world, 0, "x");
        world.run(10 * MS);
    }
    world.run(15 * SECOND);
}

/// Lets the joiner catch up, and returns the number of events that it delivers or counts as missed.
pub(crate) fn accounted(world: &mut World<Stack>) -> u64 {
    world.run(60 * SECOND);
    let delivered = receivers(world, "x").into_iter().filter(|i| *i == JOINER).count();
    delivered as u64 + world.protocol(JOINER).events().missed()
}

pub(crate) fn join_and_settle(world: &mut World<Stack>) {
    start(world, JOINER);
    world.run(15 * SECOND);
}

#[test]
fn clone_counts_no_events_from_before_its_join() {
    let mut world = cluster(3, 1);
    *world.disk(JOINER) = world.disk(2).clone();
    send_burst(&mut world);
    start(&mut world, JOINER);
    assert_eq!(accounted(&mut world), 0);
}

#[test]
fn joiner_is_ready_only_once_it_counts_across_a_crash() {
    let mut world = cluster(3, 1);
    send_burst(&mut world);
    start(&mut world, JOINER);
    while world.protocol(JOINER).readiness(world.monotonic(JOINER)).is_err() {
        world.run(MS);
    }
    world.kill(JOINER);
    send_burst(&mut world);
    start(&mut world, JOINER);
    assert_eq!(accounted(&mut world), BURST);
}

/// Returns what the joiner accounts for of one event that it misses while it is stopped. The sender
/// has been cut off since before the join, and is two windows behind.
fn accounted_of_lagging_sender(before_restart: impl Fn(&mut World<Stack>)) -> u64 {
    let mut world = cluster(3, 1);
    world.partition(&[2]);
    send_burst(&mut world);
    join_and_settle(&mut world);
    world.stop(JOINER);
    send(&mut world, 2, "x");
    world.heal();
    world.run(30 * SECOND);
    before_restart(&mut world);
    start(&mut world, JOINER);
    accounted(&mut world)
}

#[test]
fn event_of_a_lagging_sender_is_accounted_for_after_the_clock_steps_back() {
    assert_eq!(accounted_of_lagging_sender(|world| world.step(JOINER, -60_000)), 1);
}

#[test]
fn event_of_a_lagging_sender_is_counted_after_its_replacement_and_a_rolling_restart() {
    let count = accounted_of_lagging_sender(|world| {
        world.stop(2);
        world.wipe(2);
        for i in [2, 0, 1] {
            if world.is_up(i) {
                world.stop(i);
            }
            start(world, i);
            world.run(15 * SECOND);
        }
    });
    assert_eq!(count, 1);
}
