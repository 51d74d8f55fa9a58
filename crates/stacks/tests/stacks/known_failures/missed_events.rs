//! Wrong counts of missed events. Each scenario also runs without its fault, and is then exact.

use crate::agent_world::{WINDOW, cluster, receivers, send};
use crate::cluster::world::{join, until};
use crate::cluster::{MS, SECOND};
use crate::service_world::start;
use bruit_proto::Peers;
use bruit_sim::World;
use bruit_stacks::Stack;

const JOINER: u32 = 3;
const BURST: u64 = 2 * WINDOW as u64;

/// Sends more events from node 0 than a window holds.
fn send_burst(world: &mut World<Stack>) {
    for _ in 0..BURST {
        send(world, 0, "x");
        world.run(10 * MS);
    }
    world.run(15 * SECOND);
}

/// Lets the joiner catch up, and returns the number of events that it delivers or counts as missed.
fn accounted(world: &mut World<Stack>) -> u64 {
    world.run(60 * SECOND);
    let delivered = receivers(world, "x").into_iter().filter(|i| *i == JOINER).count();
    delivered as u64 + world.protocol(JOINER).events().missed()
}

/// Returns what the joiner accounts for of a burst that is sent between its crash and its restart.
fn accounted_after_crash(first_join: impl Fn(&mut World<Stack>)) -> u64 {
    let mut world = cluster(3, 1);
    send_burst(&mut world);
    first_join(&mut world);
    world.kill(JOINER);
    world.disk(JOINER).set_full(false);
    world.run(15 * SECOND);
    send_burst(&mut world);
    start(&mut world, JOINER);
    accounted(&mut world)
}

fn join_and_settle(world: &mut World<Stack>) {
    start(world, JOINER);
    world.run(15 * SECOND);
}

#[test]
#[ignore = "a known failure"]
fn joiner_that_crashes_before_it_has_the_lamport_clock_counts_too_few() {
    assert_eq!(accounted_after_crash(join_and_settle), BURST);
    let count = accounted_after_crash(|world| {
        start(world, JOINER);
        until(world, MS, SECOND, |world| !world.protocol(JOINER).swim().is_empty()).unwrap();
        world.partition(&[JOINER]);
        world.run(SECOND);
        world.heal();
    });
    assert!(count < BURST, "{count}");
}

#[test]
#[ignore = "a known failure"]
fn joiner_that_crashes_with_a_full_disk_counts_nothing() {
    assert_eq!(accounted_after_crash(join_and_settle), BURST);
    let count = accounted_after_crash(|world| {
        world.disk(JOINER).set_full(true);
        join_and_settle(world);
    });
    assert_eq!(count, 0);
}

#[test]
#[ignore = "a known failure"]
fn clone_counts_events_from_before_its_join() {
    for (is_clone, expected) in [(false, 0), (true, BURST)] {
        let mut world = cluster(3, 1);
        if is_clone {
            *world.disk(JOINER) = world.disk(2).clone();
        }
        send_burst(&mut world);
        start(&mut world, JOINER);
        assert_eq!(accounted(&mut world), expected);
    }
}

#[test]
#[ignore = "a known failure"]
fn joiner_through_a_stale_member_counts_events_from_before_its_join() {
    for (is_stale, expected) in [(false, 0), (true, BURST)] {
        let mut world = cluster(2, 1);
        send_burst(&mut world);
        if is_stale {
            world.partition(&[0]);
        }
        send_burst(&mut world);
        world.stop(0);
        world.heal();
        world.start(JOINER);
        join(&mut world, JOINER, 1);
        world.run(30 * SECOND);
        start(&mut world, 0);
        assert_eq!(accounted(&mut world), expected);
    }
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
#[ignore = "a known failure"]
fn event_of_a_lagging_sender_is_not_counted_after_the_clock_steps_back() {
    assert_eq!(accounted_of_lagging_sender(|_| ()), 1);
    assert_eq!(accounted_of_lagging_sender(|world| world.step(JOINER, -60_000)), 0);
}

#[test]
#[ignore = "a known failure"]
fn event_of_a_lagging_sender_is_not_counted_after_its_replacement_and_a_rolling_restart() {
    for (is_replaced, expected) in [(false, 1), (true, 0)] {
        let count = accounted_of_lagging_sender(|world| {
            if is_replaced {
                world.stop(2);
                world.wipe(2);
                start(world, 2);
                world.run(15 * SECOND);
                // Disks keep the time of only the newest event of each sender.
                send(world, 2, "y");
                world.run(5 * SECOND);
            }
            for i in 0..3 {
                world.stop(i);
                start(world, i);
                world.run(15 * SECOND);
            }
        });
        assert_eq!(count, expected);
    }
}
