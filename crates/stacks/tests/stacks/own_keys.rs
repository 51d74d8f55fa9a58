//! Reads of a live member's own keys omit those of its other processes.

use crate::agent_world::cluster;
use crate::cluster::world::{lossy_udp, until};
use crate::cluster::{MS, SECOND};
use crate::service_world::start;
use crate::state_world::{remove, set, state};
use bruit_sim::{World, id};
use bruit_stacks::Stack;
use std::cell::RefCell;
use std::collections::BTreeSet;

fn publish(world: &mut World<Stack>, key: &str, value: &str) {
    world.command(2, |stack, cx| stack.set_own_key(cx, key, value).unwrap().unwrap());
}

/// Returns the value that node 0 reads, and checks that all reads agree.
fn read(world: &World<Stack>, key: &str) -> Option<String> {
    let stack = world.protocol(0);
    let value = stack.own_key(id(2), key);
    let endpoint = stack.endpoint_snapshot(id(2)).unwrap();
    assert_eq!(endpoint.get(&bruit_stacks::state::Key::own(key)), value);
    assert_eq!(stack.endpoint_snapshots()[&id(2)], endpoint);
    assert_eq!(stack.own_keys(id(2), key).next().map(|(_, value)| value), value);
    value.map(|value| value.value.to_string())
}

fn session(world: &World<Stack>, observer: u32) -> u64 {
    world.protocol(observer).swim().member(id(2)).unwrap().record.session()
}

fn is_live(world: &World<Stack>) -> bool {
    world.protocol(0).swim().member(id(2)).unwrap().is_live()
}

#[test]
fn the_record_and_the_state_of_a_restarted_member_may_arrive_in_either_order() {
    let mut world = cluster(3, 1);
    world.set_links(lossy_udp(20));
    publish(&mut world, "run", "0");
    world.run(10 * SECOND);
    let stages = RefCell::new(BTreeSet::new());
    for run in 1..=40 {
        world.kill(2);
        start(&mut world, 2);
        let [previous, current] = [run - 1, run].map(|run: u32| run.to_string());
        publish(&mut world, "run", &current);
        // With more versions than the previous process had, peers take it for the same one at
        // first, and carry the old values over.
        for _ in 0..run {
            publish(&mut world, "padding", "");
        }
        publish(&mut world, &format!("only-{current}."), "yes");
        let has_arrived = |world: &mut World<Stack>| {
            let has_record = session(world, 0) == session(world, 2);
            let held = state(world, 0).get(id(2), "run");
            let has_state = held.is_some_and(|held| *held.value == current);
            if is_live(world) {
                stages.borrow_mut().insert((has_record, has_state));
                let expected = if has_record { &current } else { &previous };
                assert!(read(world, "run").is_none_or(|run| run == *expected));
                assert!(!has_record || read(world, &format!("only-{previous}.")).is_none());
            }
            has_record && read(world, "run").is_some()
        };
        until(&mut world, MS, 30 * SECOND, has_arrived).unwrap();
        world.run(3 * SECOND);
    }
    let stages = stages.into_inner();
    assert!(stages.contains(&(true, false)) && stages.contains(&(false, true)), "{stages:?}");
}

#[test]
fn the_keys_of_a_dead_member_stay_until_it_returns() {
    let mut world = cluster(3, 1);
    publish(&mut world, "ready", "yes");
    world.run(SECOND);
    world.kill(2);
    until(&mut world, SECOND, 30 * SECOND, |world| !is_live(world)).unwrap();
    assert_eq!(read(&world, "ready").as_deref(), Some("yes"));
    start(&mut world, 2);
    until(&mut world, MS, 10 * SECOND, |world| is_live(world)).unwrap();
    assert!(state(&world, 0).get(id(2), "ready").is_some(), "the new state has not arrived");
    assert_eq!(read(&world, "ready"), None);
}

/// A member of 0.5.0 writes its keys as `set` does here.
#[test]
fn a_process_without_a_marker_is_readable_after_one_with_a_marker() {
    let mut world = cluster(3, 1);
    publish(&mut world, "ready", "yes");
    world.run(SECOND);
    world.kill(2);
    start(&mut world, 2);
    set(&mut world, 2, "ready", "yes");
    world.run(10 * SECOND);
    assert_eq!(read(&world, "ready").as_deref(), Some("yes"));
}

#[test]
fn the_marker_takes_no_room_and_outlasts_removals() {
    let mut world = cluster(3, 1);
    let room = 256 - state(&world, 2).endpoint(id(2)).unwrap().values().len();
    for i in 0..room {
        publish(&mut world, &i.to_string(), "");
    }
    world.run(10 * SECOND);
    assert_eq!(world.protocol(0).own_keys(id(2), "").count(), room);
    for i in 1..room {
        remove(&mut world, 2, &i.to_string());
    }
    world.run(10 * SECOND);
    let endpoint = state(&world, 0).endpoint(id(2)).unwrap();
    let value = state(&world, 0).get(id(2), "0").unwrap();
    assert!(endpoint.is_from_other_process(value, !session(&world, 2)));
}
