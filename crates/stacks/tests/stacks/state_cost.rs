//! The traffic of endpoint state follows the change, not the size of the state or the past.

use crate::cluster::SECOND;
use crate::cluster::world;
use crate::effort;
use crate::state_world::{agree, hosts, remove, set, start, state};
use bruit_sim::{World, id, name};
use bruit_stacks::Stack;
use bruit_stacks::history::Operation;
use bruit_stacks::state::{Key, Schema};
use std::ops::Range;

/// The encoded size of one key of [`fill`], which is about that of a service instance.
const KEY_SIZE: u64 = 101;

fn fill(world: &mut World<Stack>, i: u32, keys: Range<u32>) {
    for k in keys {
        set(world, i, &format!("key-{k:03}"), &"x".repeat(90));
    }
}

/// Returns the bytes that `change` causes within ten seconds, above those of an idle cluster.
fn cost(world: &mut World<Stack>, change: impl FnOnce(&mut World<Stack>)) -> u64 {
    let before = world.total_traffic();
    let end = world.now() + 10 * SECOND;
    change(world);
    world.run(end - world.now());
    let busy = world.total_traffic() - before;
    assert!(agree(world));
    busy.bytes().saturating_sub(world::traffic(world, 10 * SECOND).bytes())
}

#[test]
fn removal_costs_about_as_much_as_an_addition() {
    for others in [50, 240] {
        let mut world = hosts(8, 1);
        start(&mut world, 0..8);
        cost(&mut world, |world| fill(world, 0, 8..8 + others));
        let added: u64 = (0..8).map(|k| cost(&mut world, |world| fill(world, 0, k..k + 1))).sum();
        let removed: u64 = (0..8)
            .map(|k| cost(&mut world, |world| remove(world, 0, &format!("key-{k:03}"))))
            .sum();
        assert!(removed < added * 3 / 2, "{others} keys: {added} B to add, {removed} B to remove");
    }
}

#[test]
fn joiner_receives_a_large_state_once() {
    let n = 48;
    let mut world = hosts(n + 3, 1);
    for i in 0..n {
        world::start(&mut world, i);
        fill(&mut world, i, 0..50);
    }
    world.run(30 * SECOND);
    let plain = cost(&mut world, |world| _ = world::start(world, n));
    let slow = cost(&mut world, |world| {
        world::start(world, n + 1);
        world.slow(n + 1, SECOND / 300, 90, 9 * SECOND);
    });
    world.set_links(world::lossy_udp(2));
    let lossy = cost(&mut world, |world| _ = world::start(world, n + 2));
    let size = u64::from(n) * 50 * KEY_SIZE;
    let costs = [plain, slow, lossy];
    assert!(costs.iter().all(|bytes| *bytes < size * 3 / 2), "{costs:?} for {size} B");
}

/// Starts each of `nodes` in turn, and ends it after it has published a key. Every fourth crashes.
fn pass_through(world: &mut World<Stack>, nodes: Range<u32>) {
    for i in nodes {
        world::start(world, i);
        fill(world, i, 0..1);
        world.run(SECOND / 2);
        if i % 4 != 0 {
            world.command(i, |stack, cx| stack.leave(cx));
        }
        world.run(SECOND / 2);
        world.kill(i);
        world.take_events();
    }
    world.run(60 * SECOND);
}

#[test]
fn departed_nodes_are_bounded_and_their_shared_keys_remain() {
    let last = effort::sample_or(150, 1_020);
    let mut world = hosts(last + 2, 1);
    start(&mut world, 0..4);
    world.command(3, |stack, cx| {
        stack.in_state(cx, |state, cx| state.set_in(cx, "bucket", "w", "2").unwrap())
    });
    world.run(SECOND);
    world.kill(3);
    pass_through(&mut world, 4..last);
    assert!(agree(&world));
    assert!(state(&world, 0).get(id(last - 1), "key-000").is_some(), "copies stay readable");

    start(&mut world, [last]);
    assert!(agree(&world));
    assert_eq!(state(&world, last).nodes().count(), 5 + 128);

    world.run(3_600 * SECOND);
    start(&mut world, [last + 1]);
    assert!(agree(&world));
    assert_eq!(state(&world, last + 1).nodes().count(), 6);
    assert_eq!(state(&world, 0).nodes().count(), 6 + (last as usize - 4).min(1_000));
    assert!(state(&world, last + 1).get_in("bucket", "w").is_some());
}

#[test]
fn nodes_that_saw_a_departure_at_different_times_agree() {
    let mut world = hosts(6, 1);
    start(&mut world, 0..6);
    world.partition(&[4, 5]);
    world.run(4_000 * SECOND);
    world.kill(5);
    world.run(60 * SECOND);
    world.heal();
    world.run(120 * SECOND);
    assert!(agree(&world));
    world.run(3_600 * SECOND);
    assert!(agree(&world));
}

#[test]
fn node_that_rejected_a_shared_value_agrees_on_its_departed_writer() {
    let mut world = hosts(4, 1);
    start(&mut world, 0..4);
    let schemas =
        [(Key::shared("bucket", "w"), Schema::F64 { min: 0.0, max: 9.0, max_change_per_s: None })]
            .into();
    world.command(1, |stack, cx| stack.in_state(cx, |state, _| state.set_schemas(schemas)));
    world.command(3, |stack, cx| {
        stack.in_state(cx, |state, cx| state.set_in(cx, "bucket", "w", "many").unwrap())
    });
    world.run(SECOND);
    world.kill(3);
    world.run(4_000 * SECOND);
    assert!(agree(&world) && state(&world, 0).get_in("bucket", "w").is_some());
}

#[test]
fn node_without_a_copy_prunes_a_retired_node() {
    let mut world = hosts(5, 1);
    start(&mut world, 0..3);
    pass_through(&mut world, 3..4);
    world.run(4_000 * SECOND);
    start(&mut world, [4]);
    assert!(state(&world, 0).get(id(3), "key-000").is_some());
    world.command(4, |stack, cx| stack.append(cx, Operation::Prune, &name(3), "ops")).unwrap();
    world.run(10 * SECOND);
    assert!((0..3).all(|i| state(&world, i).get(id(3), "key-000").is_none()));
}
