//! Leaves and force-leaves on networks with firewalls and partitions.

use crate::common::secs;
use crate::simulated::{idle, join, started};
use bruit_proto::Peers;
use bruit_sim::{Direction, Links, World, id, name};
use bruit_swim::{Event, Profile, Status, Swim};

fn status(world: &World<Swim>, observer: u32, subject: u32) -> Option<Status> {
    world.protocol(observer).member(id(subject)).map(|member| member.status)
}

/// Makes a node leave, and runs until it may exit.
fn leave(world: &mut World<Swim>, node: u32) {
    world.command(node, |swim, cx| swim.leave(cx));
    let is_gone = |world: &mut World<Swim>| {
        world.take_events().iter().any(|it| it.node == node && it.event == Event::Gone)
    };
    world.run_until(secs(1), is_gone).expect("the leave ends before its timeout");
}

#[test]
fn leave_is_announced_over_tcp_if_udp_is_blocked() {
    for (blocked, direction) in
        [(0, Direction::Both), (0, Direction::Inbound), (1, Direction::Both)]
    {
        let mut world = idle(3, 1, Links::default());
        world.block_udp(blocked, direction);
        leave(&mut world, 0);
        assert!(!world.protocol(0).is_leave_unconfirmed());
        assert_eq!(
            [1, 2].map(|node| status(&world, node, 0)),
            [Some(Status::Left); 2],
            "{blocked} {direction:?}"
        );
    }
}

#[test]
fn member_that_is_leaving_hears_of_the_next_leave() {
    let mut world = idle(2, 1, Links::default());
    leave(&mut world, 0);
    leave(&mut world, 1);
    assert_eq!(status(&world, 0, 1), Some(Status::Left));
}

#[test]
fn member_that_has_left_and_vanished_does_not_hold_up_the_next_leave() {
    let mut world = idle(2, 1, Links::default());
    leave(&mut world, 0);
    world.unplug(0);
    leave(&mut world, 1);
}

/// Returns whether a removed member is found again, if the other node is its only link and it has
/// no seed.
fn is_found_after_force_leave(prune: bool) -> bool {
    let mut world = started(2, 1, Links::default(), Profile::Lan);
    join(&mut world, 1);
    world.run(secs(5));
    world.kill(1);
    world.run(secs(30));
    world
        .command(0, |swim, cx| swim.force_leave(cx, &name(1), prune))
        .expect("the member is known");
    world.run(secs(5));
    world.start(1);
    world.run(secs(10));
    world.protocol(0).contains(id(1))
}

#[test]
fn removed_member_is_pinged_unless_it_is_pruned() {
    assert!(is_found_after_force_leave(false));
    assert!(!is_found_after_force_leave(true));
}
