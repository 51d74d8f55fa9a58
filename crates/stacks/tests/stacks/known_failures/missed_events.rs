//! The limits of the count of missed events for a new member. Each scenario also runs without its fault, and is then exact.

use crate::agent_world::cluster;
use crate::cluster::world::{join, until};
use crate::cluster::{MS, SECOND};
use crate::missed_events::{BURST, JOINER, accounted, join_and_settle, send_burst};
use crate::service_world::start;
use bruit_proto::Peers;
use bruit_sim::World;
use bruit_stacks::Stack;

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

#[test]
#[ignore = "a known failure"]
fn joiner_that_crashes_before_it_is_ready_counts_too_few() {
    assert_eq!(accounted_after_crash(join_and_settle), BURST);
    let count = accounted_after_crash(|world| {
        start(world, JOINER);
        until(world, MS, SECOND, |world| !world.protocol(JOINER).swim().is_empty()).unwrap();
        world.partition(&[JOINER]);
        world.run(SECOND);
        assert!(world.protocol(JOINER).readiness(world.monotonic(JOINER)).is_err());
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
fn joiner_through_a_stale_member_counts_events_from_before_its_join() {
    for (is_stale, expected) in [(false, 0), (true, BURST)] {
        let mut world = cluster(3, 1);
        send_burst(&mut world);
        if is_stale {
            world.partition(&[1]);
        }
        send_burst(&mut world);
        [0, 2].into_iter().for_each(|i| _ = world.stop(i));
        world.heal();
        world.start(JOINER);
        join(&mut world, JOINER, 1);
        world.run(30 * SECOND);
        [0, 2].into_iter().for_each(|i| start(&mut world, i));
        assert_eq!(accounted(&mut world), expected);
    }
}
